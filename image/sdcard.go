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

// SDCard describes the SD card image for a Raspberry Pi. The Pi's firmware does not support EFI. It
// reads FAT file systems, and chooses between two system partitions according to autoboot.txt on
// the first partition. The card needs an MBR partition table, because many firmware versions cannot
// find the partition that autoboot.txt names in a GPT.
type SDCard struct {
	SystemImage []byte // SystemImage is the file system that holds one version.
	BootFiles   []File // BootFiles, such as a machine's settings, go on the first partition.
	Created     time.Time
	Seed        string // All identifiers are derived from the seed.
}

// These constants define the layout of an SD card, in bytes.
const (
	settingsPartitionSize = 64 * mebibyte // The firmware fails with fewer clusters than FAT32 requires.
	SystemPartitionSize   = 128 * mebibyte
	firstPartitionOffset  = 4 * mebibyte // A card erases whole blocks of this size.
)

// autoboot is the content of autoboot.txt. It boots partition 2 by default, and partition 3 once if
// Linux requests that. image/pid1 swaps the two numbers to switch versions. See
// https://www.raspberrypi.com/documentation/computers/config_txt.html#autoboot-txt.
const autoboot = "[all]\ntryboot_a_b=1\nboot_partition=2\n[tryboot]\nboot_partition=3\n"

// piConfig is the content of config.txt. The firmware reads at most 98 characters per line. The
// watchdog starts before the kernel, so that the machine recovers from a kernel that hangs. After a
// watchdog reset, the firmware reads autoboot.txt again.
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

// releaseSector is an unused reserved sector at the start of a FAT32 file system. It records the
// version that the partition holds, and image/update reads it.
const releaseSector = 16

