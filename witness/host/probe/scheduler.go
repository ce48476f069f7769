package probe

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// sweepTime is the time in which all clusters are visited if all of them need an urgent visit at
// once. It is well below the shortest lease.
const sweepTime = 10 * time.Second

// scheduler decides when each cluster is probed (visited), at a cost that does not grow with the
// number of clusters. There are three kinds of visit:
//
//   - Routine visits go to all clusters in turn, at most Timing.ClustersPerSecond a second.
//   - Troubled clusters share a second budget of the same size.
//   - An urgent visit follows at once when the visitTrigger of a cluster changes.
type scheduler struct {
	node   witness.Node
	timing Timing
	// troubledInterval is the shortest time between two visits of a troubled cluster. For other
	// clusters it is Timing.Interval.
	troubledInterval time.Duration
	// slowdown stretches the routine round by this factor if there are too many clusters to visit
	// each at every Timing.Interval.
	slowdown int
	// covers reports whether a cluster is visited at all.
	covers func(*witness.State, *cluster.Cluster) bool
	// newVisit returns the function that visits one cluster. Calls of one such function never
	// overlap.
	newVisit func() visitFunc
	// align may move the time of a routine visit by up to Timing.Interval. It may be nil.
	align func(due time.Time) time.Time

	lastState *witness.State
	clusters  map[string]*scheduledCluster
	due       timerqueue.Queue[string]
	// troubledCount is the number of troubled clusters.
	troubledCount  int
	nextUrgentSlot time.Time // nextUrgentSlot is the earliest time that is still free for an urgent visit.
}

// visitFunc probes one cluster, and reports whether the cluster is troubled and needs frequent
// visits.
type visitFunc func(context.Context, *cluster.Cluster) (troubled bool)

// scheduledCluster is the scheduler's state for one cluster.
type scheduledCluster struct {
	name     string
	visit    visitFunc
	trigger  visitTrigger
	began    time.Time // began is the start of the latest visit.
	troubled bool      // troubled is the result of the latest visit.
	busy     bool      // busy is true while a visit runs.
	urgent   bool      // urgent is true if the trigger has changed since the latest visit began.
}

// visitTrigger summarizes the state of a cluster. Any change of the summary causes an urgent visit.
type visitTrigger struct {
	epoch                                            uint64
	members, lostSessions                            int
	renewalLate, primaryUnreachable, changingPrimary bool
}

// visitTriggerOf returns the current trigger of a cluster. It includes failure signals only if a
// probe could influence a failover decision.
func visitTriggerOf(s *witness.State, c *cluster.Cluster) visitTrigger {
	primaryIsVacant := c.Primary == "" && c.LastPrimary != ""
	// The epoch counts promotions. It is reduced by one, so that the first primary of a new cluster
	// does not count as a change.
	trigger := visitTrigger{epoch: max(c.Epoch, 1) - 1, changingPrimary: c.SwitchoverRequested() || primaryIsVacant}
	// A cluster without fencing does not protect its leader key.
	if !c.ProtectsLeaderKey() {
		return trigger // No decision depends on a probe.
	}
	fast := usesFastFailover(s, c)
	// The primary's renewal is overdue, or it has lost its lease and is not fenced yet.
	trigger.renewalLate = c.OverdueRenewal != nil || c.PendingFence != nil
	if fast {
		// A member that was never reachable must be known as such before it becomes primary.
		trigger.members = len(c.Members)
	}
	for _, m := range c.Spec.Members {
		isPrimary := m.Host == c.PrimaryHost
		if isPrimary && !fast {
			continue // Only the lease decides whether this primary has failed.
		}
		for _, sig := range s.Host(m.Host).Signals {
			if sig.Down && sig.Kind == host.SignalSession {
				trigger.lostSessions++
			}
			if isPrimary && sig.Down && sig.Kind == host.SignalReach {
				trigger.primaryUnreachable = true
			}
		}
	}
	return trigger
}

// run starts each visit in its own goroutine when it is due. Only the goroutine of run changes the
// schedule. It returns when ctx and all visits have ended.
func (r *scheduler) run(ctx context.Context) {
	r.lastState = witness.New()
	r.clusters = map[string]*scheduledCluster{}
	var visits panics.Jobs
	defer visits.Wait()
	ended := make(chan func())
	panics.Loop(ctx, func() {
		for ctx.Err() == nil {
			changed := r.node.Changed()
			now := time.Now()
			r.applyState(r.node.State(), now)
			for _, name := range r.due.PopDue(now) {
				scheduled := r.clusters[name]
				c := r.lastState.Cluster(name)
				scheduled.busy = true
				scheduled.urgent = false
				scheduled.began = now
				visits.Go(func() {
					troubled := false
					if panics.Catch(func() { troubled = scheduled.visit(ctx, c) }) != nil {
						scheduled.visit = r.newVisit() // The old one may have been left in the middle of a probe.
					}
					select {
					case ended <- func() { r.scheduleNextVisit(scheduled, troubled) }:
					case <-ctx.Done():
					}
				})
			}
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(r.due.UntilNext(now, tick.Until(r.timing.Interval))):
			case scheduleNext := <-ended:
				scheduleNext()
			}
		}
	})
}

