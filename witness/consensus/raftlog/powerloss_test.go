//go:build integration && linux

package raftlog

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/test/must"
)

// These tests simulate a power loss, in which data that was written but not synced is lost. The log
// is on an ext4 file system in an image file behind a loop device. Data that the file system has
// not flushed is in the page cache above the device, and not in the image. A copy of the image,
// taken while the writer is stopped, therefore equals the disk after a power loss.

const (
	childEnv = "QUORATE_RAFTLOG_TEST_CHILD"
	// powerCuts is the number of simulated power losses for each kind of log.
	powerCuts = 12
	imageSize = "96M"
	// maxWriting is the longest time that a writer runs.
	maxWriting = 700 * time.Millisecond
)

// runCommand runs a program and returns its trimmed output. It fails the test on an error.
func runCommand(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// mountImage mounts an ext4 image on a new temporary directory.
func mountImage(t *testing.T, image string) (dir string, unmount func()) {
	t.Helper()
	dir = t.TempDir()
	loop := runCommand(t, "losetup", "--find", "--show", image)
	runCommand(t, "mount", "-t", "ext4", loop, dir)
	unmount = sync.OnceFunc(func() {
		// Unmount lazily, because concurrent test environments walk and copy all mounts, and may
		// keep this mount busy for a moment. The image is not read again.
		runCommand(t, "umount", "--lazy", dir)
		runCommand(t, "losetup", "--detach", loop)
	})
	t.Cleanup(unmount)
	return dir, unmount
}

// newImage creates a file with an empty ext4 file system and returns its path.
func newImage(t *testing.T) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("this test mounts file systems: run it as root")
	}
	image := filepath.Join(t.TempDir(), "disk")
	runCommand(t, "truncate", "-s", imageSize, image)
	runCommand(t, "mkfs.ext4", "-q", "-F", image)
	return image
}

// ackedState is the state of the log that a writer process has reported as durable.
type ackedState struct {
	first, last, term, vote uint64
	// generation is keyed by entry index, and includes deleted entries.
	generation map[uint64]uint64
	keep       uint64 // The entries after this index may have been deleted.
}

// parseWriterLine updates the state from one line of the writer's output. It returns false for a
// malformed line, since the last line may be incomplete.
func (a *ackedState) parseWriterLine(line string) bool {
	if _, err := fmt.Sscanf(line, "cutting behind %d", &a.keep); err == nil {
		return true
	}
	var from, generation uint64
	if _, err := fmt.Sscanf(line, "done %d %d %d %d %d %d", &a.first, &a.last, &a.term, &a.vote, &from,
		&generation); err != nil {
		return false
	}
	a.keep = a.last
	for i := from; i <= a.last; i++ {
		a.generation[i] = generation
	}
	return true
}

func (a *ackedState) String() string {
	return fmt.Sprintf("%d..%d, term %d, vote in %d", a.first, a.last, a.term, a.vote)
}

// writer is a child process that writes to a log and prints each completed operation.
type writer struct {
	cmd   *exec.Cmd
	lines chan string
}

// startWriter runs TestChildWriter in a child process, and waits until the child has opened the
// log.
func startWriter(t *testing.T, kind, dir string, seed uint64) *writer {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestChildWriter$")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %s", childEnv, kind, seed, dir))
	pipe := must.Get(cmd.StdoutPipe())(t)
	must.NoError(t, cmd.Start())
	w := &writer{cmd, make(chan string, 1<<20)}
	go func() {
		defer close(w.lines)
		for out := bufio.NewScanner(pipe); out.Scan(); {
			w.lines <- out.Text()
		}
	}()
	if line := <-w.lines; line != "open" {
		t.Fatalf("the first line from the writer is %q, want open", line)
	}
	return w
}

// kill kills the writer, and adds the operations that the writer has reported to acked.
func (w *writer) kill(t *testing.T, acked *ackedState) {
	t.Helper()
	must.NoError(t, w.cmd.Process.Kill())
	for line := range w.lines {
		if !acked.parseWriterLine(line) {
			break
		}
	}
	for range w.lines { // Drain the output.
	}
	_ = w.cmd.Wait() // The error only reports the kill.
}

