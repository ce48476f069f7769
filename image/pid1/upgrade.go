//go:build linux

package pid1

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/update"
)

const (
	// updateFile is where the witness puts an update.
	updateFile = witnessDataDir + "/update"
	// updateKeyFile holds the 32-byte public key with which updates must be signed.
	updateKeyFile = "/etc/update.pub"
	// bootCounterSuffix tells systemd-boot how often to try a new version.
	bootCounterSuffix = "+3"
	// responseTime is the time allowed for a response to reach the client.
	responseTime = 2 * time.Second
	// versionDir is the directory of the versions on the boot partition.
	versionDir = "/EFI/Linux"
)

// installUpdate installs the update in updateFile alongside the running version, queues the outcome
// for the event log, and returns the version of the update. by names the user who requested it.
func (sup *supervisor) installUpdate(by string) (string, error) {
	event := update.Event{By: by, Before: update.NormalizeVersion(version)}
	err := sup.verifyAndStage(&event)
	event.Step = update.StepInstalled
	if err != nil {
		event.Step = update.StepRefused
		event.Reason = err.Error()
		logIfError("the update was not installed", err)
	} else {
		logf("version %s is installed. The machine will reboot into it", event.Version)
	}
	if terr := queueEvent(event); terr != nil {
		logf("cannot record the update to version %s in the event log. Cause: %v", event.Version, terr)
	}
	return event.Version, err
}

// verifyAndStage checks the update in updateFile, and stages it for the next boot. The update must
// be signed with the appliance's key, be built for this platform, be newer than the running version
// (event.Before), and be bootable if Secure Boot is on. No update is accepted while the running
// version is on trial, which means that it has not been confirmed and may still be rolled back. The
// function fills in the version and the key of event, and removes updateFile once it has opened it.
func (sup *supervisor) verifyAndStage(event *update.Event) error {
	if sup.isOnTrial() {
		return errors.New("the appliance is still testing the previous update, so another update cannot be installed " +
			"yet. The test ends when the witness is healthy or that update is rolled back. Try again after the test")
	}
	key, err := os.ReadFile(updateKeyFile)
	if err != nil {
		return errors.New(
			"this appliance cannot be updated over the network. Its image was built without a key for " +
				"verifying updates",
		)
	}
	f, err := os.Open(updateFile)
	if err != nil {
		return err
	}
	defer os.Remove(updateFile)
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	efi, err := update.Open(f, info.Size(), key)
	if err != nil {
		return err
	}
	release, err := update.ReadRelease(efi)
	if err != nil {
		return err
	}
	event.Version = release.Version
	event.Key = update.KeyID(key)
	if release.Arch != runtime.GOARCH || release.Variant != sup.loader.variantID() {
		updatePlatform := platformName(release.Arch, release.Variant)
		ownPlatform := platformName(runtime.GOARCH, sup.loader.variantID())
		return fmt.Errorf("the update is for the platform %s, but this machine needs an update for "+
			"%s", updatePlatform, ownPlatform)
	}
	if !update.IsNewer(release.Version, event.Before) {
		return fmt.Errorf("the update (version %s) is not newer than version %s, which this machine already runs. "+
			"Downgrades are not allowed because older versions may have known vulnerabilities",
			release.Version, event.Before)
	}
	if firmware := hw.Root("/"); firmware.SecureBoot() == hw.SecureBootOn {
		if err := update.CheckBootable(efi, firmware.SecureBootDB()); err != nil {
			return err
		}
	}
	// Record the trial first. Whichever version boots next must know which version was installed,
	// or was about to be.
	if err := (versionHistory{Runs: event.Before, Trial: event}).save(); err != nil {
		return err
	}
	if err := sup.loader.stageVersion(event.Before, release.Version, offeredUpdate{efi, release}); err != nil {
		return errors.Join(err, versionHistory{Runs: event.Before}.save())
	}
	return nil
}

// platformName describes the class of machines that can boot the same versions, for use in
// messages.
func platformName(arch, variant string) string { return arch + " with " + cmp.Or(variant, "UEFI") }

// stageEFIFile writes a new version to dir alongside the running one, after removing all other
// files there. The file gets its final name only when it is complete and on the disk, so the boot
// loader never sees a partial version.
func stageEFIFile(dir, running, version string, efi versionSource) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	isRunning := func(f os.DirEntry) bool { return isFileOfVersion(f.Name(), running) }
	if !slices.ContainsFunc(files, isRunning) {
		return fmt.Errorf("the running version's file quorate-%s.efi is missing from EFI/Linux on the boot "+
			"partition. A rollback would be impossible if the update failed. If you renamed the file, restore its "+
			"name", running)
	}
	for _, f := range files {
		if !isRunning(f) {
			if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
				return err
			}
		}
	}
	name := filepath.Join(dir, "quorate-"+version+bootCounterSuffix+".efi")
	part := filepath.Join(dir, partialVersionFile)
	if err := writeChecked(part, efi); err != nil {
		return errors.Join(fmt.Errorf("cannot install the new version: %w", err), os.Remove(part))
	}
	return renameOnFAT(part, name)
}

// renameOnFAT renames a file on a FAT partition in a way that survives a power failure.
//
// Linux creates the new directory entry with a size of 0, and fills in the real size when it writes
// the file's inode. The function therefore syncs everything else before the rename, and the inode
// right after it, so that the name and the size reach the disk in one write. With a plain sync(2),
// the directory could be written first, and a power failure left a version of 0 bytes.
func renameOnFAT(from, to string) error {
	unix.Sync()
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncAndClose(os.Open(to))
}

// versionSource provides the contents of a version, and can verify a copy of them.
type versionSource interface {
	io.Reader
	checkCopy(copied *io.SectionReader) error
}

// offeredUpdate is an update in a file that the witness can modify while init reads it. Everything
// that was checked in that file must therefore be checked again in the copy.
type offeredUpdate struct {
	*update.Update
	release update.Release
}

// checkCopy returns an error unless the copy passes verification, and describes the same release
// that was accepted earlier.
func (o offeredUpdate) checkCopy(copied *io.SectionReader) error {
	if err := o.VerifyCopy(copied); err != nil {
		return err
	}
	if r, err := update.ReadRelease(copied); err != nil || r != o.release {
		return errors.Join(fmt.Errorf("the copy contains version %s instead of %s",
			r.Version, o.release.Version), err)
	}
	return nil
}

// writeChecked writes a version to a file, and verifies the file. It drops the cached pages first,
// so that the verification reads from the disk.
func writeChecked(name string, from versionSource) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = copyThrottled(f, 0, from)
	err = errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	if err != nil {
		return err
	}
	back, err := os.Open(name)
	if err != nil {
		return err
	}
	defer back.Close()
	info, err := back.Stat()
	if err != nil {
		return err
	}
	if err := from.checkCopy(io.NewSectionReader(back, 0, info.Size())); err != nil {
		return fmt.Errorf("the copy on the disk (%s) failed verification. Try the upgrade again. If it fails again, "+
			"the disk may be faulty. Cause: %w", path.Base(name), err)
	}
	return nil
}
