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

// These are the directories and the partition names of the appliance. /etc/quorate and
// /var/lib/quorate are links into the data partition, so that configurations look the same as on
// any other machine.
const (
	bootDir        = "/boot"
	dataDir        = "/data"
	configDir      = dataDir + "/quorate"
	witnessDataDir = dataDir + "/witness"

	bootPartitionName = "quorate-boot"
	dataPartitionName = "quorate-data"
)

// diskWait is how long a disk may take to appear.
const diskWait = 60 * time.Second

// maxOpenFiles is the limit per process, the same as in the packaged systemd unit of witnessd.
const maxOpenFiles = 65536

const secureMountFlags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

// mountKernelFilesystems mounts the kernel's virtual file systems and the temporary directories,
// and makes the root file system read-only.
func mountKernelFilesystems() error {
	for _, m := range []struct {
		kind, dir string
		flags     uintptr
		options   string
	}{
		{"proc", "/proc", secureMountFlags, ""},
		{"sysfs", "/sys", secureMountFlags, ""},
		{"devtmpfs", "/dev", unix.MS_NOSUID | unix.MS_NOEXEC, ""},
		{"tmpfs", "/run", secureMountFlags, "size=16m,mode=755"},
		{"tmpfs", "/tmp", secureMountFlags, "size=16m,mode=1777"},
	} {
		if err := unix.Mount(m.kind, m.dir, m.kind, m.flags, m.options); err != nil && !errors.Is(err, unix.EBUSY) {
			return fmt.Errorf("cannot mount %s: %w", m.dir, err)
		}
	}
	return unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
}

// setKernelParameters raises the limit on open files, and sets the parameters that sysctl.d(5) sets
// on other machines.
func setKernelParameters() {
	// The kernel's default is 4096, and each client needs one file descriptor.
	logIfError("cannot raise the limit on open files", unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{
		Cur: maxOpenFiles,
		Max: maxOpenFiles,
	}))
	for _, s := range [][2]string{
		{"kernel/ctrl-alt-del", "0"}, // Ctrl-Alt-Del signals init, and does not reset the machine.
		// Nothing here needs user namespaces, but most privilege escalations do.
		{"user/max_user_namespaces", "0"},
		{"fs/protected_hardlinks", "1"},
		{"fs/protected_symlinks", "1"},
		// The "default" entries cover interfaces that appear later.
		{"net/ipv4/conf/all/accept_redirects", "0"},
		{"net/ipv4/conf/default/accept_redirects", "0"},
		// With two connected interfaces, only the one that has an address answers ARP requests for
		// it.
		{"net/ipv4/conf/all/arp_ignore", "1"},
		// An ARP request never names an anycast address as its sender.
		{"net/ipv4/conf/all/arp_announce", "2"},
		{"net/ipv6/conf/all/accept_redirects", "0"},
		{"net/ipv6/conf/default/accept_redirects", "0"},
	} {
		setSysctl(s[0], s[1])
	}
}

// setSysctl sets a parameter below /proc/sys, and logs a failure. A parameter that the kernel does
// not have is not an error.
func setSysctl(name, value string) {
	f, err := os.OpenFile("/proc/sys/"+name, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(value)
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logf("cannot set a kernel parameter: %v", err)
	}
}

// findPartition returns the device path of the partition with the given name, or "" if there is
// none.
func findPartition(name string) string {
	files, _ := filepath.Glob("/sys/class/block/*/uevent") // The pattern is valid.
	for _, file := range files {
		raw, err := os.ReadFile(file)
		device := "/dev/" + filepath.Base(filepath.Dir(file))
		if err == nil && isNamedPartition(name, device, string(raw)+"\n") {
			return device
		}
	}
	return ""
}

// mountDisk loads drivers until the disk appears, mounts its boot and data partitions, and creates
// the directories of the witness. Problems with the boot partition are only logged.
func mountDisk(ctx context.Context, drivers *driverLoader) error {
	drivers.load("crc32c_generic", "ext4", "vfat", "nls_cp437", "nls_ascii", "efivarfs")
	// findLoader reports it if the UEFI variables are unavailable.
	_ = unix.Mount("efivarfs", "/sys/firmware/efi/efivars", "efivarfs", secureMountFlags, "")
	ctx, cancel := context.WithTimeout(ctx, diskWait)
	defer cancel()
	data := ""
	found := func() bool {
		data = findPartition(dataPartitionName)
		return data != ""
	}
	for drivers.probeDevices(found); !found(); drivers.probeDevices(found) {
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("found no disk with the partition %q after waiting %s. Check that the image was "+
				"written to the disk and that the disk controller is supported",
				dataPartitionName, diskWait)
		}
	}
	if boot := findPartition(bootPartitionName); boot != "" {
		logIfError("cannot mount the boot partition", mountBoot(boot))
		logIfError("cannot add the boot loader to the UEFI boot order", registerBootEntries(boot))
	}
	// The witness syncs its own writes. Updating access times would wear out the flash memory.
	if err := unix.Mount(data, dataDir, "ext4", secureMountFlags|unix.MS_NOATIME, "errors=remount-ro"); err != nil {
		return fmt.Errorf("cannot mount the data partition %s. "+
			"The disk may be damaged. To replace the disk, write the appliance image to a new one. "+
			"Then join this machine to the witness cluster under a new name, because the old identity is lost with "+
			"the disk. Cause: %w",
			data, err)
	}
	for _, dir := range []string{configDir, witnessDataDir} {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, uid, gid)); err != nil {
			return err
		}
	}
	return nil
}

// mountBoot mounts the boot partition read-only. withWritableMount makes it writable for short
// periods.
func mountBoot(device string) error {
	return unix.Mount(device, bootDir, "vfat", secureMountFlags|unix.MS_RDONLY, "umask=077")
}
