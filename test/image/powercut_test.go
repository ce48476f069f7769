//go:build integration

package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/fatrepair"
	"github.com/quorate/quorate/test/must"
)

var (
	cuts = flag.Int("cuts", 4, "at how many moments of an update the power is cut")
	seed = flag.Uint64("seed", 1, "of the first of these moments; the next one has the next number")
)

// recording is an update of a machine, write for write, from its first start until the new
// version is kept.
type recording struct {
	base     string // disk before the first write; beside it are the variables of its firmware
	writes   []write
	began    int // writes before somebody brought the update
	old, new []byte
}

// recordUpdate makes the recording, or takes the one of the run before.
func recordUpdate(t *testing.T) *recording {
	t.Helper()
	dir := filepath.Join(bin, "recording")
	f := &recording{base: filepath.Join(dir, "disk")}
	in := func(name string) string { return filepath.Join(dir, name) }
	if _, err := os.Stat(in("began")); err != nil {
		f.record(t, in)
	}
	f.old, f.new, f.began = must.ReadFile(t, in("old")), must.ReadFile(t, in("new")), int(binary.LittleEndian.Uint64(must.ReadFile(t, in("began"))))
	var err error
	f.writes, err = readWrites(in("log"))
	must.NoError(t, err)
	t.Logf("%d writes, %d of them before the update", len(f.writes), f.began)
	return f
}

func (f *recording) record(t *testing.T, in func(string) string) {
	t.Helper()
	pub := newPublisher(t)
	must.NoError(t, errors.Join(os.RemoveAll(in("")), os.MkdirAll(in(""), 0o700)))
	first, next := pub.version("v9.1.0"), pub.version("v9.2.0")
	must.WriteFile(t, in("old"), ukiOf(t, first))
	must.WriteFile(t, in("new"), ukiOf(t, next))
	disk, client := flashWitness(t, first)
	command(t, nil, "cp", "--sparse=always", disk, f.base)
	must.WriteFile(t, in("log"), "")

	m := &vm{t: t, address: slirp, log: in("log")}
	m.start(disk, nil)
	m.says("this witness is now the Raft leader")
	command(t, nil, "cp", disk+".vars", f.base+".vars")
	head := must.ReadFile(t, in("log"))
	command(t, nil, "cp", "-r", client, in("client"))
	command(t, nil, "cp", pub.update(next), in("update"))
	if out, err := m.operator(t, client)("appliance", "upgrade", "--image", in("update"), "--timeout", "5m"); err != nil {
		t.Fatalf("%s, %v", out, err)
	}
	m.says("to 9.2.0. It keeps the new version")
	m.cut()
	must.WriteFile(t, in("began"), head[16:24]) // the number of writes in the log
}

// TestPowerCut cuts the power during an update: at every write, and then as often as
// -cuts says, with a start of the machine after each. A disk that loses its power has all
// that was flushed, and any part of what was written after that.
func TestPowerCut(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it starts the machine some times")
	f := recordUpdate(t)
	t.Run("every write", f.everyWrite)
	t.Run("data", f.witnesses)
	if *cuts > 0 {
		t.Run("the update once more", f.onceMore)
	}
	for i := range *cuts {
		moment := *seed + uint64(i)
		t.Run(fmt.Sprintf("seed %d", moment), func(t *testing.T) {
			t.Parallel() // a machine has one processor
			f.start(t, moment)
		})
	}
}

// after returns the disk of a machine whose power was cut at a moment of the recording, and
// says in words what happened to it. What the disk had not flushed is there after even
// seeds, as when a machine is reset; after odd ones half of it is lost.
func (f *recording) after(t *testing.T, moment uint64) (disk, what string) {
	t.Helper()
	r := rand.New(rand.NewPCG(moment, 0))
	n := f.began + r.IntN(len(f.writes)-f.began+1)
	open, lost := unflushed(f.writes, n), 0
	disk = f.disk(t, n, func(i int) bool {
		if i < open || f.writes[i].flush || moment%2 == 0 || r.IntN(2) == 0 {
			return false
		}
		lost++
		return true
	})
	return disk, fmt.Sprintf("cut after write %d of %d, %d of %d that were not flushed are lost", n-f.began, len(f.writes)-f.began, lost, n-open)
}

// start starts a machine whose power was cut.
func (f *recording) start(t *testing.T, moment uint64) {
	disk, what := f.after(t, moment)
	began := time.Now()
	m := start(t, disk, slirp)
	m.says("this witness is now the Raft leader")
	runs := ""
	for _, line := range m.console() {
		if _, after, ok := strings.Cut(line, "quorate: quorate "); ok {
			runs, _, _ = strings.Cut(after, " ")
		}
	}
	m.cut()
	t.Logf("%s: %s votes after %.0f s", what, runs, time.Since(began).Seconds())
}

// disk returns what is on the disk after so many writes, without those that are lost.
func (f *recording) disk(t *testing.T, writes int, lost func(i int) bool) string {
	t.Helper()
	disk := filepath.Join(t.TempDir(), "disk")
	command(t, nil, "cp", "--sparse=always", f.base, disk)
	command(t, nil, "cp", f.base+".vars", disk+".vars")
	out := must.Get(os.OpenFile(disk, os.O_WRONLY, 0))(t)
	defer out.Close()
	for i, w := range f.writes[:writes] {
		if lost(i) {
			continue
		}
		must.Get(out.WriteAt(w.data, w.at))(t)
	}
	return disk
}