// applyState updates the schedule for the clusters that have changed. It removes clusters that are
// no longer covered, gives new clusters a first visit at a random time, and schedules an urgent
// visit if a trigger has changed.
func (r *scheduler) applyState(s *witness.State, now time.Time) {
	names := slices.Collect(s.ChangedClusters(r.lastState))
	if s.ConfigVersion != r.lastState.ConfigVersion {
		for i := range s.Config.Clusters {
			names = append(names, s.Config.Clusters[i].Name)
		}
	}
	for _, name := range names {
		c := s.Cluster(name)
		scheduled := r.clusters[name]
		if c == nil || !r.covers(s, c) {
			if scheduled != nil {
				r.setTroubled(scheduled, false)
			}
			delete(r.clusters, name)
			r.due.Remove(name)
			continue
		}
		if scheduled == nil {
			scheduled = &scheduledCluster{name: name, visit: r.newVisit()}
			r.clusters[name] = scheduled
			maxDelay := r.routineInterval(len(s.Config.Clusters)) - r.timing.Interval
			r.due.ScheduleBy(name, now.Add(rand.N(1+maxDelay)))
		}
		if trigger := visitTriggerOf(s, c); trigger != scheduled.trigger {
			if !scheduled.busy && !scheduled.urgent {
				r.scheduleUrgentVisit(scheduled, len(s.Config.Clusters))
			}
			scheduled.trigger = trigger
			scheduled.urgent = true
		}
	}
	r.lastState = s
}

// roundTime returns the time needed to visit n clusters at Timing.ClustersPerSecond, but at least
// minimum.
func (r *scheduler) roundTime(n int, minimum time.Duration) time.Duration {
	return max(minimum, time.Duration(n)*time.Second/time.Duration(r.timing.ClustersPerSecond))
}

// routineInterval returns the time between two routine visits of a cluster if there are n clusters.
// The part of the round that exceeds Timing.Interval is multiplied by slowdown.
func (r *scheduler) routineInterval(n int) time.Duration {
	return r.timing.Interval + time.Duration(r.slowdown)*(r.roundTime(n, r.timing.Interval)-r.timing.Interval)
}

// scheduleUrgentVisit schedules a visit in the next free urgent slot, but no sooner than
// troubledInterval after the previous visit began. The slots are spaced so that all clusters fit
// into sweepTime.
func (r *scheduler) scheduleUrgentVisit(scheduled *scheduledCluster, clusters int) {
	now := time.Now()
	at := now.Add(max(0, r.nextUrgentSlot.Sub(now)))
	r.nextUrgentSlot = at.Add(sweepTime / time.Duration(max(clusters, 1000)))
	r.due.ScheduleBy(scheduled.name, at.Add(max(0, r.troubledInterval-at.Sub(scheduled.began))))
}

// scheduleNextVisit is called when a visit has ended. It schedules the next visit at the earliest
// of the routine time, the time for a troubled cluster, and an urgent slot if the trigger has
// changed meanwhile.
func (r *scheduler) scheduleNextVisit(scheduled *scheduledCluster, troubled bool) {
	scheduled.busy = false
	if r.clusters[scheduled.name] != scheduled {
		return // The cluster was removed during the visit.
	}
	due := scheduled.began.Add(r.routineInterval(len(r.clusters)))
	if r.align != nil {
		due = r.align(due)
	}
	r.due.ScheduleBy(scheduled.name, due)
	r.setTroubled(scheduled, troubled)
	if troubled {
		r.due.ScheduleBy(scheduled.name, scheduled.began.Add(r.roundTime(r.troubledCount-1, r.troubledInterval)))
	}
	if scheduled.urgent {
		r.scheduleUrgentVisit(scheduled, len(r.clusters))
	}
}

// setTroubled updates the troubled flag of a cluster and keeps troubledCount in step.
func (r *scheduler) setTroubled(scheduled *scheduledCluster, troubled bool) {
	if scheduled.troubled {
		r.troubledCount--
	}
	scheduled.troubled = troubled
	if troubled {
		r.troubledCount++
	}
}