// TestChildWriter is the child process of the other tests, and writes until it is killed. It
// appends batches of entries of various sizes. Occasionally it stores a term or a vote, or deletes
// a suffix or a prefix of the log.
func TestChildWriter(t *testing.T) {
	var kind, dir string
	var seed uint64
	if _, err := fmt.Sscan(os.Getenv(childEnv), &kind, &seed, &dir); err != nil {
		t.Skip("runs as a child of another test")
	}
	logs, stable, _, err := openStoreOfKind(kind, dir)
	must.NoError(t, err)
	fmt.Println("open")
	rnd := rand.New(rand.NewPCG(seed, 1))
	first, last := indexRange(t, logs)
	first = max(first, 1)
	term, _ := stable.GetUint64([]byte("CurrentTerm")) // A missing key yields 0.
	vote, _ := stable.GetUint64([]byte("LastVoteTerm"))
	// The generation increases when a suffix is deleted, so that new entries differ from old ones.
	generation := seed * 1_000_000
	for {
		from := last + 1
		var err error
		switch n := rnd.IntN(100); {
		case n < 3:
			term++
			err = stable.SetUint64([]byte("CurrentTerm"), term)
		case n < 6:
			vote = term
			err = stable.SetUint64([]byte("LastVoteTerm"), vote)
		case n < 8 && last > first+4:
			keep := last - 1 - uint64(rnd.IntN(3))
			fmt.Printf("cutting behind %d\n", keep)
			err = logs.DeleteRange(keep+1, last)
			last, from = keep, keep+1
			generation++
		case n < 9 && last > first+400:
			to := last - 200
			err = logs.DeleteRange(first, to)
			first = to + 1
		default:
			var batch []*raft.Log
			for range 1 + rnd.IntN(20) {
				last++
				batch = append(batch, generateEntry(last, generation))
			}
			err = logs.StoreLogs(batch)
		}
		must.NoError(t, err)
		if _, err := fmt.Printf("done %d %d %d %d %d %d\n", first, last, term, vote, from, generation); err != nil {
			return
		}
	}
}

// generateEntry returns the entry that the writer stores at index i. Its term is the generation.
func generateEntry(i, generation uint64) *raft.Log {
	size := 200 + int(i*7919%3000)
	if i%97 == 0 {
		size = 100 << 10
	}
	return makeEntries(generation, size)(i)
}

// openStoreOfKind opens a store of the kind "wal" (this package), "bolt" or "bolt-nosync". It
// returns the log store, the stable store and a function that closes them.
func openStoreOfKind(kind, dir string) (raft.LogStore, raft.StableStore, func() error, error) {
	if kind == "wal" {
		s, err := Open(dir, hclog.NewNullLogger())
		if err != nil {
			return nil, nil, nil, err
		}
		return s, s.StableStore(), s.Close, nil
	}
	b, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(dir, "bolt"), NoSync: kind == "bolt-nosync",
		BoltOptions: &bbolt.Options{
			Timeout:      lockTimeout,
			FreelistType: bbolt.FreelistMapType,
			NoSync:       kind == "bolt-nosync",
		},
	})
	if err != nil {
		return nil, nil, nil, err
	}
	return b, b, b.Close, nil
}

// checkNothingLost opens a log after a crash or a power loss, and returns an error if an
// acknowledged entry, term or vote is missing. It records the generations of any further entries in
// acked, because they count as acknowledged from now on.
func checkNothingLost(t *testing.T, kind, dir string, acked *ackedState) error {
	t.Helper()
	var logs raft.LogStore
	var stable raft.StableStore
	var closeAll func() error
	err := func() (err error) {
		defer recoverFaultsAsError(&err)()
		logs, stable, closeAll, err = openStoreOfKind(kind, dir)
		return err
	}()
	if err != nil {
		return err
	}
	defer func() {
		if err := closeAll(); err != nil {
			t.Error(err)
		}
	}()
	// An append or a suffix deletion that was in progress may or may not have taken effect.
	first, last := indexRange(t, logs)
	if last < acked.keep || acked.keep > 0 && first == 0 {
		return fmt.Errorf("the log is %d..%d", first, last)
	}
	// Start at 1 or later, because the power may fail before anything is acknowledged.
	for i := max(acked.first, first, 1); i <= acked.keep; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("entry %d of %d..%d: %w", i, first, last, err)
		}
		if want := generateEntry(i, acked.generation[i]); l.Index != i || l.Term != want.Term ||
			string(l.Data) != string(want.Data) {
			return fmt.Errorf("entry %d is not what was written", i)
		}
	}
	// These entries were written, but the writer had no time to report them.
	for i := acked.keep + 1; i <= last; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("entry %d of %d..%d: %w", i, first, last, err)
		}
		acked.generation[i] = l.Term
	}
	for key, want := range map[string]uint64{"CurrentTerm": acked.term, "LastVoteTerm": acked.vote} {
		if got, err := stable.GetUint64([]byte(key)); want > 0 && err != nil || got < want {
			return fmt.Errorf("%s is %d (%w), acknowledged was %d", key, got, err, want)
		}
	}
	return nil
}

