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

func TestSchedule(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		apply := func(cmd entry.Command) { _, _ = l.Apply(cmd) }
		spec := witness.BackupSpec{
			Recipients: []string{"age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"},
			Interval:   entry.Duration(time.Hour),
			Keep:       3,
		}
		made := 0
		var broken atomic.Bool
		s := &Scheduler{
			Dir:         dir,
			ClusterName: "c",
			State:       l.State,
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