// PiSystemImage builds the file system of a system partition, which is the single file that holds
// one version of the appliance for a Raspberry Pi 3, 4 or 5. partsDir is the directory that rpi.sh
// created.
func (a *Appliance) PiSystemImage(partsDir string) ([]byte, error) {
	kernel, err := os.ReadFile(filepath.Join(partsDir, "kernel/vmlinuz"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the Raspberry Pi kernel. Run image/rpi.sh first. Cause: %w", err)
	}
	// All drivers are built into this kernel, so the module index exists but is empty.
	root, err := a.buildInitramfs([]File{{Path: "/lib/modules/index", Mode: 0o644}})
	if err != nil {
		return nil, err
	}
	files, err := readPiFiles(partsDir)
	if err != nil {
		return nil, err
	}
	files = append([]File{
		{Path: "/config.txt", Data: []byte(piConfig)},
		// Firmware from before 2024 reads this file for a trial boot of a partition.
		{Path: "/tryboot.txt", Data: []byte(piConfig)},
		{
			Path: "/cmdline.txt",
			Data: []byte(
				strings.TrimSpace("console=tty1 console=serial0,115200 "+kernelOptions+" "+a.KernelArgs) + "\n",
			),
		},
		{Path: "/kernel8.img", Data: compressGzip(kernel, gzip.BestCompression)},
		{Path: "/initramfs8", Data: root},
	}, files...)
	for _, program := range a.listOnDemand() {
		files = append(files, File{Path: program.PiPath(), Data: a.compressProgram(program)})
	}
	return a.buildSystemFAT(files)
}

// buildSystemFAT returns a FAT32 file system that contains the files, with the version recorded in
// releaseSector. The file system is as small as possible, so it may be smaller than its partition.
func (a *Appliance) buildSystemFAT(files []File) ([]byte, error) {
	size := int64(2 * mebibyte)
	for _, f := range files {
		// Allow for a partly used last sector and for the directory entries.
		size += int64(len(f.Data)) + 3*SectorSize
	}
	size = max(size+size/50, 34*mebibyte) // Each sector needs an entry in both allocation tables.
	size = (size + mebibyte - 1) / mebibyte * mebibyte
	if size > SystemPartitionSize {
		return nil, fmt.Errorf("image: the system (%d MB) does not fit into its partition", size/mebibyte)
	}
	workDir, err := os.MkdirTemp("", "quorate-card-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(workDir)
	file := filepath.Join(workDir, "system")
	if err := (&fatFilesystem{"QUORATE-SYS", size, a.Created, files}).write(file); err != nil {
		return nil, err
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if reserved := binary.LittleEndian.Uint16(raw[14:]); reserved <= releaseSector {
		return nil, fmt.Errorf(
			"image: cannot build the SD card image with this version of mkfs.vfat. "+
				"It reserved only %d sectors, but %d are required. Try another version of dosfstools",
			reserved, releaseSector+1,
		)
	}
	copy(raw[releaseSector*SectorSize:], fmt.Sprintf("ID=quorate\nVARIANT_ID=rpi\nVERSION_ID=%s\n", a.versionNumber()))
	return raw, nil
}

// readPiFiles reads the files that a system partition needs in addition to the kernel and the
// configuration: the firmware, the device trees, the overlays that an add-on board may request, and
// the licenses. It returns an error if any pattern matches no file.
func readPiFiles(partsDir string) ([]File, error) {
	var out []File
	var errs []error
	for _, group := range [][2]string{
		{"firmware/start.elf", "/"},
		{"firmware/fixup.dat", "/"}, // for the Pi 3
		{"firmware/start4.elf", "/"},
		{"firmware/fixup4.dat", "/"}, // for the Pi 4; the Pi 5 has its own firmware
		{"kernel/bcm271*.dtb", "/"},
		{"kernel/overlays/*", "/overlays"},
		{"firmware/LICENSE.broadcom", "/licences/firmware"},
		{"kernel/LICENSE.linux", "/licences/linux"},
		{"kernel/_build/*", "/licences/linux"}, // These files name the kernel source and its changes.
	} {
		names, err := filepath.Glob(filepath.Join(partsDir, group[0]))
		if err == nil && len(names) == 0 {
			err = fmt.Errorf("image: %s does not contain %s. "+
				"Run image/rpi.sh to fetch the Raspberry Pi kernel and firmware", partsDir, group[0])
		}
		errs = append(errs, err)
		slices.Sort(names)
		for _, name := range names {
			data, err := os.ReadFile(name)
			errs = append(errs, err)
			out = append(out, File{Path: filepath.Join(group[1], filepath.Base(name)), Data: data})
		}
	}
	return out, errors.Join(errs...)
}

// SDCard returns the description of a card that boots system, which is a result of
// [Appliance.PiSystemImage]. The files in more are added to the first partition.
func (a *Appliance) SDCard(partsDir string, system []byte, more ...File) (*SDCard, error) {
	code, err := os.ReadFile(filepath.Join(partsDir, "firmware/bootcode.bin"))
	if err != nil {
		return nil, err
	}
	// Only a Pi 3 needs bootcode.bin.
	first := []File{{Path: "/autoboot.txt", Data: []byte(autoboot)}, {Path: "/bootcode.bin", Data: code}}
	return &SDCard{
		SystemImage: system,
		BootFiles:   append(first, more...),
		Created:     a.Created,
		Seed:        a.Version + "rpi",
	}, nil
}

// Write writes the card image to a new file. The image has four partitions: the settings, two
// system partitions of which the second is empty, and the data.
func (c *SDCard) Write(file string) error {
	var parts []Partition
	at := int64(firstPartitionOffset)
	for _, size := range []int64{settingsPartitionSize, SystemPartitionSize, SystemPartitionSize, DataPartitionSize} {
		parts = append(parts, Partition{
			Name:        fmt.Sprint(len(parts) + 1),
			FirstSector: uint64(at / SectorSize),
			LastSector:  uint64((at+size)/SectorSize - 1),
		})
		at += size
	}
	id := GUIDFromName(c.Seed)
	start := func(n int) int64 { return int64(parts[n-1].FirstSector * SectorSize) }
	d := &Disk{BootFiles: c.BootFiles, Created: c.Created, Seed: c.Seed}
	return d.writeImage(file, layout{size: at, boot: start(1), bootSize: settingsPartitionSize, data: start(4)},
		func(out io.WriterAt) error {
			_, err := out.WriteAt(c.SystemImage, start(2))
			return errors.Join(err,
				WriteMBR(out, binary.LittleEndian.Uint32(id[:]), []byte{mbrFAT, mbrFAT, mbrFAT, mbrLinux}, parts))
		})
}

// compressGzip returns data in gzip format. With a valid level, it cannot fail.
func compressGzip(data []byte, level int) []byte {
	var buf bytes.Buffer
	zw, _ := gzip.NewWriterLevel(&buf, level)
	_, _ = zw.Write(data)
	_ = zw.Close()
	return buf.Bytes()
}
