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
	"github.com/quorate/quorate/witness/agent/driver"
)

const synchronous = "synchronous: true, synchronous_timeout: 300ms"

// briefly is for a step that has to give up.
func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestPromotionAppliesWhatWasReceived(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	locked := b.hold("root", "LOCK TABLES t READ")
	a.write(2, 3)
	acknowledged := a.logged()
	a.do(a.Stop)
	if _, err := b.Follow(t.Context(), driver.Holder{Epoch: 9, Address: a.Host.IP()}); err == nil {
		t.Error("it follows a dead holder")
	}
	if err := b.Promote(briefly(t), driver.Holder{}); err == nil {
		t.Fatal("it was promoted before it had applied all")
	}
	if st := b.status(); st.Role != driver.RoleReplica || st.IneligibleReason != "" || lab.CheckContains(st.Position.String(), acknowledged) != nil {
		t.Fatalf("%+v, and %v was acknowledged", st, acknowledged)
	}
	must.NoError(t, locked("UNLOCK TABLES"))
	h := b.promote(2)
	b.write(4)
	b.has(1, 2, 3, 4)
	a.do(a.Start)
	a.follows(h)
	a.has(1, 2, 3, 4)
}

func TestReplicaThatForgotIsUnfit(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	b.hold("root", "LOCK TABLES t READ")
	a.write(2)
	b.do(b.Stop)
	b.do(b.Start)
	b.has(1)
	b.becomes("may lack commits that it acknowledged")
	b.follows(driver.Holder{Epoch: 1, Address: a.Host.IP()})
	b.has(1, 2)

	b.sql("STOP SLAVE SQL_THREAD")
	a.write(3)
	b.becomes(a.logged())
	b.sql("STOP SLAVE")
	b.becomes("stopped before all changes were applied")
	if err := b.Promote(t.Context(), driver.Holder{}); err == nil {
		t.Error("it was promoted without row 3")
	}
	b.sql("RESET SLAVE ALL")
	b.becomes("Unfit: Warnings:")
}

func TestReplicaGoesAndComes(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	b.signal(syscall.SIGSTOP)
	sent := a.send(2)
	a.becomes("Sync:stuck")
	if len(sent) > 0 {
		t.Fatal("a commit did not wait: ", <-sent)
	}
	must.NoError(t, a.SetAlone(t.Context(), true))
	must.NoError(t, <-sent)
	a.write(3)
	// The frozen replica is still connected, and all was sent to it.
	for _, want := range []driver.SyncState{driver.SyncAlone, driver.SyncCatchingUp} {
		if got := []driver.SyncState{a.status().Sync, a.status().Sync}; got[0] != want || got[1] != want {
			t.Errorf("%v, want %s", got, want)
		}
		must.NoError(t, a.SetAlone(t.Context(), false))
	}
	b.signal(syscall.SIGCONT)
	a.becomes("Sync:in-sync")
	a.write(4)
	a.do(a.Stop)
	b.promote(2)
	b.has(1, 2, 3, 4)
}

func TestCrashedPrimaryRejoins(t *testing.T) {
	for name, received := range map[string][]int64{"alone": {1, 9}, "shared": {1, 2, 9}} {
		t.Run(name, func(t *testing.T) {
			a, b := duo(t, "", synchronous)
			a.waits()
			b.signal(syscall.SIGSTOP)
			rows := []int64{2}
			if name == "alone" {
				b.do(b.Stop)
				rows = []int64{2, 3, 4}
			}
			sent := a.send(rows...)
			if err := a.Demote(briefly(t)); err == nil {
				t.Error("demoted, while commits wait")
			}
			a.signal(syscall.SIGSTOP)
			if name == "shared" {
				b.signal(syscall.SIGCONT)
				b.has(1, 2)
			}
			a.forget()
			a.do(a.Stop)
			for range rows {
				if <-sent == nil {
					t.Error("a commit was acknowledged that no replica had confirmed")
				}
			}
			b.do(b.Start)
			h := b.promote(2)
			b.write(9)
			a.do(a.Start)
			a.has(1)
			a.follows(h)
			a.has(received...)
		})
	}
}

