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

// LeaseState is the file LEASE.json in the state's folder.
type LeaseState struct {
	Lease          string        `json:"lease"`
	Member         string        `json:"member"`
	Epoch          uint64        `json:"epoch"`
	HoldsLease     bool          `json:"holds"`
	Expiry         time.Duration `json:"end"`  // of the lease: nanoseconds of CLOCK_BOOTTIME
	BootID         string        `json:"boot"` // the id of the boot of that clock
	MayHaveWritten bool          `json:"open"` // the service may have taken writes in an epoch that is not released
}

// ReadLeaseState returns what the agent has last written of a lease, with Holds only if that is still so. left is for how long.
func ReadLeaseState(dir, lease string) (s LeaseState, left time.Duration, err error) {
	raw, err := os.ReadFile(filepath.Join(dir, lease+".json"))
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	boot, now, unknown := epoch.BootClock() // after the file, which may be read slowly
	if err = errors.Join(err, unknown); err != nil || s.BootID != boot {
		s.MayHaveWritten = true // the file is not synced, and may have said more
	} else if s.HoldsLease && now < s.Expiry {
		return s, s.Expiry - now, nil
	}
	s.HoldsLease = false
	return s, 0, err
}

// disk keeps the record of a lease. The session is a secret, and has to outlive a power loss: it has a file of its own.
type disk struct {
	dir   string
	state LeaseState
	saved core.Record
	begun bool
}

func (d *disk) path(ext string) string { return filepath.Join(d.dir, d.state.Lease+ext) }

func (d *disk) load() (r core.Record, rebooted bool, err error) {
	session, err := os.ReadFile(d.path(".session"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return r, false, err
	}
	s, _, unread := ReadLeaseState(d.dir, d.state.Lease)
	d.saved = core.Record{Session: string(session), Epoch: s.Epoch, MayHaveWritten: s.MayHaveWritten && len(session) > 0}
	d.state.BootID, _, err = epoch.BootClock()
	return d.saved, s.BootID != d.state.BootID && !errors.Is(unread, os.ErrNotExist), err
}

func (d *disk) save(r core.Record) error {
	if d.begun && r == d.saved {
		return nil
	}
	if r.Session != d.saved.Session {
		if err := pki.ReplaceFile(d.path(".session"), []byte(r.Session), 0o600); err != nil {
			return err
		}
	}
	d.state.Epoch, d.state.HoldsLease, d.state.Expiry, d.state.MayHaveWritten = r.Epoch, r.HoldsLease, r.Expiry, r.MayHaveWritten
	raw, err := json.Marshal(d.state)
	if err == nil {
		err = os.WriteFile(d.path(".next"), append(raw, '\n'), 0o644)
	}
	if err == nil {
		err = os.Rename(d.path(".next"), d.path(".json"))
	}
	if err != nil {
		_ = os.Remove(d.path(".json")) // none says "it does not hold, and may be open"
		d.begun = false
		return err
	}
	d.saved, d.begun = r, true
	return nil
}

// lock waits until no other agent or guard has the folder.
func lock(ctx context.Context, dir string, log *slog.Logger) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the agent's state directory (state_dir): %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	for tries := 0; err == nil; tries++ {
		if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			break
		}
		if tries == 20 {
			log.Warn("waiting for the lock on the state directory. "+
				"Another agent is running, or the previous agent's self-fencing process has not exited yet", "directory", dir)
		}
		time.Sleep(50 * time.Millisecond)
		err = ctx.Err()
	}
	return f, err
}
