package backup

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

const testRecipient = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"

func TestSchedule(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		apply := func(cmd entry.Command) { _, _ = l.Apply(cmd) }
		spec := witness.BackupSpec{
			Recipients: []string{testRecipient},
			Interval:   entry.Duration(time.Hour),
			Keep:       3,
		}
		made := 0
		var broken atomic.Bool
		s := &Scheduler{
			Dir:         dir,
			ClusterName: "c",
			State:       l.State,
			IsReplaying: func() bool { return false },
			Log:         slog.New(slog.DiscardHandler),
			Create: func() ([]byte, error) {
				if broken.Load() {
					return nil, errors.New("no key")
				}
				made++
				return []byte("x"), nil
			},
		}
		must.Run(t, s.Run)
		wait := func(d time.Duration) { time.Sleep(d); synctest.Wait() }
		wait(2 * time.Hour)
		if st := s.Status(); made != 0 || st != (Status{}) {
			t.Errorf("got %d backups without a schedule, want none: %+v", made, st)
		}
		apply(witness.Configure{Config: witness.Config{Backup: spec}})
		wait(10*time.Hour + time.Minute)
		unchanged := s.Status()
		isUpToDate := !unchanged.Overdue && time.Since(unchanged.LastUpToDate) <= 65*time.Minute
		if made != 1 || unchanged.Copies != 1 || !isUpToDate {
			t.Errorf("nothing changes: %d were written, %+v", made, unchanged)
		}
		for range 6 {
			// Any command that emits an event would do.
			apply(membership.RecordChange{Op: membership.OpDemote, Name: "x"})
			wait(time.Hour + time.Minute)
		}
		if st := s.Status(); made != 7 || st.Copies != 3 {
			t.Errorf("%d were written, %+v", made, st)
		}
		broken.Store(true)
		apply(membership.RecordChange{Op: membership.OpDemote, Name: "x"})
		wait(2 * time.Hour)
		if st := s.Status(); st.LastError != "no key" || st.Overdue {
			t.Errorf("after an hour of failures: %+v", st)
		}
		wait(2 * time.Hour)
		if st := s.Status(); !st.Overdue || st.Copies != 3 {
			t.Errorf("no alarm: %+v", st)
		}
		broken.Store(false)
		wait(10 * time.Minute)
		if st := s.Status(); st.Overdue || st.LastError != "" {
			t.Errorf("still an alarm: %+v", st)
		}
	})
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 3 {
		t.Errorf("%d files, %v", len(entries), err)
	}
}

func TestBackupsContinueAfterAClockJump(t *testing.T) {
	for name, c := range map[string]struct {
		jump     time.Duration
		restarts bool
	}{
		"ahead":                 {26 * time.Hour, false},
		"ahead, with restarts":  {26 * time.Hour, true},
		"behind":                {-26 * time.Hour, false},
		"behind, with restarts": {-26 * time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			l, dir := memlog.New(), t.TempDir()
			must.Get(l.Apply(witness.Configure{Config: witness.Config{Backup: witness.BackupSpec{
				Recipients: []string{testRecipient}, Interval: entry.Duration(time.Hour), Keep: 2,
			}}}))(t)
			var s *Scheduler
			var createErr error
			start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
			check := func(now time.Time) Status {
				if s == nil || c.restarts {
					s = &Scheduler{
						Dir: dir, ClusterName: "c", State: l.State, Log: slog.New(slog.DiscardHandler),
						Create:      func() ([]byte, error) { return []byte("x"), createErr },
						IsReplaying: func() bool { return false },
					}
				}
				must.Get(l.Apply(membership.RecordChange{Op: membership.OpDemote, Name: "x"}))(t)
				s.backUpIfDue(now, start)
				return s.Status()
			}
			for _, offset := range []time.Duration{0, time.Hour, c.jump, 2 * time.Hour, 3 * time.Hour, 2 * c.jump} {
				now := start.Add(offset)
				must.Equal(t, check(now).LastUpToDate.UTC(), now)
				must.ReadFile(t, filepath.Join(dir, "c-"+now.Format(timestampLayout)+fileSuffix))
			}
			createErr = errors.New("no key")
			if status := check(start.Add(12 * time.Hour)); !status.Overdue || status.Copies != 2 {
				t.Errorf("backups have failed for hours: %+v", status)
			}
		})
	}
}

// The retention in an old snapshot may be shorter than the current one.
func TestReplayingWitnessDeletesNoBackups(t *testing.T) {
	l := memlog.New()
	spec := witness.BackupSpec{Recipients: []string{testRecipient}, Keep: 1}
	must.Get(l.Apply(witness.Configure{Config: witness.Config{Backup: spec}}))(t)
	isReplaying := true
	s := &Scheduler{Dir: t.TempDir(), ClusterName: "c", State: l.State, IsReplaying: func() bool { return isReplaying }}
	for _, name := range []string{"c-1", "c-2", "c-3"} {
		must.NoError(t, os.WriteFile(filepath.Join(s.Dir, name+fileSuffix), nil, 0o600))
	}
	now := time.Now().Add(time.Minute)
	s.backUpIfDue(now, now)
	must.Equal(t, s.Status().Copies, 3)

	isReplaying = false
	s.backUpIfDue(now, now)
	must.Equal(t, s.Status().Copies, 1)
}
