package condition

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// These constants limit how many clusters one poll evaluates, in addition to those with a relevant
// change. Evaluating a Patroni cluster parses its keys, so the replication positions that its
// members write in every loop do not trigger an evaluation.
const (
	// roundRobinBatch clusters are evaluated in turn, to notice changes that only time causes.
	roundRobinBatch = 10
	// queueBatch clusters are taken from the queue of those that have a problem or are close to
	// one.
	queueBatch = 30
)

// unconfiguredScanInterval is the number of polls between two searches of the etcd keys for
// clusters that are not configured.
const unconfiguredScanInterval = 10

// clusterCache caches the health and the conditions of each cluster, and decides which clusters
// must be evaluated again.
type clusterCache struct {
	view       witness.View
	hosts      hostIndex
	clusters   []cachedCluster // clusters is in the order of their names.
	conditions kv.Map[string, *[]alert.Condition]
	nextInTurn int // nextInTurn is the position in clusters at which the next round-robin batch starts.
	polls      int // polls counts the calls to pollConditions.
	viewCount  int // viewCount counts the calls to updateView, including those between polls.
	// queue holds the clusters whose conditions may change with time alone.
	queue []*cachedCluster

	unconfigured []alert.Condition
	// otherKeysChanged is true if a key outside the configured clusters may have changed since
	// unconfigured was computed.
	otherKeysChanged bool
}

// cachedCluster is the result of the last evaluation of one cluster.
type cachedCluster struct {
	cluster         *cluster.Cluster
	health          health.Health
	evaluatedInView int // evaluatedInView is the value of clusterCache.viewCount at the last evaluation.
	queued          bool
	changesWithTime bool // changesWithTime is true if time alone may change one of the conditions.
}

// pollConditions performs one poll, and returns the conditions of all clusters. It
// evaluates the clusters that have changed, a batch from the queue, and the next batch in
// round-robin order. For all other clusters, it uses the cached result.
func (r *clusterCache) pollConditions(v witness.View) alert.ConditionSet {
	r.updateView(v)
	r.polls++
	for n := min(queueBatch, len(r.queue)); n > 0; n-- {
		cached := r.queue[0]
		r.queue = r.queue[1:]
		cached.queued = false
		r.evaluateCluster(cached)
		r.enqueueIfUnstable(cached)
	}
	for i := range min(roundRobinBatch, len(r.clusters)) {
		r.evaluateCluster(&r.clusters[(r.nextInTurn+i)%len(r.clusters)])
	}
	r.nextInTurn = (r.nextInTurn + roundRobinBatch) % max(len(r.clusters), 1)
	if r.otherKeysChanged && r.polls%unconfiguredScanInterval == 0 {
		r.unconfigured = unconfiguredClusterConditions(v.State)
		r.otherKeysChanged = false
	}
	return alert.ConditionSet{ByCluster: r.conditions, Others: slices.Clip(r.unconfigured)}
}

// findCluster returns the entry of a configured cluster.
func (r *clusterCache) findCluster(name string) *cachedCluster {
	return &r.clusters[r.view.State.ClusterStates().Rank(name)]
}

// updateView makes v the current view, and evaluates the clusters that differ from the previous
// view. The previous view may be slightly newer than v.
func (r *clusterCache) updateView(v witness.View) {
	old := r.view
	v.Starvation = host.Starvation{} // Readers apply it with [host.Starvation.AdjustHealth].
	r.view = v
	r.viewCount++
	isSameConfig := old.State != nil && old.State.ConfigVersion == v.State.ConfigVersion
	// A witness that has moved may now share a hypervisor with the members of any cluster.
	if !isSameConfig || !slices.Equal(old.State.WitnessLocations, v.State.WitnessLocations) {
		r.rebuildAll(v.State)
	} else {
		r.evaluateChanges(old)
	}
}

// rebuildAll discards the cache, and evaluates all clusters of a new configuration.
func (r *clusterCache) rebuildAll(s *witness.State) {
	r.hosts = indexHosts(s)
	r.queue = nil
	r.conditions = kv.Map[string, *[]alert.Condition]{}
	r.clusters = make([]cachedCluster, s.ClusterStates().Len())
	for name, c := range s.Clusters() {
		cached := r.findCluster(name)
		cached.cluster = c
		r.evaluateCluster(cached)
	}
	r.unconfigured = unconfiguredClusterConditions(s)
}

