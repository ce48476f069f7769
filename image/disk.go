package image

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// These constants define the partitions of an appliance, which finds them by name. Sizes are in
// bytes.
const (
	BootPartitionName = "quorate-boot" // This FAT partition holds the boot loader, kernels and the owner's files.
	DataPartitionName = "quorate-data" // The witness writes only to this ext4 partition.

	mebibyte          = 1 << 20
	BootPartitionSize = 256 * mebibyte // This fits three kernels and a new one, even uncompressed.
	DataPartitionSize = 512 * mebibyte // The log and the history of a witness are bounded.
)

// Disk describes the disk of an appliance: a partition table, a FAT partition with the given files,
// and an empty ext4 partition.
type Disk struct {
	BootFiles []File
	Created   time.Time
	Seed      string // All identifiers are derived from the seed, so the image is reproducible.
}

// Write writes the disk image, with a GPT, to a new file. It runs mkfs.vfat, mcopy and mkfs.ext4
// from the Debian packages dosfstools, mtools and e2fsprogs.
func (d *Disk) Write(file string) error {
	const firstBoot, firstData = mebibyte, mebibyte + BootPartitionSize
	const size = firstData + DataPartitionSize + mebibyte
	parts := []Partition{
		{
			TypeESP,
			GUIDFromName(d.Seed + BootPartitionName),
			BootPartitionName,
			firstBoot / SectorSize,
			firstData/SectorSize - 1,
		},
		{
			TypeLinux,
			GUIDFromName(d.Seed + DataPartitionName),
			DataPartitionName,
			firstData / SectorSize,
			(firstData+DataPartitionSize)/SectorSize - 1,
		},
	}
	return d.writeImage(file, layout{size: size, boot: firstBoot, bootSize: BootPartitionSize, data: firstData},
		func(out io.WriterAt) error {
			return WriteGPT(out, size/SectorSize, GUIDFromName(d.Seed), parts)
		})
}

// layout holds the size of a disk or card, the offset and size of its boot file system, and the
// offset of its data file system, all in bytes.
type layout struct{ size, boot, bootSize, data int64 }

// writeImage creates a sparse image file that contains the boot and data file systems. It calls
// writeRest to add the partition table and any other content.
func (d *Disk) writeImage(file string, offsets layout, writeRest func(io.WriterAt) error) (err error) {
	workDir, err := os.MkdirTemp("", "quorate-disk-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(workDir)) }()
	boot, data := filepath.Join(workDir, "boot"), filepath.Join(workDir, "data")
	bootFS := &fatFilesystem{label: "QUORATE", size: offsets.bootSize, created: d.Created, files: d.BootFiles}
	if err := errors.Join(bootFS.write(boot), d.createExt4(data)); err != nil {
		return err
	}
	out, err := os.OpenFile(file, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if err := out.Truncate(offsets.size); err != nil {
		return err
	}
	return errors.Join(writeRest(out), copySparse(out, offsets.boot, boot), copySparse(out, offsets.data, data))
}

// runCommand runs a program with a fixed time zone and locale, and with the additional environment
// variables in env. The error includes the output of the program.
func runCommand(env []string, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Env = append(append(os.Environ(), "TZ=UTC", "LC_ALL=C", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

// createExt4 writes an empty, reproducible ext4 file system for the data partition to file.
func (d *Disk) createExt4(file string) error {
	if err := createSparseFile(file, DataPartitionSize); err != nil {
		return err
	}
	id := GUIDFromName(d.Seed + "ext4").String()
	// Lazy initialization is turned off, so that the kernel writes nothing while the witness is
	// idle.
	env := []string{fmt.Sprintf("E2FSPROGS_FAKE_TIME=%d", max(d.Created.Unix(), 1))}
	return runCommand(env, "/usr/sbin/mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-I", "256",
		"-U", id, "-L", "quorate-data", "-E",
		"nodiscard,lazy_itable_init=0,lazy_journal_init=0,root_owner=0:0,hash_seed="+id, file)
}

func createSparseFile(file string, size int64) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// copySparse copies a file to out at the given offset. It skips blocks of zeros to keep the output
// sparse, so the destination range must already be zero.
func copySparse(out io.WriterAt, offset int64, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	block, zero := make([]byte, mebibyte/4), make([]byte, mebibyte/4)
	for {
		n, err := io.ReadFull(f, block)
		if string(block[:n]) != string(zero[:n]) {
			if _, err := out.WriteAt(block[:n], offset); err != nil {
				return err
			}
		}
		offset += int64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
