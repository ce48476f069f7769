// Package condition detects the current problems, called conditions. It consists of pure functions
// of the replicated state and of what the witnesses observe. The status, the doctor, the metrics
// and the alerts all use it. [alert.Kinds] lists the kinds of condition, and
// docs/troubleshooting/runbooks.md explains what to do about each.
//
// Start reading at [Evaluator]. [Collector] supplies the conditions that only one witness can
// detect.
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

// Observed is what a witness knows in addition to its [witness.View].
type Observed struct {
	Witnesses []membership.WitnessInfo
	// HeartbeatTimeout is the time after which an unresponsive Raft leader counts as dead.
	HeartbeatTimeout time.Duration
	// SupportsAuth is true if the witness would authenticate its clients once a principal (a user
	// or service account) exists.
	SupportsAuth bool
	// Drift holds the differences that the last comparison of the witnesses found.
	Drift []drift.Difference
	// Reports holds the last report of each witness that has given one.
	Reports map[string][]alert.Condition
}

// Evaluator finds all conditions. The exported fields must be set before first use. Its methods are
// safe for concurrent use.
type Evaluator struct {
	Observe func() Observed
	// Sources provide further conditions. A source must not wait for the network, and must be safe
	// for concurrent use.
	Sources []func(witness.View) []alert.Condition

	mu        sync.Mutex
	startedAt time.Time
	cache     clusterCache
	last      alert.ConditionSet
}

// electionGracePeriod is how long a witness may be without a Raft leader before the evaluator
// treats that as a loss of quorum.
const electionGracePeriod = 4 * time.Second

// Conditions returns all current conditions, and is designed to be polled twice a second. It
// evaluates only the clusters that may have changed, and returns the previous result during a Raft
// election.
func (t *Evaluator) Conditions(v witness.View) alert.ConditionSet {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.startedAt.IsZero() {
		t.startedAt = time.Now()
	}
	if v.NoQuorumFor > 0 && min(v.NoQuorumFor, time.Since(t.startedAt)) < electionGracePeriod {
		return t.last
	}
	var set alert.ConditionSet
	if v.NoQuorumFor == 0 {
		set = t.cache.pollConditions(v)
	}
	set.Others = t.appendGlobalConditions(set.Others, v, &t.cache.hosts)
	t.last = set
	return t.last
}

// LastConditions returns a copy of the last result of [Evaluator.Conditions].
func (t *Evaluator) LastConditions() []alert.Condition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last.List()
}

// EvaluateChanged returns the health of all clusters, in the order of their names, and all
// conditions. It costs a fraction of [Evaluator.Evaluate], because it evaluates only the clusters
// that have changed. Whatever depends on time or lag alone is as [Evaluator.Conditions] last found
// it. Without a quorum, it returns no health.
func (t *Evaluator) EvaluateChanged(v witness.View) ([]health.Health, []alert.Condition) {
	if v.NoQuorumFor > 0 {
		return nil, t.appendGlobalConditions(nil, v, nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	cache := &t.cache
	cache.updateView(v)
	healths := make([]health.Health, 0, len(cache.clusters))
	for i := range cache.clusters {
		healths = append(healths, v.Starvation.AdjustHealth(cache.clusters[i].health))
	}
	others := t.appendGlobalConditions(slices.Clip(cache.unconfigured), v, &cache.hosts)
	return healths, alert.ConditionSet{ByCluster: cache.conditions, Others: others}.List()
}

// Evaluate returns the conditions in exactly this view, without using the cache. Of the configured
// clusters, it covers only those that are in healths.
func (t *Evaluator) Evaluate(v witness.View, healths map[string]health.Health) []alert.Condition {
	var out []alert.Condition
	if v.NoQuorumFor == 0 {
		for name, c := range v.State.Clusters() {
			if h, wanted := healths[name]; wanted {
				out = append(out, clusterConditions(v, c, h)...)
			}
		}
		out = append(out, unconfiguredClusterConditions(v.State)...)
	}
	return t.appendGlobalConditions(out, v, new(indexHosts(v.State)))
}

// appendGlobalConditions appends all other conditions to those of the clusters. Without a quorum,
// the state is outdated, so it is used only for possible reasons for the loss, such as a
// certificate or an address. hosts may be nil in that case.
func (t *Evaluator) appendGlobalConditions(out []alert.Condition, v witness.View, hosts *hostIndex) []alert.Condition {
	s := v.State
	observed := t.Observe()
	wall := time.Now()
	firstAdded := len(out)
	if v.NoQuorumFor == 0 {
		for _, name := range hosts.standalone {
			out = append(out, fenceDeviceConditions(v, name)...)
			out = append(out, blocklistConditions(s, name)...)
		}
		out = append(out, siteConditions(v, &observed, hosts)...)
		out = append(out, requestConditions(s)...)
		out = append(out, changeConditions(s)...)
		out = append(out, executionConditions(v)...)
		out = append(out, drillConditions(s, wall)...)
		out = append(out, dnsConditions(s)...)
	}
	out = append(out, securityConditions(s, &observed)...)
	out = append(out, formerAddressConditions(s, &observed, wall)...)
	out = append(out, witnessConditions(v, &observed)...)
	out = append(out, reportedConditions(v, &observed)...)
	for _, source := range t.Sources {
		out = append(out, source(v)...)
	}
	appliances := membership.ApplianceNames(observed.Witnesses)
	if len(appliances) == 0 {
		return out
	}
	for i := firstAdded; i < len(out); i++ {
		// Skip conditions about clusters and hosts, because a host may have the name of a witness.
		if c := &out[i]; c.Cluster == "" && c.Host == "" {
			c.NextSteps = health.AdaptForAppliances(c.NextSteps, appliances)
		}
	}
	return out
}

// elapsedTime returns the time since the first Raft log entry, including the periods without a Raft
// leader. Unlike State.Elapsed, it is as of the view and not as of the last entry.
func elapsedTime(v witness.View) entry.Time { return max(v.Now, v.State.Now).Add(v.State.Leaderless) }

// healthCondition returns a severe condition that describes a health status as the status output
// does.
func healthCondition(kind, name string, h *health.Health) alert.Condition {
	c := alert.NewCondition(kind, name, "%s: %s", h.Status, h.Reason)
	c.Severe = true
	c.NextSteps = h.NextSteps
	return c
}

// withSteps returns the condition with the steps that resolve it.
func withSteps(c alert.Condition, steps ...api.Remedy) alert.Condition {
	c.NextSteps = steps
	return c
}

// withCluster returns the condition with the given cluster and its tier. The cluster need not be
// configured.
func withCluster(s *witness.State, cluster string, c alert.Condition) alert.Condition {
	c.Cluster = cluster
	if s.Cluster(cluster) != nil {
		c.Tier = s.Config.ClusterTier(s.Cluster(cluster).Spec).Name
	}
	return c
}
