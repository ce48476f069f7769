package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/epoch"
)

// LeaseState is the content of the file LEASE.json in the state directory.
type LeaseState struct {
	Lease      string `json:"lease"`
	Member     string `json:"member"`
	Epoch      uint64 `json:"epoch"`
	HoldsLease bool   `json:"holds"`
	// Expiry is when the lease expires, in nanoseconds of CLOCK_BOOTTIME.
	Expiry time.Duration `json:"end"`
	BootID string        `json:"boot"` // BootID identifies the boot to which Expiry refers.
	// MayHaveWritten means that the service may have accepted writes in an epoch (a period with one
	// lease holder) that has not been released.
	MayHaveWritten bool `json:"open"`
}

// ReadLeaseState returns the state that the agent has last written for a lease. HoldsLease is true
// only if the lease is still valid now, and left is then the time until it expires. If the file is
// unreadable or from another boot, the result assumes that the service may have accepted writes.
func ReadLeaseState(dir, lease string) (s LeaseState, left time.Duration, err error) {
	raw, err := os.ReadFile(filepath.Join(dir, lease+".json"))
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	// The clock is read after the file, because reading the file may be slow.
	boot, now, clockErr := epoch.BootClock()
	err = errors.Join(err, clockErr)
	if err != nil || s.BootID != boot {
		s.MayHaveWritten = true // The file is not synced, so a later update may have been lost.
	} else if s.HoldsLease && now < s.Expiry {
		return s, s.Expiry - now, nil
	}
	s.HoldsLease = false
	return s, 0, err
}

// diskStore keeps the record of a lease in the state directory. The session has its own file,
// because it is a secret and must survive a power loss.
type diskStore struct {
	dir   string
	state LeaseState
	saved core.Record
	// upToDate means that the last save of this process has succeeded.
	upToDate bool
}

func (d *diskStore) filePath(ext string) string { return filepath.Join(d.dir, d.state.Lease+ext) }

// load reads the record that the previous agent has left, and reports whether the machine has
// rebooted since then. A missing state file does not count as a reboot.
func (d *diskStore) load() (record core.Record, rebooted bool, err error) {
	session, err := os.ReadFile(d.filePath(".session"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return record, false, err
	}
	state, _, readErr := ReadLeaseState(d.dir, d.state.Lease)
	mayHaveWritten := state.MayHaveWritten && len(session) > 0
	d.saved = core.Record{Session: string(session), Epoch: state.Epoch, MayHaveWritten: mayHaveWritten}
	d.state.BootID, _, err = epoch.BootClock()
	rebooted = state.BootID != d.state.BootID && !errors.Is(readErr, os.ErrNotExist)
	return d.saved, rebooted, err
}

// save writes the record unless it is already on disk. A new session is written durably. The state
// file is replaced by a rename without a sync, because it changes with every renewal and is not
// trusted after a reboot.
func (d *diskStore) save(record core.Record) error {
	if d.upToDate && record == d.saved {
		return nil
	}
	if record.Session != d.saved.Session {
		if err := pki.ReplaceFile(d.filePath(".session"), []byte(record.Session), 0o600); err != nil {
			return err
		}
	}
	d.state.Epoch = record.Epoch
	d.state.HoldsLease = record.HoldsLease
	d.state.Expiry = record.Expiry
	d.state.MayHaveWritten = record.MayHaveWritten
	raw, err := json.Marshal(d.state)
	if err == nil {
		err = os.WriteFile(d.filePath(".next"), append(raw, '\n'), 0o644)
	}
	if err == nil {
		err = os.Rename(d.filePath(".next"), d.filePath(".json"))
	}
	if err != nil {
		// A missing file is safer than an outdated one. It means that the lease is not held and
		// that the service may have accepted writes.
		_ = os.Remove(d.filePath(".json"))
		d.upToDate = false
		return err
	}
	d.saved = record
	d.upToDate = true
	return nil
}

// lockStateDir creates the state directory and waits for its lock, which another agent or its
// self-fencing process may hold. It returns the locked file, or the context's error if ctx is done
// first.
func lockStateDir(ctx context.Context, dir string, log *slog.Logger) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the agent's state directory (state_dir): %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	for tries := 0; err == nil; tries++ {
		if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			break
		}
		if tries == 20 {
			log.Warn("waiting for the lock on the state directory. Either another witness-agent is running, or the "+
				"self-fencing process of the previous agent has not exited yet",
				"directory", dir)
		}
		time.Sleep(50 * time.Millisecond)
		err = ctx.Err()
	}
	return f, err
}
