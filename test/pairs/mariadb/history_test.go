//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/agent/driver"
)

func TestResetOfTheBinaryLogBlocksFailover(t *testing.T) {
	t.Parallel()
	for name, statements := range map[string]string{
		"reset":           "RESET MASTER",
		"reset to":        "RESET MASTER TO 1000",
		"state is forged": "SET @state = @@gtid_binlog_state; RESET MASTER; SET GLOBAL gtid_binlog_state = @state",
	} {
		t.Run(name, func(t *testing.T) {
			a, b := duo(t, "", synchronous)
			a.waits()
			a.write(2, 3)
			a.keepsReporting(replicated, inSync)
			a.do(func(ctx context.Context) error { return a.SetAlone(ctx, true) })
			b.do(b.Stop) // Since 11.x, RESET MASTER fails while a replica is connected.
			a.says("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'", "0")
			a.sql(statements)
			a.write(4, 5, 6, 7)
			a.forget()
			if st := a.status(); !unreplicated("was reset", "Rebuild")(st) {
				t.Fatalf("the first check after the reset reports %+v", st)
			}
			a.keepsReporting(fit, unreplicated("was reset"), notInSync)
			b.do(b.Start)
			b.cannotFollow(a.holder(1), "reset", "rebuild it")
			b.reports(unfit("reset", "rebuild it"))
			a.keepsReporting(unreplicated("was reset"))

			b.rebuild(a)
			b.follows(a.holder(1))
			b.says("SELECT STATUS FROM information_schema.EVENTS WHERE EVENT_NAME LIKE 'quorate_history%'", "DISABLED")
			a.reports(replicated)
			a.waits()
			a.write(8)
			a.do(a.Stop)
			b.promote(2)
			b.has(1, 2, 3, 4, 5, 6, 7, 8)
		})
	}
}

func TestRoutineLogMaintenanceIsNoBreak(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	for row := range int64(3) {
		a.sql("FLUSH BINARY LOGS; FLUSH TABLES; OPTIMIZE LOCAL TABLE t; ANALYZE LOCAL TABLE t")
		a.sql("BEGIN; INSERT INTO t VALUES (99); ROLLBACK")
		a.keepsReporting(fit, replicated)
		a.write(row + 2)
	}
	b.has(1, 2, 3, 4)
	for _, n := range []*node{a, b} {
		n.sql("FLUSH LOCAL BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
	}
	b.reports(fit)
	b.sql("STOP SLAVE; START SLAVE")
	a.write(5)
	b.reports(fit, linked)
	b.keepsReporting(fit, linked, noWarnings)
	a.reports(fit, replicated, inSync, noWarnings)
}

func TestBinaryLogFilterBlocksFailover(t *testing.T) {
	a, b := two(t, "binlog_ignore_db = other", "")
	a.do(a.Start)
	b.do(b.Start)
	a.promote(1)
	a.reports(unreplicated("binlog_ignore_db", "Remove the option"))
	b.reports(unfit("binlog_ignore_db"))
}

func TestUnloggedWritesAreDetectedOnAnIdleServer(t *testing.T) {
	a, b := duo(t, "", "")
	// The driver compares the tables of an idle server, so it may need more than one write to notice.
	writeUntil := func(n *node, detected condition) {
		row := 100
		lab.Wait(t, lab.DefaultTimeout/2, "an unlogged write to be noticed", func(ctx context.Context) error {
			row++
			n.sql(fmt.Sprintf("SET STATEMENT sql_log_bin = 0 FOR INSERT INTO t VALUES (%d)", row))
			return n.check(ctx, []condition{detected})
		})
	}
	b.keepsReporting(fit)
	writeUntil(b, unfit("shop.t", "sql_log_bin=0", "rebuild it"))
	b.rebuild(a)
	b.follows(a.holder(1))
	a.keepsReporting(replicated)
	writeUntil(a, unreplicated("shop.t", "sql_log_bin=0"))
	a.keepsReporting(unreplicated("shop.t"))
	b.reports(unfit("rebuild it"))
}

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
			a, b := duo(t, "", "")
			b.reports(fit)
			b.sql("STOP SLAVE; " + c.set + "; START SLAVE")
			b.reports(unfit(name))
			a.write(2)
			b.becomes(a.logged())
			b.reports(unfit(name))
			b.sql("STOP SLAVE; " + c.remove + "; START SLAVE")
			a.write(3)
			b.has(1, 3)
			b.forget()
			b.reports(unfit("rebuild it"))
			b.restart()
			b.cannotFollow(a.holder(1), "rebuild it")
		})
	}
}

