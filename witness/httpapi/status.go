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

// getStatus returns the status of the witnesses, the overall health, the forecasts of the least
// healthy clusters, and the current problems. It includes only what the caller may read.
func (a *API) getStatus(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.StatusBody, error) {
	n, canRead := a.backend.NodeInfo(), a.newReadFilter(ctx, s)
	pendingActions := slices.DeleteFunc(apiconv.Slice(s.PendingActions(), apiconv.Action), func(act *api.Action) bool {
		return !canRead(act.Cluster, act.Host)
	})
	out := adminapi.StatusBody{
		Meta:           a.metaOf(s),
		Site:           n.Site,
		Version:        n.Version,
		Role:           n.Role,
		Leader:         n.Leader,
		Term:           n.Term,
		ClusterID:      fmt.Sprintf("%016x", s.ClusterID),
		Digest:         fmt.Sprintf("%016x", s.Digest()),
		FeatureLevel:   s.FeatureLevel,
		ConfigVersion:  s.ConfigVersion,
		LastEvent:      s.LastEventSeq(),
		HeadHash:       s.HeadHash(),
		Witnesses:      cloneNonNil(n.Witnesses),
		StatusCounts:   map[string]int{},
		PendingActions: pendingActions,
	}
	v := a.viewOf(s)
	out.WitnessHealth = v.WitnessHealth()
	out.WitnessHealth.NextSteps = health.AdaptForAppliances(out.WitnessHealth.NextSteps,
		membership.ApplianceNames(n.Witnesses))
	if canRead("", "") {
		out.FormerAddresses = apiconv.Slice(s.FormerAddresses(membership.PeerAddresses(n.Witnesses)),
			apiconv.FormerAddress)
		if a.opts.Hardware != nil {
			out.Machine = new(a.opts.Hardware()).Summary()
		}
	}
	var clusters []health.Health
	healthByName := evaluateVisibleHealth(v, canRead)
	for name := range s.Clusters() {
		if !canRead(name, "") {
			continue
		}
		h := healthByName[name]
		clusters = append(clusters, h)
		out.StatusCounts[string(h.Status)]++
	}
	out.Health = health.Overall(out.WitnessHealth, clusters)
	clusters = sortHighestFirst(clusters, func(h *health.Health) int { return h.Status.Rank() })
	out.Forecasts = a.forecastScenarios(ctx, v, clusters, maxForecasts)
	out.Quotas = a.visibleQuotaUsage(ctx, canRead)
	out.Routing = a.summarizeRouting(v, canRead)
	// Problems of services and all other problems are limited separately.
	countByGroup := map[bool]int{}
	conditions := slices.DeleteFunc(a.visibleConditions(ctx, v, healthByName, canRead), func(c alert.Condition) bool {
		isAboutService := c.Cluster != "" || c.Host != "" || c.DNS != ""
		countByGroup[isAboutService]++
		return countByGroup[isAboutService] > maxStatusConditions
	})
	out.Conditions = apiconv.Slice(conditions, apiconv.Condition)
	return out, nil
}

// maxStatusConditions limits the problems in the status. It applies once to the problems of
// clusters, hosts and DNS names, and once to all others, so that the first group cannot hide the
// second.
const maxStatusConditions = 100

// serveLiveness reports that the process is alive, whatever else is wrong.
func serveLiveness(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, "ok: the process is alive")
}

func (a *API) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if a.opts.Metrics == nil {
		a.notFound(w, r)
		return
	}
	a.opts.Metrics.ServeHTTP(w, r)
}

// notFound responds to a request that matches no operation. The status is 405 if the path supports
// other methods, and otherwise 404.
func (a *API) notFound(w http.ResponseWriter, r *http.Request) {
	var allow []string
	for _, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
		other := *r
		other.Method = method
		if _, pattern := a.mux.Handler(&other); pattern != "/" {
			allow = append(allow, method)
		}
	}
	err := errorf(entry.CodeNotFound, "there is no operation %s %s. GET /openapi.json lists all operations",
		r.Method, r.URL.Path)
	if len(allow) > 0 && !slices.Contains(allow, r.Method) {
		w.Header().Set("Allow", strings.Join(allow, ", "))
		err = &Error{
			Code:    entry.CodeInvalid,
			status:  http.StatusMethodNotAllowed,
			Message: fmt.Sprintf("%s supports %s, but not %s", r.URL.Path, strings.Join(allow, ", "), r.Method),
		}
	}
	a.writeError(w, r, err)
}

// serveReadiness reports whether this witness can take part in decisions. The status is 503 until
// it has applied an entry, and while it has no quorum.
func (a *API) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	switch n, s := a.backend.NodeInfo(), a.backend.State(); {
	case s.Index == 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, "not ready: no Raft log entry has been applied yet")
	case !n.HasQuorum:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, "not ready: no quorum for %s; reads may be stale (as of Raft log index %d)\n",
			formatAge(n.ContactAge), s.Index)
	default:
		fmt.Fprintf(w, "ready: %s at Raft log index %d, leader %s\n", n.Role, s.Index, n.Leader)
	}
}
