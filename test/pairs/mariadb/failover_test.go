//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
)

const syncDriverKeys = "synchronous: true, synchronous_timeout: 300ms"

// shortContext returns a context that expires after one second, for a step that is expected to time
// out.
func shortContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

// TestPromotionAppliesWhatWasReceived checks that a replica is promoted only after it has applied
// all transactions that it received.
func TestPromotionAppliesWhatWasReceived(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	locked := b.openSession("root", "LOCK TABLES t READ")
	a.writeRows(2, 3)
	acknowledged := a.binlogPosition()
	a.mustRun(a.Stop)
	if _, err := b.Follow(t.Context(), driver.Holder{Epoch: 9, Address: a.Host.IP()}); err == nil {
		t.Error("following a dead primary succeeded, want an error")
	}
	if err := b.Promote(shortContext(t), driver.Holder{}); err == nil {
		t.Fatal("it was promoted before it had applied all")
	}
	st := b.mustStatus()
	isEligibleReplica := st.Role == driver.RoleReplica && st.IneligibleReason == ""
	if !isEligibleReplica || lab.CheckContains(st.Position.String(), acknowledged) != nil {
		t.Fatalf("%+v, and %v was acknowledged", st, acknowledged)
	}
	must.NoError(t, locked("UNLOCK TABLES"))
	h := b.mustPromote(2)
	b.writeRows(4)
	b.waitRows(1, 2, 3, 4)
	a.mustRun(a.Start)
	a.mustFollow(h)
	a.waitRows(1, 2, 3, 4)
}

// TestReplicaMissingCommitsIsIneligible checks that a replica cannot be promoted while it may lack
// transactions that it acknowledged but did not apply.
func TestReplicaMissingCommitsIsIneligible(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	b.openSession("root", "LOCK TABLES t READ")
	a.writeRows(2)
	b.mustRun(b.Stop)
	b.mustRun(b.Start)
	b.waitRows(1)
	b.waitStatusText("may lack commits that it had acknowledged")
	b.mustFollow(driver.Holder{Epoch: 1, Address: a.Host.IP()})
	b.waitRows(1, 2)

	b.execSQL("STOP SLAVE SQL_THREAD")
	a.writeRows(3)
	b.waitStatusText(a.binlogPosition())
	b.execSQL("STOP SLAVE")
	b.waitStatusText("stopped before all changes were applied")
	if err := b.Promote(t.Context(), driver.Holder{}); err == nil {
		t.Error("it was promoted without row 3")
	}
	b.execSQL("RESET SLAVE ALL")
	b.waitStatusText("IneligibleReason: Warnings:")
}

// TestSyncReplicaFreezesAndResumes freezes a synchronous replica and resumes it. Commits must wait
// until the primary is allowed to continue alone, and the primary must not report that it is in
// sync before the replica has caught up.
func TestSyncReplicaFreezesAndResumes(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	b.signalServer(syscall.SIGSTOP)
	sent := a.startWrites(2)
	a.waitStatusText("Sync:stuck")
	if len(sent) > 0 {
		t.Fatal("a commit did not wait: ", <-sent)
	}
	must.NoError(t, a.SetAlone(t.Context(), true))
	must.NoError(t, <-sent)
	a.writeRows(3)
	// The frozen replica is still connected, and all was sent to it.
	for _, want := range []driver.SyncState{driver.SyncAlone, driver.SyncCatchingUp} {
		if got := []driver.SyncState{a.mustStatus().Sync, a.mustStatus().Sync}; got[0] != want || got[1] != want {
			t.Errorf("%v, want %s", got, want)
		}
		must.NoError(t, a.SetAlone(t.Context(), false))
	}
	b.signalServer(syscall.SIGCONT)
	a.waitStatusText("Sync:in-sync")
	a.writeRows(4)
	a.mustRun(a.Stop)
	b.mustPromote(2)
	b.waitRows(1, 2, 3, 4)
}

