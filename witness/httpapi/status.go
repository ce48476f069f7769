package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

func (a *API) status(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.StatusBody, error) {
	n, sees := a.b.NodeInfo(), a.sees(ctx, s)
	out := adminapi.StatusBody{
		Meta: a.meta(s), Site: n.Site, Version: n.Version, Role: n.Role, Leader: n.Leader, Term: n.Term,
		ClusterID: fmt.Sprintf("%016x", s.ClusterID), Digest: fmt.Sprintf("%016x", s.Digest()),
		FeatureLevel: s.FeatureLevel, ConfigVersion: s.ConfigVersion, LastEvent: s.LastEventSeq(), HeadHash: s.HeadHash(), Witnesses: list(n.Witnesses),
		StatusCounts:   map[string]int{},
		PendingActions: slices.DeleteFunc(apiconv.Slice(s.PendingActions(), apiconv.Action), func(act *api.Action) bool { return !sees(act.Cluster, act.Host) }),
	}
	v := a.view(s)
	out.WitnessHealth = v.WitnessHealth()
	out.WitnessHealth.NextSteps = health.AdaptForAppliances(out.WitnessHealth.NextSteps, membership.ApplianceNames(n.Witnesses))
	if sees("", "") {
		out.FormerAddresses = apiconv.Slice(s.FormerAddresses(membership.PeerAddresses(n.Witnesses)), apiconv.FormerAddress)
		if a.opts.Hardware != nil {
			out.Machine = new(a.opts.Hardware()).Summary()
		}
	}
	var clusters []health.Health
	judged := healths(v, sees)
	for name := range s.Clusters() {
		if !sees(name, "") {
			continue
		}
		h := judged[name]
		clusters = append(clusters, h)
		out.StatusCounts[string(h.Status)]++
	}
	out.Health = health.Overall(out.WitnessHealth, clusters)
	clusters = highestFirst(clusters, func(h *health.Health) int { return h.Status.Rank() })
	out.Forecasts = a.scenarios(ctx, v, clusters, maxForecasts)
	out.Quotas = a.room(ctx, sees)
	listed := map[bool]int{}
	attention := slices.DeleteFunc(a.conditions(ctx, v, judged, sees), func(c alert.Condition) bool {
		served := c.Cluster != "" || c.Host != "" || c.DNS != ""
		listed[served]++
		return listed[served] > maxAttention
	})
	out.Conditions = apiconv.Slice(attention, apiconv.Condition)
	return out, nil
}

// maxAttention bounds the list in the status: once what is about clusters, hosts and names, and once the rest, which they must not hide.
const maxAttention = 100

// healthz says that the process lives, whatever else is wrong.
func healthz(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok: the process is alive") }

func (a *API) metrics(w http.ResponseWriter, r *http.Request) {
	if a.opts.Metrics == nil {
		a.notFound(w, r)
		return
	}
	a.opts.Metrics.ServeHTTP(w, r)
}

// notFound answers what no operation does: 405 if the path has others.
func (a *API) notFound(w http.ResponseWriter, r *http.Request) {
	var allow []string
	for _, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
		other := *r
		other.Method = method
		if _, pattern := a.mux.Handler(&other); pattern != "/" {
			allow = append(allow, method)
		}
	}
	err := errorf(entry.CodeNotFound, "there is no operation %s %s. GET /openapi.json lists all operations", r.Method, r.URL.Path)
	if len(allow) > 0 && !slices.Contains(allow, r.Method) {
		w.Header().Set("Allow", strings.Join(allow, ", "))
		err = &Error{Code: entry.CodeInvalid, status: http.StatusMethodNotAllowed, Message: fmt.Sprintf("%s supports %s, but not %s", r.URL.Path, strings.Join(allow, ", "), r.Method)}
	}
	a.refuse(w, r, err)
}

// readyz says whether this witness can take part in decisions.
func (a *API) readyz(w http.ResponseWriter, _ *http.Request) {
	switch n, s := a.b.NodeInfo(), a.b.State(); {
	case s.Index == 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, "not ready: no Raft log entry has been applied yet")
	case !n.HasQuorum:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, "not ready: no quorum for %s; serving reads from Raft log index %d\n", ago(n.ContactAge), s.Index)
	default:
		fmt.Fprintf(w, "ready: %s at Raft log index %d, leader %s\n", n.Role, s.Index, n.Leader)
	}
}
