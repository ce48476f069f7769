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

// runDir holds the marker files. It is cleared by a reboot, which also ends everything that
// Pacemaker has started. It is not the RuntimeDirectory of a systemd unit, because that would be
// removed when the agent stops.
const runDir = "/run/quorate-pacemaker"

// The marker files are how the driver in witness-agent and the Pacemaker resource agent
// communicate.
//
// No start action may succeed after the driver has found that nothing runs, because the lease can
// then go to another node. The start action therefore creates markerActive and then checks for
// markerHeld, while the driver removes markerHeld and then checks for markerActive. At least one of
// them sees the other's change.
const (
	markerWanted = "wanted" // markerWanted is locked by a start action while it waits for the lease.
	// markerHeld is created by the driver, and means that Pacemaker may run the resources here.
	markerHeld = "held"
	// markerActive exists from the start action to the stop action, and means that the resources
	// may be running here.
	markerActive = "active"
	// markerSpent replaces markerHeld after a stop action. The agent may have seen the stop and be
	// releasing the lease, so no start action may rely on that lease.
	markerSpent = "spent"
)

// markerFiles is the common path of the marker files of one lease, without their extension.
type markerFiles string

func markerFilesFor(lease string) markerFiles { return markerFiles(filepath.Join(runDir, lease)) }

func (markers markerFiles) markerPath(marker string) string { return string(markers) + "." + marker }

// openMarker opens a marker file, and creates the file and its directory if necessary.
func (markers markerFiles) openMarker(marker string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(string(markers)), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(markers.markerPath(marker), os.O_CREATE|os.O_RDWR, 0o600)
}

func (markers markerFiles) createMarker(marker string) error {
	f, err := markers.openMarker(marker)
	if err != nil {
		return err
	}
	return f.Close()
}

// removeMarker removes a marker file. A missing file is not an error.
func (markers markerFiles) removeMarker(marker string) error {
	if err := os.Remove(markers.markerPath(marker)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// hasMarker reports whether a marker file certainly exists. It returns false after any error.
func (markers markerFiles) hasMarker(marker string) bool {
	_, err := os.Stat(markers.markerPath(marker))
	return err == nil
}

// lacksMarker reports whether a marker file certainly does not exist. It is not the negation of
// hasMarker: both return false if the file cannot be checked.
func (markers markerFiles) lacksMarker(marker string) bool {
	_, err := os.Stat(markers.markerPath(marker))
	return errors.Is(err, fs.ErrNotExist)
}

// announceStart tells the driver that a start action is waiting for the lease, until the returned
// file is closed. It uses a file lock, so that a start action that is killed leaves no request
// behind.
func (markers markerFiles) announceStart() (*os.File, error) {
	f, err := markers.openMarker(markerWanted)
	if err != nil {
		return nil, err
	}
	return f, syscall.Flock(int(f.Fd()), syscall.LOCK_SH)
}

// isStartWaiting reports whether a start action holds the lock that announceStart takes. Without a
// ticket, a member whose resource is stopped asks for the lease only while such an action is
// waiting.
func (markers markerFiles) isStartWaiting() bool {
	f, err := os.Open(markers.markerPath(markerWanted))
	if err != nil {
		return false
	}
	defer f.Close()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
}

// pollUntil reports whether condition became true before the context ended. It checks the condition
// one last time when the context ends.
func pollUntil(ctx context.Context, condition func() bool) bool {
	for !condition() {
		select {
		case <-ctx.Done():
			return condition()
		case <-time.After(50 * time.Millisecond):
		}
	}
	return true
}
