//go:build linux

package pid1

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// fakeSDCard is the SD card of a simulated Raspberry Pi. It has two system partitions, and records
// every write in order, so that a power failure can be simulated after each.
type fakeSDCard struct {
	dir    string // dir contains autoboot.txt.
	parts  map[int][]byte
	writes []cardWrite
}

// cardWrite is a recorded write. Without data it is a sync, after which all earlier writes are
// durable.
type cardWrite struct {
	part, at int
	data     []byte
}

// cardPart implements partitionStorage for partition n of a fakeSDCard.
type cardPart struct {
	c *fakeSDCard
	n int
}

func (p cardPart) ReadAt(b []byte, at int64) (int, error) {
	if n := copy(b, p.c.parts[p.n][at:]); n < len(b) {
		return n, io.EOF
	}
	return len(b), nil
}

func (p cardPart) WriteAt(b []byte, at int64) (int, error) {
	const piece = 4096 // The kernel writes in pieces, and in any order.
	for from := 0; from < len(b); from += piece {
		p.c.writes = append(p.c.writes, cardWrite{p.n, int(at) + from, bytes.Clone(b[from:min(from+piece, len(b))])})
	}
	return copy(p.c.parts[p.n][at:], b), nil
}

func (p cardPart) Sync() error {
	p.c.writes = append(p.c.writes, cardWrite{})
	return nil
}

func (p cardPart) Close() error { return nil }

// systemImage returns the image of a version, with those parts of image.Appliance's format that
// this package reads.
func systemImage(version string) []byte {
	raw := bytes.Repeat([]byte(version+" "), 40_000/(len(version)+1))
	clear(raw[:20*512])
	copy(raw[82:], "FAT32   ")
	copy(raw[510:], "\x55\xaa")
	copy(raw[16*512:], "VARIANT_ID=rpi\nVERSION_ID="+version+"\n")
	return raw
}

// newCard returns an SD card that boots the given version from partition 2.
func newCard(t *testing.T, version string) *fakeSDCard {
	c := &fakeSDCard{dir: t.TempDir(), parts: map[int][]byte{2: make([]byte, 50_000), 3: make([]byte, 50_000)}}
	copy(c.parts[2], systemImage(version))
	first := "[all]\ntryboot_a_b=1\nboot_partition=2\n[tryboot]\nboot_partition=3\n"
	must.WriteFile(t, filepath.Join(c.dir, autobootFile), first)
	return c
}

// bootedVersion simulates the firmware for a normal boot, or for a tryboot if try is set. It
// returns the version that boots, "" for none, or "damaged" for a partial version. It follows the
// firmware's documentation, and not the code under test.
func (c *fakeSDCard) bootedVersion(t *testing.T, try bool) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, autobootFile))
	if err != nil || len(text) > 512 {
		t.Fatalf("%d bytes, %v", len(text), err)
	}
	part, counts := 0, true
	for _, line := range strings.Fields(string(text)) {
		if line[0] == '[' {
			counts = line == "[all]" || try && line == "[tryboot]"
		}
		if counts {
			_, _ = fmt.Sscanf(line, "boot_partition=%d", &part)
		}
	}
	raw := c.parts[part]
	if raw == nil || !bytes.Equal(raw[510:512], []byte{0x55, 0xaa}) {
		return ""
	}
	_, after, _ := bytes.Cut(raw[16*512:17*512], []byte("VERSION_ID="))
	version, _, _ := strings.Cut(string(after), "\n")
	if whole := systemImage(version); !bytes.Equal(raw[:len(whole)], whole) {
		return "damaged"
	}
	return version
}

// loaderFor returns the loader that init has when the given version runs from this card.
func (c *fakeSDCard) loaderFor(version string) *trybootLoader {
	return &trybootLoader{
		running: version,
		dir:     c.dir,
		open:    func(n int) (partitionStorage, error) { return cardPart{c, n}, nil },
	}
}

// forEachPowerCut calls check for each state in which a power failure could leave the card,
// starting from before: after each write, and with any one unsynced write lost. It returns the
// number of states.
func (c *fakeSDCard) forEachPowerCut(before map[int][]byte, check func()) (n int) {
	now := c.parts
	defer func() { c.parts = now }()
	for end := range len(c.writes) + 1 {
		safe := 0
		for i, w := range c.writes[:end] {
			if w.data == nil {
				safe = i
			}
		}
		for lost := safe; lost <= end; lost++ { // If lost equals end, no write is lost.
			c.parts = map[int][]byte{2: bytes.Clone(before[2]), 3: bytes.Clone(before[3])}
			for i, w := range c.writes[:end] {
				if i != lost {
					copy(c.parts[w.part][w.at:], w.data)
				}
			}
			check()
			n++
		}
	}
	return n
}

