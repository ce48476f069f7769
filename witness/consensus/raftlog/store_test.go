package raftlog

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
)

// TestMain shrinks the segments, so that the tests write fewer bytes and start new segments more
// often.
func TestMain(m *testing.M) {
	segmentSize = 1 << 20
	os.Exit(m.Run())
}

func mustOpen(t testing.TB, dir string) *Store {
	t.Helper()
	return must.Get(Open(dir, hclog.NewNullLogger()))(t)
}

// openFilledLog opens a new log and appends the entries 1..last.
func openFilledLog(t *testing.T, last uint64, c entryFunc, batch int) (s *Store, dir string) {
	dir = t.TempDir()
	s = mustOpen(t, dir)
	appendEntries(t, s, 1, last, c, batch)
	return s, dir
}

// expectOpenError fails the test if the log in dir can be opened, and otherwise returns the error
// message. The parameter what describes the test case.
func expectOpenError(t *testing.T, dir, what string) string {
	t.Helper()
	s, err := Open(dir, hclog.NewNullLogger())
	if err == nil {
		first, last := indexRange(t, s)
		mustClose(t, s)
		t.Fatalf("%s: it is opened, with the entries %d..%d", what, first, last)
	}
	return err.Error()
}

func mustClose(t *testing.T, s *Store) {
	t.Helper()
	must.NoError(t, s.Close())
}

// entryFunc returns the entry that a test stores at index i.
type entryFunc func(i uint64) *raft.Log

// makeEntries returns an entryFunc for entries with the given term and size in bytes.
func makeEntries(term uint64, size int) entryFunc {
	return func(i uint64) *raft.Log {
		return &raft.Log{Index: i, Term: term, Data: slices.Repeat([]byte{byte(i), byte(term)}, size/2)}
	}
}

// appendEntries appends the entries first..last in batches.
func appendEntries(t *testing.T, s raft.LogStore, first, last uint64, c entryFunc, batch int) {
	t.Helper()
	for i := first; i <= last; {
		var ls []*raft.Log
		for ; i <= last && len(ls) < batch; i++ {
			ls = append(ls, c(i))
		}
		must.NoError(t, s.StoreLogs(ls))
	}
}

func indexRange(t *testing.T, s raft.LogStore) (first, last uint64) {
	t.Helper()
	return must.Get(s.FirstIndex())(t), must.Get(s.LastIndex())(t)
}

// assertEntries checks that the log contains exactly the entries first..last that c generates.
func assertEntries(t *testing.T, s raft.LogStore, first, last uint64, c entryFunc) {
	t.Helper()
	if f, l := indexRange(t, s); f != first || l != last {
		t.Fatalf("the log is %d..%d, want %d..%d", f, l, first, last)
	}
	for i := first; i <= last && i > 0; i++ {
		var got raft.Log
		if err := s.GetLog(i, &got); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		if want := c(i); got.Index != i || got.Term != want.Term || string(got.Data) != string(want.Data) {
			t.Fatalf("entry %d is not what was written: index %d, term %d, %d bytes",
				i, got.Index, got.Term, len(got.Data))
		}
	}
	for _, i := range []uint64{first - 1, last + 1} {
		if i == 0 || i == math.MaxUint64 {
			continue
		}
		if err := s.GetLog(i, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d, which is not there: %v", i, err)
		}
	}
}

// assertEntriesAfterReopen calls assertEntries before and after closing and reopening the log. It
// returns the reopened store.
func assertEntriesAfterReopen(t *testing.T, s *Store, dir string, first, last uint64, c entryFunc) *Store {
	t.Helper()
	assertEntries(t, s, first, last, c)
	mustClose(t, s)
	s = mustOpen(t, dir)
	assertEntries(t, s, first, last, c)
	return s
}

func TestAppendAndReopen(t *testing.T) {
	dir := t.TempDir()
	c := makeEntries(3, 300)
	s := assertEntriesAfterReopen(t, mustOpen(t, dir), dir, 0, 0, c)
	appendEntries(t, s, 1, 500, c, 7)
	must.NoError(t, s.StableStore().SetUint64([]byte("CurrentTerm"), 3))
	s = assertEntriesAfterReopen(t, s, dir, 1, 500, c)
	if term, err := s.StableStore().GetUint64([]byte("CurrentTerm")); err != nil || term != 3 {
		t.Errorf("term %d, %v", term, err)
	}
	appendEntries(t, s, 501, 600, c, 1)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 600, c))
}

func TestManySegmentsAndLargeEntries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := func(i uint64) *raft.Log {
		if i == 20 {
			// This entry is larger than a segment.
			return makeEntries(1, 6<<20)(i)
		}
		return makeEntries(1, 1<<20)(i)
	}
	s := mustOpen(t, dir)
	appendEntries(t, s, 1, 30, c, 3)
	s = assertEntriesAfterReopen(t, s, dir, 1, 30, c)
	appendEntries(t, s, 31, 33, c, 1)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 33, c))
}

