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

// The firmware of a Raspberry Pi starts the partition that autoboot.txt names. When
// Linux asks for it, it starts the other one instead, once: whatever ends that start,
// a panic, the watchdog or the power, the next one is as before.
// https://www.raspberrypi.com/documentation/computers/config_txt.html#autoboot-txt
const (
	autobootFile = "autoboot.txt" // on the boot partition, the first of the card
	tryOther     = "0 tryboot"    // for reboot(2)
	systemA      = 2              // partitions that hold a version each
	systemB      = 3
)

// storage is a partition.
type storage interface {
	io.ReaderAt
	io.WriterAt
	Sync() error // after it everything is on the card, and read from there
	io.Closer
}

// tryboot implements loader.
type tryboot struct {
	running string // version
	dir     string // that has autoboot.txt
	open    func(part int) (storage, error)
	tries   atomic.Bool // the other partition has a version that the next start is to try
}

func newTryboot(boot string) *tryboot {
	disk := strings.TrimSuffix(boot, "1")
	return &tryboot{running: update.NormalizeVersion(version), dir: bootDir, open: func(part int) (storage, error) {
		f, err := os.OpenFile(disk+strconv.Itoa(part), os.O_RDWR, 0)
		return device{f}, err
	}}
}

type device struct{ *os.File }

func (d device) Sync() error {
	return errors.Join(d.File.Sync(), unix.Fadvise(int(d.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func (t *tryboot) variant() string { return "rpi" }

func (t *tryboot) order() string {
	if t.tries.Load() {
		return tryOther
	}
	return ""
}

// holds returns the partition that has a version, or 0.
func (t *tryboot) holds(version string) (found int) {
	for _, part := range []int{systemA, systemB} {
		if f, err := t.open(part); err == nil {
			if r, err := update.ReadRelease(f); err == nil && r.Version == version {
				found = part
			}
			_ = f.Close() // nothing was written
		}
	}
	return found
}

// spent: the one try is over when another version runs.
func (t *tryboot) spent(version string) bool { return t.holds(version) != 0 }

// where returns the partition whose version runs, and the one that starts by itself.
// 0 = nobody knows.
func (t *tryboot) where() (runs, first int) {
	text, _ := os.ReadFile(filepath.Join(t.dir, autobootFile)) // none names none
	return t.holds(t.running), firstPartition(string(text))
}

// firstPartition reads what autoboot.txt says for a usual start.
func firstPartition(text string) (first int) {
	usual := true
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "["):
			usual = line == "[all]"
		case usual && strings.HasPrefix(line, "boot_partition="):
			first, _ = strconv.Atoi(strings.TrimPrefix(line, "boot_partition=")) // else 0
		}
	}
	return first
}

func (t *tryboot) trial() string {
	if runs, first := t.where(); runs != 0 && runs != first {
		return fmt.Sprintf("%s in partition %d", t.running, runs)
	}
	return ""
}

func (t *tryboot) keep() error {
	runs, _ := t.where()
	if runs == 0 {
		return errors.New("the running version was not found on any partition of the SD card")
	}
	return writable(t.dir, func() error { return t.start(runs) })
}

// start makes a partition the one that starts by itself. The file keeps its length and
// is one sector on the card, so that a power cut leaves the old text or the new one.
// Besides it only its date changes: a new file of that name would change the folder.
func (t *tryboot) start(part int) error {
	f, err := os.OpenFile(filepath.Join(t.dir, autobootFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("[all]\ntryboot_a_b=1\nboot_partition=%d\n[tryboot]\nboot_partition=%d\n", part, systemA+systemB-part)
	_, err = f.WriteAt([]byte(text), 0)
	return errors.Join(err, f.Truncate(int64(len(text))), f.Sync(), f.Close())
}

func (t *tryboot) stage(running, _ string, from source) error {
	runs, first := t.where()
	if runs == 0 || runs != first {
		return fmt.Errorf("cannot upgrade, because a rollback would be impossible. The SD card does not boot the running version %s by default. "+
			"Write the appliance image to the SD card again", running)
	}
	f, err := t.open(systemA + systemB - runs)
	if err != nil {
		return err
	}
	if err := errors.Join(writeSystem(f, from), f.Close()); err != nil {
		return fmt.Errorf("cannot write the new version to the SD card: %w", err)
	}
	t.tries.Store(true)
	return nil
}

// writeSystem writes a version to its partition, and checks it as it is on the card.
// The first sector goes away first and comes last: without it there is no file system,
// so nobody ever sees a part of a version.
func writeSystem(to storage, from source) error {
	first := make([]byte, 512)
	if _, err := to.WriteAt(first, 0); err != nil {
		return err
	}
	if err := to.Sync(); err != nil {
		return err
	}
	if _, err := io.ReadFull(from, first); err != nil {
		return err
	}
	n, err := copyGently(to, int64(len(first)), from)
	if err != nil {
		return err
	}
	if err := from.check(io.NewSectionReader(headed{to, first}, 0, int64(len(first))+n)); err != nil {
		return fmt.Errorf("verification after writing failed: %w", err)
	}
	if _, err := to.WriteAt(first, 0); err != nil {
		return err
	}
	back := make([]byte, len(first))
	err = to.Sync()
	if _, rerr := to.ReadAt(back, 0); err == nil && !bytes.Equal(back, first) {
		err = errors.Join(errors.New("verification of the first sector failed after writing"), rerr)
	}
	return err
}

// copyGently writes a little at a time, and leaves the card to the witness for as long
// each time: its log is there, and a write that waits for tens of megabytes costs it its
// leadership, or its life.
func copyGently(to storage, at int64, from io.Reader) (n int64, err error) {
	buf := make([]byte, 1<<20)
	for {
		k, end := io.ReadFull(from, buf)
		began := time.Now()
		_, err := to.WriteAt(buf[:k], at+n)
		if err = errors.Join(err, to.Sync()); err != nil {
			return n, err
		}
		n += int64(k)
		if errors.Is(end, io.EOF) || errors.Is(end, io.ErrUnexpectedEOF) {
			return n, nil
		}
		if end != nil {
			return n, end
		}
		time.Sleep(min(time.Since(began), time.Second))
	}
}

// headed is a partition that will have another beginning.
type headed struct {
	io.ReaderAt
	first []byte
}

// ReadAt implements io.ReaderAt.
func (h headed) ReadAt(p []byte, at int64) (int, error) {
	n, err := h.ReaderAt.ReadAt(p, at)
	if at < int64(len(h.first)) {
		copy(p[:n], h.first[at:])
	}
	return n, err
}

// settingsLabel is the name of the partition that the owner opens.
const settingsLabel = "QUORATE"

// named says whether a device is the partition of that name. A card has a partition
// table without names, so there the file system tells. uevent is what the kernel says.
func named(name, device, uevent string) bool {
	if strings.Contains(uevent, "\nPARTNAME=") || !strings.Contains(uevent, "\nDEVTYPE=partition\n") {
		return strings.Contains(uevent, "\nPARTNAME="+name+"\n")
	}
	_, label := volume(device)
	return label == name || name == bootName && label == settingsLabel
}
