package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
)

const (
	suffix     = ".backup"
	stampForm  = "20060102T150405Z"
	lookEvery  = time.Minute
	retryAfter = 5 * time.Minute
)

// Scheduler writes backups to the disk of one witness as the configuration
// declares, and removes old ones. It writes nothing while nothing has changed:
// the newest copy is then as good as a new one.
type Scheduler struct {
	Dir         string
	ClusterName string // of the witness cluster, for the names of files
	State       func() *witness.State
	// Create returns a backup of now.
	Create func() ([]byte, error)
	Log    *slog.Logger

	mu     sync.Mutex
	status Status
	saved  mark
	tried  time.Time
}

// mark tells whether anything worth a backup has happened.
type mark struct {
	events   uint64
	revision int64
	config   uint64
}

// Status is what a witness knows of its own backups.
type Status struct {
	Dir          string    `json:"dir,omitempty"`
	Copies       int       `json:"copies"`
	LastUpToDate time.Time `json:"last,omitzero" doc:"last time at which the newest backup was known to be up to date"`
	Overdue      bool      `json:"late" doc:"true if the newest backup is older than the configuration allows"`
	LastError    string    `json:"fault,omitempty" doc:"why the last attempt failed"`
}

// Status returns how the backups on this witness stand.
func (s *Scheduler) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// Run writes what is due until ctx ends.
func (s *Scheduler) Run(ctx context.Context) error {
	for started := time.Now(); ; {
		s.look(time.Now(), started)
		if !retry.Sleep(ctx, lookEvery) {
			return nil
		}
	}
}

func (s *Scheduler) look(now, started time.Time) {
	spec, state := &s.State().Config.Backup, s.State()
	if len(spec.Recipients) == 0 {
		s.set(Status{})
		return
	}
	st := Status{Dir: s.Dir, LastError: s.Status().LastError}
	files, err := s.copies()
	if err == nil && len(files) > 0 {
		st.LastUpToDate = files[0].at
	}
	if err == nil && now.Sub(st.LastUpToDate) >= spec.EffectiveInterval() && now.Sub(s.tried) >= min(retryAfter, spec.EffectiveInterval()) {
		s.tried = now
		if err = s.write(state, files, now); err == nil {
			st.LastUpToDate = now
		} else {
			s.Log.Error("the scheduled backup failed", "dir", s.Dir, "err", err)
		}
		st.LastError = ""
	}
	if err == nil {
		files, err = s.prune(spec, now)
	}
	if err != nil {
		st.LastError = err.Error()
	}
	st.Copies = len(files)
	st.Overdue = now.Sub(cmp.Or(st.LastUpToDate, started)) > spec.EffectiveAlertAfter()
	s.set(st)
}

func (s *Scheduler) set(st Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = st
}

type stored struct {
	path string
	at   time.Time
}

// copies returns the backups in the directory, newest first.
func (s *Scheduler) copies() ([]stored, error) {
	entries, err := os.ReadDir(s.Dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the backup directory: %w", err)
	}
	var out []stored
	for _, e := range entries {
		if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), s.ClusterName+"-") && strings.HasSuffix(e.Name(), suffix) {
			out = append(out, stored{filepath.Join(s.Dir, e.Name()), info.ModTime()})
		}
	}
	slices.SortFunc(out, func(a, b stored) int { return b.at.Compare(a.at) })
	return out, nil
}

func (s *Scheduler) write(state *witness.State, files []stored, now time.Time) error {
	m := mark{state.LastEventSeq(), state.KV.Revision(), state.ConfigVersion}
	if len(files) > 0 && m == s.saved {
		return os.Chtimes(files[0].path, now, now)
	}
	raw, err := s.Create()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(s.Dir, s.ClusterName+"-"+now.UTC().Format(stampForm)+suffix)
	if err := atomicfile.Write(path, raw, 0o600); err != nil {
		return err
	}
	s.saved = m
	return os.Chtimes(path, now, now) // that of its state, not of the disk
}

// prune removes what is too much or too old, but never the newest copy.
func (s *Scheduler) prune(spec *witness.BackupSpec, now time.Time) ([]stored, error) {
	files, err := s.copies()
	if err != nil {
		return nil, err
	}
	kept := files[:0:0]
	for i, f := range files {
		if i > 0 && (i >= spec.EffectiveKeep() || spec.MaxAge > 0 && now.Sub(f.at) > time.Duration(spec.MaxAge)) {
			err = errors.Join(err, os.Remove(f.path))
			continue
		}
		kept = append(kept, f)
	}
	return kept, err
}
