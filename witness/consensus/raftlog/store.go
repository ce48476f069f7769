package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/internal/atomicfile"
)

const (
	stableFile = "stable.db"
	// lockTimeout is how long a restarted witness waits for the previous process to release its
	// locks.
	lockTimeout = 2 * time.Second
)

// segmentSize is the number of bytes that are preallocated for each segment. Only tests change it.
//
// Raft keeps 10,000 entries before the latest snapshot. At a few hundred bytes each, they fill one
// or two segments, and the log takes 32 to 64 MiB in total, which fits on a small disk. With
// smaller segments, the extra syncs for starting a segment would show in the 99th percentile of a
// busy leader's write latency. An entry that does not fit makes its segment longer.
var segmentSize = 16 << 20

// floorKey is the key of the floor in the stable store. The floor is an index that the log is known
// to have reached, so a log that ends before the floor has lost entries. The floor is raised when
// the log is opened or closed, and lowered before entries are deleted from the end.
var floorKey = []byte("QuorateLogFloor")

// MinFreeBytes is the free disk space that the log needs to keep working. A new segment is created
// before an old one is deleted.
const MinFreeBytes = 32 << 20

// ErrSegmentCreate is returned by every write after raft-wal has failed to create the next segment,
// for example on a full disk. No acknowledged entry is lost. The only way to recover is to free
// disk space and open the log again.
var ErrSegmentCreate = errors.New("cannot create the next Raft log segment. " +
	"Free up disk space and restart this witness")

// Store is an open log. It implements raft.LogStore and raft.MonotonicLogStore.
type Store struct {
	dir    string
	wal    *wal.WAL
	stable *raftboltdb.BoltStore
	// lock holds the lock on the data directory. It is nil while the log is being created.
	lock *os.File

	writeMu sync.Mutex // Raft compacts the log concurrently with appends.
	synced  uint64     // All entries up to this index are on disk.
	floor   uint64     // see floorKey
	// truncateErr is set after a failed deletion of the end of the log. raft-wal v0.4.2 may then have
	// recorded the deletion on disk but not in memory, so the log must be opened again.
	truncateErr error
}

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
)

// openDir opens the log and the stable store (term and vote) in dir, and verifies every entry.
func openDir(dir string, log hclog.Logger) (s *Store, err error) {
	defer recoverFaultsAsError(&err)()
	if err := syncAll(dir); err != nil {
		return nil, err
	}
	if err := checkAndRepairTail(dir); err != nil {
		return nil, err
	}
	s = &Store{dir: dir}
	// The term and the vote are not stored in raft-wal, but in a separate file that this package
	// can lock and check.
	if s.stable, err = openBolt(filepath.Join(dir, stableFile)); err != nil {
		return nil, err
	}
	if s.wal, err = wal.Open(dir, wal.WithSegmentSize(segmentSize), wal.WithLogger(log)); err != nil {
		return nil, errors.Join(err, s.stable.Close())
	}
	if err := s.verifyLog(); err != nil {
		// Do not call s.Close, which may update the floor. The floor must reject this log at the
		// next start too.
		return nil, errors.Join(err, s.wal.Close(), s.stable.Close())
	}
	return s, nil
}

// syncAll syncs dir and all regular files in it. A killed process may have written an entry or a
// vote without syncing it. Raft treats everything that it reads as durable, and neither raft-wal
// nor bbolt syncs a file when opening it.
func syncAll(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		if !file.Type().IsRegular() {
			continue
		}
		f, err := os.OpenFile(filepath.Join(dir, file.Name()), os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(dir)
}

// recoverFaultsAsError turns two failures during the opening of a log into an error in *err: a
// panic of bbolt on a damaged page, and a memory fault on a mapped file that was truncated. The
// caller must defer the returned function.
func recoverFaultsAsError(err *error) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		if p := recover(); p != nil {
			*err = fmt.Errorf("%v", p)
		}
	}
}

// openBolt opens a bbolt store. It waits at most lockTimeout for the file lock, whereas bbolt would
// wait forever by default.
func openBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path:        path,
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType},
	})
}

// verifyLog reads all entries and checks that the log reaches the floor (see floorKey). It then
// raises the floor to the last index.
func (s *Store) verifyLog() error {
	if err := readAllEntries(s); err != nil {
		return err
	}
	last, err := s.wal.LastIndex()
	if err != nil {
		return err
	}
	floor, err := s.stable.GetUint64(floorKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return err
	}
	// A log that was truncated at an entry boundary looks valid. Only the floor reveals the loss.
	if last < floor {
		return fmt.Errorf("entries are missing. The log ends at entry %d, but entries up to %d were written",
			last, floor)
	}
	s.floor = floor
	// Each new record states that the log was on disk up to s.synced, so that the next start can
	// tell lost entries from a torn write. That holds for all entries that were read, because
	// syncAll has synced them.
	s.synced = last
	return s.setFloor(last)
}

