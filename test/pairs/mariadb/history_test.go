//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/agent/driver"
)

// TestResetOfTheBinaryLogBlocksFailover checks that each way to reset the primary's binary log is
// detected, and blocks failover until the replica is rebuilt.
func TestResetOfTheBinaryLogBlocksFailover(t *testing.T) {
	t.Parallel()
	for name, statements := range map[string]string{
		"reset":           "RESET MASTER",
		"reset to":        "RESET MASTER TO 1000",
		"state is forged": "SET @state = @@gtid_binlog_state; RESET MASTER; SET GLOBAL gtid_binlog_state = @state",
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatingPair(t, "", syncDriverKeys)
			a.waitInSync()
			a.writeRows(2, 3)
			a.requireStableConditions(isReplicated, isInSync)
			a.mustRun(func(ctx context.Context) error { return a.SetAlone(ctx, true) })
			b.mustRun(b.Stop) // Since 11.x, RESET MASTER fails while a replica is connected.
			a.waitQueryResult("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'", "0")
			a.execSQL(statements)
			a.writeRows(4, 5, 6, 7)
			a.recreateDriver()
			if st := a.mustStatus(); !unreplicatedWith("was reset", "Rebuild")(st) {
				t.Fatalf("the first check after the reset reports %+v", st)
			}
			a.requireStableConditions(isEligible, unreplicatedWith("was reset"), isNotInSync)
			b.mustRun(b.Start)
			b.requireFollowFails(a.asHolder(1), "reset", "rebuild it")
			b.waitConditions(ineligibleWith("reset", "rebuild it"))
			a.requireStableConditions(unreplicatedWith("was reset"))

			b.rebuildFrom(a)
			b.mustFollow(a.asHolder(1))
			b.waitQueryResult("SELECT STATUS FROM information_schema.EVENTS WHERE EVENT_NAME LIKE 'quorate_history%'",
				"DISABLED")
			a.waitConditions(isReplicated)
			a.waitInSync()
			a.writeRows(8)
			a.mustRun(a.Stop)
			b.mustPromote(2)
			b.waitRows(1, 2, 3, 4, 5, 6, 7, 8)
		})
	}
}

// TestLogMaintenanceIsNotAReplicationGap checks that flushing and purging logs, and local table
// maintenance, are not mistaken for a gap in replication.
func TestLogMaintenanceIsNotAReplicationGap(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	for row := range int64(3) {
		a.execSQL("FLUSH BINARY LOGS; FLUSH TABLES; OPTIMIZE LOCAL TABLE t; ANALYZE LOCAL TABLE t")
		a.execSQL("BEGIN; INSERT INTO t VALUES (99); ROLLBACK")
		a.requireStableConditions(isEligible, isReplicated)
		a.writeRows(row + 2)
	}
	b.waitRows(1, 2, 3, 4)
	for _, n := range []*node{a, b} {
		n.execSQL("FLUSH LOCAL BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
	}
	b.waitConditions(isEligible)
	b.execSQL("STOP SLAVE; START SLAVE")
	a.writeRows(5)
	b.waitConditions(isEligible, isLinked)
	b.requireStableConditions(isEligible, isLinked, hasNoWarnings)
	a.waitConditions(isEligible, isReplicated, isInSync, hasNoWarnings)
}

func TestBinaryLogFilterBlocksFailover(t *testing.T) {
	a, b := newParallelPair(t, "binlog_ignore_db = other", "")
	a.mustRun(a.Start)
	b.mustRun(b.Start)
	a.mustPromote(1)
	a.waitConditions(unreplicatedWith("binlog_ignore_db", "Remove the option"))
	b.waitConditions(ineligibleWith("binlog_ignore_db"))
}

func TestUnloggedWritesAreDetectedOnAnIdleServer(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	// The driver compares the tables of an idle server, so it may need more than one write to
	// notice.
	writeUntil := func(n *node, detected condition) {
		row := 100
		lab.Wait(t, lab.DefaultTimeout/2, "an unlogged write to be noticed", func(ctx context.Context) error {
			row++
			n.execSQL(fmt.Sprintf("SET STATEMENT sql_log_bin = 0 FOR INSERT INTO t VALUES (%d)", row))
			return n.checkConditions(ctx, []condition{detected})
		})
	}
	b.requireStableConditions(isEligible)
	writeUntil(b, ineligibleWith("shop.t", "sql_log_bin=0", "rebuild it"))
	b.rebuildFrom(a)
	b.mustFollow(a.asHolder(1))
	a.requireStableConditions(isReplicated)
	writeUntil(a, unreplicatedWith("shop.t", "sql_log_bin=0"))
	a.requireStableConditions(unreplicatedWith("shop.t"))
	b.waitConditions(ineligibleWith("rebuild it"))
}

// TestReplicaThatSkipsChangesIsUnfit checks that a replication filter makes a replica ineligible
// for promotion, and that the replica still needs a rebuild after the filter is removed.
func TestReplicaThatSkipsChangesIsUnfit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ set, remove string }{
		"replicate_ignore_table": {
			"SET GLOBAL replicate_ignore_table = 'shop.t'", "SET GLOBAL replicate_ignore_table = ''",
		},
		"replicate_wild_do_table": {
			"SET GLOBAL replicate_wild_do_table = 'other.%'", "SET GLOBAL replicate_wild_do_table = ''",
		},
		"replicate_ignore_domain_ids": {
			"CHANGE MASTER TO ignore_domain_ids = (0)", "CHANGE MASTER TO ignore_domain_ids = ()",
		},
		"replicate_ignore_server_ids": {
			"CHANGE MASTER TO ignore_server_ids = (1)", "CHANGE MASTER TO ignore_server_ids = ()",
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatingPair(t, "", "")
			b.waitConditions(isEligible)
			b.execSQL("STOP SLAVE; " + c.set + "; START SLAVE")
			b.waitConditions(ineligibleWith(name))
			a.writeRows(2)
			b.waitStatusText(a.binlogPosition())
			b.waitConditions(ineligibleWith(name))
			b.execSQL("STOP SLAVE; " + c.remove + "; START SLAVE")
			a.writeRows(3)
			b.waitRows(1, 3)
			b.recreateDriver()
			b.waitConditions(ineligibleWith("rebuild it"))
			b.restartServer()
			b.requireFollowFails(a.asHolder(1), "rebuild it")
		})
	}
}