// TestStalledPrimaryReportsCommitsThatDidNotWait checks the first status after the replica has
// failed. If it does not report a bypass, the agent assumes that the replica has every commit.
func TestStalledPrimaryReportsCommitsThatDidNotWait(t *testing.T) {
	freeze := func(_, b *node) { b.signalServer(syscall.SIGSTOP) }
	for name, c := range map[string]struct {
		fail       func(a, b *node)
		isBypassed bool
	}{
		"frozen replica": {fail: func(a, b *node) {
			freeze(a, b)
			a.startWrites(2)
		}},
		"killed replica": {fail: func(a, b *node) {
			b.signalServer(syscall.SIGKILL)
			a.startWrites(2)
		}},
		"timeout": {isBypassed: true, fail: func(a, b *node) {
			freeze(a, b)
			a.execSQL("SET GLOBAL rpl_semi_sync_master_timeout = 1")
			a.writeRows(2)
		}},
		"turned off between two checks": {isBypassed: true, fail: func(a, b *node) {
			b.signalServer(syscall.SIGKILL)
			a.execSQL("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
			a.writeRows(2)
			a.execSQL("SET GLOBAL rpl_semi_sync_master_enabled = ON")
			a.startWrites(3)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatingPair(t, "", syncDriverKeys)
			a.waitInSync()
			c.fail(a, b)
			isBypassed := false
			a.waitConditions(func(st driver.Status) bool {
				// The agent also stops relying on the replica after any other state than these.
				isWaiting := st.Sync == driver.InSync || st.Sync == driver.SyncStalled
				isBypassed = isBypassed || st.SyncBypassed || !isWaiting
				return st.Sync == driver.SyncStalled
			})
			must.Equal(t, isBypassed, c.isBypassed)
		})
	}
}

func TestLateReleaseDoesNotBlockTheFailover(t *testing.T) {
	t.Parallel()
	pairs.RunLateRelease(t, pairs.Options{
		Service:   &service{driverKeys: "synchronous: true"},
		Port:      3306,
		RealClock: true,
	})
}

// TestCrashedPrimaryRejoins kills a primary while commits wait for the replica. The commits must
// not be acknowledged, and the old primary must rejoin as a replica, whether or not its successor
// received them.
func TestCrashedPrimaryRejoins(t *testing.T) {
	for name, received := range map[string][]int64{"alone": {1, 9}, "shared": {1, 2, 9}} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatingPair(t, "", syncDriverKeys)
			a.waitInSync()
			b.signalServer(syscall.SIGSTOP)
			rows := []int64{2}
			if name == "alone" {
				b.mustRun(b.Stop)
				rows = []int64{2, 3, 4}
			}
			sent := a.startWrites(rows...)
			if err := a.Demote(shortContext(t)); err == nil {
				t.Error("demoted, while commits wait")
			}
			a.signalServer(syscall.SIGSTOP)
			if name == "shared" {
				b.signalServer(syscall.SIGCONT)
				b.waitRows(1, 2)
			}
			a.recreateDriver()
			a.mustRun(a.Stop)
			for range rows {
				if <-sent == nil {
					t.Error("a commit was acknowledged that no replica had confirmed")
				}
			}
			b.mustRun(b.Start)
			h := b.mustPromote(2)
			b.writeRows(9)
			a.mustRun(a.Start)
			a.waitRows(1)
			a.mustFollow(h)
			a.waitRows(received...)
		})
	}
}

// TestGTIDsAreNotReused lets a primary roll back row 2 in a crash and then continue. Its
// replica has that row, under a GTID that the primary would normally use again. The replica must
// report the row as lost, and must refuse to follow.
func TestGTIDsAreNotReused(t *testing.T) {
	a, b := startReplicatingPair(t, "", syncDriverKeys)
	a.waitInSync()
	b.signalServer(syscall.SIGSTOP)
	a.startWrites(2)
	a.waitStatusText("Sync:stuck")
	reportedPosition := a.mustStatus().Position
	a.signalServer(syscall.SIGSTOP)
	b.signalServer(syscall.SIGCONT)
	b.waitRows(1, 2)
	a.mustRun(a.Stop)
	b.mustRun(b.Stop)
	b.mustRun(b.Start)
	a.mustRun(a.Start)
	h := a.mustPromote(2)
	if !h.Base.Covers(reportedPosition) {
		t.Errorf("the member had reported %v but has %v, so the witnesses would not promote it",
			reportedPosition, h.Base)
	}
	a.writeRows(3, 4)
	for range 2 {
		lost, err := b.Follow(t.Context(), h)
		if rows := lostRows(t, lost); err == nil || !slices.Equal(rows, []int64{2}) {
			t.Fatalf("%q is %v: %v", lost, rows, err)
		}
	}
}

