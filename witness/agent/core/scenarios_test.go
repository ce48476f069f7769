package core_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/host"
)

func TestAShortPartitionCausesNoFailover(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.startPair()
		for range 20 { // The partition begins at each moment between two renewals.
			holder.cutOffUntil = w.now + ttl/4
			w.passTime(ttl + 3*tick)
		}
		w.requirePrimary(holder, 1)
	})
}

func TestALongPartitionDemotesBeforeSelfFencing(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		holder.cutOffUntil = w.now + time.Hour
		if w.passTime(3 * ttl); holder.role != driver.RoleReplica {
			w.Errorf("the old holder is %s", holder.role)
		}
		w.requirePrimary(replica, 2)
	})
}

func TestAPrimaryGoesAsynchronousOnlyAfterTheWitnessesRecordIt(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		w.sync = true
		holder, replica := w.startPair()
		w.partitionedUntil = w.now + ttl
		if w.passTime(ttl - tick); holder.waitsForReplica {
			w.Error("it still waits for a replica that is away")
		}
		w.passTime(2 * ttl)
		w.partitionedUntil, holder.cutOffUntil = w.now+time.Hour, w.now+time.Hour
		w.passTime(3 * ttl)
		w.requirePrimary(replica, 2)
	})
}

// cutOffUntilRelease isolates a synchronous primary until its lease has expired. The primary then
// releases the lease and loses power, as if its host were fenced just after the partition has ended.
// during runs once the primary has noticed that its replica does not respond.
func (w *world) cutOffUntilRelease(holder *machine, during func()) {
	w.passTime(2 * ttl)
	// The partition begins just after a renewal, which leaves time for several status checks.
	w.passTimeUntil(func() bool { return w.now-holder.lastHeardAt <= tick })
	w.partitionedUntil, holder.cutOffUntil = w.now+time.Hour, w.now+time.Hour
	holder.demotionKills = true // A stopped service reports no final position.
	w.passTime(ttl/4 + tick)
	during()
	w.passTimeUntil(func() bool { return w.currentCluster().PendingFence != nil })
	holder.cutOffUntil = 0
	w.passTimeUntil(func() bool { return w.currentCluster().Primary != holder.name })
	must.Equal(w.T, w.currentCluster().LastRelease.Evidence, host.EvidenceClean)
	holder.core, holder.role, holder.cutOffUntil = nil, driver.RoleStopped, w.now+time.Hour
	w.passTime(3 * ttl)
}

func TestALateReleaseOfAWaitingPrimaryDoesNotBlockTheFailover(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		w.sync = true
		holder, replica := w.startPair()
		w.cutOffUntilRelease(holder, func() {})
		w.requirePrimary(replica, 2)
		// The host could be powered on again, although its service was stopped before the release.
		must.NoError(t, w.State().CheckStartsReadOnly(holder.name))
	})
}

func TestALateReleaseBlocksTheFailoverIfThePrimaryDidNotAlwaysWait(t *testing.T) {
	cases := map[string]func(w *world, holder *machine){
		"turned off": func(_ *world, holder *machine) { holder.waitsForReplica = false },
		"turned off for one check": func(w *world, holder *machine) {
			holder.waitsForReplica = false
			w.passTime(ttl/4 + tick)
			holder.waitsForReplica = true
		},
		"turned off while the checks fail": func(_ *world, holder *machine) {
			holder.checkErr = driver.MarkRefused(errors.New("too many connections"))
			holder.waitsForReplica = false
		},
		"bypassed between two checks": func(_ *world, holder *machine) { holder.hasBypassedSync = true },
		"writable after its demotion": func(_ *world, holder *machine) {
			holder.demotionKills, holder.ignoresDemote = false, true
		},
	}
	for name, during := range cases {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, func(w *world, _, _ *machine) {
				w.sync = true
				holder, replica := w.startPair()
				w.cutOffUntilRelease(holder, func() { during(w, holder) })
				must.Equal(t, replica.promotions, 0)
			})
		})
	}
}

