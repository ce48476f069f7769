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

// updateRecording contains every disk write of a machine from its first boot until it has accepted
// an update. Replaying a prefix of the writes simulates a power cut.
type updateRecording struct {
	// baseDisk is the disk image before the first write. Its UEFI variables are in
	// baseDisk+".vars".
	baseDisk           string
	writes             []diskWrite
	updateStart        int // updateStart is the number of writes before the update was requested.
	oldImage, newImage []byte
}

// recordUpdate records an update, or loads the recording that an earlier run has left.
func recordUpdate(t *testing.T) *updateRecording {
	t.Helper()
	dir := filepath.Join(binDir, "recording")
	rec := &updateRecording{baseDisk: filepath.Join(dir, "disk")}
	pathOf := func(name string) string { return filepath.Join(dir, name) }
	if _, err := os.Stat(pathOf("began")); err != nil {
		rec.recordWrites(t, pathOf)
	}
	rec.oldImage = must.ReadFile(t, pathOf("old"))
	rec.newImage = must.ReadFile(t, pathOf("new"))
	rec.updateStart = int(binary.LittleEndian.Uint64(must.ReadFile(t, pathOf("began"))))
	var err error
	rec.writes, err = readWrites(pathOf("log"))
	must.NoError(t, err)
	t.Logf("%d writes, %d of them before the update", len(rec.writes), rec.updateStart)
	return rec
}

// recordWrites boots version 9.1.0 and updates it to 9.2.0 while QEMU logs all disk writes. It
// stores the files of the recording at the paths that pathOf returns.
func (rec *updateRecording) recordWrites(t *testing.T, pathOf func(string) string) {
	t.Helper()
	pub := newPublisher(t)
	must.NoError(t, errors.Join(os.RemoveAll(pathOf("")), os.MkdirAll(pathOf(""), 0o700)))
	first, next := pub.newAppliance("v9.1.0"), pub.newAppliance("v9.2.0")
	must.WriteFile(t, pathOf("old"), buildUKI(t, first))
	must.WriteFile(t, pathOf("new"), buildUKI(t, next))
	disk, client := flashWitness(t, first)
	runCommand(t, nil, "cp", "--sparse=always", disk, rec.baseDisk)
	must.WriteFile(t, pathOf("log"), "")

	m := &vm{t: t, address: guestIP, writeLog: pathOf("log")}
	m.startWithUserNetwork(disk, nil)
	m.waitForConsole("this witness is now the Raft leader")
	runCommand(t, nil, "cp", disk+".vars", rec.baseDisk+".vars")
	head := must.ReadFile(t, pathOf("log"))
	runCommand(t, nil, "cp", "-r", client, pathOf("client"))
	runCommand(t, nil, "cp", pub.buildUpdate(next), pathOf("update"))
	if out, err := m.newCtlRunner(t, client)("appliance", "upgrade", "--image", pathOf("update"), "--timeout",
		"5m"); err != nil {
		t.Fatalf("%s, %v", out, err)
	}
	m.waitForConsole("to 9.2.0. It keeps the new version")
	m.cutPower()
	// These header bytes hold the number of writes before the update.
	must.WriteFile(t, pathOf("began"), head[16:24])
}

// TestPowerCut simulates power cuts during an update. It inspects the boot partition after every
// write, and then boots the machine after as many random cuts as -cuts specifies. After a power
// cut, a disk has all flushed writes, and any subset of the later ones.
func TestPowerCut(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it starts the machine some times")
	rec := recordUpdate(t)
	t.Run("every write", rec.checkEveryWrite)
	t.Run("data", rec.checkWitnessStarts)
	if *cuts > 0 {
		t.Run("the update once more", rec.checkUpdateRetry)
	}
	for i := range *cuts {
		cutSeed := *seed + uint64(i)
		t.Run(fmt.Sprintf("seed %d", cutSeed), func(t *testing.T) {
			t.Parallel() // Each machine uses only one CPU.
			rec.bootAfterPowerCut(t, cutSeed)
		})
	}
}

