//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/ondemand"
)

// bootLoader is the mechanism that boots the installed versions of the appliance. A new version is
// on trial until it is confirmed, and the boot loader returns to the previous version if the new
// one does not become healthy.
type bootLoader interface {
	// trialName returns a name for the running version if it is on trial, and "" otherwise.
	trialName() string
	// confirmVersion makes the running version the default for all later boots.
	confirmVersion() error
	// stageVersion installs a version alongside the running one, for the next boot to try.
	stageVersion(running, version string, from versionSource) error
	// hasNoAttemptsLeft reports whether a staged version has used up its boot attempts.
	hasNoAttemptsLeft(version string) bool
	// rebootArgument returns the argument that reboot(2) must pass to the firmware, or "".
	rebootArgument() string
	// variantID returns the VARIANT_ID (see os-release(5)) that updates for this machine must have.
	variantID() string
	// readProgram calls read with a compressed program of the running version.
	readProgram(program ondemand.Program, read func(io.Reader) error) error
}

// findLoader returns the boot loader of this machine. boot is the device of the boot partition. If
// that partition has autoboot.txt, the machine is a Raspberry Pi. All other machines use UEFI.
func findLoader(boot string) bootLoader {
	if _, err := os.Stat(filepath.Join(bootDir, autobootFile)); err == nil {
		return newTryboot(boot)
	}
	if _, err := os.Stat(efiVariablesDir); err != nil {
		logf("this machine was not booted with UEFI, so the UEFI variables are unavailable. Details: %v", err)
	}
	return uefiLoader{}
}

// uefiLoader implements bootLoader for systemd-boot, which counts the boot attempts of a version in
// the name of its file. The file quorate-VERSION+3.efi has three attempts left, and a file without
// a counter is confirmed.
type uefiLoader struct{}

func (uefiLoader) trialName() string      { return runningTrialFile() }
func (uefiLoader) confirmVersion() error  { return removeBootCounter(bootDir, runningTrialFile()) }
func (uefiLoader) rebootArgument() string { return "" }
func (uefiLoader) variantID() string      { return "" }

// stageVersion removes the remains of an interrupted upgrade, and writes the new version to the
// boot partition.
func (uefiLoader) stageVersion(running, version string, from versionSource) error {
	if err := cleanBootPartition(); err != nil {
		return err
	}
	return withWritableMount(bootDir, func() error {
		return stageEFIFile(filepath.Join(bootDir, versionDir), running, version, from)
	})
}

// hasNoAttemptsLeft reports whether the file of the version has a boot counter of 0.
func (uefiLoader) hasNoAttemptsLeft(version string) bool {
	// The pattern is valid.
	found, _ := filepath.Glob(filepath.Join(bootDir, versionDir, "quorate-"+version+"+0*.efi"))
	return len(found) > 0
}

// bootWriteMu serializes writes to the boot partition, because each writer makes the partition
// read-only again when it finishes.
var bootWriteMu sync.Mutex

// withWritableMount remounts the partition at dir as writable, calls f, syncs, and remounts the
// partition as read-only.
func withWritableMount(dir string, f func() error) error {
	bootWriteMu.Lock()
	defer bootWriteMu.Unlock()
	if err := unix.Mount("", dir, "", secureMountFlags|unix.MS_REMOUNT, ""); err != nil {
		return fmt.Errorf("cannot make the boot partition writable: %w", err)
	}
	err := f()
	unix.Sync()
	return errors.Join(err, unix.Mount("", dir, "", secureMountFlags|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
}

// reboot restarts the machine, and passes argument to the firmware unless it is empty. It returns
// only if it fails.
func reboot(argument string) {
	if text, err := unix.BytePtrFromString(argument); err == nil && argument != "" {
		_, _, _ = unix.Syscall6(unix.SYS_REBOOT, unix.LINUX_REBOOT_MAGIC1, unix.LINUX_REBOOT_MAGIC2,
			unix.LINUX_REBOOT_CMD_RESTART2, uintptr(unsafe.Pointer(text)), 0, 0)
	}
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
}
