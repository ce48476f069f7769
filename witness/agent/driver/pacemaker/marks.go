package pacemaker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// runDir ends with the machine's run, as everything does that Pacemaker has started. It is no RuntimeDirectory of a unit, which
// would end with the agent.
const runDir = "/run/quorate-pacemaker"

// The marks are files by which the driver and the resource agent talk.
//
// Start makes active and then looks for held; the driver removes held and then looks for active. So one of them sees the other,
// and no start succeeds after the driver has found that nothing runs.
const (
	wanted = "wanted" // locked by a start that waits
	held   = "held"   // by the driver: Pacemaker may run things here
	active = "active" // from start to stop: Pacemaker may be running things here
	spent  = "spent"  // held, after a stop: the agent may have seen that and be giving up, so no start may count on it
)

// marks is the path of the marks of one lease, without their ending.
type marks string

func marksOf(lease string) marks { return marks(filepath.Join(runDir, lease)) }

func (m marks) path(mark string) string { return string(m) + "." + mark }

func (m marks) open(mark string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(string(m)), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(m.path(mark), os.O_CREATE|os.O_RDWR, 0o600)
}

func (m marks) set(mark string) error {
	f, err := m.open(mark)
	if err != nil {
		return err
	}
	return f.Close()
}

func (m marks) clear(mark string) error {
	if err := os.Remove(m.path(mark)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// has says whether a mark is surely there.
func (m marks) has(mark string) bool {
	_, err := os.Stat(m.path(mark))
	return err == nil
}

// lacks says whether it is surely not.
func (m marks) lacks(mark string) bool {
	_, err := os.Stat(m.path(mark))
	return errors.Is(err, fs.ErrNotExist)
}

// want lasts until the file is closed: a start that is killed leaves no wish behind.
func (m marks) want() (*os.File, error) {
	f, err := m.open(wanted)
	if err != nil {
		return nil, err
	}
	return f, syscall.Flock(int(f.Fd()), syscall.LOCK_SH)
}

func (m marks) isWanted() bool {
	f, err := os.Open(m.path(wanted))
	if err != nil {
		return false
	}
	defer f.Close()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
}

// until returns whether something came true before the context ended.
func until(ctx context.Context, is func() bool) bool {
	for !is() {
		select {
		case <-ctx.Done():
			return is()
		case <-time.After(50 * time.Millisecond):
		}
	}
	return true
}