// TestUnreplicatedCommitsSurviveACrash checks that writes that a primary acknowledged without a
// replica survive a crash. With innodb_flush_log_at_trx_commit=1 the last of them would be lost,
// which is why the driver reports that setting.
func TestUnreplicatedCommitsSurviveACrash(t *testing.T) {
	a, _ := newParallelPair(t, "", syncDriverKeys)
	a.mustRun(a.Start)
	a.mustPromote(1)
	a.writeRows(1, 2, 3)
	a.mustRun(a.Stop)
	a.mustRun(a.Start)
	a.waitRows(1, 2, 3)
}

// TestDivergedServerIsReportedAndRebuilt lets the histories of the servers diverge. The former
// primary must report exactly its extra transactions, and must be able to follow after a rebuild.
func TestDivergedServerIsReportedAndRebuilt(t *testing.T) {
	a, b := startReplicatingPair(t, "", "")
	a.mustRun(a.Demote)
	a.mustFollow(b.mustPromote(2))
	b.runReconcile()
	b.waitQueryResult("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'system user'", "0")
	b.writeRows(2)
	a.waitRows(1, 2)
	a.execSQL("STOP SLAVE")
	b.writeRows(70, 71, 72)
	b.mustRun(b.Stop)
	h := a.mustPromote(3)
	a.writeRows(3, 4, 5, 6) // The sequence numbers of a are now higher than those of b.
	a.waitStatusText(a.binlogPosition())
	b.mustRun(b.Start)
	if mine, theirs := b.mustStatus().Position, a.mustStatus().Position; theirs.Covers(mine) || mine.Covers(theirs) {
		t.Errorf("forks compare: %v, %v", mine, theirs)
	}
	lost, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(lost, err), "transactions 0-2-1154 to 0-2-1156 ", "rebuild it"))
	if rows := lostRows(t, lost); !slices.Equal(rows, []int64{70, 71, 72}) {
		t.Errorf("%q is %v", lost, rows)
	}
	b.waitRows(1, 2, 70, 71, 72)
	b.recreateDriver()
	b.waitStatusText("rebuild it", "Source: ")

	b.mustRun(b.Stop)
	b.service.Rebuild(t, b.Member, a.Member)
	b.mustRun(b.Start)
	a.writeRows(7)
	b.mustFollow(h)
	b.waitRows(1, 2, 3, 4, 5, 6, 7)
	// The position includes b's own history, which no backup contains.
	b.waitStatusText("0-2:1153", a.binlogPosition())
}

var (
	binlogCommandPattern = regexp.MustCompile("`(mariadb-binlog [^`]*)`")
	insertedRowPattern   = regexp.MustCompile(`(?m)^INSERT INTO t VALUES \((\d+)\)`)
)

// lostRows runs the mariadb-binlog command that the data loss message lost contains, and returns
// the rows that its output inserts.
func lostRows(t testing.TB, lost string) []int64 {
	t.Helper()
	found := binlogCommandPattern.FindStringSubmatch(lost)
	if found == nil {
		t.Fatalf("no command in %q", lost)
	}
	return lab.Map(insertedRowPattern.FindAllStringSubmatch(lab.LocalHost(t).Run(t, "sh", "-c", found[1]), -1),
		func(m []string) int64 {
			return must.Get(strconv.ParseInt(m[1], 10, 64))(t)
		})
}
