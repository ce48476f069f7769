package core_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/health"
)

func (w *world) wantsHealth(word health.Status, text string) {
	w.Helper()
	if h := w.View().Health("db"); h.Status != word || !strings.Contains(h.Reason, text) {
		w.Fatalf("want %s with %q, got %s: %s", word, text, h.Status, h.Reason)
	}
}

func (w *world) setMaintenance(enabled bool) {
	w.Must(w.T, lease.SetMaintenance{Cluster: "db", Enabled: enabled, By: "anna", Reason: "an upgrade"})
}

func (w *world) switchOver() {
	w.Must(w.T, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", By: "anna", Reason: "a test"}})
}

func TestAPrimaryThatRefusesTheAgentKeepsRunning(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.whole()
		primary.checkErr = fmt.Errorf("%w: max number of clients reached", driver.ErrRefused)
		w.pass(20 * ttl)
		w.wants(primary, 1)
		w.wantsHealth(health.Suspect, "max number of clients reached")
		primary.checkErr = nil
		w.pass(ttl)
		w.wantsHealth(health.Partial, "is primary")
	})
}

func TestABusyPrimaryIsReplacedOnlyAfterTheBusyTimeout(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		primary.checkErr = driver.ErrBusy
		w.pass(9 * ttl)
		w.wants(primary, 1)
		w.pass(4 * ttl)
		w.wants(replica, 2)
	})
}

func TestAHungPrimaryWithoutASuccessorIsLeftAlone(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		replica.core = nil
		w.pass(2 * ttl)
		primary.hung = true
		w.pass(10 * ttl)
		w.wantsHealth(health.Suspect, "the service is not responding")
		primary.hung = false
		w.pass(ttl)
		w.wants(primary, 1)
	})
}

func TestACrashIsRecordedAsAFailover(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		primary.role = driver.RoleStopped
		w.pass(ttl)
		w.wants(replica, 2)
		run := w.cluster().Transitions[0]
		if run.Kind != cluster.TransitionFailover || !strings.Contains(run.Reason, "crashed") {
			w.Errorf("the history has %+v", run)
		}
		w.pass(3 * ttl)
		w.switchOver()
		w.pass(ttl)
		if w.wants(primary, 3); w.cluster().LastRelease.Failed {
			w.Errorf("a switchover is recorded as %+v", w.cluster().LastRelease)
		}
	})
}

func TestAPromotionThatDoesNotFinishIsRolledBack(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		w.sync = true
		primary, replica := w.whole()
		w.pass(ttl)
		replica.stalls = true
		w.switchOver()
		timeout := lease.PromoteTimeout(w.cluster().Spec)
		if w.pass(timeout); w.cluster().Primary != replica.name {
			w.Fatalf("the target has lost the lease before the timeout: %v", w.View().Health("db"))
		}
		w.pass(ttl)
		w.wants(primary, 2)
		if c := w.cluster(); c.Epoch != 3 || c.Transitions[0].State != cluster.TransitionFailed || c.FailedPromotion(0) == nil {
			w.Errorf("in epoch %d the switchover is recorded as %+v", c.Epoch, c.Transitions[0])
		}
	})
}

func TestASlowPromotionContinuesWithoutAFormerPrimary(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		replica.stalls = true
		primary.core = nil
		w.pass(3 * lease.PromoteTimeout(w.cluster().Spec))
		if c := w.cluster(); c.Primary != replica.name || c.Epoch != 2 {
			w.Errorf("%q holds epoch %d", c.Primary, c.Epoch)
		}
	})
}

func TestARestartInMaintenanceModeDoesNotMoveThePrimary(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		w.setMaintenance(true)
		w.pass(ttl / 2)
		w.wantsHealth(health.Unprotected, "maintenance mode")
		primary.role = driver.RoleStopped
		if w.pass(10 * ttl); primary.role != driver.RoleStopped || replica.role != driver.RoleReplica {
			w.Fatalf("the primary is %s and the replica is %s", primary.role, replica.role)
		}
		primary.startService()
		w.setMaintenance(false) // Before the agent has seen the service again.
		w.pass(3 * ttl)
		w.wants(primary, 2)
		if len(w.cluster().Transitions) > 0 {
			w.Errorf("the history has %+v", w.cluster().Transitions[0])
		}
		w.wantsHealth(health.Partial, "is primary")
	})
}

func TestAHangInMaintenanceModeDoesNotMoveThePrimaryAfterTheResume(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.whole()
		w.setMaintenance(true)
		primary.hung = true
		w.pass(5 * ttl)
		primary.hung = false
		w.setMaintenance(false)
		w.pass(3 * ttl)
		w.wants(primary, 1)
	})
}

func TestAPrimaryStaysReadOnlyInMaintenanceMode(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.whole()
		w.setMaintenance(true)
		w.pass(ttl / 2)
		primary.role = driver.RoleReplica
		if w.pass(10 * ttl); primary.role != driver.RoleReplica {
			w.Fatal("the agent has undone the administrator's change")
		}
		w.wantsHealth(health.Suspect, "read-only")
		w.setMaintenance(false)
		w.pass(2 * ttl)
		w.wants(primary, 2)
	})
}

func TestMaintenanceModeAllowsASwitchoverButNoFailover(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		first, second := w.whole()
		w.setMaintenance(true)
		w.switchOver()
		w.pass(2 * ttl)
		w.wants(second, 2)
		second.core = nil
		if w.pass(5 * ttl); first.role != driver.RoleReplica {
			w.Fatal("the cluster has failed over")
		}
		w.wantsHealth(health.Down, "maintenance mode")
		w.setMaintenance(false)
		w.pass(ttl)
		w.wants(first, 3)
	})
}

// The witnesses take a renewal from another boot for the call of a copy, and raise an alert.
func TestARebootedAgentDoesNotRenewItsOldSession(t *testing.T) {
	before := core.Record{Session: "of the last boot", Epoch: 1, MayHaveWritten: true}
	c := core.New(0, core.Config{Previous: before, Rebooted: true, NewSession: rand.Text})
	if step := c.Next(0); step.Call != nil || step.Job == nil {
		t.Fatalf("the agent must check its service before it calls the witnesses: %+v", step)
	}
	c.HandleJobResult(0, core.JobResult{Status: driver.Status{Role: driver.RoleStopped}})
	if call := c.Next(0).Call; call == nil || call.Verb != "release" {
		t.Fatalf("the first call is %+v, want a release", call)
	}
}

// The forecast promises a failover as soon as the members have confirmed the end of maintenance mode.
func TestACrashSoonAfterMaintenanceFailsOver(t *testing.T) {
	play(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.whole()
		w.setMaintenance(true)
		w.pass(ttl)
		w.setMaintenance(false)
		for range 100 {
			if lease.StateOf(w.State().Cluster("db")).Replica(primary.name).Report.Maintenance {
				w.pass(ttl / 100)
			}
		}
		primary.role = driver.RoleStopped
		w.pass(2 * ttl)
		w.wants(replica, 2)
	})
}