// cutPower runs a writer for a random time on a new file system and simulates a power loss. It
// returns the acknowledged state, and an error if any of that state was lost.
func cutPower(t *testing.T, kind string, seed uint64) (*ackedState, error) {
	t.Helper()
	image := newImage(t)
	dir, unmount := mountImage(t, image)
	rnd := rand.New(rand.NewPCG(seed, 2))
	w := startWriter(t, kind, dir, seed)
	time.Sleep(time.Duration(rnd.Int64N(int64(maxWriting)))) // Vary the moment of the power loss.
	// Stop the writer instead of killing it. An exiting process would not sync either, but the
	// image must be copied while the writer makes no progress.
	must.NoError(t, w.cmd.Process.Signal(syscall.SIGSTOP))
	// The signal takes effect later. Until all threads have stopped, the writer could acknowledge
	// entries that the copy does not contain.
	var status syscall.WaitStatus
	must.Get(syscall.Wait4(w.cmd.Process.Pid, &status, syscall.WUNTRACED, nil))(t)
	after := filepath.Join(t.TempDir(), "after")
	runCommand(t, "cp", "--sparse=always", image, after)
	acked := &ackedState{generation: map[uint64]uint64{}}
	w.kill(t, acked)
	unmount()
	dir, unmount = mountImage(t, after) // Mounting replays the ext4 journal.
	defer unmount()
	return acked, checkNothingLost(t, kind, dir, acked)
}

// TestPowerLoss checks that no acknowledged write is lost in a power loss.
func TestPowerLoss(t *testing.T) {
	for _, kind := range []string{"wal", "bolt"} {
		t.Run(kind, func(t *testing.T) {
			entries := uint64(0)
			for seed := range uint64(powerCuts) {
				a, err := cutPower(t, kind, seed)
				if err != nil {
					t.Errorf("cut %d, acknowledged %s: %v", seed, a, err)
				}
				entries += a.last
			}
			if entries < 1000 {
				t.Errorf("only %d entries were written in all: this test tests nothing", entries)
			}
			t.Logf("%d power cuts, %d acknowledged entries", powerCuts, entries)
		})
	}
}

// TestPowerLossIsNoticed checks the simulation itself: a log that never syncs must lose entries.
func TestPowerLossIsNoticed(t *testing.T) {
	for seed := range uint64(powerCuts) {
		if a, err := cutPower(t, "bolt-nosync", seed); err != nil {
			t.Logf("cut %d, acknowledged %s: %v", seed, a, err)
			return
		}
	}
	t.Error("a log without syncs lost nothing: the power cut of this test is none")
}

// TestKilledWriter repeatedly kills a writer and starts another on the same log. A killed process
// leaves behind all that it wrote, synced or not, and the next process continues from there.
func TestKilledWriter(t *testing.T) {
	dir := t.TempDir()
	a := &ackedState{generation: map[uint64]uint64{}}
	for round := range uint64(20) {
		w := startWriter(t, "wal", dir, round)
		time.Sleep(time.Duration(rand.New(rand.NewPCG(round, 3)).Int64N(int64(maxWriting) / 4)))
		w.kill(t, a)
		if err := checkNothingLost(t, "wal", dir, a); err != nil {
			t.Fatalf("round %d, acknowledged %s: %v", round, a, err)
		}
	}
}

