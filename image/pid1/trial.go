//go:build linux

package pid1

import (
	"context"
	"encoding/binary"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
)

// trialTime is how long a new version may take to become healthy before the machine reboots. When
// the version has used up its boot attempts, the boot loader starts the previous one.
const trialTime = 10 * time.Minute

// bootCountPathVariable is the UEFI variable in which systemd-boot names the file that it has
// started, if it counts the boot attempts of that file. See
// https://systemd.io/AUTOMATIC_BOOT_ASSESSMENT.
const bootCountPathVariable = "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f"

// runningTrialFile returns the file of the running version on the boot partition if that version is
// on trial, and otherwise "". On a UEFI machine, the result shows whether an upgrade still needs
// confirmation, and which file to rename to confirm it.
func runningTrialFile() string {
	raw, err := os.ReadFile(bootCountPathVariable)
	if err != nil {
		return ""
	}
	return trialFile(raw, update.NormalizeVersion(version))
}

// trialFile returns the file that the variable [bootCountPathVariable] names, if that file is the
// running version.
//
// systemd-boot 252 sets the variable before it loads the file. If loading fails, the firmware tries
// its next boot entry without a reset, and the previous version starts with the variable still set.
// That version must not make the file permanent, or the appliance could never boot again.
func trialFile(variable []byte, running string) string {
	file := variablePath(variable)
	if !isFileOfVersion(path.Base(file), running) {
		return ""
	}
	return file
}

// isFileOfVersion reports whether a file name on the boot partition, with or without a boot
// counter, belongs to a version. An operator may have named the file after the tag, such as v1.0.0.
func isFileOfVersion(name, number string) bool {
	stem, _, _ := strings.Cut(strings.TrimSuffix(name, ".efi"), "+")
	named, isOurs := strings.CutPrefix(stem, "quorate-")
	return isOurs && update.NormalizeVersion(named) == number
}

// variablePath decodes the path in a UEFI variable, which has four bytes of attributes and then
// UTF-16 text. It converts backslashes to slashes.
func variablePath(raw []byte) string {
	var text []uint16
	for at := 4; at+1 < len(raw); at += 2 {
		if c := binary.LittleEndian.Uint16(raw[at:]); c != 0 {
			text = append(text, c)
		}
	}
	return path.Clean(strings.ReplaceAll(string(utf16.Decode(text)), `\`, "/"))
}

// isOnTrial reports whether the running version is unconfirmed, so that the machine may still roll
// back to the previous version.
func (sup *supervisor) isOnTrial() bool {
	return !sup.versionConfirmed.Load() && sup.loader.trialName() != ""
}

// runVersionTrial waits until the running version has proven to work, and then makes it the
// default. A version is proven when the witness reports that it is healthy, or when a machine
// without a witness reaches its setup page. If that does not happen within trialTime after the
// boot, the function calls shutDown to reboot. file names the version in the log.
func (sup *supervisor) runVersionTrial(ctx context.Context, file string, shutDown func()) {
	sup.trialRunning.Store(true)
	defer sup.trialRunning.Store(false)
	logf("testing the newly installed version (%s). It will be rolled back unless the witness becomes healthy",
		path.Base(file))
	for retry.Sleep(ctx, time.Second) {
		if sup.versionProven.Load() {
			if err := sup.loader.confirmVersion(); err != nil {
				logf("cannot make the new version the default boot entry, although it is healthy. The next reboot "+
					"may undo the upgrade. Cause: %v", err)
				return
			}
			logf("the new version is healthy and is now the default boot entry")
			logIfError("the upgrade succeeded, but may be missing from the event log",
				recordRunningVersion(sup.loader, update.NormalizeVersion(version), false))
			sup.versionConfirmed.Store(true)
			return
		}
		if time.Since(sup.bootTime) > trialTime {
			logf("the new version did not become healthy in time, so the machine reboots. It tries the new version " +
				"again if a boot attempt is left. Otherwise it rolls back to the previous version")
			shutDown()
			return
		}
	}
}

// removeBootCounter renames a version's file on the partition at dir so that it has no boot
// counter. systemd-boot then considers the version good.
func removeBootCounter(dir, file string) error {
	name := filepath.Join(dir, file)
	stem, _, counted := strings.Cut(path.Base(file), "+")
	if !counted {
		return nil
	}
	newName := filepath.Join(filepath.Dir(name), stem+".efi")
	return withWritableMount(dir, func() error { return renameOnFAT(name, newName) })
}
