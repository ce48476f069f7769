//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// readSeed reads settings from a cloud-init NoCloud volume, which is a disk with the label CIDATA.
// It returns nil if there is no such disk. See "NoCloud" at https://cloudinit.readthedocs.io.
func readSeed(drivers *driverLoader) (*machineSettings, error) {
	// An existing witness already has its identity, and does not wait for the drivers of all disks.
	if !fileExists(witnessConfigFile) {
		drivers.probeDevices(probeAll)
	}
	disks, _ := filepath.Glob("/sys/class/block/*") // The pattern is valid.
	for _, disk := range disks {
		device := "/dev/" + filepath.Base(disk)
		kind, label := identifyVolume(device)
		if !slices.Contains(seedLabels, label) {
			continue
		}
		drivers.load("isofs")
		const dir = "/run/seed"
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		if err := unix.Mount(device, dir, kind, secureMountFlags|unix.MS_RDONLY, ""); err != nil {
			return nil, err
		}
		defer func() { _ = unix.Unmount(dir, 0) }() // The volume is read-only, so no data can be lost.
		// The standard cloud-init keys, which any guest gets, must neither change the address of a
		// witness nor override the kernel command line. In those cases only the key "quorate" is
		// read.
		if fromKernel, _ := readKernelSettings(); fromKernel == nil && !fileExists(witnessConfigFile) {
			return fromNoCloud(os.DirFS(dir))
		}
		raw, err := os.ReadFile(filepath.Join(dir, "user-data"))
		if err != nil {
			return nil, err
		}
		return fromUserData(raw)
	}
	return nil, nil
}

// identifyVolume returns the file system type and the label of a device. It recognizes only the
// file systems that NoCloud and the appliance use, and returns empty strings for all others.
func identifyVolume(device string) (kind, label string) {
	f, err := os.Open(device)
	if err != nil {
		return "", ""
	}
	defer f.Close()
	for _, at := range []struct {
		kind, magic  string
		magicAt      int64
		labelAt, len int64
	}{
		{"vfat", "FAT32   ", 82, 71, 11},
		{"vfat", "FAT1", 54, 43, 11},
		{"iso9660", "CD001", 32769, 32808, 32},
		{"ext4", "\x53\xef", 1080, 1144, 16},
	} {
		magic, label := make([]byte, len(at.magic)), make([]byte, at.len)
		if _, err := f.ReadAt(magic, at.magicAt); err != nil || string(magic) != at.magic {
			continue
		}
		if _, err := f.ReadAt(label, at.labelAt); err == nil {
			return at.kind, strings.TrimRight(string(label), " \x00")
		}
	}
	return "", ""
}