// diskAfterPowerCut returns the disk image after a power cut at a random point of the update, and a
// description of that cut. With an even seed, the unflushed writes survive, as they do when a
// machine is reset. With an odd seed, about half of them are lost.
func (rec *updateRecording) diskAfterPowerCut(t *testing.T, cutSeed uint64) (disk, description string) {
	t.Helper()
	random := rand.New(rand.NewPCG(cutSeed, 0))
	writeCount := rec.updateStart + random.IntN(len(rec.writes)-rec.updateStart+1)
	firstUnflushed, lost := firstUnflushedIndex(rec.writes, writeCount), 0
	disk = rec.replayWrites(t, writeCount, func(i int) bool {
		mayBeLost := i >= firstUnflushed && !rec.writes[i].flush
		if !mayBeLost || cutSeed%2 == 0 || random.IntN(2) == 0 {
			return false
		}
		lost++
		return true
	})
	return disk, fmt.Sprintf("cut after write %d of %d, %d of %d that were not flushed are lost",
		writeCount-rec.updateStart, len(rec.writes)-rec.updateStart, lost, writeCount-firstUnflushed)
}

// bootAfterPowerCut boots a machine from the disk that a power cut has left, waits until the
// witness is leader, and logs which version runs.
func (rec *updateRecording) bootAfterPowerCut(t *testing.T, cutSeed uint64) {
	disk, description := rec.diskAfterPowerCut(t, cutSeed)
	began := time.Now()
	m := startVM(t, disk, guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	version := ""
	for _, line := range m.consoleLines() {
		if _, after, ok := strings.Cut(line, "quorate: quorate "); ok {
			version, _, _ = strings.Cut(after, " ")
		}
	}
	m.cutPower()
	t.Logf("%s: %s votes after %.0f s", description, version, time.Since(began).Seconds())
}

// replayWrites returns a disk image with the given number of writes applied, except for those for
// which lost returns true.
func (rec *updateRecording) replayWrites(t *testing.T, writes int, lost func(i int) bool) string {
	t.Helper()
	disk := filepath.Join(t.TempDir(), "disk")
	runCommand(t, nil, "cp", "--sparse=always", rec.baseDisk, disk)
	runCommand(t, nil, "cp", rec.baseDisk+".vars", disk+".vars")
	out := must.Get(os.OpenFile(disk, os.O_WRONLY, 0))(t)
	defer out.Close()
	for i, w := range rec.writes[:writes] {
		if lost(i) {
			continue
		}
		must.Get(out.WriteAt(w.data, w.offset))(t)
	}
	return disk
}

// checkUpdateRetry cuts the power while the new version is being written, and then installs that
// version again. The remains of the first attempt must not block the second.
func (rec *updateRecording) checkUpdateRetry(t *testing.T) {
	n := rec.updateStart
	for largeWrites := 0; largeWrites < 5 && n < len(rec.writes); n++ {
		if w := rec.writes[n]; w.offset >= 1<<20 && w.offset < 1<<20+image.BootPartitionSize && len(w.data) >= 1<<20 {
			largeWrites++
		}
	}
	for n < len(rec.writes) && !rec.writes[n].flush {
		n++
	}
	m := startVM(t, rec.replayWrites(t, n, func(int) bool { return false }), guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	dir := filepath.Dir(rec.baseDisk)
	out, err := m.newCtlRunner(t, filepath.Join(dir, "client"))("appliance", "upgrade", "--image",
		filepath.Join(dir, "update"), "--timeout", "5m")
	if err != nil || !strings.Contains(out, "w1 now runs 9.2.0") {
		t.Errorf("%s, %v", out, err)
	}
	// This message precedes the second installation.
	m.waitForConsole("an upgrade that was interrupted by a power loss")
	m.cutPower()
}

// checkEveryWrite inspects the boot partition after each write of the update, and again with each
// single unflushed write lost. Every such state must be bootable (see checkBootable), both before
// and after the file system is repaired. The repair must leave no lost clusters and no broken
// chains.
func (rec *updateRecording) checkEveryWrite(t *testing.T) {
	base := must.Get(os.Open(rec.baseDisk))(t)
	defer base.Close()
	boot := make([]byte, image.BootPartitionSize)
	must.Get(base.ReadAt(boot, 1<<20))(t)
	var bootWrites []diskWrite // The offsets of bootWrites are relative to the start of the boot partition.
	updateStart := 0
	for i, w := range rec.writes {
		if i == rec.updateStart {
			updateStart = len(bootWrites)
		}
		w.offset -= 1 << 20
		inBootPartition := w.offset >= 0 && w.offset < image.BootPartitionSize
		if w.flush || inBootPartition {
			bootWrites = append(bootWrites, w)
		}
	}
	for _, w := range bootWrites[:updateStart] {
		if !w.flush {
			copy(boot[w.offset:], w.data)
		}
	}
	states, maxFreed := 0, int64(0)
	checkState := func(what string) {
		states++
		_, err := rec.checkBootable(boot)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		d := &undoableDisk{disk: boot}
		defer d.undoWrites()
		freed, err := fatrepair.Repair(d, "NEW     TMP")
		maxFreed = max(maxFreed, freed)
		if err != nil {
			t.Fatalf("%s, after the repair: %v", what, err)
		}
		fs, err := rec.checkBootable(boot)
		if err != nil || fs.countLostClusters() != 0 || fs.brokenChains != 0 {
			t.Fatalf("%s, after the repair: %d clusters belong to no file, %d chains are broken, %v",
				what, fs.countLostClusters(), fs.brokenChains, err)
		}
	}
	checkState("before the update")
	overwritten := make([][]byte, len(bootWrites)) // overwritten holds the data that each write has replaced.
	for n := updateStart; n < len(bootWrites); n++ {
		if bootWrites[n].flush {
			continue
		}
		overwritten[n] = bytes.Clone(boot[bootWrites[n].offset:][:len(bootWrites[n].data)])
		copy(boot[bootWrites[n].offset:], bootWrites[n].data)
		checkState(fmt.Sprintf("after write %d", n-updateStart))
		for i := max(firstUnflushedIndex(bootWrites, n), updateStart); i < n; i++ {
			saved := bytes.Clone(boot[bootWrites[i].offset:][:len(bootWrites[i].data)])
			copy(boot[bootWrites[i].offset:], overwritten[i])
			for _, w := range bootWrites[i+1 : n+1] {
				reapplyOverlap(boot, w, bootWrites[i])
			}
			checkState(fmt.Sprintf("after write %d, with write %d lost", n-updateStart, i-updateStart))
			copy(boot[bootWrites[i].offset:], saved)
		}
	}
	t.Logf("%d states of the boot partition, the old version in all; the next start frees up to %.1f MB",
		states, float64(maxFreed)/1e6)
}

// undoableDisk is an in-memory disk whose writes can be undone.
type undoableDisk struct {
	disk        []byte
	overwritten []diskWrite
}

func (d *undoableDisk) ReadAt(p []byte, at int64) (int, error) { return copy(p, d.disk[at:]), nil }
func (d *undoableDisk) Sync() error                            { return nil }

func (d *undoableDisk) WriteAt(p []byte, at int64) (int, error) {
	d.overwritten = append(d.overwritten, diskWrite{offset: at, data: bytes.Clone(d.disk[at:][:len(p)])})
	return copy(d.disk[at:], p), nil
}

// undoWrites restores the data that WriteAt has replaced, starting with the latest write.
func (d *undoableDisk) undoWrites() {
	for _, w := range slices.Backward(d.overwritten) {
		copy(d.disk[w.offset:], w.data)
	}
}

// reapplyOverlap repeats the part of the write w that overlaps an earlier, lost write.
func reapplyOverlap(disk []byte, w, lost diskWrite) {
	from, to := max(w.offset, lost.offset), min(w.offset+int64(len(w.data)), lost.offset+int64(len(lost.data)))
	if from < to {
		copy(disk[from:to], w.data[from-w.offset:])
	}
}

// checkBootable parses the boot partition, and returns an error unless a machine can boot from it.
// The boot loader must exist, and the old version must be intact. The new version must be intact
// too, unless it does not yet have a name that the boot loader accepts.
func (rec *updateRecording) checkBootable(boot []byte) (*fatVolume, error) {
	fs, err := readFAT(boot)
	if err != nil {
		return nil, err
	}
	files, err := fs.readFiles()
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
		want := map[string][]byte{"quorate-9.1.0": rec.oldImage, "quorate-9.2.0": rec.newImage}[stem]
		versions[stem]++
		if want == nil || !bytes.Equal(data, want) {
			return fs, fmt.Errorf("%s is not what it should be: %d bytes, not %d", name, len(data), len(want))
		}
	}
	if versions["quorate-9.1.0"] != 1 || versions["quorate-9.2.0"] > 1 {
		return fs, fmt.Errorf("versions: %v", versions)
	}
	return fs, nil
}