// TestPowerLossAfterAKill checks that Open syncs the entries that a killed process wrote without
// syncing. Raft treats those entries as durable once it has read them.
func TestPowerLossAfterAKill(t *testing.T) {
	c := makeEntries(1, 1000)
	image := newImage(t)
	dir, unmount := mountImage(t, image)
	s := mustOpen(t, dir)
	appendEntries(t, s, 1, 100, c, 10)
	before := copyLog(t, dir)
	appendEntries(t, s, 101, 150, c, 10)
	mustClose(t, s)
	whole := must.ReadFile(t, listSegments(t, dir)[0])
	// Recreate the same log with the entries up to 100 synced, and the rest written but not synced.
	path := listSegments(t, dir)[0]
	must.NoError(t, os.RemoveAll(filepath.Join(dir, logDirName)))
	must.NoError(t, os.CopyFS(dir, os.DirFS(before)))
	runCommand(t, "sync", "-f", dir)
	f := must.Get(os.OpenFile(path, os.O_RDWR, 0))(t)
	must.Get(f.WriteAt(whole[:dataEnd(whole)], 0))(t)
	must.NoError(t, f.Close())
	s = mustOpen(t, dir)
	assertEntries(t, s, 1, 150, c)
	after := filepath.Join(t.TempDir(), "after")
	runCommand(t, "cp", "--sparse=always", image, after)
	mustClose(t, s)
	unmount()
	dir, _ = mountImage(t, after)
	s = mustOpen(t, dir)
	assertEntries(t, s, 1, 150, c)
	mustClose(t, s)
}

// mountSmallDisk mounts a tmpfs of the given size. It returns the mount point, and a ballast file
// that can be deleted to free space.
func mountSmallDisk(t *testing.T, size string, ballast int) (dir, file string) {
	t.Helper()
	dir = t.TempDir()
	must.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	file = filepath.Join(dir, "ballast")
	must.NoError(t, os.WriteFile(file, make([]byte, ballast), 0o600))
	return dir, file
}

// TestFullDiskLosesNothing fills the disk, which makes the creation of the next segment fail.
// raft-wal then refuses all writes, so the error must ask for a restart. No acknowledged entry may
// be lost, and the log must work again once there is space.
func TestFullDiskLosesNothing(t *testing.T) {
	dir, ballast := mountSmallDisk(t, "18m", 6<<20)
	c := makeEntries(1, 100<<10)
	s := mustOpen(t, dir)
	last := uint64(0)
	var err error
	for ; err == nil && last < 200; last++ {
		err = s.StoreLog(c(last + 1))
	}
	last-- // The last write failed.
	if !errors.Is(err, ErrSegmentCreate) {
		t.Fatalf("after %d entries: %v", last, err)
	}
	if err := s.StoreLogs([]*raft.Log{c(last + 1)}); !errors.Is(err, ErrSegmentCreate) {
		t.Errorf("once more: %v", err)
	}
	assertEntries(t, s, 1, last, c)
	if err := s.Close(); err != nil {
		t.Logf("closing: %v", err) // There may be no space to store the floor.
	}
	if s, err := Open(dir, hclog.NewNullLogger()); err == nil {
		assertEntries(t, s, 1, last, c) // The empty next segment may exist, but without its full size.
		mustClose(t, s)
	} else if !strings.Contains(err.Error(), "MiB of disk space and start the witness again") {
		t.Errorf("opening with a full disk: %v", err)
	}
	must.NoError(t, os.Remove(ballast))
	s = mustOpen(t, dir)
	assertEntries(t, s, 1, last, c)
	appendEntries(t, s, last+1, last+20, c, 1)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, last+20, c))
}

// raft-wal needs a new segment to delete the end of the log. If that fails, each retry fails too, even
// after space has been freed. The error must therefore ask for a restart.
func TestTruncationOnAFullDisk(t *testing.T) {
	for name, first := range map[string]uint64{"a suffix": 8, "all entries": 1} {
		t.Run(name, func(t *testing.T) {
			dir, ballast := mountSmallDisk(t, "18m", 1)
			c := makeEntries(1, 100)
			s := mustOpen(t, dir)
			appendEntries(t, s, 1, 10, c, 1)
			if os.WriteFile(ballast, make([]byte, 18<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
			// This leaves space for the metadata, but not for a segment.
			must.NoError(t, os.Truncate(ballast, must.Get(os.Stat(ballast))(t).Size()-int64(segmentSize/2)))
			if err := s.DeleteRange(first, 10); !errors.Is(err, ErrSegmentCreate) {
				t.Errorf("deleting: %v", err)
			}
			must.NoError(t, os.Remove(ballast))
			if err := s.StoreLog(c(11)); !errors.Is(err, ErrSegmentCreate) {
				t.Errorf("storing an entry that the next start would not find: %v", err)
			}
			mustClose(t, s)
			s = mustOpen(t, dir)
			appendEntries(t, s, first, 20, c, 1)
			mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 20, c))
		})
	}
}