// The primary takes row 2 back, and goes on. Its replica has that row, under a GTID that would be used again.
func TestNumbersAreNotUsedTwice(t *testing.T) {
	a, b := duo(t, "", synchronous)
	a.waits()
	b.signal(syscall.SIGSTOP)
	a.send(2)
	a.becomes("Sync:stuck")
	said := a.status().Position
	a.signal(syscall.SIGSTOP)
	b.signal(syscall.SIGCONT)
	b.has(1, 2)
	a.do(a.Stop)
	b.do(b.Stop)
	b.do(b.Start)
	a.do(a.Start)
	h := a.promote(2)
	if !h.Base.Covers(said) {
		t.Errorf("it had said %v, and has %v: the witnesses would not grant it", said, h.Base)
	}
	a.write(3, 4)
	for range 2 {
		lost, err := b.Follow(t.Context(), h)
		if rows := lostRows(t, lost); err == nil || !slices.Equal(rows, []int64{2}) {
			t.Fatalf("%q is %v: %v", lost, rows, err)
		}
	}
}

// With innodb_flush_log_at_trx_commit=1 the last of these are gone, and the driver calls that unfit.
func TestCrashKeepsWhatWasAcknowledgedAlone(t *testing.T) {
	a, _ := two(t, "", synchronous)
	a.do(a.Start)
	a.promote(1)
	a.write(1, 2, 3)
	a.do(a.Stop)
	a.do(a.Start)
	a.has(1, 2, 3)
}

func TestForkIsNamedAndRebuilt(t *testing.T) {
	a, b := duo(t, "", "")
	a.do(a.Demote)
	a.follows(b.promote(2))
	b.tend()
	b.says("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'system user'", "0")
	b.write(2)
	a.has(1, 2)
	a.sql("STOP SLAVE")
	b.write(70, 71, 72)
	b.do(b.Stop)
	h := a.promote(3)
	a.write(3, 4, 5, 6) // further than b, by the numbers
	a.becomes(a.logged())
	b.do(b.Start)
	if mine, theirs := b.status().Position, a.status().Position; theirs.Covers(mine) || mine.Covers(theirs) {
		t.Errorf("forks compare: %v, %v", mine, theirs)
	}
	lost, err := b.Follow(t.Context(), h)
	must.NoError(t, lab.CheckContains(fmt.Sprint(lost, err), "transactions 0-2-1154 to 0-2-1156 ", "rebuild it"))
	if rows := lostRows(t, lost); !slices.Equal(rows, []int64{70, 71, 72}) {
		t.Errorf("%q is %v", lost, rows)
	}
	b.has(1, 2, 70, 71, 72)
	b.forget()
	b.becomes("rebuild it", "Source: ")

	b.do(b.Stop)
	b.s.Rebuild(t, b.Member, a.Member)
	b.do(b.Start)
	a.write(7)
	b.follows(h)
	b.has(1, 2, 3, 4, 5, 6, 7)
	b.becomes("0-2:1153", a.logged()) // with the history of b's own, which no backup brings
}

var command, inserted = regexp.MustCompile("`(mariadb-binlog [^`]*)`"), regexp.MustCompile(`(?m)^INSERT INTO t VALUES \((\d+)\)`)

// lostRows runs the command in the words of a loss.
func lostRows(t testing.TB, lost string) []int64 {
	t.Helper()
	found := command.FindStringSubmatch(lost)
	if found == nil {
		t.Fatalf("no command in %q", lost)
	}
	return lab.Map(inserted.FindAllStringSubmatch(lab.LocalHost(t).Run(t, "sh", "-c", found[1]), -1), func(m []string) int64 {
		return must.Get(strconv.ParseInt(m[1], 10, 64))(t)
	})
}
