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

// The partitions of an appliance, by which it finds them.
const (
	BootPartitionName = "quorate-boot" // FAT: boot loader, kernels, and what the owner puts there
	DataPartitionName = "quorate-data" // ext4: the only thing that is written to

	mega              = 1 << 20
	BootPartitionSize = 256 * mega // three kernels and one in the making, also uncompressed ones
	DataPartitionSize = 512 * mega // log and history of a witness are bounded
)

// Disk describes the disk of an appliance: a partition table, a FAT partition with
// the given files, an empty ext4 partition.
type Disk struct {
	BootFiles []File
	Created   time.Time
	Seed      string // of all identifiers: the same one, the same bytes
}

// Write writes the disk to a new file. It runs mkfs.vfat, mcopy and mkfs.ext4 of
// Debian's packages dosfstools, mtools and e2fsprogs.
func (d *Disk) Write(file string) error {
	const firstBoot, firstData = mega, mega + BootPartitionSize
	const size = firstData + DataPartitionSize + mega
	parts := []Partition{
		{TypeESP, GUIDFromName(d.Seed + BootPartitionName), BootPartitionName, firstBoot / SectorSize, firstData/SectorSize - 1},
		{TypeLinux, GUIDFromName(d.Seed + DataPartitionName), DataPartitionName, firstData / SectorSize, (firstData+DataPartitionSize)/SectorSize - 1},
	}
	return d.write(file, layout{size: size, boot: firstBoot, bootSize: BootPartitionSize, data: firstData}, func(out io.WriterAt) error {
		return WriteGPT(out, size/SectorSize, GUIDFromName(d.Seed), parts)
	})
}

// layout says in bytes how large a disk or a card is, and where its two file systems are.
type layout struct{ size, boot, bootSize, data int64 }

// write makes a new file with both file systems; rest adds the partition table, and whatever else there is.
func (d *Disk) write(file string, at layout, rest func(io.WriterAt) error) (err error) {
	work, err := os.MkdirTemp("", "quorate-disk-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	boot, data := filepath.Join(work, "boot"), filepath.Join(work, "data")
	if err := errors.Join((&fat{"QUORATE", at.bootSize, d.Created, d.BootFiles}).write(boot), d.ext4(data)); err != nil {
		return err
	}
	out, err := os.OpenFile(file, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if err := out.Truncate(at.size); err != nil {
		return err
	}
	return errors.Join(rest(out), copySparse(out, at.boot, boot), copySparse(out, at.data, data))
}

// run runs a program with additional environment.
func run(env []string, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Env = append(append(os.Environ(), "TZ=UTC", "LC_ALL=C", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func (d *Disk) ext4(file string) error {
	if err := sparse(file, DataPartitionSize); err != nil {
		return err
	}
	id := GUIDFromName(d.Seed + "ext4").String()
	// Nothing is left for the kernel to initialize later: an idle witness writes nothing.
	return run([]string{fmt.Sprintf("E2FSPROGS_FAKE_TIME=%d", max(d.Created.Unix(), 1))}, "/usr/sbin/mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-I", "256",
		"-U", id, "-L", "quorate-data", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0,root_owner=0:0,hash_seed="+id, file)
}

func sparse(file string, size int64) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// copySparse copies a file to a place of another one, which is empty there, and
// leaves out blocks of zeros.
func copySparse(out io.WriterAt, at int64, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	block, zero := make([]byte, mega/4), make([]byte, mega/4)
	for {
		n, err := io.ReadFull(f, block)
		if string(block[:n]) != string(zero[:n]) {
			if _, err := out.WriteAt(block[:n], at); err != nil {
				return err
			}
		}
		at += int64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