// evaluateChanges evaluates the clusters that are affected by a change since old, which is a view
// with the same configuration. It considers changes to clusters, hosts, etcd keys and the available
// witnesses.
func (r *clusterCache) evaluateChanges(old witness.View) {
	v, s := r.view, r.view.State
	for name := range s.ChangedClusters(old.State) {
		cached := r.findCluster(name)
		before := cached.cluster
		cached.cluster = s.Cluster(name)
		if !onlyPositionsChanged(before, cached.cluster) {
			r.evaluateCluster(cached)
		} else if hasLaggingStandby(cached.cluster) {
			r.enqueueCluster(cached)
		}
	}
	for name := range s.ChangedHosts(old.State) {
		for c := range s.MembersOnHost(name) {
			r.evaluateCluster(r.findCluster(c.Name))
		}
	}
	// Some keys, such as Patroni's sync key, are not reflected in any field of a cluster, so read
	// the events of all keys (the range from "\x00" to "\x00") since the old view. If a compaction
	// has removed the events, the round-robin evaluation finds the change later.
	err := s.KV.Events(old.State.KV.Revision()+1, "\x00", "\x00", func(_ int64, events []kv.Event) bool {
		for i := range events {
			key := string(events[i].KV.Key)
			if name, _ := s.ClusterOfKey(key); name == "" {
				r.otherKeysChanged = true
			} else if !isRoutineKey(key) {
				r.evaluateCluster(r.findCluster(name))
			}
		}
		return true
	})
	r.otherKeysChanged = r.otherKeysChanged || err != nil
	available := v.Available()
	// The rest applies only if the set of available witnesses, or their sites, have changed.
	if slices.Equal(available, old.Available()) && maps.Equal(v.Sites, old.Sites) {
		return
	}
	isAvailable := func(name string) bool { return slices.Contains(available, name) }
	for name, c := range s.Clusters() {
		cached := r.findCluster(name)
		canFence := s.ReadyWitnesses(c.PrimaryHost)
		if len(canFence) > 0 && !slices.ContainsFunc(canFence, isAvailable) {
			// No available witness can fence the primary.
			r.evaluateCluster(cached)
		} else if s.SiteOf(c.Spec.Members[0].Host) != "" && dependsOnWitnesses(&cached.health) {
			// Only queue the cluster. This case may apply to every cluster, and the alert about the
			// witness must not wait for them all.
			r.enqueueCluster(cached)
		}
	}
}

// isRoutineKey reports whether key is one of the etcd keys in which Patroni publishes replication
// positions in every loop.
func isRoutineKey(key string) bool {
	isStatusKey := strings.HasSuffix(key, "/status") || strings.HasSuffix(key, "/optime/leader")
	return isStatusKey || strings.Contains(key, "/members/")
}

// evaluateCluster recomputes the health and the conditions of a cluster, at most once per view.
func (r *clusterCache) evaluateCluster(cached *cachedCluster) {
	if cached.evaluatedInView == r.viewCount {
		return
	}
	name := cached.cluster.Name
	cached.evaluatedInView = r.viewCount
	cached.health = r.view.Health(name)
	conditions := clusterConditions(r.view, cached.cluster, cached.health)
	if len(conditions) == 0 {
		r.conditions = r.conditions.Delete(name)
	} else if old, _ := r.conditions.Get(name); old == nil || !reflect.DeepEqual(*old, conditions) {
		r.conditions = r.conditions.Set(name, new(slices.Clone(conditions))) // The copy has no spare capacity.
	}
	cached.changesWithTime = slices.ContainsFunc(conditions, changesWithTime)
	r.enqueueIfUnstable(cached)
}

// enqueueIfUnstable queues a cluster for another evaluation if time alone may change its
// conditions.
func (r *clusterCache) enqueueIfUnstable(cached *cachedCluster) {
	if hasLaggingStandby(cached.cluster) || cached.changesWithTime {
		r.enqueueCluster(cached)
	}
}

// changesWithTime reports whether a condition may change or clear without any change to the state.
func changesWithTime(c alert.Condition) bool {
	stable := []string{alert.UntestedDevice, alert.NoPrimaryYet, alert.Partial, alert.SyncAtOneSite, alert.VMPlacement}
	return !slices.Contains(stable, c.Kind)
}

// dependsOnWitnesses reports whether the outcome of a site failure can change when a witness is
// lost, returns, or reports its site.
func dependsOnWitnesses(h *health.Health) bool {
	hasSiteCause := h.Cause == health.CauseQuorumAtOneSite || h.Cause == health.CauseUnknownSite
	return h.Scenarios.Site.IsAutomatic() || hasSiteCause
}

// enqueueCluster adds a cluster to the queue, unless it is already there.
func (r *clusterCache) enqueueCluster(cached *cachedCluster) {
	if !cached.queued {
		cached.queued = true
		r.queue = append(r.queue, cached)
	}
}

// onlyPositionsChanged reports whether two versions of a cluster differ in nothing but replication
// positions.
func onlyPositionsChanged(old, c *cluster.Cluster) bool {
	if old.Version != c.Version || old.OverdueRenewal != c.OverdueRenewal || old.PendingFence != c.PendingFence {
		return false
	}
	if old.KindState != c.KindState || !slices.Equal(old.Transitions, c.Transitions) {
		return false
	}
	if !slices.Equal(old.WritesStopped, c.WritesStopped) {
		return false
	}
	return slices.EqualFunc(old.Members, c.Members, func(a, b cluster.Member) bool {
		a.Position = b.Position
		return a == b
	})
}

// hasLaggingStandby reports whether a standby may be too far behind to be promoted.
func hasLaggingStandby(c *cluster.Cluster) bool {
	maxLag := cmp.Or(c.Settings.MaxLag, eligibility.DefaultMaxLag)
	isLagging := func(m cluster.Member) bool { return m.Name != c.Primary && c.Lag(&m) > maxLag }
	return slices.ContainsFunc(c.Members, isLagging)
}
