//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// loader is what starts the versions of this machine, and goes back to the old one if
// the new one does not become well.
type loader interface {
	// trial returns a name for this version if it has yet to prove itself.
	trial() string
	// keep makes it the one that starts from now on.
	keep() error
	// stage puts a version beside the one that runs, for the next start to try.
	stage(running, version string, from source) error
	// spent says whether a version that was staged has no tries left.
	spent(version string) bool
	// order is what reboot(2) has to tell the firmware, if anything.
	order() string
	// variant says whose versions this machine takes, as VARIANT_ID of os-release(5).
	variant() string
}

// findLoader looks at the boot partition: where autoboot.txt is, a Raspberry Pi has
// started the machine. Everything else has UEFI.
func findLoader(boot string) loader {
	if _, err := os.Stat(filepath.Join(bootDir, autobootFile)); err == nil {
		return newTryboot(boot)
	}
	if _, err := os.Stat(variables); err != nil {
		say("this machine was not booted with UEFI, because the UEFI variables are unavailable: %v", err)
	}
	return uefi{}
}

// uefi is systemd-boot, which counts the tries of a version in the name of its file.
type uefi struct{}

func (uefi) trial() string   { return onTrial() }
func (uefi) keep() error     { return bless(bootDir, onTrial()) }
func (uefi) order() string   { return "" }
func (uefi) variant() string { return "" }

func (uefi) stage(running, version string, from source) error {
	if err := tidyBoot(); err != nil {
		return err
	}
	return writable(bootDir, func() error { return stage(filepath.Join(bootDir, versionDir), running, version, from) })
}

func (uefi) spent(version string) bool {
	found, _ := filepath.Glob(filepath.Join(bootDir, versionDir, "quorate-"+version+"+0*.efi")) // the pattern is right
	return len(found) > 0
}

// writing is the turn to write to the boot partition: whoever ends makes it read-only.
var writing sync.Mutex

// writable calls f while a partition may be written to.
func writable(dir string, f func() error) error {
	writing.Lock()
	defer writing.Unlock()
	if err := unix.Mount("", dir, "", guarded|unix.MS_REMOUNT, ""); err != nil {
		return fmt.Errorf("cannot make the boot partition writable: %w", err)
	}
	err := f()
	unix.Sync()
	return errors.Join(err, unix.Mount("", dir, "", guarded|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
}

// reboot starts the machine again. It returns only if it fails.
func reboot(order string) {
	if text, err := unix.BytePtrFromString(order); err == nil && order != "" {
		_, _, _ = unix.Syscall6(unix.SYS_REBOOT, unix.LINUX_REBOOT_MAGIC1, unix.LINUX_REBOOT_MAGIC2,
			unix.LINUX_REBOOT_CMD_RESTART2, uintptr(unsafe.Pointer(text)), 0, 0)
	}
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
}