// setFloor stores the floor (see floorKey) if it has changed. Appends do not raise the floor,
// because each update costs the syncs of bbolt. While the log is open, the synced index in each
// record serves the same purpose.
func (s *Store) setFloor(index uint64) error {
	if index == s.floor {
		return nil
	}
	if err := s.stable.SetUint64(floorKey, index); err != nil {
		return err
	}
	s.floor = index
	return nil
}

// readAllEntries reads every entry, and returns an error if one is unreadable or has the wrong
// index. Damage is thus found before this witness votes, and not when it is the leader and a
// follower needs the entry.
func readAllEntries(store raft.LogStore) error {
	first, err := store.FirstIndex()
	if err != nil {
		return err
	}
	last, err := store.LastIndex()
	if err != nil {
		return err
	}
	// An empty log reports 0 for both indexes.
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		if err := store.GetLog(i, &l); err != nil {
			return fmt.Errorf("cannot read entry %d (the log has entries %d to %d): %w", i, first, last, err)
		}
		if l.Index != i {
			return fmt.Errorf("entry %d has the wrong index %d", i, l.Index)
		}
	}
	return nil
}

// StableStore returns the store for the Raft term and vote.
func (s *Store) StableStore() raft.StableStore { return s.stable }

// IsMonotonic implements raft.MonotonicLogStore. It returns true because the log cannot have gaps.
// Otherwise Raft would leave a gap after installing a snapshot from the leader.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) { return s.wal.FirstIndex() }

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) { return s.wal.LastIndex() }

// GetLog implements raft.LogStore. It verifies the checksum of the entry.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	// raft-wal still returns deleted entries from its last segment, so check the first index here.
	if first, err := s.wal.FirstIndex(); err != nil {
		return err
	} else if index < first {
		return raft.ErrLogNotFound
	}
	var record raft.Log
	err := s.wal.GetLog(index, &record)
	if errors.Is(err, wal.ErrNotFound) {
		return raft.ErrLogNotFound
	}
	if err != nil {
		return err
	}
	return decodeRecord(&record, l)
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The entries are on disk when it returns nil. It returns
// [ErrSegmentCreate] if the next segment could not be created.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.truncateErr != nil {
		return s.truncateErr
	}
	records := make([]*raft.Log, len(logs))
	for i, l := range logs {
		var err error
		// All records of a batch carry the same synced index, which is that of the previous write.
		// A crash may tear this batch anywhere, and a surviving record must not make the
		// unacknowledged rest of the batch look like lost data.
		if records[i], err = encodeRecord(l, s.synced); err != nil {
			return err
		}
	}
	err := s.wal.StoreLogs(records)
	// An earlier attempt to create a segment may have left its file behind.
	if errors.Is(err, wal.ErrSealed) || errors.Is(err, os.ErrExist) {
		return ErrSegmentCreate
	}
	// raft-wal has synced the entries if it succeeded. After an error, the next write carries the
	// old synced index again.
	if err == nil {
		s.synced = logs[len(logs)-1].Index
	}
	return err
}

// DeleteRange implements raft.LogStore.
//
// Raft deletes a prefix after taking a snapshot, a suffix that conflicts with a new leader's log,
// or all entries when it receives a snapshot. It never deletes from the middle. If the end of the log
// cannot be deleted, the error is [ErrSegmentCreate].
func (s *Store) DeleteRange(first, last uint64) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.truncateErr != nil {
		return s.truncateErr
	}
	logFirst, err := s.wal.FirstIndex()
	if err != nil {
		return err
	}
	logLast, err := s.wal.LastIndex()
	if err != nil {
		return err
	}
	if last >= logLast { // The end of the log is deleted.
		newLast := uint64(0)
		if first > logFirst {
			newLast = min(first-1, logLast)
		}
		// Lower the floor first. A crash between the two steps then leaves a floor that is too low,
		// which is harmless. In the other order, a crash would cause a valid log to be rejected.
		if err := s.setFloor(min(s.floor, newLast)); err != nil {
			return err
		}
		s.synced = min(s.synced, newLast)
	}
	if err := s.wal.DeleteRange(first, last); err != nil {
		if last >= logLast {
			s.truncateErr = fmt.Errorf("%w. Cause: %w", ErrSegmentCreate, err)
			return s.truncateErr
		}
		return err
	}
	if logFirst < first && first <= logLast {
		_ = trimSealedSegment(s.dir, first-1) // A failure only wastes space until the next compaction.
	}
	return nil
}

// Close raises the floor (see floorKey) to the last index, closes the log, and unlocks the data
// directory.
func (s *Store) Close() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	var err error
	// After a clean shutdown no write is torn, so the next Open can require the last entry.
	if last, e := s.wal.LastIndex(); e == nil && last > s.floor && s.truncateErr == nil {
		err = s.setFloor(last)
	}
	err = errors.Join(err, s.wal.Close(), s.stable.Close())
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}