// TestSkippedTransactionIsFound checks that a skipped transaction is detected, although the skip is
// over before the driver's next check and leaves no setting behind.
func TestSkippedTransactionIsFound(t *testing.T) {
	t.Parallel()
	for name, skip := range map[string]func(a, b *node){
		"skip counter": func(_, b *node) { b.execSQL("SET GLOBAL sql_slave_skip_counter = 1") },
		"gtid_slave_pos": func(a, b *node) {
			var at string
			if err := a.service.connectAs("root", a.Member).QueryRow("SELECT @@gtid_binlog_pos").Scan(&at); err != nil {
				a.t.Fatal(err)
			}
			b.execSQL("SET GLOBAL gtid_slave_pos = '" + at + "'")
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatingPair(t, "", "")
			b.waitConditions(isEligible)
			b.execSQL("STOP SLAVE")
			a.writeRows(2)
			skip(a, b)
			b.execSQL("START SLAVE")
			a.writeRows(3)
			b.waitRows(1, 3)
			b.waitConditions(ineligibleWith("skipped transaction", "rebuild it"))
		})
	}
}

// TestExternalReplicaAcksDoNotCount checks that a primary is not reported as in sync while
// a replica outside the cluster can acknowledge its commits.
func TestExternalReplicaAcksDoNotCount(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	c, _ := newStoppedPair(t, "", "")
	c.service.writeConfig(t, c.Member, "server_id = 3")
	c.mustRun(c.Start)
	c.replicateFrom(a, "", "master_ssl = 0")
	a.waitConditions(isEligible, isNotInSync,
		warnsAbout("outside the cluster", "server_id 3", "rpl_semi_sync_slave_enabled=OFF"))

	// The advice restores synchronous replication.
	c.execSQL("STOP SLAVE; SET GLOBAL rpl_semi_sync_slave_enabled = OFF; START SLAVE")
	a.writeRows(2)
	a.waitConditions(isInSync, hasNoWarnings)

	// The outside replica takes the place of the member between two checks.
	b.mustRun(b.Stop)
	c.execSQL("STOP SLAVE; SET GLOBAL rpl_semi_sync_slave_enabled = ON; START SLAVE")
	a.writeRows(3, 4)
	a.requireStableConditions(isNotInSync)
}

func TestChangedSemiSyncSettingsAreRestored(t *testing.T) {
	a, _ := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	for _, setting := range []string{
		"enabled = OFF", "timeout = 1", "wait_point = AFTER_COMMIT", "wait_no_slave = OFF",
	} {
		a.execSQL("SET GLOBAL rpl_semi_sync_master_" + setting)
		if st := a.mustStatus(); st.Sync == driver.InSync {
			t.Errorf("still synchronous with %s", setting)
		}
		a.waitInSync()
	}
}

func TestResetOnAReplicaIsHarmless(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	b.writeRows(2)
	a.waitRows(1, 2)
	a.waitConditions(isEligible)
	before := a.mustStatus().Position
	a.execSQL("STOP SLAVE; RESET MASTER; START SLAVE")
	b.writeRows(3)
	a.waitRows(1, 2, 3)
	a.waitConditions(isEligible, isLinked)
	a.requireStableConditions(isEligible, isLinked, func(st driver.Status) bool { return st.Position.Covers(before) })
}

// TestReplicationWithoutGTIDsIsCorrected checks that a replica without GTIDs is ineligible until
// Follow reconfigures it. Without GTIDs, the server does not report what its relay log contains.
func TestReplicationWithoutGTIDsIsCorrected(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	b.execSQL("STOP SLAVE; CHANGE MASTER TO master_use_gtid = no; START SLAVE")
	b.waitConditions(ineligibleWith("without GTIDs"))
	a.writeRows(2)
	b.mustFollow(a.asHolder(1))
	b.waitRows(1, 2)
	b.requireStableConditions(isEligible, isLinked)
}

// TestRebuiltReplicaCoversItsFormerPosition checks that a rebuild does not move a replica's
// position back. The witnesses promote no member that lacks a position which a replica has
// reported.
func TestRebuiltReplicaCoversItsFormerPosition(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	b.writeRows(2)
	a.waitRows(1, 2)
	a.execSQL("INSERT INTO t VALUES (9)")
	a.waitConditions(ineligibleWith("written directly on this replica"))
	before := a.mustStatus().Position
	a.rebuildFrom(b)
	a.mustFollow(b.asHolder(2))
	a.waitConditions(isEligible, isLinked, func(st driver.Status) bool { return st.Position.Covers(before) })
}

func TestWriteOnAReplicaIsFoundWithoutStrictMode(t *testing.T) {
	a, b := startReplicatingPair(t, "gtid_strict_mode = OFF", "")
	b.execSQL("INSERT INTO t VALUES (9)")
	a.writeRows(2, 3, 4)
	b.waitRows(1, 2, 3, 4, 9)
	b.waitConditions(ineligibleWith("written directly on this replica", "rebuild it"))
	b.requireFollowFails(a.asHolder(2), "rebuild it")
}
