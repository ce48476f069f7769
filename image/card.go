package image

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// SDCard is the memory card of a Raspberry Pi. Its firmware knows no EFI: it reads FAT,
// and chooses between two partitions by autoboot.txt on the first one. It has to have
// a partition table of the old kind, since many versions of the firmware do not find
// the partition that autoboot.txt names in a new one.
type SDCard struct {
	SystemImage []byte // a version: the file system of one of the two partitions
	BootFiles   []File // more for the first partition, such as the settings of one machine
	Created     time.Time
	Seed        string // of all identifiers
}

// The partitions of a card, by their numbers, and their sizes.
const (
	settingsSize        = 64 * mega // what has fewer clusters than FAT32 must have confuses the firmware
	SystemPartitionSize = 128 * mega
	firstPart           = 4 * mega // a card erases whole blocks of that size
)

// autoboot starts partition 2, and once partition 3 if Linux asks for it:
// https://www.raspberrypi.com/documentation/computers/config_txt.html#autoboot-txt
// image/pid1 exchanges the numbers.
const autoboot = "[all]\ntryboot_a_b=1\nboot_partition=2\n[tryboot]\nboot_partition=3\n"

// piConfig is read by the firmware: lines of 98 characters at most. The watchdog runs
// before the kernel does, so that a kernel that hangs is no end; when it bites, the
// firmware is to look into autoboot.txt again.
const piConfig = `# This partition is replaced as a whole by each new version.
arm_64bit=1
kernel=kernel8.img
initramfs initramfs8 followkernel
enable_uart=1
disable_splash=1
boot_delay=0
dtparam=watchdog=on
kernel_watchdog_timeout=60
kernel_watchdog_partition=0
[cm4]
otg_mode=1
[cm5]
dtoverlay=dwc2,dr_mode=host
[all]
`

// releaseSector is one of the sectors before a FAT32 that nobody uses. It tells which
// version the partition holds; image/update reads it.
const releaseSector = 16

