//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

// The folders of the appliance. /etc/quorate and /var/lib/quorate are links into
// the data partition, so that configurations look as on any other machine.
const (
	bootDir   = "/boot"
	dataDir   = "/data"
	configDir = dataDir + "/quorate"
	logDir    = dataDir + "/witness"

	bootName = "quorate-boot"
	dataName = "quorate-data"
)

// diskWait is how long a disk may take to appear.
const diskWait = 60 * time.Second

const openFiles = 65536 // of a process, as in the packaged unit of witnessd

const guarded = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

// mountKernel mounts what the kernel offers, and makes the root read-only.
func mountKernel() error {
	for _, m := range []struct {
		kind, dir string
		flags     uintptr
		options   string
	}{
		{"proc", "/proc", guarded, ""},
		{"sysfs", "/sys", guarded, ""},
		{"devtmpfs", "/dev", unix.MS_NOSUID | unix.MS_NOEXEC, ""},
		{"tmpfs", "/run", guarded, "size=16m,mode=755"},
		{"tmpfs", "/tmp", guarded, "size=16m,mode=1777"},
	} {
		if err := unix.Mount(m.kind, m.dir, m.kind, m.flags, m.options); err != nil && !errors.Is(err, unix.EBUSY) {
			return fmt.Errorf("cannot mount %s: %w", m.dir, err)
		}
	}
	return unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
}

// setKernel sets what sysctl.d(5) does on other machines. What a kernel does not know is
// no fault.
func setKernel() {
	// The kernel gives 4096, and each client takes one.
	sayFault("cannot raise the limit on open files", unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: openFiles, Max: openFiles}))
	for _, s := range [][2]string{
		{"kernel/ctrl-alt-del", "0"},      // it asks us, and does not cut the machine off
		{"user/max_user_namespaces", "0"}, // nobody here needs one, but most ways from a user to root
		{"fs/protected_hardlinks", "1"},
		{"fs/protected_symlinks", "1"},
		{"net/ipv4/conf/all/accept_redirects", "0"}, // and all cards that come later
		{"net/ipv4/conf/default/accept_redirects", "0"},
		{"net/ipv4/conf/all/arp_ignore", "1"}, // with two cables, only the card that has the address answers for it
		{"net/ipv6/conf/all/accept_redirects", "0"},
		{"net/ipv6/conf/default/accept_redirects", "0"},
	} {
		f, err := os.OpenFile("/proc/sys/"+s[0], os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteString(s[1])
			err = errors.Join(err, f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			say("cannot set a kernel parameter: %v", err)
		}
	}
}

// partition returns the device of a partition by its name.
func partition(name string) string {
	files, _ := filepath.Glob("/sys/class/block/*/uevent") // the pattern is right
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if device := "/dev/" + filepath.Base(filepath.Dir(file)); err == nil && named(name, device, string(raw)+"\n") {
			return device
		}
	}
	return ""
}

// mountDisk waits for the disk and mounts its two partitions.
func mountDisk(ctx context.Context, d *drivers) error {
	d.load("crc32c_generic", "ext4", "vfat", "nls_cp437", "nls_ascii", "efivarfs")
	_ = unix.Mount("efivarfs", "/sys/firmware/efi/efivars", "efivarfs", guarded, "") // findLoader looks
	ctx, cancel := context.WithTimeout(ctx, diskWait)
	defer cancel()
	data := ""
	found := func() bool {
		data = partition(dataName)
		return data != ""
	}
	for d.probe(found); !found(); d.probe(found) {
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("no disk with the partition %q appeared within %s. "+
				"Check that the image was written to the disk and that the disk controller is supported", dataName, diskWait)
		}
	}
	if boot := partition(bootName); boot != "" {
		sayFault("cannot mount the boot partition", mountBoot(boot))
		sayFault("cannot add the boot loader to the UEFI boot order", listInFirmware(boot))
	}
	// The witness syncs what it promises. Times of access would wear the flash.
	if err := unix.Mount(data, dataDir, "ext4", guarded|unix.MS_NOATIME, "errors=remount-ro"); err != nil {
		return fmt.Errorf("cannot mount the data partition %s. Write the appliance image to another disk. "+
			"Then join this machine to the witness cluster under a new name. Cause: %w", data, err)
	}
	for _, dir := range []string{configDir, logDir} {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, uid, gid)); err != nil {
			return err
		}
	}
	return nil
}

// mountBoot mounts the boot partition, which is read-only but for moments.
func mountBoot(device string) error {
	return unix.Mount(device, bootDir, "vfat", guarded|unix.MS_RDONLY, "umask=077")
}
