package appliance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
)

const (
	maxUpdateBytes    = 128 << 20 // maxUpdateBytes limits the size of an update.
	reservedDiskBytes = 64 << 20  // reservedDiskBytes stays free for the Raft log during an upload.
	// installTimeout is the time for init to write the update to the disk and read it back.
	installTimeout = 3 * time.Minute
)

// ConfirmPollInterval is the time between two queries whether the running version is confirmed. It
// is also the timeout of each query.
const ConfirmPollInterval = 5 * time.Second

// Updater receives the upload of a new appliance version into a file. The init process decides
// whether to install it, because the witness process is not allowed to install anything.
type Updater struct{ file string }

// NewUpdater returns an Updater that stores the upload in dataDir.
func NewUpdater(dataDir string) Updater {
	u := Updater{filepath.Join(dataDir, "update")}
	_ = os.Remove(u.file) // This discards an unfinished earlier upload.
	return u
}

// WaitVersionConfirmed polls init at the given interval, and calls onConfirmed as soon as the
// running version is not on trial. Until then, the appliance may roll back to the previous version.
// It always returns nil, and does not call onConfirmed if ctx ends first.
func WaitVersionConfirmed(ctx context.Context, onConfirmed func(), socket string, interval time.Duration) error {
	for !isVersionConfirmed(ctx, socket) {
		if !retry.Sleep(ctx, interval) {
			return nil
		}
	}
	onConfirmed()
	return nil
}

// isVersionConfirmed asks init once whether the running version is confirmed. Any error counts as
// not confirmed, because an init process that does not respond may be about to reboot the machine.
func isVersionConfirmed(ctx context.Context, socket string) bool {
	ctx, cancel := context.WithTimeout(ctx, ConfirmPollInterval)
	defer cancel()
	_, err := settings.SendRequest(ctx, socket, settings.RequestCheckConfirmed, "")
	return err == nil
}

// WriteChunk writes the next chunk of an upload. Offset 0 starts a new upload. Any other offset
// must equal the number of bytes received, so that a lost or repeated chunk cannot produce a file
// that looks complete.
//
// It rejects an update larger than maxUpdateBytes. If the disk is nearly full or the write fails,
// it deletes the upload to leave the space to the Raft log. It implements httpapi.Updater.
func (u Updater) WriteChunk(offset int64, chunk []byte) error {
	flags := os.O_WRONLY
	if offset == 0 {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(u.file, flags, 0o600)
	if err != nil {
		return entry.Errorf(entry.CodeConflict,
			"cannot continue the upload of the update. Start the upgrade again. Cause: %v", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if offset+int64(len(chunk)) > maxUpdateBytes {
		return entry.Errorf(entry.CodeConflict, "cannot accept the update, because it is larger than %d MB",
			maxUpdateBytes>>20)
	}
	if info.Size() != offset {
		return entry.Errorf(entry.CodeConflict,
			"the upload resumed at the wrong position (byte %d instead of %d). Start the upgrade again",
			offset, info.Size())
	}
	if free, _, ok := hw.DiskSpace(filepath.Dir(u.file)); ok && free < reservedDiskBytes+uint64(len(chunk)) {
		return errors.Join(entry.Errorf(entry.CodeConflict,
			"the witness's disk is too full for the update. Only %d MB is free, and the witness reserves that space "+
				"for its own data",
			free>>20),
			os.Remove(u.file))
	}
	if _, err := f.WriteAt(chunk, offset); err != nil {
		return errors.Join(err, os.Remove(u.file)) // The Raft log needs the space more.
	}
	return nil
}

// Install asks init to check and install the uploaded update on behalf of the user by, and returns
// the new version. If init rejects the update, the error has the rule "update.check". It implements
// httpapi.Updater.
func (u Updater) Install(ctx context.Context, by string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	v, err := settings.SendRequest(ctx, settings.WitnessSocket, settings.RequestInstall, by)
	return v, wrapRejection("update.check", err)
}