// onceMore cuts the power while the new version is written, and installs it again: what
// is left of the first time must not be in the way.
func (f *recording) onceMore(t *testing.T) {
	n := f.began
	for big := 0; big < 5 && n < len(f.writes); n++ {
		if w := f.writes[n]; w.at >= 1<<20 && w.at < 1<<20+image.BootPartitionSize && len(w.data) >= 1<<20 {
			big++
		}
	}
	for n < len(f.writes) && !f.writes[n].flush {
		n++
	}
	m := start(t, f.disk(t, n, func(int) bool { return false }), slirp)
	m.says("this witness is now the Raft leader")
	dir := filepath.Dir(f.base)
	out, err := m.operator(t, filepath.Join(dir, "client"))("appliance", "upgrade", "--image", filepath.Join(dir, "update"), "--timeout", "5m")
	if err != nil || !strings.Contains(out, "w1 now runs 9.2.0") {
		t.Errorf("%s, %v", out, err)
	}
	m.says("an upgrade that was interrupted by a power loss") // before it wrote it again
	m.cut()
}

// everyWrite looks at the boot partition after each write of the update, and with each
// single one lost that was not flushed by then. The old version is there whole, the new
// one is whole or has no name that the boot loader takes, and the boot loader is there.
func (f *recording) everyWrite(t *testing.T) {
	base := must.Get(os.Open(f.base))(t)
	defer base.Close()
	boot := make([]byte, image.BootPartitionSize)
	must.Get(base.ReadAt(boot, 1<<20))(t)
	var here []write // those to the boot partition, from its beginning
	before := 0
	for i, w := range f.writes {
		if i == f.began {
			before = len(here)
		}
		if w.at -= 1 << 20; w.flush || w.at >= 0 && w.at < image.BootPartitionSize {
			here = append(here, w)
		}
	}
	for _, w := range here[:before] {
		if !w.flush {
			copy(boot[w.at:], w.data)
		}
	}
	states, most := 0, int64(0)
	look := func(what string) {
		states++
		_, err := f.bootable(boot)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		d := &draft{disk: boot}
		defer d.undo()
		freed, err := fatrepair.Repair(d, "NEW     TMP")
		if most = max(most, freed); err != nil {
			t.Fatalf("%s, mended: %v", what, err)
		}
		fs, err := f.bootable(boot)
		if err != nil || fs.lost() != 0 || fs.broken != 0 {
			t.Fatalf("%s, mended: %d clusters belong to no file, %d chains are broken, %v", what, fs.lost(), fs.broken, err)
		}
	}
	look("before the update")
	under := make([][]byte, len(here)) // what was there before each write
	for n := before; n < len(here); n++ {
		if here[n].flush {
			continue
		}
		under[n] = bytes.Clone(boot[here[n].at:][:len(here[n].data)])
		copy(boot[here[n].at:], here[n].data)
		look(fmt.Sprintf("after write %d", n-before))
		for i := max(unflushed(here, n), before); i < n; i++ {
			was := bytes.Clone(boot[here[i].at:][:len(here[i].data)])
			copy(boot[here[i].at:], under[i])
			for _, w := range here[i+1 : n+1] {
				again(boot, w, here[i])
			}
			look(fmt.Sprintf("after write %d, with write %d lost", n-before, i-before))
			copy(boot[here[i].at:], was)
		}
	}
	t.Logf("%d states of the boot partition, the old version in all; the next start frees up to %.1f MB", states, float64(most)/1e6)
}

// draft is a disk whose changes can be undone.
type draft struct {
	disk   []byte
	before []write
}

func (d *draft) ReadAt(p []byte, at int64) (int, error) { return copy(p, d.disk[at:]), nil }
func (d *draft) Sync() error                            { return nil }

func (d *draft) WriteAt(p []byte, at int64) (int, error) {
	d.before = append(d.before, write{at: at, data: bytes.Clone(d.disk[at:][:len(p)])})
	return copy(d.disk[at:], p), nil
}

func (d *draft) undo() {
	for _, w := range slices.Backward(d.before) {
		copy(d.disk[w.at:], w.data)
	}
}

// again repeats the part of a write that lies over a lost one.
func again(disk []byte, w, lost write) {
	from, to := max(w.at, lost.at), min(w.at+int64(len(w.data)), lost.at+int64(len(lost.data)))
	if from < to {
		copy(disk[from:to], w.data[from-w.at:])
	}
}

// bootable reads the boot partition and checks the files from which a machine starts.
func (f *recording) bootable(boot []byte) (*fat, error) {
	fs, err := readFAT(boot)
	if err != nil {
		return nil, err
	}
	files, err := fs.files()
	if err != nil {
		return fs, err
	}
	if len(files["/EFI/BOOT/BOOTX64.EFI"]) == 0 {
		return fs, errors.New("the boot loader is gone")
	}
	versions := map[string]int{}
	for name, data := range files {
		if path.Dir(name) != "/EFI/Linux" || path.Ext(name) != ".efi" {
			continue
		}
		stem, _, _ := strings.Cut(strings.TrimSuffix(path.Base(name), ".efi"), "+")
		want := map[string][]byte{"quorate-9.1.0": f.old, "quorate-9.2.0": f.new}[stem]
		if versions[stem]++; want == nil || !bytes.Equal(data, want) {
			return fs, fmt.Errorf("%s is not what it should be: %d bytes, not %d", name, len(data), len(want))
		}
	}
	if versions["quorate-9.1.0"] != 1 || versions["quorate-9.2.0"] > 1 {
		return fs, fmt.Errorf("versions: %v", versions)
	}
	return fs, nil
}