// TestTryboot installs a series of versions, and simulates a power failure at every moment. The
// card must always boot a version that was healthy, and never a partial one.
func TestTryboot(t *testing.T) {
	c := newCard(t, "1.0.0")
	for _, step := range []struct {
		running, next string
		well          bool
	}{{"1.0.0", "1.1.0", true}, {"1.1.0", "1.2.0", false}, {"1.1.0", "1.3.0", true}, {"1.3.0", "1.4.0", true}} {
		old := c.loaderFor(step.running)
		if name := old.trialName(); name != "" || old.rebootArgument() != "" {
			t.Fatalf("%s: on trial as %q, next start %q", step.running, name, old.rebootArgument())
		}
		before := map[int][]byte{2: bytes.Clone(c.parts[2]), 3: bytes.Clone(c.parts[3])}
		c.writes = nil
		must.NoError(t, old.stageVersion(step.running, step.next, newTextSource(string(systemImage(step.next)))))
		if n := c.forEachPowerCut(before, func() {
			if got := c.bootedVersion(t, false); got != step.running {
				t.Errorf("while %s is written the card starts %q", step.next, got)
			}
			if got := c.bootedVersion(t, true); got == "damaged" {
				t.Errorf("a part of %s would start", step.next)
			}
		}); n < 20 {
			t.Errorf("only %d interruption points were checked, want at least 20", n)
		}
		if got := c.bootedVersion(t, true); old.rebootArgument() != "0 tryboot" || got != step.next {
			t.Errorf("with the reboot argument %q, the firmware booted %q, which does not match this step",
				old.rebootArgument(), got)
		}
		upgraded := c.loaderFor(step.next)
		if upgraded.trialName() == "" || upgraded.rebootArgument() != "" {
			t.Errorf("%s does not know that it is on trial", step.next)
		}
		if err := upgraded.stageVersion(step.next, "9.0.0", newTextSource(string(systemImage("9.0.0")))); err == nil {
			t.Error("a version on trial writes over the one to go back to")
		}
		want := step.running
		if step.well {
			runs, _ := upgraded.bootPartitions()
			must.NoError(t, upgraded.setDefaultPartition(runs))
			want = step.next
		}
		if got := c.bootedVersion(t, false); got != want {
			t.Errorf("after %s the card starts %q, not %s", step.next, got, want)
		}
	}
}

// badCard corrupts one byte of the partition on every write.
type badCard struct{ cardPart }

func (b badCard) WriteAt(p []byte, at int64) (int, error) {
	n, err := b.cardPart.WriteAt(p, at)
	b.c.parts[b.n][30_000] = 0
	return n, err
}

func TestDamagedCard(t *testing.T) {
	c := newCard(t, "1.0.0")
	boot := c.loaderFor("1.0.0")
	boot.open = func(n int) (partitionStorage, error) { return badCard{cardPart{c, n}}, nil }
	if err := boot.stageVersion("1.0.0", "1.1.0", newTextSource(string(systemImage("1.1.0")))); err == nil ||
		boot.rebootArgument() != "" {
		t.Errorf("a damaged card is not found: %v", err)
	}
	if got := c.bootedVersion(t, true); got != "" {
		t.Errorf("the firmware could start %q", got)
	}
	boot.open = func(int) (partitionStorage, error) { return nil, errors.New("gone") }
	if err := boot.stageVersion("1.0.0", "1.1.0", newTextSource(string(systemImage("1.1.0")))); err == nil ||
		boot.trialName() != "" {
		t.Errorf("without partitions: %v", err)
	}
}

// TestPartitionNames checks that partitions are found by their names in the partition table, and on
// an SD card by their file system labels.
func TestPartitionNames(t *testing.T) {
	dir := t.TempDir()
	device := func(name string, at int, text string) string {
		raw := make([]byte, 4096)
		copy(raw[at:], text)
		if name == "ext4" {
			copy(raw[1080:], "\x53\xef")
		} else {
			copy(raw[82:], "FAT32   ")
		}
		return must.WriteFile(t, filepath.Join(dir, name), raw)
	}
	fat, ext := device("fat", 71, "QUORATE    "), device("ext4", 1144, "quorate-data")
	const old, whole = "MAJOR=179\nDEVTYPE=partition\nPARTN=1\n", "MAJOR=179\nDEVTYPE=disk\n"
	var got []bool
	for _, c := range []struct{ name, device, uevent string }{
		{bootPartitionName, fat, old},
		{dataPartitionName, ext, old},
		{bootPartitionName, fat, old + "PARTNAME=quorate-boot\n"},
		{dataPartitionName, fat, old},
		{bootPartitionName, ext, old},
		{bootPartitionName, fat, old + "PARTNAME=other\n"},
		{dataPartitionName, ext, whole},
	} {
		got = append(got, isNamedPartition(c.name, c.device, c.uevent))
	}
	if want := []bool{true, true, true, false, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("%v", got)
	}
}
