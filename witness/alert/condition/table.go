// Package condition is the one table of what is wrong: pure functions over the state and what witnesses observe. The status, the
// doctor, the metrics and the alerts all read it. [alert.Kinds] has its rows, docs/troubleshooting/runbooks.md what to do about each.
//
// Start at [Table]. [Reports] brings it what only one witness knows.
package condition

import (
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// Observed is what a witness knows beside its view.
type Observed struct {
	Witnesses        []membership.WitnessInfo
	HeartbeatTimeout time.Duration                // after which a silent leader counts as dead
	SupportsAuth     bool                         // it would ask who calls, if anybody were declared
	Drift            []drift.Difference           // of the last comparison
	Reports          map[string][]alert.Condition // the last report of each witness that has given one
}

// Evaluator finds all conditions. The fields are set before it is used; its methods are safe for concurrent use.
type Evaluator struct {
	Observe func() Observed
	// Sources know of further conditions. None waits for the network; each is safe for concurrent use.
	Sources []func(witness.View) []alert.Condition

	mu    sync.Mutex
	began time.Time
	rota  rota
	last  []alert.Condition
}

// election is for how long a witness may be without a leader before the table takes that for the loss of its quorum.
const election = 4 * time.Second

// Conditions returns all that hold, for whoever asks twice a second: it judges again only the clusters that give reason to, and
// during an election nothing. What it returns must not be changed, and is good until the next call.
func (t *Evaluator) Conditions(v witness.View) []alert.Condition {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		t.began = time.Now()
	}
	if v.NoQuorumFor > 0 && min(v.NoQuorumFor, time.Since(t.began)) < election {
		return t.last
	}
	out := t.last[:0]
	if v.NoQuorumFor == 0 {
		out = t.rota.look(out, v)
	}
	t.last = t.complete(out, v, &t.rota.hosts)
	return t.last
}

// LastConditions returns a copy of what [Table.Conditions] has last returned.
func (t *Evaluator) LastConditions() []alert.Condition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.last)
}

// EvaluateChanged returns the health of all clusters, by name, and all conditions, at a small part of the cost of [Table.Evaluate]: it judges
// only what has changed. What time or lag alone changes is as [Table.Conditions] has last found it. Without a quorum it has no healths.
func (t *Evaluator) EvaluateChanged(v witness.View) ([]health.Health, []alert.Condition) {
	if v.NoQuorumFor > 0 {
		return nil, t.complete(nil, v, nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &t.rota
	r.see(v)
	healths, out := make([]health.Health, 0, len(r.clusters)), make([]alert.Condition, 0, len(t.last)+len(t.last)/8)
	for name := range v.State.Clusters() {
		j := r.byName[name]
		healths, out = append(healths, j.health), append(out, j.conditions...)
	}
	return healths, t.complete(append(out, r.undeclared...), v, &r.hosts)
}

// Evaluate returns all that hold in this very view; of the clusters, about those whose health is given.
func (t *Evaluator) Evaluate(v witness.View, healths map[string]health.Health) []alert.Condition {
	var out []alert.Condition
	if v.NoQuorumFor == 0 {
		for name, c := range v.State.Clusters() {
			if h, wanted := healths[name]; wanted {
				out = append(out, ofCluster(v, c, h)...)
			}
		}
		out = append(out, ofUndeclared(v.State)...)
	}
	return t.complete(out, v, new(indexHosts(v.State)))
}

// complete adds to the conditions of the clusters all others. Without a quorum the state is old, and says only what may be
// the reason: a certificate, or an address.
func (t *Evaluator) complete(out []alert.Condition, v witness.View, hosts *hostIndex) []alert.Condition {
	s, o, wall, first := v.State, t.Observe(), time.Now(), len(out)
	if v.NoQuorumFor == 0 {
		for _, name := range hosts.alone {
			out = append(out, ofHost(v, name)...)
		}
		out = append(out, slices.Concat(ofSites(v, &o, hosts), ofRequests(s), ofExecutions(v), ofDrills(s, wall), ofDNS(s))...)
	}
	out = append(out, slices.Concat(ofRecords(s, &o), ofFormer(s, &o, wall), ofWitnesses(v, &o), ofReports(v, &o))...)
	for _, source := range t.Sources {
		out = append(out, source(v)...)
	}
	for i, appliances := first, membership.ApplianceNames(o.Witnesses); i < len(out) && len(appliances) > 0; i++ {
		if c := &out[i]; c.Cluster == "" && c.Host == "" { // a host may have the name of a witness
			c.NextSteps = health.AdaptForAppliances(c.NextSteps, appliances)
		}
	}
	return out
}

// elapsed is State.Elapsed now, not at the last entry.
func elapsed(v witness.View) entry.Time { return max(v.Now, v.State.Now).Add(v.State.Leaderless) }

// ofHealth words a health as the status does.
func ofHealth(kind, name string, h *health.Health) alert.Condition {
	c := alert.NewCondition(kind, name, "%s: %s", h.Status, h.Reason)
	c.Severe, c.NextSteps = true, h.NextSteps
	return c
}

// with returns a condition with the steps that end it.
func with(c alert.Condition, do ...api.Remedy) alert.Condition {
	c.NextSteps = do
	return c
}

// about returns a condition as one of a cluster, which need not be declared.
func about(s *witness.State, cluster string, c alert.Condition) alert.Condition {
	if c.Cluster = cluster; s.Cluster(cluster) != nil {
		c.Tier = s.Cluster(cluster).Spec.Tier
	}
	return c
}
