package leader

import (
	"iter"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// massFailureSize is the number of unsettled clusters up to which every round evaluates all of
	// them.
	massFailureSize = 32
	// recheckTimePerCluster, multiplied by the number of unsettled clusters, is the time until an
	// unchanged cluster is evaluated again. maxRecheckTime limits that time.
	recheckTimePerCluster = time.Millisecond
	maxRecheckTime        = time.Second
)

// evaluationSchedule selects the clusters that a round of decisions evaluates. When a site fails,
// thousands of clusters are unsettled, and nearly every log entry starts a round. Evaluating all of
// them in each round would delay the few that need a decision.
//
// The schedule affects only the time of a decision. The rules always read the current state.
type evaluationSchedule struct {
	view witness.View // view is that of the previous round.
	// skipUntil has the clusters that needed no decision, and have not changed since.
	skipUntil map[string]entry.Time
}

// dueClusters yields the clusters to evaluate in the view. Clusters in which a power-off has failed
// come last, so that retries on unreachable devices cannot delay the first attempt for another
// cluster. The caller must call recordDecision for each cluster that needs a decision.
func (e *evaluationSchedule) dueClusters(v witness.View) iter.Seq[string] {
	count := v.State.UnsettledClusterCount()
	if count <= massFailureSize {
		*e = evaluationSchedule{}
		return v.State.UnsettledClusters()
	}
	e.applyChanges(v)
	var first, retries []*cluster.Cluster
	for name := range v.State.UnsettledClusters() {
		if v.Now < e.skipUntil[name] {
			continue
		}
		switch c := v.State.Cluster(name); {
		case c == nil:
		case awaitsOnlyRetry(c):
			retries = append(retries, c)
		default:
			first = append(first, c)
		}
	}
	return func(yield func(string) bool) {
		for _, c := range append(first, retries...) {
			delay := min(time.Duration(count)*recheckTimePerCluster, maxRecheckTime)
			if mayAwaitDeadline(c) || hasWritableFormerPrimary(c, v.Now) {
				delay = min(delay, busyInterval/2) // The next periodic pass must not skip the cluster.
			}
			e.skipUntil[c.Name] = v.Now.Add(delay)
			if !yield(c.Name) {
				return
			}
		}
	}
}

// mayAwaitDeadline reports whether the failover of a cluster may continue at a certain time, such
// as the timeout of a watchdog. A primary with a valid lease mostly waits for signals, and those
// change the state. Without other evidence, a failed power-off only waits for its retry.
func mayAwaitDeadline(c *cluster.Cluster) bool {
	if c.PendingFence == nil {
		return c.Primary == "" || !c.Traits().SinglePrimary
	}
	return !awaitsOnlyRetry(c)
}

// hasWritableFormerPrimary reports whether a former primary may still accept writes. Its power-off
// becomes due at a certain time, and must not be late.
func hasWritableFormerPrimary(c *cluster.Cluster, now entry.Time) bool {
	return slices.ContainsFunc(c.FormerPrimaries, func(f cluster.FormerPrimary) bool { return f.MayWrite(now) })
}

// awaitsOnlyRetry reports whether a power-off of the primary has failed, and the cluster is not set
// up for any other evidence. It calls no rule, because it is not protected against panics.
func awaitsOnlyRetry(c *cluster.Cluster) bool {
	hasOtherEvidence := len(c.ExpectedEvidence) > 0 || c.Spec.AllowsAssumption()
	return c.PendingFence != nil && c.PendingFence.Attempts > 0 && !hasOtherEvidence
}

// recordDecision keeps a cluster due, because its decision may not be committed.
func (e *evaluationSchedule) recordDecision(name string) { delete(e.skipUntil, name) }

// applyChanges makes the clusters due whose state or hosts have changed since the previous round. A
// change of the configuration, the Raft term or the available witnesses makes all clusters due.
func (e *evaluationSchedule) applyChanges(v witness.View) {
	old := e.view
	e.view = v
	isContinued := old.State != nil && old.State.Config == v.State.Config && old.State.Term == v.State.Term
	if !isContinued || !slices.Equal(old.Available(), v.Available()) {
		e.skipUntil = map[string]entry.Time{}
		return
	}
	for name := range v.State.ChangedClusters(old.State) {
		delete(e.skipUntil, name)
	}
	for name := range v.State.ChangedHosts(old.State) {
		for c := range v.State.MembersOnHost(name) {
			delete(e.skipUntil, c.Name)
		}
	}
}
