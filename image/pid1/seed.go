//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// readSeed reads a NoCloud volume: a disk with the label CIDATA,
// https://cloudinit.readthedocs.io, "NoCloud".
func readSeed(d *drivers) (*machineSettings, error) {
	if !there(nodeFile) { // a witness knows who it is, and does not wait for the drivers of all disks
		d.probe(all)
	}
	disks, _ := filepath.Glob("/sys/class/block/*") // the pattern is right
	for _, disk := range disks {
		device := "/dev/" + filepath.Base(disk)
		kind, label := volume(device)
		if !slices.Contains(seedNames, label) {
			continue
		}
		d.load("isofs")
		const dir = "/run/seed"
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		if err := unix.Mount(device, dir, kind, guarded|unix.MS_RDONLY, ""); err != nil {
			return nil, err
		}
		defer func() { _ = unix.Unmount(dir, 0) }() // it is read-only
		// What is there for any guest neither moves a witness nor hides the kernel's command line.
		if told, _ := readKernel(); told == nil && !there(nodeFile) {
			return fromNoCloud(os.DirFS(dir))
		}
		raw, err := os.ReadFile(filepath.Join(dir, "user-data"))
		if err != nil {
			return nil, err
		}
		return fromCloud(raw)
	}
	return nil, nil
}

// volume tells file system and label of a device, if it is one of those that NoCloud
// or we use.
func volume(device string) (kind, label string) {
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
