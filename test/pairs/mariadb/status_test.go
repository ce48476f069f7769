//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/agent/driver"
)

// condition is a predicate on the driver's status.
type condition func(driver.Status) bool

// isEligible reports whether the status has no reason against a promotion of the member.
func isEligible(st driver.Status) bool    { return st.IneligibleReason == "" && st.NoFailover == "" }
func isReplicated(st driver.Status) bool  { return st.Unreplicated == "" }
func isLinked(st driver.Status) bool      { return st.Source != "" && st.LinkError == "" }
func isInSync(st driver.Status) bool      { return st.Sync == driver.InSync }
func isNotInSync(st driver.Status) bool   { return st.Sync != driver.InSync }
func hasNoWarnings(st driver.Status) bool { return len(st.Warnings) == 0 }

// ineligibleWith requires that the reason why the member cannot be promoted contains all texts.
func ineligibleWith(texts ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.IneligibleReason, texts...) == nil }
}

// warnsAbout requires that the warnings contain all texts.
func warnsAbout(texts ...string) condition {
	return func(st driver.Status) bool {
		return lab.CheckContains(strings.Join(st.Warnings, "\n"), texts...) == nil
	}
}

// unreplicatedWith requires that the reason why a primary may have unreplicated writes contains all
// texts.
func unreplicatedWith(texts ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.Unreplicated, texts...) == nil }
}

// noFailoverWith requires that the reason why an administrator's setting excludes the member from
// failover contains all texts.
func noFailoverWith(texts ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.NoFailover, texts...) == nil }
}

// checkConditions calls Reconcile and Status, as the agent does once a second, and returns an error
// unless the status meets all conditions.
func (n *node) checkConditions(ctx context.Context, conditions []condition) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	reconcileErr := n.Synchronous.(driver.Reconciler).Reconcile(ctx)
	st, err := n.Status(ctx)
	if err != nil {
		return err
	}
	for i, holds := range conditions {
		if !holds(st) {
			return fmt.Errorf("condition %d does not hold for %+v (Tend: %v)", i+1, st, reconcileErr)
		}
	}
	return nil
}

// waitConditions waits until the status meets all conditions.
func (n *node) waitConditions(conditions ...condition) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/2, "the status of "+n.Name, func(ctx context.Context) error {
		return n.checkConditions(ctx, conditions)
	})
}

// requireStableConditions requires that the status meets all conditions in six consecutive checks,
// which gives the driver's background checks time to finish.
func (n *node) requireStableConditions(conditions ...condition) {
	n.t.Helper()
	for range 6 {
		if err := n.checkConditions(n.t.Context(), conditions); err != nil {
			n.t.Fatalf("%s: %v", n.Name, err)
		}
		lab.Sleep(n.t, 400*time.Millisecond)
	}
}

// asHolder describes the node as the primary of an epoch, for a replica to follow. It does not
// promote the node.
func (n *node) asHolder(epoch uint64) driver.Holder {
	return driver.Holder{Member: n.Name, Epoch: epoch, Address: n.Host.IP(), Base: n.mustStatus().Position}
}

// restartServer kills the server and starts it again.
func (n *node) restartServer() {
	n.t.Helper()
	n.mustRun(n.Stop)
	n.mustRun(n.Start)
}

// rebuildFrom replaces the node's data with a backup of the primary.
func (n *node) rebuildFrom(primary *node) {
	n.t.Helper()
	n.mustRun(n.Stop)
	n.service.Rebuild(n.t, n.Member, primary.Member)
	n.mustRun(n.Start)
}

// requireFollowFails ends the test unless Follow fails with an error that contains all texts.
func (n *node) requireFollowFails(h driver.Holder, texts ...string) {
	n.t.Helper()
	_, err := n.Follow(n.t.Context(), h)
	if problem := lab.CheckContains(fmt.Sprint(err), texts...); problem != nil {
		n.t.Fatal(problem)
	}
}

// replicateFrom sets up replication as an administrator would. name is a quoted connection name or
// "".
func (n *node) replicateFrom(source *node, name, options string) {
	n.t.Helper()
	n.execSQL(fmt.Sprintf(`CHANGE MASTER %s TO master_host = '%s', master_user = 'replica', master_password = 'SECRET',
		master_use_gtid = slave_pos, master_connect_retry = 1, %s; START SLAVE %[1]s`, name, source.Host.IP(), options))
}
