//go:build linux

package pid1

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/update"
)

// The firmware of a Raspberry Pi boots the partition that autoboot.txt names. If Linux requests a
// "tryboot", the firmware boots the other partition instead, but only once. However that boot ends
// (by a panic, the watchdog or a power failure), the next one uses the default partition again. See
// https://www.raspberrypi.com/documentation/computers/config_txt.html#autoboot-txt.
const (
	autobootFile    = "autoboot.txt" // This file is on the boot partition, the first on the SD card.
	trybootArgument = "0 tryboot"    // This argument of reboot(2) requests a tryboot.
	// systemA and systemB are the numbers of the partitions that hold one version each.
	systemA = 2
	systemB = 3
)

// partitionStorage gives raw access to a partition.
type partitionStorage interface {
	io.ReaderAt
	io.WriterAt
	// Sync writes all data to the SD card, and ensures that later reads come from the card and not
	// from a cache.
	Sync() error
	io.Closer
}

// trybootLoader implements bootLoader for the Raspberry Pi.
type trybootLoader struct {
	running string // running is the running version.
	disk    string // disk is the device of a partition without its number.
	dir     string // dir contains autoboot.txt.
	open    func(part int) (partitionStorage, error)
	staged  atomic.Bool // The other partition has a version that the next boot should try.
}

// newTryboot returns the loader for the SD card whose first partition is the device boot.
func newTryboot(boot string) *trybootLoader {
	disk := strings.TrimSuffix(boot, "1")
	return &trybootLoader{
		running: update.NormalizeVersion(version),
		disk:    disk,
		dir:     bootDir,
		open: func(part int) (partitionStorage, error) {
			f, err := os.OpenFile(disk+strconv.Itoa(part), os.O_RDWR, 0)
			return blockDevice{f}, err
		},
	}
}

// blockDevice implements partitionStorage for a device file.
type blockDevice struct{ *os.File }