// TestConflictingSuffix deletes a suffix of the log, as a follower does when the suffix conflicts
// with a new leader's log. raft-wal v0.4.0 could not read such a log after a restart (raft-wal
// issue 31).
func TestConflictingSuffix(t *testing.T) {
	t.Parallel()
	// Delete the whole log, or a suffix that starts in one of several segments.
	for _, from := range []uint64{1, 2, 57, 100} {
		dir := t.TempDir()
		before, after := makeEntries(1, 100<<10), makeEntries(2, 90<<10)
		s := mustOpen(t, dir)
		appendEntries(t, s, 1, 100, before, 5)
		must.NoError(t, s.DeleteRange(from, 100))
		if from == 1 {
			s = assertEntriesAfterReopen(t, s, dir, 0, 0, before)
		} else {
			s = assertEntriesAfterReopen(t, s, dir, 1, from-1, before)
		}
		both := func(i uint64) *raft.Log {
			if i < from {
				return before(i)
			}
			return after(i)
		}
		appendEntries(t, s, from, 110, both, 1)
		mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 110, both))
	}
}

// TestCompactionWithinASegment checks that deleted entries disappear at once, even from the segment
// that is being written.
func TestCompactionWithinASegment(t *testing.T) {
	c := makeEntries(1, 100)
	s, dir := openFilledLog(t, 100, c, 10)
	must.NoError(t, s.DeleteRange(1, 60))
	s = assertEntriesAfterReopen(t, s, dir, 61, 100, c)
	appendEntries(t, s, 101, 120, c, 10)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 61, 120, c))
}

// TestCompactionFreesSpace checks that deleting a prefix, as Raft does after a snapshot, frees disk
// space.
func TestCompactionFreesSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := makeEntries(1, 100<<10)
	s := mustOpen(t, dir)
	for last := uint64(100); last <= 1000; last += 100 {
		appendEntries(t, s, last-99, last, c, 10)
		must.NoError(t, s.DeleteRange(1, last-50))
		assertEntries(t, s, last-49, last, c)
		// The limit allows for 50 entries of 100 KiB and three segments: the one in which the
		// entries start, the one being written, and the one being created.
		if size := diskUsage(t, dir); size > 5<<20+3*int64(segmentSize)+1<<20 {
			t.Errorf("%d KiB on disk", size>>10)
		}
	}
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 951, 1000, c))
}

// diskUsage returns the total size of the log's files in bytes.
func diskUsage(t *testing.T, dir string) int64 {
	t.Helper()
	var sum int64
	files := must.Get(filepath.Glob(filepath.Join(dir, logDirName, "*")))(t)
	for _, f := range files {
		if info, err := os.Stat(f); err == nil { // A segment may be deleted concurrently.
			sum += info.Size()
		}
	}
	return sum
}

// TestSnapshotInstall simulates a follower that has fallen too far behind and receives a snapshot.
// Raft then empties a monotonic log, and continues at the index after the snapshot.
func TestSnapshotInstall(t *testing.T) {
	dir := t.TempDir()
	c := makeEntries(1, 1000)
	s := mustOpen(t, dir)
	if !s.IsMonotonic() {
		t.Fatal("IsMonotonic returned false, so Raft may leave gaps in the log")
	}
	appendEntries(t, s, 1, 100, c, 10)
	mustClose(t, s)
	s = mustOpen(t, dir) // Opening sets the floor (the last known index) to 100.
	must.NoError(t, s.DeleteRange(1, 100))
	s = assertEntriesAfterReopen(t, s, dir, 0, 0, c)
	appendEntries(t, s, 5001, 5100, c, 10)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 5001, 5100, c))
}

func TestOneProcessAtATime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := mustOpen(t, dir)
	if reason := expectOpenError(t, dir, "a second time"); !strings.Contains(reason, "in use by another process") {
		t.Error(reason)
	}
	mustClose(t, s)
	mustClose(t, mustOpen(t, dir))
}

// BenchmarkAppend compares the log with raft-boltdb. Set TMPDIR to a directory on the disk that you
// want to measure.
func BenchmarkAppend(b *testing.B) {
	small := segmentSize
	segmentSize = 16 << 20
	b.Cleanup(func() { segmentSize = small })
	for _, batch := range []int{1, 8, 64} {
		for _, kind := range []string{"wal", "bolt"} {
			b.Run(fmt.Sprintf("%s/%d", kind, batch), func(b *testing.B) {
				dir := must.Get(os.MkdirTemp("", "bench"))(b)
				defer os.RemoveAll(dir)
				var s raft.LogStore
				if kind == "wal" {
					w := mustOpen(b, dir)
					defer w.Close()
					s = w
				} else {
					w := must.Get(openBolt(filepath.Join(dir, "bolt.db")))(b)
					defer w.Close()
					s = w
				}
				c := makeEntries(1, 600)
				last := uint64(0)
				for b.Loop() {
					ls := make([]*raft.Log, batch)
					for i := range ls {
						last++
						ls[i] = c(last)
					}
					must.NoError(b, s.StoreLogs(ls))
				}
			})
		}
	}
}

// Every election can remove an uncommitted entry, and an idle log is not compacted for years.
func TestRemovedSuffixesDoNotFillTheDisk(t *testing.T) {
	entries := makeEntries(1, 100)
	s, dir := openFilledLog(t, 1, entries, 1)
	before := diskUsage(t, dir)
	const last = 11
	for index := uint64(2); index <= last; index++ {
		appendEntries(t, s, index, index+1, entries, 1)
		must.NoError(t, s.DeleteRange(index+1, index+1))
	}
	if growth := diskUsage(t, dir) - before; growth > int64(segmentSize) {
		t.Errorf("ten small entries take %d bytes", growth)
	}
	assertEntriesAfterReopen(t, s, dir, 1, last, entries)
}
