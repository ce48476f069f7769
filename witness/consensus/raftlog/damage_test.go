package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	"github.com/quorate/quorate/test/must"
)

// copyLog copies a data directory. The copy of an open log is what a process that is killed at this
// moment would leave behind.
func copyLog(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	must.NoError(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// listSegments returns the paths of the segment files in a data directory, oldest first.
func listSegments(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, logDirName, "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no segments in %s: %v", dir, err)
	}
	return files
}

// editFile replaces the contents of a file with the result of f.
func editFile(t *testing.T, path string, f func([]byte) []byte) {
	t.Helper()
	must.WriteFile(t, path, f(must.ReadFile(t, path)))
}

// dataEnd returns the offset at which the trailing zeros of a segment start.
func dataEnd(raw []byte) int {
	n := len(raw)
	for n > 0 && raw[n-1] == 0 {
		n--
	}
	return n
}

// TestNoDamageGoesUnnoticed damages the segments at many offsets. Open must either reject the log
// or return every entry intact. raft-wal alone does not guarantee this.
func TestNoDamageGoesUnnoticed(t *testing.T) {
	t.Parallel()
	c := makeEntries(1, 2000)
	// The entries fill one segment and a part of the next.
	s, dir := openFilledLog(t, 600, c, 50)
	mustClose(t, s)
	files := listSegments(t, dir)
	if len(files) != 2 {
		t.Fatalf("%d segments", len(files))
	}
	kinds := map[string]func(raw []byte, at int) []byte{
		"flipped":           func(raw []byte, at int) []byte { raw[at] ^= 0x5a; return raw },
		"zeroed to the end": func(raw []byte, at int) []byte { clear(raw[at:]); return raw },
		"a block zeroed":    func(raw []byte, at int) []byte { clear(raw[at:min(at+512, len(raw))]); return raw },
		"cut short":         func(raw []byte, at int) []byte { return raw[:at] },
	}
	refused, kept := 0, 0
	for _, file := range files {
		raw := must.ReadFile(t, file)
		for at := 0; at < dataEnd(raw); at += max(dataEnd(raw)/12, 1) + 13 {
			for kind, f := range kinds {
				bad := copyLog(t, dir)
				editFile(t, filepath.Join(bad, logDirName, filepath.Base(file)), func(b []byte) []byte {
					return f(b, at)
				})
				s, err := Open(bad, hclog.NewNullLogger())
				if err != nil {
					refused++
					if !strings.Contains(err.Error(), "is damaged. Remove this witness") {
						t.Errorf("%s at %d of %s: %v", kind, at, filepath.Base(file), err)
					}
					continue
				}
				kept++
				assertEntries(t, s, 1, 600, c)
				mustClose(t, s)
			}
		}
	}
	if refused < 50 {
		t.Errorf("only %d of %d damaged logs were refused", refused, refused+kept)
	}
	t.Logf("%d refused, %d unharmed", refused, kept)
}

// TestHoleInTheLogIsDetectedAfterACrash checks that a hole in the middle of the log is detected
// after a crash. The stored floor (the last known index) is outdated then, so only the later
// records reveal the hole.
func TestHoleInTheLogIsDetectedAfterACrash(t *testing.T) {
	c := makeEntries(1, 1000)
	s, dir := openFilledLog(t, 300, c, 10)
	defer s.Close()
	for _, at := range []int{3000, 100_000, 250_000} {
		bad := copyLog(t, dir) // The log was not closed, so the floor is 0.
		editFile(t, listSegments(t, bad)[0], func(b []byte) []byte { clear(b[at : at+4096]); return b })
		expectOpenError(t, bad, fmt.Sprint("a hole at ", at))
	}
}

// TestTornWriteIsDiscarded checks that a write that a crash has torn is discarded without an error,
// because it was never acknowledged.
func TestTornWriteIsDiscarded(t *testing.T) {
	c := makeEntries(1, 1000)
	s, dir := openFilledLog(t, 300, c, 10)
	defer s.Close()
	torn := copyLog(t, dir)
	appendEntries(t, s, 301, 310, c, 10)
	raw := must.ReadFile(t, listSegments(t, dir)[0])
	before := must.ReadFile(t, listSegments(t, torn)[0])
	from, to := dataEnd(before)/512*512, dataEnd(raw)
	for _, tear := range []func(b []byte){
		func(b []byte) { copy(b[from:], raw[from:from+4096]) }, // Only the start reached the disk.
		func(b []byte) { copy(b[to-3000:], raw[to-3000:to]) },  // Only the end did.
		// One sector is missing.
		func(b []byte) { copy(b[from:], raw[from:]); clear(b[from+2048 : from+2560]) },
	} {
		dir := copyLog(t, torn)
		editFile(t, listSegments(t, dir)[0], func(b []byte) []byte { tear(b); return b })
		s := mustOpen(t, dir)
		assertEntries(t, s, 1, 300, c)
		appendEntries(t, s, 301, 302, c, 1) // Overwrite the torn write with shorter writes.
		s = assertEntriesAfterReopen(t, s, dir, 1, 302, c)
		appendEntries(t, s, 303, 400, c, 10)
		mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 400, c))
	}
}

// TestDamagedLogIsStillRejectedAfterARestart checks that a damaged log is still rejected when a
// supervisor restarts the witness.
func TestDamagedLogIsStillRejectedAfterARestart(t *testing.T) {
	c := makeEntries(1, 2000)
	s, dir := openFilledLog(t, 100, c, 10)
	mustClose(t, s)
	for name, damage := range map[string]func([]byte) []byte{
		"the end is zeros":    func(b []byte) []byte { clear(b[100_000:]); return b },
		"a checksum is wrong": func(b []byte) []byte { b[3000] ^= 1; return b },
	} {
		t.Run(name, func(t *testing.T) {
			bad := copyLog(t, dir)
			editFile(t, listSegments(t, bad)[0], damage)
			for try := range 3 {
				expectOpenError(t, bad, fmt.Sprint("start ", try+1))
			}
		})
	}
}