// PiSystemImage returns the one file that is a version of the appliance for a Raspberry Pi 3,
// 4 or 5: the file system of a partition. parts is the folder that rpi.sh made.
func (a *Appliance) PiSystemImage(parts string) ([]byte, error) {
	kernel, err := os.ReadFile(filepath.Join(parts, "kernel/vmlinuz"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the Raspberry Pi kernel. Run image/rpi.sh first. Cause: %w", err)
	}
	// Everything is built in, so there are no modules; but who looks finds that in the list.
	root, err := a.root([]File{{Path: "/lib/modules/index", Mode: 0o644}})
	if err != nil {
		return nil, err
	}
	files, err := piFiles(parts)
	if err != nil {
		return nil, err
	}
	files = append([]File{
		{Path: "/config.txt", Data: []byte(piConfig)},
		// Firmware of before 2024 looks for this one when it tries a partition.
		{Path: "/tryboot.txt", Data: []byte(piConfig)},
		{Path: "/cmdline.txt", Data: []byte(strings.TrimSpace("console=tty1 console=serial0,115200 "+kernelOptions+" "+a.KernelArgs) + "\n")},
		{Path: "/kernel8.img", Data: compress(kernel)},
		{Path: "/initramfs8", Data: root},
	}, files...)
	return a.system(files)
}

// system makes the file system, as small as it can be: the partition may be larger.
func (a *Appliance) system(files []File) ([]byte, error) {
	size := int64(2 * mega)
	for _, f := range files {
		size += int64(len(f.Data)) + 3*SectorSize // the last sector, and names
	}
	size = max(size+size/50, 34*mega) // a table entry for each sector, twice
	size = (size + mega - 1) / mega * mega
	if size > SystemPartitionSize {
		return nil, fmt.Errorf("image: the system (%d MB) does not fit into its partition", size/mega)
	}
	work, err := os.MkdirTemp("", "quorate-card-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	file := filepath.Join(work, "system")
	if err := (&fat{"QUORATE-SYS", size, a.Created, files}).write(file); err != nil {
		return nil, err
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if reserved := binary.LittleEndian.Uint16(raw[14:]); reserved <= releaseSector {
		return nil, fmt.Errorf("image: cannot store the version in the FAT file system, because mkfs.vfat reserved only %d sectors", reserved)
	}
	copy(raw[releaseSector*SectorSize:], fmt.Sprintf("ID=quorate\nVARIANT_ID=rpi\nVERSION_ID=%s\n", a.number()))
	return raw, nil
}

// piFiles returns what the firmware needs besides kernel and configuration: itself,
// device trees, overlays, which an add-on board may name, and the licences.
func piFiles(parts string) ([]File, error) {
	var out []File
	var faults []error
	for _, group := range [][2]string{
		{"firmware/start.elf", "/"},
		{"firmware/fixup.dat", "/"}, // Pi 3
		{"firmware/start4.elf", "/"},
		{"firmware/fixup4.dat", "/"}, // Pi 4; a Pi 5 has its own
		{"kernel/bcm271*.dtb", "/"},
		{"kernel/overlays/*", "/overlays"},
		{"firmware/LICENSE.broadcom", "/licences/firmware"},
		{"kernel/LICENSE.linux", "/licences/linux"},
		{"kernel/_build/*", "/licences/linux"}, // where its source is, and what was changed
	} {
		names, err := filepath.Glob(filepath.Join(parts, group[0]))
		if err == nil && len(names) == 0 {
			err = fmt.Errorf("image: %s does not contain %s. Run image/rpi.sh to fetch the Raspberry Pi kernel and firmware", parts, group[0])
		}
		faults = append(faults, err)
		slices.Sort(names)
		for _, name := range names {
			data, err := os.ReadFile(name)
			faults = append(faults, err)
			out = append(out, File{Path: filepath.Join(group[1], filepath.Base(name)), Data: data})
		}
	}
	return out, errors.Join(faults...)
}

// SDCard returns the card that starts a version.
func (a *Appliance) SDCard(parts string, system []byte, more ...File) (*SDCard, error) {
	code, err := os.ReadFile(filepath.Join(parts, "firmware/bootcode.bin"))
	if err != nil {
		return nil, err
	}
	first := []File{{Path: "/autoboot.txt", Data: []byte(autoboot)}, {Path: "/bootcode.bin", Data: code}} // the latter for a Pi 3
	return &SDCard{SystemImage: system, BootFiles: append(first, more...), Created: a.Created, Seed: a.Version + "rpi"}, nil
}

// Write writes the card to a new file.
func (c *SDCard) Write(file string) error {
	var parts []Partition
	at := int64(firstPart)
	for _, size := range []int64{settingsSize, SystemPartitionSize, SystemPartitionSize, DataPartitionSize} {
		parts = append(parts, Partition{Name: fmt.Sprint(len(parts) + 1), FirstSector: uint64(at / SectorSize), LastSector: uint64((at+size)/SectorSize - 1)})
		at += size
	}
	id := GUIDFromName(c.Seed)
	start := func(n int) int64 { return int64(parts[n-1].FirstSector * SectorSize) }
	d := &Disk{BootFiles: c.BootFiles, Created: c.Created, Seed: c.Seed}
	return d.write(file, layout{size: at, boot: start(1), bootSize: settingsSize, data: start(4)}, func(out io.WriterAt) error {
		_, err := out.WriteAt(c.SystemImage, start(2))
		return errors.Join(err, WriteMBR(out, binary.LittleEndian.Uint32(id[:]), []byte{mbrFAT, mbrFAT, mbrFAT, mbrLinux}, parts))
	})
}

// compress returns data in gzip format. It cannot fail, because it writes to memory.
func compress(data []byte) []byte {
	var buf bytes.Buffer
	zw, _ := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	_, _ = zw.Write(data)
	_ = zw.Close()
	return buf.Bytes()
}
