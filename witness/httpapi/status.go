package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/member"
)

// StatusBody is the witness cluster at a glance.
type StatusBody struct {
	api.Meta
	Health    health.Health      `json:"health" doc:"the headline: the worst of the witnesses and the clusters"`
	Witnesses health.Health      `json:"witnesses" doc:"how protected the witnesses themselves are"`
	Words     map[string]int     `json:"words" doc:"how many clusters are how protected"`
	Forecasts []ClusterScenarios `json:"forecasts" doc:"the three failure scenarios of the ten least protected clusters that are running; GET /v1/clusters has the outcomes of all"`
	Site      string             `json:"site,omitempty"`
	Version   string             `json:"version"`
	Role      string             `json:"role" doc:"of the witness that answers"`
	Leader    string             `json:"leader,omitempty"`
	Term      uint64             `json:"term"`
	ClusterID string             `json:"cluster_id" doc:"identity of the witness cluster"`
	Digest    string             `json:"digest" doc:"fingerprint of the state: equal on witnesses with the same index"`
	Level     int                `json:"level" doc:"feature level in use: that of the oldest version that took part when it was last raised"`
	Config    uint64             `json:"config_version"`
	LastEvent uint64             `json:"last_event" doc:"sequence number of the newest event"`
	Head      string             `json:"head,omitempty" doc:"hash of that event, which covers all before it"`
	Machine   string             `json:"machine,omitempty" doc:"under the witness that answers, in one line; GET /v1/hardware has it all"`
	Members   []NodeMember       `json:"members"`
	Attention []api.Condition    `json:"attention" doc:"what is not as it should be: of GET /v1/conditions the first hundred about clusters, hosts and names, and as many others"`
	Room      []connlimit.Use    `json:"room,omitempty" doc:"how full the witness that answers is"`
	Pending   []*api.Action      `json:"pending" doc:"actions that wait for an executor"`

	Former []api.FormerAddress `json:"former,omitempty" doc:"addresses that witnesses have left, and that none has now"`
}

func (a *API) status(ctx context.Context, s *witness.State, _ *ReadInput) (StatusBody, error) {
	n, sees := a.b.Node(), a.sees(ctx, s)
	out := StatusBody{
		Meta: a.meta(s), Site: n.Site, Version: n.Version, Role: n.Role, Leader: n.Leader, Term: n.Term,
		ClusterID: fmt.Sprintf("%016x", s.ClusterID), Digest: fmt.Sprintf("%016x", s.Digest()),
		Level: s.Level, Config: s.ConfigVersion, LastEvent: s.LastEvent(), Head: s.Head(), Members: list(n.Members),
		Words:   map[string]int{},
		Pending: slices.DeleteFunc(apiconv.Each(s.PendingActions(), apiconv.Action), func(act *api.Action) bool { return !sees(act.Cluster, act.Host) }),
	}
	v := a.view(s)
	out.Witnesses = v.Witnesses()
	out.Witnesses.Do = health.ForAppliances(out.Witnesses.Do, member.Appliances(n.Members))
	if sees("", "") {
		out.Former = apiconv.Each(s.FormerAddresses(member.Peers(n.Members)), apiconv.FormerAddress)
		if a.opts.Hardware != nil {
			out.Machine = new(a.opts.Hardware()).Text()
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
		out.Words[string(h.Word)]++
	}
	out.Health = health.Headline(out.Witnesses, clusters)
	clusters = highestFirst(clusters, func(h *health.Health) int { return h.Word.Rank() })
	out.Forecasts = a.scenarios(ctx, v, clusters, maxForecasts)
	out.Room = a.room(ctx, sees)
	listed := map[bool]int{}
	attention := slices.DeleteFunc(a.conditions(ctx, v, judged, sees), func(c alert.Condition) bool {
		served := c.Cluster != "" || c.Host != "" || c.DNS != ""
		listed[served]++
		return listed[served] > maxAttention
	})
	out.Attention = apiconv.Each(attention, apiconv.Condition)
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
	err := errorf(entry.CodeNotFound, "there is no %s %s; GET /openapi.json lists what there is", r.Method, r.URL.Path)
	if len(allow) > 0 && !slices.Contains(allow, r.Method) {
		w.Header().Set("Allow", strings.Join(allow, ", "))
		err = &Error{Code: entry.CodeInvalid, status: http.StatusMethodNotAllowed, Message: fmt.Sprintf("%s takes %s, and no %s", r.URL.Path, strings.Join(allow, ", "), r.Method)}
	}
	a.refuse(w, r, err)
}

// readyz says whether this witness can take part in decisions.
func (a *API) readyz(w http.ResponseWriter, _ *http.Request) {
	switch n, s := a.b.Node(), a.b.State(); {
	case s.Index == 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, "not ready: no log entry is applied yet")
	case !n.Quorum:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, "not ready: no contact to a quorum for %s; reads are answered from log index %d\n", ago(n.Contact), s.Index)
	default:
		fmt.Fprintf(w, "ready: %s at log index %d, leader %s\n", n.Role, s.Index, n.Leader)
	}
}
