package core_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

func TestAShortCutCostsNothing(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.whole()
		for range 20 { // at each moment between two renewals
			holder.cut = w.now + ttl/4
			w.pass(ttl + 3*tick)
		}
		w.wants(holder, 1)
	})
}

func TestALongCutDemotesBeforeTheGuardStrikes(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		holder.cut = w.now + time.Hour
		if w.pass(3 * ttl); holder.role != driver.RoleReplica {
			w.Errorf("the old holder is %s", holder.role)
		}
		w.wants(replica, 2)
	})
}

func TestAloneOnlyOnceTheWitnessesKnow(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		w.sync = true
		holder, replica := w.whole()
		w.apart = w.now + ttl
		if w.pass(ttl - tick); holder.waits {
			w.Error("it still waits for a replica that is away")
		}
		w.pass(2 * ttl)
		w.apart, holder.cut = w.now+time.Hour, w.now+time.Hour
		w.pass(3 * ttl)
		w.wants(replica, 2)
	})
}

func TestLeavingHandsOverAtOnce(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		holder.core.StartShutdown(w.now)
		if w.pass(ttl / 2); holder.core != nil || holder.disk.Session != "" || holder.disk.MayHaveWritten || holder.role != driver.RoleReplica {
			w.Errorf("it has not left: %+v", *holder)
		}
		w.wants(replica, 2)
	})
}

func TestADemotionIsLookedAt(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		holder.deaf = true
		holder.core.StartShutdown(w.now)
		w.pass(2 * ttl)
		w.wants(replica, 2)
	})
}

func TestAServiceThatBootsAsPrimaryIsDemotedBeforeTheRelease(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.whole()
		holder.strike, holder.rebooted = 0, true
		w.start(holder)
		if w.pass(ttl / 2); holder.role == driver.RolePrimary || w.cluster().Epoch != 1 {
			w.Errorf("before its lease has expired, it is %s in epoch %d", holder.role, w.cluster().Epoch)
		}
		if w.pass(2 * ttl); w.cluster().Epoch != 2 {
			w.Errorf("the epoch is %d", w.cluster().Epoch)
		}
	})
}

func TestAPromotionThatNeverRanBarsNobody(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		replica.timid = true
		holder.core.StartShutdown(w.now)
		w.pass(ttl)
		w.start(holder)
		w.pass(ttl)
		w.wants(holder, 2)
	})
}

func TestAnUnfitHolderStaysUntilSomebodyCanTakeOver(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		holder.unfit, replica.unfit = "its disk is full", "its disk is full"
		w.pass(5 * ttl)
		w.wants(holder, 1)
		replica.unfit = ""
		w.pass(ttl)
		w.wants(replica, 2)
	})
}

func TestAHungServiceIsStopped(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		holder.hung = true
		w.pass(2 * ttl)
		w.wants(replica, 2)
	})
}

func TestAPrimaryMovesIn(t *testing.T) {
	play(t, 1, func(w *world, a, b *machine) {
		a.role, b.role, b.cut = driver.RoleReplica, driver.RolePrimary, w.now+2*ttl
		w.start(b)
		for i := range 100 { // without witnesses at first, and then without its replica's report
			if w.pass(4 * tick); b.role != driver.RolePrimary {
				w.Fatalf("it was demoted in turn %d", i)
			} else if i == 70 {
				w.start(a)
			}
		}
		w.wants(b, 1)
	})
}

func TestAPrimaryWithoutTheLeaseIsDemoted(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, replica := w.whole()
		replica.role, replica.cut = driver.RolePrimary, w.now+time.Hour
		if w.pass(ttl / 2); replica.role != driver.RoleReplica {
			w.Errorf("it is %s", replica.role)
		}
		w.wants(holder, 1)
	})
}

func TestACallerSeesTheLossBeforeTheLeaseExpires(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.whole()
		agent := holder.core
		agent.ReleaseTimeout, holder.cut = ttl, w.now+time.Hour
		for range ttl / tick {
			if w.pass(tick); holder.role != driver.RolePrimary {
				agent.StartShutdown(w.now) // The command of an exec has exited.
			}
			if holder.core == nil {
				break
			}
		}
		if holder.core != nil || w.cluster().LacksLivePrimary() {
			w.Fatalf("the agent has exited: %t; the lease has expired: %t", holder.core == nil, w.cluster().LacksLivePrimary())
		}
		if call := agent.PendingRelease(w.now); call == nil || call.Epoch != 1 || !call.EndSession {
			w.Errorf("the release that is left to do: %+v", call)
		}
	})
}

func TestAMemoryCopyStepsDownAtItsFirstCall(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		holder, _ := w.whole()
		holder.address = "192.0.2.99"
		if w.pass(ttl / 2); holder.role != driver.RoleReplica || w.cluster().Primary != holder.name {
			w.Errorf("the copy is %s, and the holder is %q", holder.role, w.cluster().Primary)
		}
	})
}