// Each of these is over before the next check, and leaves no setting behind.
func TestSkippedTransactionIsFound(t *testing.T) {
	t.Parallel()
	for name, skip := range map[string]func(a, b *node){
		"skip counter": func(_, b *node) { b.sql("SET GLOBAL sql_slave_skip_counter = 1") },
		"gtid_slave_pos": func(a, b *node) {
			var at string
			if err := a.s.as("root", a.Member).QueryRow("SELECT @@gtid_binlog_pos").Scan(&at); err != nil {
				a.t.Fatal(err)
			}
			b.sql("SET GLOBAL gtid_slave_pos = '" + at + "'")
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := duo(t, "", "")
			b.reports(fit)
			b.sql("STOP SLAVE")
			a.write(2)
			skip(a, b)
			b.sql("START SLAVE")
			a.write(3)
			b.has(1, 3)
			b.reports(unfit("skipped transaction", "rebuild it"))
		})
	}
}

func TestAcknowledgementsOfAnOutsiderDoNotCount(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	c, _ := twoServers(t, "", "")
	c.s.configure(t, c.Member, "server_id = 3")
	c.do(c.Start)
	c.replicateFrom(a, "", "master_ssl = 0")
	a.reports(fit, notInSync, warns("outside the cluster", "server_id 3", "rpl_semi_sync_slave_enabled=OFF"))

	// The advice restores synchronous replication.
	c.sql("STOP SLAVE; SET GLOBAL rpl_semi_sync_slave_enabled = OFF; START SLAVE")
	a.write(2)
	a.reports(inSync, noWarnings)

	// The outsider takes the place of the member between two checks.
	b.do(b.Stop)
	c.sql("STOP SLAVE; SET GLOBAL rpl_semi_sync_slave_enabled = ON; START SLAVE")
	a.write(3, 4)
	a.keepsReporting(notInSync)
}

func TestChangedSemiSyncSettingsAreRestored(t *testing.T) {
	a, _ := duo(t, "", synchronous)
	a.waits()
	for _, setting := range []string{"enabled = OFF", "timeout = 1", "wait_point = AFTER_COMMIT", "wait_no_slave = OFF"} {
		a.sql("SET GLOBAL rpl_semi_sync_master_" + setting)
		if st := a.status(); st.Sync == driver.InSync {
			t.Errorf("still synchronous with %s", setting)
		}
		a.waits()
	}
}

func TestResetOnAReplicaIsHarmless(t *testing.T) {
	a, b := duo(t, "", "")
	a.do(a.Demote)
	a.follows(b.promote(2))
	b.write(2)
	a.has(1, 2)
	a.reports(fit)
	before := a.status().Position
	a.sql("STOP SLAVE; RESET MASTER; START SLAVE")
	b.write(3)
	a.has(1, 2, 3)
	a.reports(fit, linked)
	a.keepsReporting(fit, linked, func(st driver.Status) bool { return st.Position.Covers(before) })
}

// Without GTIDs the server does not report what its relay log contains.
func TestReplicationWithoutGTIDsIsCorrected(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	b.sql("STOP SLAVE; CHANGE MASTER TO master_use_gtid = no; START SLAVE")
	b.reports(unfit("without GTIDs"))
	a.write(2)
	b.follows(a.holder(1))
	b.has(1, 2)
	b.keepsReporting(fit, linked)
}

// The witnesses promote no member that lacks a position which a replica has reported.
func TestRebuiltReplicaCoversItsFormerPosition(t *testing.T) {
	a, b := duo(t, "", "")
	a.do(a.Demote)
	a.follows(b.promote(2))
	b.write(2)
	a.has(1, 2)
	a.sql("INSERT INTO t VALUES (9)")
	a.reports(unfit("written directly on this replica"))
	before := a.status().Position
	a.rebuild(b)
	a.follows(b.holder(2))
	a.reports(fit, linked, func(st driver.Status) bool { return st.Position.Covers(before) })
}

func TestWriteOnAReplicaIsFoundWithoutStrictMode(t *testing.T) {
	a, b := duo(t, "gtid_strict_mode = OFF", "")
	b.sql("INSERT INTO t VALUES (9)")
	a.write(2, 3, 4)
	b.has(1, 2, 3, 4, 9)
	b.reports(unfit("written directly on this replica", "rebuild it"))
	b.cannotFollow(a.holder(2), "rebuild it")
}