// Sync flushes the device, and drops its cached pages.
func (d blockDevice) Sync() error {
	return errors.Join(d.File.Sync(), unix.Fadvise(int(d.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func (t *trybootLoader) variantID() string { return "rpi" }

func (t *trybootLoader) rebootArgument() string {
	if t.staged.Load() {
		return trybootArgument
	}
	return ""
}

// findVersion returns the number of the system partition that holds a version, or 0 if neither
// does.
func (t *trybootLoader) findVersion(version string) (found int) {
	for _, part := range []int{systemA, systemB} {
		if f, err := t.open(part); err == nil {
			if r, err := update.ReadRelease(f); err == nil && r.Version == version {
				found = part
			}
			_ = f.Close() // Nothing was written.
		}
	}
	return found
}

// hasNoAttemptsLeft reports whether a staged version is on the SD card. A version has only one
// attempt, which is over if another version is running.
func (t *trybootLoader) hasNoAttemptsLeft(version string) bool { return t.findVersion(version) != 0 }

// bootPartitions returns the partition that holds the running version, and the partition that the
// firmware boots by default. A result is 0 if it is unknown.
func (t *trybootLoader) bootPartitions() (runningPart, defaultPart int) {
	text, _ := os.ReadFile(filepath.Join(t.dir, autobootFile)) // A missing file names no partition.
	return t.findVersion(t.running), parseDefaultPartition(string(text))
}

// parseDefaultPartition returns the partition that the text of autoboot.txt names for a normal
// boot, or 0 if it names none.
func parseDefaultPartition(text string) (part int) {
	inAllSection := true
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "["):
			inAllSection = line == "[all]"
		case inAllSection && strings.HasPrefix(line, "boot_partition="):
			part, _ = strconv.Atoi(strings.TrimPrefix(line, "boot_partition=")) // An invalid number gives 0.
		}
	}
	return part
}

// trialName describes the running version if it is on trial, which means that it is not on the
// default partition. Otherwise it returns "".
func (t *trybootLoader) trialName() string {
	if runningPart, defaultPart := t.bootPartitions(); runningPart != 0 && runningPart != defaultPart {
		return fmt.Sprintf("%s in partition %d", t.running, runningPart)
	}
	return ""
}

// confirmVersion makes the partition of the running version the default.
func (t *trybootLoader) confirmVersion() error {
	runningPart, _ := t.bootPartitions()
	if runningPart == 0 {
		return errors.New("the appliance cannot tell which partition of the SD card it booted from")
	}
	return withWritableMount(t.dir, func() error { return t.setDefaultPartition(runningPart) })
}

// setDefaultPartition rewrites autoboot.txt so that the firmware boots part by default, and the
// other system partition for a tryboot.
//
// The file is overwritten in place. It keeps its length and fits into one sector, so a power
// failure leaves either the old text or the new one. The only other change is its modification
// time, whereas replacing the file would change the directory.
func (t *trybootLoader) setDefaultPartition(part int) error {
	f, err := os.OpenFile(filepath.Join(t.dir, autobootFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("[all]\ntryboot_a_b=1\nboot_partition=%d\n[tryboot]\nboot_partition=%d\n", part,
		systemA+systemB-part)
	_, err = f.WriteAt([]byte(text), 0)
	return errors.Join(err, f.Truncate(int64(len(text))), f.Sync(), f.Close())
}

// stageVersion writes a new version to the other system partition, and makes the next reboot try
// it. It refuses unless the running version is the default, because a rollback would otherwise be
// impossible.
func (t *trybootLoader) stageVersion(running, _ string, from versionSource) error {
	runningPart, defaultPart := t.bootPartitions()
	if runningPart == 0 || runningPart != defaultPart {
		return fmt.Errorf("the running version %s is not the SD card's default boot entry. A rollback would be "+
			"impossible if the update failed. Write the appliance image to the SD card again", running)
	}
	f, err := t.open(systemA + systemB - runningPart)
	if err != nil {
		return err
	}
	if err := errors.Join(writeSystem(f, from), f.Close()); err != nil {
		return fmt.Errorf("cannot install the new version on the SD card: %w", err)
	}
	t.staged.Store(true)
	return nil
}

// writeSystem writes a version to a system partition, and verifies the data as it is on the SD
// card. The first sector is erased first and written last. Without that sector the partition has no
// file system, so a partly written version can never be booted.
func writeSystem(to partitionStorage, from versionSource) error {
	firstSector := make([]byte, 512)
	if _, err := to.WriteAt(firstSector, 0); err != nil {
		return err
	}
	if err := to.Sync(); err != nil {
		return err
	}
	if _, err := io.ReadFull(from, firstSector); err != nil {
		return err
	}
	n, err := copyThrottled(to, int64(len(firstSector)), from)
	if err != nil {
		return err
	}
	written := io.NewSectionReader(headOverlay{to, firstSector}, 0, int64(len(firstSector))+n)
	if err := from.checkCopy(written); err != nil {
		return fmt.Errorf("the copy on the card failed verification. Try the upgrade again. If it fails again, the "+
			"SD card may be faulty. Cause: %w",
			err)
	}
	if _, err := to.WriteAt(firstSector, 0); err != nil {
		return err
	}
	readBack := make([]byte, len(firstSector))
	err = to.Sync()
	if _, rerr := to.ReadAt(readBack, 0); err == nil && !bytes.Equal(readBack, firstSector) {
		err = errors.Join(errors.New("the SD card may be faulty. Reading back the first sector returned "+
			"different data than was written"), rerr)
	}
	return err
}

// copyThrottled copies from to the partition or file at offset, and returns the number of bytes. It
// syncs after each MiB, and then pauses for as long as the write took, up to one second.
//
// The Raft log of the witness is on the same disk. If a log write had to wait for tens of
// megabytes, the witness would lose its leadership or be restarted.
func copyThrottled(to partitionStorage, offset int64, from io.Reader) (n int64, err error) {
	buf := make([]byte, 1<<20)
	for {
		chunkLen, readErr := io.ReadFull(from, buf)
		began := time.Now()
		_, err := to.WriteAt(buf[:chunkLen], offset+n)
		if err = errors.Join(err, to.Sync()); err != nil {
			return n, err
		}
		n += int64(chunkLen)
		if errors.Is(readErr, io.EOF) || errors.Is(readErr, io.ErrUnexpectedEOF) {
			return n, nil
		}
		if readErr != nil {
			return n, readErr
		}
		time.Sleep(min(time.Since(began), time.Second))
	}
}

// headOverlay reads a partition as if head had already been written to its beginning.
type headOverlay struct {
	io.ReaderAt
	head []byte
}

// ReadAt implements io.ReaderAt.
func (h headOverlay) ReadAt(p []byte, at int64) (int, error) {
	n, err := h.ReaderAt.ReadAt(p, at)
	if at < int64(len(h.head)) {
		copy(p[:n], h.head[at:])
	}
	return n, err
}

// settingsLabel is the file system label of the boot partition, which the operator opens to edit
// the settings.
const settingsLabel = "QUORATE"

// isNamedPartition reports whether a device is the partition with the given name. uevent is the
// device's uevent file from sysfs. The partition table of an SD card has no names, so in that case
// the file system label is used.
func isNamedPartition(name, device, uevent string) bool {
	if strings.Contains(uevent, "\nPARTNAME=") || !strings.Contains(uevent, "\nDEVTYPE=partition\n") {
		return strings.Contains(uevent, "\nPARTNAME="+name+"\n")
	}
	_, label := identifyVolume(device)
	return label == name || name == bootPartitionName && label == settingsLabel
}
