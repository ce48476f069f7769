package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// TestSimulateFailsafe combines outages of the witnesses with site failures, restarts, reboots,
// changes of the members and clocks that run at different rates.
func TestSimulateFailsafe(t *testing.T) {
	n := *schedules / 10
	runCampaign(t, n, 8, Options{Steps: *steps, Failsafe: true}, func(sum Summary) bool {
		return sum.Failsafes >= n && min(sum.ByWatchdog, sum.Assumed, sum.Reinstated) > 0
	})
}

func (w *world) runFor(d time.Duration) { w.runUntil(d, func() bool { return false }) }

// healthyPrimary returns a world without faults, and the agent of its primary.
func healthyPrimary(t *testing.T, seed uint64) (*world, *agent) {
	t.Helper()
	w := newWorld(seed, Options{Failsafe: true})
	w.faultsDisabled = true
	w.runFor(time.Minute + w.randomDuration(0, 10*time.Second))
	if status := lease.FailsafeStatusOf(w.state.Cluster("shop")); !status.Available {
		t.Fatalf("seed %d: failsafe mode is unavailable: %s", seed, status.Reason)
	}
	return w, w.services[0].findWriter().agents[0]
}

// TestPrimaryOutlastsTheWitnesses checks that failsafe mode keeps a primary running through an
// outage of all witnesses, restarts of the standbys, and a partition.
func TestPrimaryOutlastsTheWitnesses(t *testing.T) {
	for seed := range uint64(20) {
		w, primary := healthyPrimary(t, seed)
		epoch := w.state.Cluster("shop").Epoch
		serves := func(when string, d time.Duration) {
			t.Helper()
			w.runUntil(d, func() bool { return !primary.acceptsWrites() })
			if !primary.acceptsWrites() || w.hasViolations() {
				t.Fatalf("seed %d: the primary has stopped %s: %v", seed, when, w.report.Violations)
			}
		}
		for _, n := range w.witnesses {
			n.crash()
		}
		serves("without witnesses", 5*time.Minute)
		for _, a := range w.services[0].agents {
			if a != primary {
				a.stop()
				a.start()
			}
		}
		serves("after the standbys restarted", time.Minute)
		for _, n := range w.witnesses {
			w.restartIfDown(n)
			serves("while the witnesses returned", 30*time.Second)
		}
		// Without fencing, an expired lease is deleted at once and cannot be reinstated.
		if w.state.Cluster("shop").ProtectsLeaderKey() {
			for _, cut := range []bool{true, false} {
				for _, h := range w.hosts {
					w.setCutOff(h, cut)
				}
				serves("around a partition of all members", time.Minute)
			}
		}
		if c := w.state.Cluster("shop"); c.Epoch != epoch || !lease.FailsafeStatusOf(c).Available {
			t.Errorf("seed %d: epoch %d, want %d; %+v", seed, c.Epoch, epoch, lease.FailsafeStatusOf(c))
		}
	}
}

// TestPrimaryStopsIfOnlyItLosesTheWitnesses checks that a standby replaces a primary that alone is
// cut off from the witnesses.
func TestPrimaryStopsIfOnlyItLosesTheWitnesses(t *testing.T) {
	for seed := range uint64(20) {
		w, primary := healthyPrimary(t, seed)
		ttl := lease.TTL(w.state.Cluster("shop").Spec)
		w.setCutOff(primary.host, true)
		w.runFor(2*ttl + time.Second)
		if primary.acceptsWrites() {
			t.Errorf("seed %d: the primary still accepts writes after twice the ttl", seed)
		}
		w.runFor(ttl)
		if s := w.services[0]; s.findWriter() == nil && !s.wrongDevices || w.hasViolations() {
			t.Errorf("seed %d: no standby has taken over: %v", seed, w.report.Violations)
		}
	}
}

// TestSiteFailureWaitsForNoPromise checks that failsafe mode does not delay the failover after a
// site failure. The lost primary has asked no standby for a promise, so the witnesses must not wait
// for one to expire.
func TestSiteFailureWaitsForNoPromise(t *testing.T) {
	released := 0
	for seed := range uint64(40) {
		w, primary := healthyPrimary(t, seed)
		view := w.findLeader().buildView()
		before := view.State.Cluster("shop")
		predicted := forecast.Compute(view, before, nil).Scenarios[2]
		w.setSiteCut(primary.host, true)
		primary.host.powerOff("its site is lost")
		var leaseEnd entry.Time
		w.runUntil(2*time.Minute, func() bool {
			if c := w.state.Cluster("shop"); c.PendingFence != nil {
				leaseEnd = cluster.LeaseEnd(&w.state.Registry, c)
			}
			return w.services[0].findWriter() != nil
		})
		if tookOver := w.services[0].findWriter() != nil; tookOver == (predicted.Outcome == forecast.Manual) {
			t.Errorf("seed %d: the forecast was %+v, and a standby took over: %t", seed, predicted, tookOver)
		}
		if c := w.state.Cluster("shop"); c.ProtectsLeaderKey() && c.Epoch > before.Epoch {
			released++
			// The limit covers the self-fencing timeout, self_fencing_margin, and the second in
			// which the simulated leader decides.
			limit := time.Duration(lease.StateOf(before).SelfFencingTimeout)*time.Second + 2*time.Second
			if before.Spec.Fencing == cluster.FencingSelf && c.LastRelease.At.Sub(leaseEnd) > limit {
				t.Errorf("seed %d: the primary was released %s after its lease ended",
					seed, c.LastRelease.At.Sub(leaseEnd))
			}
		}
	}
	if released == 0 {
		t.Error("no schedule had a failover on elapsed time")
	}
}
