package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"quorate/hw"
	"quorate/image/appliance"
	"quorate/witness"
	"quorate/witness/httpapi"
)

const (
	longest   = 128 << 20       // bytes of an update
	reserve   = 64 << 20        // bytes of the disk that the log may need meanwhile
	keptTime  = 5 * time.Second // between two questions whether this version is kept
	checkTime = 3 * time.Minute // for the disk to take it and read it back
)

// updates receives new versions for the machine. What it does with them is not for
// this process to decide: it may not even write there.
type updates struct{ file string }

// onAppliance says whether the first process of an appliance has started this one.
// Elsewhere anybody on the machine could listen in its place.
func onAppliance() bool { return os.Getenv(hw.TellEnv) != "" }

// openUpdates returns nil unless this witness is an appliance.
func openUpdates(data string) httpapi.Updates {
	if !onAppliance() {
		return nil
	}
	u := updates{filepath.Join(data, "update")}
	_ = os.Remove(u.file) // what nobody has finished
	return u
}

// settle tells the node when the first process says that this version is not on trial, or
// not any more: until then the one before it may come back.
func settle(ctx context.Context, n interface{ Settled() }, socket string, every time.Duration) error {
	for !kept(ctx, socket) {
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return nil
		}
	}
	n.Settled()
	return nil
}

// kept asks once. What is no answer is no yes: the first process may be about to start the
// machine again.
func kept(ctx context.Context, socket string) bool {
	ctx, cancel := context.WithTimeout(ctx, keptTime)
	defer cancel()
	_, err := appliance.Ask(ctx, socket, appliance.OrderKept, "")
	return err == nil
}

// Take implements httpapi.Updates.
func (u updates) Take(offset int64, piece []byte) error {
	flags := os.O_WRONLY
	if offset == 0 {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(u.file, flags, 0o600)
	if err != nil {
		return &witness.Error{Code: witness.CodeConflict, Msg: fmt.Sprintf("the update does not go on here: begin it anew: %v", err)}
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() != offset || offset+int64(len(piece)) > longest {
		return &witness.Error{Code: witness.CodeConflict, Msg: fmt.Sprintf("%d bytes of the update are here, and this piece begins at %d: begin it anew", info.Size(), offset)}
	}
	if free, _, ok := space(filepath.Dir(u.file)); ok && free < reserve+uint64(len(piece)) {
		return errors.Join(&witness.Error{Code: witness.CodeConflict, Msg: fmt.Sprintf("the disk has %d MB left, which the log may need: the update is not taken", free>>20)}, os.Remove(u.file))
	}
	if _, err := f.WriteAt(piece, offset); err != nil {
		return errors.Join(err, os.Remove(u.file)) // the log needs the room more
	}
	return nil
}

// Install implements httpapi.Updates.
func (u updates) Install(ctx context.Context, by string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	v, err := appliance.Ask(ctx, appliance.WitnessSocket, appliance.OrderInstall, by)
	return v, refusedBy("update.check", err)
}
