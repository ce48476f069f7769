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
	fileSuffix      = ".backup"
	timestampLayout = "20060102T150405Z"
	pollInterval    = time.Minute
	retryAfter      = 5 * time.Minute
)

// Scheduler periodically writes backups to the disk of one witness, and deletes old backups. If the
// state has not changed, it only updates the modification time of the newest backup, which is then
// as good as a new one.
type Scheduler struct {
	Dir         string
	ClusterName string // ClusterName is the name of the witness cluster, and the prefix of the file names.
	State       func() *witness.State
	// IsReplaying reports whether the state has not been current since the witness started. No backup
	// is written or deleted meanwhile, because the state and its retention settings can be older
	// than the existing backups.
	IsReplaying func() bool
	// Create returns a backup of the current state.
	Create func() ([]byte, error)
	Log    *slog.Logger

	mu     sync.Mutex
	status Status
	// savedPath and savedVersion belong to the last backup that this process wrote.
	savedPath    string
	savedVersion stateVersion
	lastAttempt  time.Time
}

// stateVersion consists of the counters whose change makes a new backup necessary: the last event,
// the revision of the key-value store and the configuration version.
type stateVersion struct {
	events   uint64
	revision int64
	config   uint64
}

// Status describes the backups on this witness's disk.
type Status struct {
	Dir          string    `json:"dir,omitempty"`
	Copies       int       `json:"copies"`
	LastUpToDate time.Time `json:"last,omitzero" doc:"the time of the last successful backup run. A run writes no new file if nothing has changed"`
	Overdue      bool      `json:"late" doc:"true if the newest backup is older than the configuration allows"`
	LastError    string    `json:"fault,omitempty" doc:"why the last backup attempt failed"`
}

// Status returns the result of the latest check. It is the zero value if backups are disabled.
func (s *Scheduler) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// Run checks once a minute whether a backup is due, and writes it. It returns when ctx is canceled.
func (s *Scheduler) Run(ctx context.Context) error {
	for started := time.Now(); ; {
		s.backUpIfDue(time.Now(), started)
		if !retry.Sleep(ctx, pollInterval) {
			return nil
		}
	}
}

// backUpIfDue writes a backup if the configured interval has passed, deletes old backups, and
// updates the status. Without a recipient key, backups are disabled. While no backup exists, the
// time until the status becomes overdue is counted from started.
func (s *Scheduler) backUpIfDue(now, started time.Time) {
	isReplaying := s.IsReplaying() // This is read before the state, which may become current at any time.
	state := s.State()
	spec := &state.Config.Backup
	if len(spec.Recipients) == 0 {
		s.setStatus(Status{})
		return
	}
	status := Status{Dir: s.Dir, LastError: s.Status().LastError}
	files, err := s.listBackups(now)
	// A time in the future shows that the clock has changed. The age of that backup is unknown.
	if i := slices.IndexFunc(files, func(f backupFile) bool { return !f.modTime.After(now) }); i >= 0 {
		status.LastUpToDate = files[i].modTime
	}
	interval := spec.EffectiveInterval()
	isDue := !isReplaying && now.Sub(status.LastUpToDate) >= interval
	mayRetry := now.Sub(s.lastAttempt).Abs() >= min(retryAfter, interval)
	if err == nil && isDue && mayRetry {
		s.lastAttempt = now
		if err = s.writeBackup(state, files, now); err == nil {
			status.LastUpToDate = now
		} else {
			s.Log.Error("the scheduled backup failed", "dir", s.Dir, "err", err)
		}
		status.LastError = ""
	}
	if err == nil && !isReplaying {
		files, err = s.pruneBackups(spec, now)
	}
	if err != nil {
		status.LastError = err.Error()
	}
	status.Copies = len(files)
	status.Overdue = now.Sub(cmp.Or(status.LastUpToDate, started)) > spec.EffectiveAlertAfter()
	s.setStatus(status)
}

func (s *Scheduler) setStatus(st Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = st
}

// backupFile is a backup on disk. Its modification time is when it was last known to be up to date.
type backupFile struct {
	path    string
	modTime time.Time
}

// listBackups returns the backups of this witness cluster in the directory, newest first. The clock
// may have changed, so the last backup of this process always comes first, and other backups with a
// time in the future come last.
func (s *Scheduler) listBackups(now time.Time) ([]backupFile, error) {
	entries, err := os.ReadDir(s.Dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the backup directory: %w", err)
	}
	var out []backupFile
	for _, e := range entries {
		info, err := e.Info()
		isBackup := strings.HasPrefix(e.Name(), s.ClusterName+"-") && strings.HasSuffix(e.Name(), fileSuffix)
		if err == nil && isBackup {
			out = append(out, backupFile{filepath.Join(s.Dir, e.Name()), info.ModTime()})
		}
	}
	rank := func(f backupFile) int {
		switch {
		case f.path == s.savedPath:
			return -1
		case f.modTime.After(now):
			return 1
		}
		return 0
	}
	slices.SortFunc(out, func(a, b backupFile) int { return cmp.Or(rank(a)-rank(b), b.modTime.Compare(a.modTime)) })
	return out, nil
}

// writeBackup writes a new backup file. If the state has not changed since the last backup, it only
// sets the modification time of the newest file, files[0], to now.
func (s *Scheduler) writeBackup(state *witness.State, files []backupFile, now time.Time) error {
	version := stateVersion{state.LastEventSeq(), state.KV.Revision(), state.ConfigVersion}
	if len(files) > 0 && files[0].path == s.savedPath && version == s.savedVersion {
		return os.Chtimes(files[0].path, now, now)
	}
	raw, err := s.Create()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(s.Dir, s.ClusterName+"-"+now.UTC().Format(timestampLayout)+fileSuffix)
	if err := atomicfile.Write(path, raw, 0o600); err != nil {
		return err
	}
	s.savedPath = path
	s.savedVersion = version
	return os.Chtimes(path, now, now) // The time is that of the state, and not that of the disk write.
}

// pruneBackups deletes the backups that exceed the configured number or age, but never the newest
// one. It returns the backups that it keeps.
func (s *Scheduler) pruneBackups(spec *witness.BackupSpec, now time.Time) ([]backupFile, error) {
	files, err := s.listBackups(now)
	if err != nil {
		return nil, err
	}
	kept := files[:0:0]
	for i, f := range files {
		isSurplus := i >= spec.EffectiveKeep()
		isTooOld := spec.MaxAge > 0 && now.Sub(f.modTime) > time.Duration(spec.MaxAge)
		// If the clock is behind, a backup from the future is the newest until this process writes one.
		mayBeNewest := i == 0 || s.savedPath == "" && f.modTime.After(now)
		if !mayBeNewest && (isSurplus || isTooOld) {
			err = errors.Join(err, os.Remove(f.path))
			continue
		}
		kept = append(kept, f)
	}
	return kept, err
}
