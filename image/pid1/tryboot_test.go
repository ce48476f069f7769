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

// card is the memory card of a simulated Raspberry Pi: two partitions, and every write
// to them in order. The power can be cut after each.
type card struct {
	dir    string // has autoboot.txt
	parts  map[int][]byte
	writes []cardWrite
}

// cardWrite is a write, or with no data the promise that all before are on the card.
type cardWrite struct {
	part, at int
	data     []byte
}

type cardPart struct {
	c *card
	n int
}

func (p cardPart) ReadAt(b []byte, at int64) (int, error) {
	if n := copy(b, p.c.parts[p.n][at:]); n < len(b) {
		return n, io.EOF
	}
	return len(b), nil
}

func (p cardPart) WriteAt(b []byte, at int64) (int, error) {
	const piece = 4096 // the kernel writes in any order, and in pieces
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

// system is a version as image.Appliance makes it, as far as anybody here reads it.
func system(version string) []byte {
	raw := bytes.Repeat([]byte(version+" "), 40_000/(len(version)+1))
	clear(raw[:20*512])
	copy(raw[82:], "FAT32   ")
	copy(raw[510:], "\x55\xaa")
	copy(raw[16*512:], "VARIANT_ID=rpi\nVERSION_ID="+version+"\n")
	return raw
}

func newCard(t *testing.T, version string) *card {
	c := &card{dir: t.TempDir(), parts: map[int][]byte{2: make([]byte, 50_000), 3: make([]byte, 50_000)}}
	copy(c.parts[2], system(version))
	first := "[all]\ntryboot_a_b=1\nboot_partition=2\n[tryboot]\nboot_partition=3\n"
	must.WriteFile(t, filepath.Join(c.dir, autobootFile), first)
	return c
}

// starts is the firmware: which version the card starts, "" = none, "damaged" = a part
// of one. It is written after the documentation, not after the code.
func (c *card) starts(t *testing.T, try bool) string {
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
	if whole := system(version); !bytes.Equal(raw[:len(whole)], whole) {
		return "damaged"
	}
	return version
}

// runs is the first process of a version that runs from this card.
func (c *card) runs(version string) *tryboot {
	return &tryboot{running: version, dir: c.dir, open: func(n int) (storage, error) { return cardPart{c, n}, nil }}
}

// cuts calls see with the card as a power cut leaves it, at every moment since before:
// after each write, and with any one of those lost that were not yet promised.
func (c *card) cuts(before map[int][]byte, see func()) (n int) {
	now := c.parts
	defer func() { c.parts = now }()
	for end := range len(c.writes) + 1 {
		safe := 0
		for i, w := range c.writes[:end] {
			if w.data == nil {
				safe = i
			}
		}
		for lost := safe; lost <= end; lost++ { // end: none
			c.parts = map[int][]byte{2: bytes.Clone(before[2]), 3: bytes.Clone(before[3])}
			for i, w := range c.writes[:end] {
				if i != lost {
					copy(c.parts[w.part][w.at:], w.data)
				}
			}
			see()
			n++
		}
	}
	return n
}

// TestTryboot brings three versions to a card. The power may go at any moment: the card
// starts a version that was well, and never a part of one.
func TestTryboot(t *testing.T) {
	c := newCard(t, "1.0.0")
	for _, step := range []struct {
		running, next string
		well          bool
	}{{"1.0.0", "1.1.0", true}, {"1.1.0", "1.2.0", false}, {"1.1.0", "1.3.0", true}, {"1.3.0", "1.4.0", true}} {
		old := c.runs(step.running)
		if name := old.trial(); name != "" || old.order() != "" {
			t.Fatalf("%s: on trial as %q, next start %q", step.running, name, old.order())
		}
		before := map[int][]byte{2: bytes.Clone(c.parts[2]), 3: bytes.Clone(c.parts[3])}
		c.writes = nil
		must.NoError(t, old.stage(step.running, step.next, text(string(system(step.next)))))
		if n := c.cuts(before, func() {
			if got := c.starts(t, false); got != step.running {
				t.Errorf("while %s is written the card starts %q", step.next, got)
			}
			if got := c.starts(t, true); got == "damaged" {
				t.Errorf("a part of %s would start", step.next)
			}
		}); n < 20 {
			t.Errorf("only %d moments were looked at", n)
		}
		if got := c.starts(t, true); old.order() != "0 tryboot" || got != step.next {
			t.Errorf("the firmware is told %q, and starts %q", old.order(), got)
		}
		young := c.runs(step.next)
		if young.trial() == "" || young.order() != "" {
			t.Errorf("%s does not know that it is on trial", step.next)
		}
		if err := young.stage(step.next, "9.0.0", text(string(system("9.0.0")))); err == nil {
			t.Error("a version on trial writes over the one to go back to")
		}
		want := step.running
		if step.well {
			runs, _ := young.where()
			must.NoError(t, young.start(runs))
			want = step.next
		}
		if got := c.starts(t, false); got != want {
			t.Errorf("after %s the card starts %q, not %s", step.next, got, want)
		}
	}
}

// badCard loses what is written to one place.
type badCard struct{ cardPart }

func (b badCard) WriteAt(p []byte, at int64) (int, error) {
	n, err := b.cardPart.WriteAt(p, at)
	b.c.parts[b.n][30_000] = 0
	return n, err
}

func TestDamagedCard(t *testing.T) {
	c := newCard(t, "1.0.0")
	boot := c.runs("1.0.0")
	boot.open = func(n int) (storage, error) { return badCard{cardPart{c, n}}, nil }
	if err := boot.stage("1.0.0", "1.1.0", text(string(system("1.1.0")))); err == nil || boot.order() != "" {
		t.Errorf("a damaged card is not found: %v", err)
	}
	if got := c.starts(t, true); got != "" {
		t.Errorf("the firmware could start %q", got)
	}
	boot.open = func(int) (storage, error) { return nil, errors.New("gone") }
	if err := boot.stage("1.0.0", "1.1.0", text(string(system("1.1.0")))); err == nil || boot.trial() != "" {
		t.Errorf("without partitions: %v", err)
	}
}

// TestPartitionNames finds partitions by what the table says of them, and on a card by
// their file systems.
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
		{bootName, fat, old},
		{dataName, ext, old},
		{bootName, fat, old + "PARTNAME=quorate-boot\n"},
		{dataName, fat, old},
		{bootName, ext, old},
		{bootName, fat, old + "PARTNAME=other\n"},
		{dataName, ext, whole},
	} {
		got = append(got, named(c.name, c.device, c.uevent))
	}
	if want := []bool{true, true, true, false, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("%v", got)
	}
}
