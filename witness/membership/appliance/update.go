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
	longest   = 128 << 20       // bytes of an update
	reserve   = 64 << 20        // bytes of the disk that the log may need meanwhile
	checkTime = 3 * time.Minute // for the disk to take it and read it back
)

// ConfirmPollInterval lies between two questions whether this version is kept, and bounds each.
const ConfirmPollInterval = 5 * time.Second

// Updater receives new versions for the machine. What it does with them is not for
// this process to decide: it may not even write there.
type Updater struct{ file string }

// NewUpdater keeps what comes of an update in the data directory.
func NewUpdater(data string) Updater {
	u := Updater{filepath.Join(data, "update")}
	_ = os.Remove(u.file) // what nobody has finished
	return u
}

// WaitVersionConfirmed tells the node when the first process says that this version is not on trial, or
// not any more: until then the one before it may come back.
func WaitVersionConfirmed(ctx context.Context, settled func(), socket string, every time.Duration) error {
	for !kept(ctx, socket) {
		if !retry.Sleep(ctx, every) {
			return nil
		}
	}
	settled()
	return nil
}

// kept asks once. What is no answer is no yes: the first process may be about to start the
// machine again.
func kept(ctx context.Context, socket string) bool {
	ctx, cancel := context.WithTimeout(ctx, ConfirmPollInterval)
	defer cancel()
	_, err := settings.SendRequest(ctx, socket, settings.RequestCheckConfirmed, "")
	return err == nil
}

// WriteChunk implements httpapi.Updater.
func (u Updater) WriteChunk(offset int64, piece []byte) error {
	flags := os.O_WRONLY
	if offset == 0 {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(u.file, flags, 0o600)
	if err != nil {
		return entry.Errorf(entry.CodeConflict, "cannot continue the upload of the update. Start the upgrade again. Cause: %v", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if offset+int64(len(piece)) > longest {
		return entry.Errorf(entry.CodeConflict, "cannot accept the update, because it is larger than %d MB", longest>>20)
	}
	if info.Size() != offset {
		return entry.Errorf(entry.CodeConflict, "cannot continue the upload of the update. "+
			"The witness has received %d bytes, and this chunk starts at byte %d. Start the upgrade again", info.Size(), offset)
	}
	if free, _, ok := hw.DiskSpace(filepath.Dir(u.file)); ok && free < reserve+uint64(len(piece)) {
		return errors.Join(entry.Errorf(entry.CodeConflict, "cannot accept the update, because the disk has only %d MB free. That space is reserved for the Raft log", free>>20), os.Remove(u.file))
	}
	if _, err := f.WriteAt(piece, offset); err != nil {
		return errors.Join(err, os.Remove(u.file)) // the log needs the room more
	}
	return nil
}

// Install implements httpapi.Updater.
func (u Updater) Install(ctx context.Context, by string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	v, err := settings.SendRequest(ctx, settings.WitnessSocket, settings.RequestInstall, by)
	return v, refusedBy("update.check", err)
}
