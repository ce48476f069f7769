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

// condition is a statement about a status.
type condition func(driver.Status) bool

func fit(st driver.Status) bool        { return st.IneligibleReason == "" && st.NoFailover == "" }
func replicated(st driver.Status) bool { return st.Unreplicated == "" }
func linked(st driver.Status) bool     { return st.Source != "" && st.LinkError == "" }
func inSync(st driver.Status) bool     { return st.Sync == driver.InSync }
func notInSync(st driver.Status) bool  { return st.Sync != driver.InSync }
func noWarnings(st driver.Status) bool { return len(st.Warnings) == 0 }

func unfit(words ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.IneligibleReason, words...) == nil }
}

func warns(words ...string) condition {
	return func(st driver.Status) bool {
		return lab.CheckContains(strings.Join(st.Warnings, "\n"), words...) == nil
	}
}

func unreplicated(words ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.Unreplicated, words...) == nil }
}

func noFailover(words ...string) condition {
	return func(st driver.Status) bool { return lab.CheckContains(st.NoFailover, words...) == nil }
}

// check does what the agent does once a second, and returns an error unless all conditions hold.
func (n *node) check(ctx context.Context, conditions []condition) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	tendErr := n.Synchronous.(driver.Reconciler).Reconcile(ctx)
	st, err := n.Status(ctx)
	if err != nil {
		return err
	}
	for i, holds := range conditions {
		if !holds(st) {
			return fmt.Errorf("condition %d does not hold for %+v (Tend: %v)", i+1, st, tendErr)
		}
	}
	return nil
}

// reports waits until the status meets all conditions.
func (n *node) reports(conditions ...condition) {
	n.t.Helper()
	lab.Wait(n.t, lab.DefaultTimeout/2, "the status of "+n.Name, func(ctx context.Context) error {
		return n.check(ctx, conditions)
	})
}

// keepsReporting checks the status several times, so that the driver's background checks can finish.
func (n *node) keepsReporting(conditions ...condition) {
	n.t.Helper()
	for range 6 {
		if err := n.check(n.t.Context(), conditions); err != nil {
			n.t.Fatalf("%s: %v", n.Name, err)
		}
		lab.Sleep(n.t, 400*time.Millisecond)
	}
}

// holder describes the node as the primary of an epoch.
func (n *node) holder(epoch uint64) driver.Holder {
	return driver.Holder{Member: n.Name, Epoch: epoch, Address: n.Host.IP(), Base: n.status().Position}
}

// restart kills the server and starts it again.
func (n *node) restart() {
	n.t.Helper()
	n.do(n.Stop)
	n.do(n.Start)
}

// rebuild replaces the node's data with a backup of the primary.
func (n *node) rebuild(primary *node) {
	n.t.Helper()
	n.do(n.Stop)
	n.s.Rebuild(n.t, n.Member, primary.Member)
	n.do(n.Start)
}

// cannotFollow checks that Follow fails with the given words.
func (n *node) cannotFollow(h driver.Holder, words ...string) {
	n.t.Helper()
	_, err := n.Follow(n.t.Context(), h)
	if problem := lab.CheckContains(fmt.Sprint(err), words...); problem != nil {
		n.t.Fatal(problem)
	}
}

// replicateFrom sets up replication as an administrator would. name is a quoted connection name or "".
func (n *node) replicateFrom(source *node, name, options string) {
	n.t.Helper()
	n.sql(fmt.Sprintf(`CHANGE MASTER %s TO master_host = '%s', master_user = 'replica', master_password = 'SECRET',
		master_use_gtid = slave_pos, master_connect_retry = 1, %s; START SLAVE %[1]s`, name, source.Host.IP(), options))
}
