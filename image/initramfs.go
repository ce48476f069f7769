package image

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/image/ondemand"
)

// Types of files in a mode, inode(7).
const (
	modeType = 0o170000
	modeDir  = 0o040000
	modeFile = 0o100000
	modeLink = 0o120000
)

// Initramfs is a root file system in memory, in the "newc" format of cpio. See
// Documentation/driver-api/early-userspace/buffer-format.rst in the kernel.
type Initramfs struct {
	Files []File
	Dirs  []string          // Dirs holds absolute paths. Parents are created automatically.
	Links map[string]string // Links maps the absolute path of each symlink to its target.
}

// Bytes returns the cpio archive. The archive is reproducible, because all owners are root, all
// times are zero, and the entries are sorted by name. It returns an error for a duplicate file, or
// for a path that is not absolute and normalized.
func (r *Initramfs) Bytes() ([]byte, error) {
	type entry struct {
		mode int64
		data []byte
	}
	all := map[string]entry{}
	add := func(name string, e entry) error {
		if !path.IsAbs(name) || path.Clean(name) != name {
			return fmt.Errorf("image: cannot add %q to the initramfs. The path must be absolute and normalized", name)
		}
		if _, twice := all[name]; twice && e.mode&modeType != modeDir {
			return fmt.Errorf("image: cannot add %q to the initramfs twice", name)
		}
		all[name] = e
		for dir := path.Dir(name); dir != "/"; dir = path.Dir(dir) {
			if _, there := all[dir]; !there {
				all[dir] = entry{mode: modeDir | 0o755}
			}
		}
		return nil
	}
	for _, d := range r.Dirs {
		if err := add(d, entry{mode: modeDir | 0o755}); err != nil {
			return nil, err
		}
	}
	for _, f := range r.Files {
		if err := add(f.Path, entry{mode: modeFile | f.Mode, data: f.Data}); err != nil {
			return nil, err
		}
	}
	for name, target := range r.Links {
		if err := add(name, entry{mode: modeLink | 0o777, data: []byte(target)}); err != nil {
			return nil, err
		}
	}
	var b bytes.Buffer
	for i, name := range slices.Sorted(maps.Keys(all)) {
		writeCPIO(&b, i+1, strings.TrimPrefix(name, "/"), all[name].mode, all[name].data)
	}
	writeCPIO(&b, 0, "TRAILER!!!", 0, nil)
	return b.Bytes(), nil
}

// buildInitramfs returns the zstd-compressed root file system of the appliance, which contains the
// given kernel modules and the programs.
func (a *Appliance) buildInitramfs(modules []File) ([]byte, error) {
	root := &Initramfs{
		Files: append(modules, a.Programs...),
		Dirs:  []string{"/proc", "/sys", "/dev", "/run", "/tmp", "/boot", "/data", "/var/lib"},
		Links: map[string]string{
			"/etc/quorate":     "/data/quorate",
			"/var/lib/quorate": "/data/witness",
			"/etc/resolv.conf": "/run/resolv.conf",
			"/bin/witnessctl":  "witnessd",
			"/sbin/poweroff":   "/init",
			"/sbin/reboot":     "/init", // The kernel runs these two programs.
		},
	}
	for _, program := range a.listOnDemand() {
		checksum := File{Path: program.ChecksumPath(), Mode: 0o644, Data: ondemand.Checksum(a.OnDemand[program])}
		root.Files = append(root.Files, checksum)
		root.Links[program.LauncherPath()] = "/init"
	}
	archive, err := root.Bytes()
	if err != nil {
		return nil, err
	}
	return compressZstd(archive, a.CompressionLevel)
}

// writeCPIO appends one entry in the "newc" format to b.
func writeCPIO(b *bytes.Buffer, inode int, name string, mode int64, data []byte) {
	links := 1
	if mode&modeType == modeDir {
		links = 2
	}
	// The fields are magic, inode, mode, uid, gid, links, time, size, four device numbers, name
	// length and checksum.
	fmt.Fprintf(b, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%s\x00",
		inode, mode, 0, 0, links, 0, len(data), 0, 0, 0, 0, len(name)+1, 0, name)
	padCPIO(b)
	b.Write(data)
	padCPIO(b)
}

// padCPIO pads b with zeros to a multiple of four bytes.
func padCPIO(b *bytes.Buffer) { b.Write(make([]byte, (4-b.Len()%4)%4)) }
