package probe

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// sweepTime is within which all clusters are visited when all of them give reason to: well within the shortest lease.
const sweepTime = 10 * time.Second

// rota visits clusters at a cost that does not grow with their number: all in turn, Timing.ClustersPerSecond a second; those
// that are troubled as many again; and at once the one that gives a new reason to.
type rota struct {
	node   witness.Node
	timing Timing
	hurry  time.Duration // shortest time between two visits of a troubled cluster; Timing.Interval for the others
	thrift int           // where there are too many to visit each at every Timing.Interval, a round takes so many times longer
	// covers reports whether a cluster is visited at all.
	covers func(*witness.State, *cluster.Cluster) bool
	// visitor returns what visits one cluster, and says whether it is troubled. Its visits do not overlap.
	visitor func() visit
	// align may move the time of a routine visit by up to Timing.Interval. It may be nil.
	align func(due time.Time) time.Time

	seen     *witness.State
	stops    map[string]*stop
	due      timerqueue.Queue[string]
	troubled int
	booked   time.Time // up to when visits out of turn are given away
}

type visit func(context.Context, *cluster.Cluster) (troubled bool)

type stop struct {
	name                  string
	visit                 visit
	reason                reason
	began                 time.Time
	troubled, busy, early bool
}

// reason is what, when it changes, makes a visit worth it.
type reason struct {
	epoch                uint64
	members, lost        int
	late, silent, moving bool
}

func reasonOf(s *witness.State, c *cluster.Cluster) reason {
	r := reason{epoch: max(c.Epoch, 1) - 1, moving: c.SwitchoverRequested() || c.Primary == "" && c.LastPrimary != ""}
	if !c.ProtectsLeaderKey() {
		return r // no decision can come of a probe
	}
	fast := isFast(s, c)
	if r.late = c.OverdueRenewal != nil || c.PendingFence != nil; fast {
		r.members = len(c.Members) // who could never be reached has to be known before it holds
	}
	for _, m := range c.Spec.Members {
		holds := m.Host == c.PrimaryHost
		for _, sig := range s.Host(m.Host).Signals {
			if sig.Down && sig.Kind == host.SignalSession && (fast || !holds) { // else its lease decides
				r.lost++
			}
			r.silent = r.silent || fast && holds && sig.Down && sig.Kind == host.SignalReach
		}
	}
	return r
}

// run returns when ctx and all visits have ended.
func (r *rota) run(ctx context.Context) {
	r.seen, r.stops = witness.New(), map[string]*stop{}
	var visits panics.Jobs
	defer visits.Wait()
	ended := make(chan func())
	panics.Loop(ctx, func() {
		for ctx.Err() == nil {
			changed, now := r.node.Changed(), time.Now()
			r.follow(r.node.State(), now)
			for _, name := range r.due.PopDue(now) {
				st, c := r.stops[name], r.seen.Cluster(name)
				st.busy, st.early, st.began = true, false, now
				visits.Go(func() {
					troubled := false
					if panics.Catch(func() { troubled = st.visit(ctx, c) }) != nil {
						st.visit = r.visitor() // The old one may have been left in the middle of a probe.
					}
					select {
					case ended <- func() { r.plan(st, troubled) }:
					case <-ctx.Done():
					}
				})
			}
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(r.due.UntilNext(now, r.timing.Interval)):
			case plan := <-ended:
				plan()
			}
		}
	})
}

func (r *rota) follow(s *witness.State, now time.Time) {
	names := slices.Collect(s.ChangedClusters(r.seen))
	if s.ConfigVersion != r.seen.ConfigVersion {
		for i := range s.Config.Clusters {
			names = append(names, s.Config.Clusters[i].Name)
		}
	}
	for _, name := range names {
		c, st := s.Cluster(name), r.stops[name]
		if c == nil || !r.covers(s, c) {
			if st != nil {
				r.count(st, false)
			}
			delete(r.stops, name)
			r.due.Remove(name)
			continue
		}
		if st == nil {
			st = &stop{name: name, visit: r.visitor()}
			r.stops[name] = st
			r.due.ScheduleBy(name, now.Add(rand.N(1+r.calm(len(s.Config.Clusters))-r.timing.Interval)))
		}
		if reason := reasonOf(s, c); reason != st.reason {
			if !st.busy && !st.early {
				r.outOfTurn(st, len(s.Config.Clusters))
			}
			st.reason, st.early = reason, true
		}
	}
	r.seen = s
}

// round is how long it takes to visit n clusters.
func (r *rota) round(n int, least time.Duration) time.Duration {
	return max(least, time.Duration(n)*time.Second/time.Duration(r.timing.ClustersPerSecond))
}

// calm is the time between two visits of one of n clusters while all is well.
func (r *rota) calm(n int) time.Duration {
	return r.timing.Interval + time.Duration(r.thrift)*(r.round(n, r.timing.Interval)-r.timing.Interval)
}

func (r *rota) outOfTurn(st *stop, clusters int) {
	now := time.Now()
	at := now.Add(max(0, r.booked.Sub(now)))
	r.booked = at.Add(sweepTime / time.Duration(max(clusters, 1000)))
	r.due.ScheduleBy(st.name, at.Add(max(0, r.hurry-at.Sub(st.began))))
}

// plan sets the next visit after one has ended.
func (r *rota) plan(st *stop, troubled bool) {
	if st.busy = false; r.stops[st.name] != st {
		return
	}
	due := st.began.Add(r.calm(len(r.stops)))
	if r.align != nil {
		due = r.align(due)
	}
	r.due.ScheduleBy(st.name, due)
	if r.count(st, troubled); troubled {
		r.due.ScheduleBy(st.name, st.began.Add(r.round(r.troubled-1, r.hurry)))
	}
	if st.early {
		r.outOfTurn(st, len(r.stops))
	}
}

func (r *rota) count(st *stop, troubled bool) {
	if st.troubled {
		r.troubled--
	}
	if st.troubled = troubled; troubled {
		r.troubled++
	}
}
