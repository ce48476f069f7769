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

// requireHealth fails the test unless the cluster has this status, with text in its reason.
func (w *world) requireHealth(status health.Status, text string) {
	w.Helper()
	if h := w.View().Health("db"); h.Status != status || !strings.Contains(h.Reason, text) {
		w.Fatalf("want %s with %q, got %s: %s", status, text, h.Status, h.Reason)
	}
}

func (w *world) setMaintenance(enabled bool) {
	w.Must(w.T, lease.SetMaintenance{Cluster: "db", Enabled: enabled, By: "anna", Reason: "an upgrade"})
}

func (w *world) switchOver() {
	w.Must(w.T, cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", By: "anna", Reason: "a test"},
	})
}

func TestAPrimaryThatRefusesTheAgentKeepsRunning(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.startPair()
		primary.checkErr = fmt.Errorf("%w: max number of clients reached", driver.ErrRefused)
		w.passTime(20 * ttl)
		w.requirePrimary(primary, 1)
		w.requireHealth(health.Suspect, "max number of clients reached")
		primary.checkErr = nil
		w.passTime(ttl)
		w.requireHealth(health.Partial, "is primary")
	})
}

func TestABusyPrimaryIsReplacedOnlyAfterTheBusyTimeout(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		primary.checkErr = driver.ErrBusy
		w.passTime(9 * ttl)
		w.requirePrimary(primary, 1)
		w.passTime(4 * ttl)
		w.requirePrimary(replica, 2)
	})
}

func TestAHungPrimaryWithoutASuccessorIsLeftAlone(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		replica.core = nil
		w.passTime(2 * ttl)
		primary.hung = true
		w.passTime(10 * ttl)
		w.requireHealth(health.Suspect, "the service is not responding")
		primary.hung = false
		w.passTime(ttl)
		w.requirePrimary(primary, 1)
	})
}

func TestACrashIsRecordedAsAFailover(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		primary.role = driver.RoleStopped
		w.passTime(ttl)
		w.requirePrimary(replica, 2)
		run := w.currentCluster().Transitions[0]
		if run.Kind != cluster.TransitionFailover || !strings.Contains(run.Reason, "crashed") {
			w.Errorf("the history has %+v", run)
		}
		w.passTime(3 * ttl)
		w.switchOver()
		w.passTime(ttl)
		if w.requirePrimary(primary, 3); w.currentCluster().LastRelease.Failed {
			w.Errorf("a switchover is recorded as %+v", w.currentCluster().LastRelease)
		}
	})
}

func TestAPromotionThatDoesNotFinishIsRolledBack(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		w.sync = true
		primary, replica := w.startPair()
		w.passTime(ttl)
		replica.stalls = true
		w.switchOver()
		timeout := lease.PromoteTimeout(w.currentCluster().Spec)
		if w.passTime(timeout); w.currentCluster().Primary != replica.name {
			w.Fatalf("the target has lost the lease before the timeout: %v", w.View().Health("db"))
		}
		w.passTime(ttl)
		w.requirePrimary(primary, 2)
		if c := w.currentCluster(); c.Epoch != 3 || c.Transitions[0].State != cluster.TransitionFailed ||
			c.FailedPromotion(0) == nil {
			w.Errorf("in epoch %d the switchover is recorded as %+v", c.Epoch, c.Transitions[0])
		}
	})
}

func TestASlowPromotionContinuesWithoutAFormerPrimary(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		replica.stalls = true
		primary.core = nil
		w.passTime(3 * lease.PromoteTimeout(w.currentCluster().Spec))
		if c := w.currentCluster(); c.Primary != replica.name || c.Epoch != 2 {
			w.Errorf("%q holds epoch %d", c.Primary, c.Epoch)
		}
	})
}

func TestARestartInMaintenanceModeDoesNotMoveThePrimary(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		w.setMaintenance(true)
		w.passTime(ttl / 2)
		w.requireHealth(health.Unprotected, "maintenance mode")
		primary.role = driver.RoleStopped
		if w.passTime(10 * ttl); primary.role != driver.RoleStopped || replica.role != driver.RoleReplica {
			w.Fatalf("the primary is %s and the replica is %s", primary.role, replica.role)
		}
		primary.startService()
		w.setMaintenance(false) // Maintenance ends before the agent has seen the service again.
		w.passTime(3 * ttl)
		w.requirePrimary(primary, 2)
		if len(w.currentCluster().Transitions) > 0 {
			w.Errorf("the history has %+v", w.currentCluster().Transitions[0])
		}
		w.requireHealth(health.Partial, "is primary")
	})
}

func TestAHangInMaintenanceModeDoesNotMoveThePrimaryAfterTheResume(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.startPair()
		w.setMaintenance(true)
		primary.hung = true
		w.passTime(5 * ttl)
		primary.hung = false
		w.setMaintenance(false)
		w.passTime(3 * ttl)
		w.requirePrimary(primary, 1)
	})
}

func TestAPrimaryStaysReadOnlyInMaintenanceMode(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, _ := w.startPair()
		w.setMaintenance(true)
		w.passTime(ttl / 2)
		primary.role = driver.RoleReplica
		if w.passTime(10 * ttl); primary.role != driver.RoleReplica {
			w.Fatal("the agent has undone the administrator's change")
		}
		w.requireHealth(health.Suspect, "read-only")
		w.setMaintenance(false)
		w.passTime(2 * ttl)
		w.requirePrimary(primary, 2)
	})
}

func TestMaintenanceModeAllowsASwitchoverButNoFailover(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		first, second := w.startPair()
		w.setMaintenance(true)
		w.switchOver()
		w.passTime(2 * ttl)
		w.requirePrimary(second, 2)
		second.core = nil
		if w.passTime(5 * ttl); first.role != driver.RoleReplica {
			w.Fatal("the cluster has failed over")
		}
		w.requireHealth(health.Down, "maintenance mode")
		w.setMaintenance(false)
		w.passTime(ttl)
		w.requirePrimary(first, 3)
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

// The forecast promises a failover as soon as the members have confirmed the end of maintenance
// mode.
func TestACrashSoonAfterMaintenanceFailsOver(t *testing.T) {
	runScenario(t, 1, func(w *world, _, _ *machine) {
		primary, replica := w.startPair()
		w.setMaintenance(true)
		w.passTime(ttl)
		w.setMaintenance(false)
		for range 100 {
			if lease.StateOf(w.State().Cluster("db")).Replica(primary.name).Report.Maintenance {
				w.passTime(ttl / 100)
			}
		}
		primary.role = driver.RoleStopped
		w.passTime(2 * ttl)
		w.requirePrimary(replica, 2)
	})
}