// TestMissingFiles checks that Open reports damage, and deletes no segments, if a file is missing.
func TestMissingFiles(t *testing.T) {
	s, dir := openFilledLog(t, 90, makeEntries(1, 100<<10), 10)
	// Delete the first segment, so that the log must not start over.
	if err := s.DeleteRange(1, 30); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	files := listSegments(t, dir)
	for _, name := range []string{
		stableFile, metadb.FileName, filepath.Base(files[0]), filepath.Base(files[len(files)-1]),
	} {
		bad := copyLog(t, dir)
		must.NoError(t, os.Remove(filepath.Join(bad, logDirName, name)))
		if reason := expectOpenError(t, bad, "without "+name); !strings.Contains(reason,
			"is damaged. Remove this witness") {
			t.Errorf("without %s: %s", name, reason)
		}
		if left := len(listSegments(t, bad)); left < len(files)-1 {
			t.Errorf("without %s: %d of %d segments were deleted", name, len(files)-left, len(files))
		}
	}
}

// failingMeta is a raft-wal metadata store whose writes fail. It simulates a crash between filling
// a segment and creating the next one.
type failingMeta struct{ metadb.BoltMetaDB }

func (failingMeta) CommitState(types.PersistentState) error { return errors.New("crash") }

func mustEncodeRecord(t *testing.T, l *raft.Log, synced uint64) *raft.Log {
	t.Helper()
	return must.Get(encodeRecord(l, synced))(t)
}

// crashAtRotation creates a log with the entries 1..last, whose last segment is full and has no
// successor.
func crashAtRotation(t *testing.T, c entryFunc) (dir string, last uint64) {
	t.Helper()
	s, dir := openFilledLog(t, 30, c, 10)
	mustClose(t, s)
	logDir := filepath.Join(dir, logDirName)
	w := must.Get(wal.Open(logDir, wal.WithMetaStore(&failingMeta{}), wal.WithLogger(hclog.NewNullLogger())))(t)
	for last = 30; ; last += 2 {
		err := w.StoreLogs([]*raft.Log{mustEncodeRecord(t, c(last+1), last), mustEncodeRecord(t, c(last+2), last)})
		if errors.Is(err, wal.ErrSealed) {
			break
		}
		must.NoError(t, err)
	}
	must.NoError(t, w.Close())
	return dir, last
}

// TestCrashBeforeTheNextSegment checks that Open repairs a log whose last segment is full. raft-wal
// alone opens such a log, but can never write to it again.
func TestCrashBeforeTheNextSegment(t *testing.T) {
	c := makeEntries(1, 20<<10)
	dir, last := crashAtRotation(t, c)
	w := must.Get(wal.Open(filepath.Join(copyLog(t, dir), logDirName), wal.WithLogger(hclog.NewNullLogger())))(t)
	if err := w.StoreLog(mustEncodeRecord(t, c(last+1), last)); !errors.Is(err, wal.ErrSealed) {
		t.Errorf("raft-wal writes to a full segment (%v): checkAndRepairTail may not be needed any more", err)
	}
	must.NoError(t, w.Close())
	s := mustOpen(t, dir)
	assertEntries(t, s, 1, last, c)
	appendEntries(t, s, last+1, last+100, c, 7)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, last+100, c))
}

// TestTornLastWriteOfASegment tears the write that should have filled a segment. Open must discard
// that write and ignore the remains of the segment's index.
func TestTornLastWriteOfASegment(t *testing.T) {
	c := makeEntries(1, 20<<10)
	dir, last := crashAtRotation(t, c)
	raw := must.ReadFile(t, listSegments(t, dir)[0])
	// This is the offset of the commit frame (type 3 and a checksum), which ends the write.
	commit := (dataEnd(raw)+7)/8*8 - 8
	for name, tear := range map[string]func([]byte){
		"no commit":    func(b []byte) { clear(b[commit : commit+8]) },
		"wrong index":  func(b []byte) { clear(b[commit-64 : commit]) },
		"no last part": func(b []byte) { clear(b[commit-30_000:]) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyLog(t, dir)
			editFile(t, listSegments(t, dir)[0], func(b []byte) []byte { tear(b); return b })
			s := mustOpen(t, dir)
			assertEntries(t, s, 1, last-2, c)
			appendEntries(t, s, last-1, last+60, c, 7)
			mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, last+60, c))
		})
	}
}

// TestTornOnlyWriteOfASegment checks that the log is empty and usable if its first write filled the
// whole segment and was torn.
func TestTornOnlyWriteOfASegment(t *testing.T) {
	dir := t.TempDir()
	c := makeEntries(1, 5<<20)
	mustClose(t, mustOpen(t, dir))
	w, err := wal.Open(filepath.Join(dir, logDirName), wal.WithMetaStore(&failingMeta{}),
		wal.WithLogger(hclog.NewNullLogger()))
	must.NoError(t, err)
	must.NoError(t, errors.Join(w.StoreLog(mustEncodeRecord(t, c(1), 0)), w.Close()))
	editFile(t, listSegments(t, dir)[0], func(b []byte) []byte { clear(b[1<<20 : 2<<20]); return b })
	s := mustOpen(t, dir)
	assertEntries(t, s, 0, 0, c)
	appendEntries(t, s, 1, 3, c, 1)
	mustClose(t, assertEntriesAfterReopen(t, s, dir, 1, 3, c))
}