func TestAShutdownHandsOverAtOnce(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		holder.core.StartShutdown(w.now)
		w.passTime(ttl / 2)
		isDiskClean := holder.disk.Session == "" && !holder.disk.MayHaveWritten
		if holder.core != nil || !isDiskClean || holder.role != driver.RoleReplica {
			w.Errorf("it has not left: %+v", *holder)
		}
		w.requirePrimary(replica, 2)
	})
}

func TestADemotionIsVerified(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		holder.ignoresDemote = true
		holder.core.StartShutdown(w.now)
		w.passTime(2 * ttl)
		w.requirePrimary(replica, 2)
	})
}

func TestAServiceThatBootsAsPrimaryIsDemotedBeforeTheRelease(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.startPair()
		holder.selfFenceAt, holder.rebooted = 0, true
		w.startAgent(holder)
		if w.passTime(ttl / 2); holder.role == driver.RolePrimary || w.currentCluster().Epoch != 1 {
			w.Errorf("before its lease has expired, it is %s in epoch %d", holder.role, w.currentCluster().Epoch)
		}
		if w.passTime(2 * ttl); w.currentCluster().Epoch != 2 {
			w.Errorf("the epoch is %d", w.currentCluster().Epoch)
		}
	})
}

func TestAPromotionThatNeverRanBlocksNoMember(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		replica.failsBeforePromote = true
		holder.core.StartShutdown(w.now)
		w.passTime(ttl)
		w.startAgent(holder)
		w.passTime(ttl)
		w.requirePrimary(holder, 2)
	})
}

func TestAnIneligiblePrimaryStaysUntilAReplicaIsEligible(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		holder.ineligibleReason, replica.ineligibleReason = "its disk is full", "its disk is full"
		w.passTime(5 * ttl)
		w.requirePrimary(holder, 1)
		replica.ineligibleReason = ""
		w.passTime(ttl)
		w.requirePrimary(replica, 2)
	})
}

func TestAHungServiceIsStopped(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		holder.hung = true
		w.passTime(2 * ttl)
		w.requirePrimary(replica, 2)
	})
}

func TestARunningPrimaryIsAdopted(t *testing.T) {
	runScenario(t, 1, func(w *world, a, b *machine) {
		a.role, b.role, b.cutOffUntil = driver.RoleReplica, driver.RolePrimary, w.now+2*ttl
		w.startAgent(b)
		// The primary runs without the witnesses at first, and then without its replica's report.
		for i := range 100 {
			if w.passTime(4 * tick); b.role != driver.RolePrimary {
				w.Fatalf("it was demoted in turn %d", i)
			} else if i == 70 {
				w.startAgent(a)
			}
		}
		w.requirePrimary(b, 1)
	})
}

func TestAPrimaryWithoutTheLeaseIsDemoted(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.startPair()
		replica.role, replica.cutOffUntil = driver.RolePrimary, w.now+time.Hour
		if w.passTime(ttl / 2); replica.role != driver.RoleReplica {
			w.Errorf("it is %s", replica.role)
		}
		w.requirePrimary(holder, 1)
	})
}

func TestACallerSeesTheLossBeforeTheLeaseExpires(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.startPair()
		agent := holder.core
		agent.ReleaseTimeout, holder.cutOffUntil = ttl, w.now+time.Hour
		for range ttl / tick {
			if w.passTime(tick); holder.role != driver.RolePrimary {
				agent.StartShutdown(w.now) // The command of an exec has exited.
			}
			if holder.core == nil {
				break
			}
		}
		if holder.core != nil || w.currentCluster().LacksLivePrimary() {
			w.Fatalf("the agent has exited: %t; the lease has expired: %t",
				holder.core == nil, w.currentCluster().LacksLivePrimary())
		}
		if call := agent.PendingRelease(w.now); call == nil || call.Epoch != 1 || !call.EndSession {
			w.Errorf("the release that is left to do: %+v", call)
		}
	})
}

func TestAClonedPrimaryStepsDownAtItsFirstCall(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.startPair()
		holder.address = "192.0.2.99"
		if w.passTime(ttl / 2); holder.role != driver.RoleReplica || w.currentCluster().Primary != holder.name {
			w.Errorf("the copy is %s, and the holder is %q", holder.role, w.currentCluster().Primary)
		}
	})
}
