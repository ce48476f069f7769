package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness/consensus/raftlog"
)

// stores holds the Raft log, the stable store (term and vote) and the snapshots of a node.
//
// The log and the stable store are wrapped. The wrappers are the only place where the node sees an
// entry or a vote before Raft acknowledges it, and can time or reject the write.
type stores struct {
	log    *watchedLog
	stable raft.StableStore
	snaps  raft.SnapshotStore
	closer io.Closer // closer is nil if the options supplied both the log and the stable store.
	gate   *voteGate
}

func (s *stores) close() error {
	if s.closer == nil {
		return nil
	}
	return s.closer.Close()
}

// openStores opens the stores that the options do not supply in the data directory, and wraps the
// log and the stable store. Package raftlog checks the log for damage when it opens it.
func openStores(o *Options) (*stores, error) {
	s := &stores{stable: o.StableStore, snaps: o.Snapshots}
	logs := o.LogStore
	if logs == nil || s.stable == nil {
		disk, err := raftlog.Open(o.DataDir, newHCLogger(o.Log))
		if err != nil {
			return nil, err
		}
		s.closer = disk
		if logs == nil {
			logs = disk
		}
		if s.stable == nil {
			s.stable = disk.StableStore()
		}
	}
	s.log = &watchedLog{LogStore: logs, checkGeneration: func() error { return nil }}
	if err := s.log.loadCommitIndex(); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot read the end of the Raft log. Check the disk. "+
			"If the log is damaged, see docs/guides/replace-witness.md. Cause: %w", err), s.close())
	}
	s.gate = &voteGate{ownLogEnd: s.logEndBestEffort}
	s.stable = watchedStable{StableStore: s.stable, log: s.log, gate: s.gate}
	if s.snaps == nil {
		// Two snapshots are kept, because Raft falls back to the older one if the newer one cannot
		// be restored.
		snaps, err := raft.NewFileSnapshotStoreWithLogger(o.DataDir, 2, newHCLogger(o.Log))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("cannot use the snapshot directory in %s: %w", o.DataDir, err),
				s.close())
		}
		s.snaps = snaps
	}
	return s, nil
}

// writeTimer measures disk writes, so that slow and stalled ones can be detected.
type writeTimer struct {
	mu      sync.Mutex
	started map[uint64]time.Time
	next    uint64
	// longest is the duration of the slowest write that has completed since the last takeSlowest.
	longest time.Duration
}

// startWrite registers the start of a write. The caller must call end when the write has completed.
func (w *writeTimer) startWrite() (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.started == nil {
		w.started = map[uint64]time.Time{}
	}
	w.next++
	id := w.next
	w.started[id] = time.Now()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.longest = max(w.longest, time.Since(w.started[id]))
		delete(w.started, id)
	}
}

// takeSlowest returns the duration of the slowest write that has completed since the last call. It
// is the basis of the warning about a slow disk.
func (w *writeTimer) takeSlowest() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := w.longest
	w.longest = 0
	return took
}

// oldestPendingAge returns the age of the oldest write in progress, or 0 if there is none. The disk
// monitor and the health check use it to detect a write that hangs.
func (w *writeTimer) oldestPendingAge() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var oldest time.Duration
	for _, t := range w.started {
		oldest = max(oldest, time.Since(t))
	}
	return oldest
}

// watchedLog wraps the Raft log store. It times writes, records their errors, and rejects writes
// that would be unsafe after a rollback.
type watchedLog struct {
	raft.LogStore
	timer   writeTimer
	written atomic.Uint64 // written counts the entries that were passed to StoreLogs.
	// stuck holds the error once no write can succeed. The disk monitor then stops the node.
	stuck atomic.Pointer[error]
	// disconnect cuts this node off from the other witnesses. It may be nil.
	disconnect func()

	readOnly atomic.Bool // readOnly is set once the file system has become read-only.

	// commitIndex is an index up to which the log is known to be committed.
	commitIndex atomic.Uint64
	// onCommittedTruncation is called instead of deleting committed entries that a leader wants
	// removed.
	onCommittedTruncation func(first, last uint64) error
	// checkGeneration is called before entries or a vote are stored. It fails if the virtual
	// machine was restored while it was running.
	checkGeneration func() error

	skipped atomic.Pointer[[]position] // skipped lists the entries that GetLog replaces.

	failed atomic.Pointer[error] // failed is the error of the last write of entries, or nil if it succeeded.
}

// IsMonotonic implements raft.MonotonicLogStore.
//
// The embedded interface would hide this method of the wrapped store. Without it, Raft leaves a gap
// in the log after it installs a snapshot, and raft-wal rejects all further writes.
func (l *watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (l *watchedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. It stores the commit index with the entries, times the write,
// and records a failure for the health checks.
func (l *watchedLog) StoreLogs(es []*raft.Log) error {
	// Raft acknowledges what it has stored, and a machine that was restored while it was running
	// must not acknowledge anything.
	if err := l.checkGeneration(); err != nil {
		return err
	}
	defer l.timer.startWrite()()
	l.written.Add(uint64(len(es)))
	err := l.detectStuck(l.detectReadOnly(l.LogStore.StoreLogs(l.withCommitIndex(es))))
	l.failed.Store(nil)
	if err != nil {
		l.failed.Store(&err)
	}
	return err
}

// DeleteRange implements raft.LogStore. It refuses to cut committed entries off the end of the log.
func (l *watchedLog) DeleteRange(first, last uint64) error {
	// Raft never removes a committed entry (Raft thesis 3.6). A leader that asks for that has lost
	// entries in a rollback. See rollback_lost.go.
	if end := l.lastCommittedInTruncation(first, last); end > 0 && l.onCommittedTruncation != nil {
		return l.onCommittedTruncation(first, end)
	}
	defer l.timer.startWrite()()
	err := l.detectStuck(l.detectReadOnly(l.LogStore.DeleteRange(first, last)))
	if errors.Is(err, raftlog.ErrSegmentCreate) && l.disconnect != nil {
		// Raft can still read entries that the next start will not find. It must not confirm them
		// to a later leader.
		l.disconnect()
	}
	return err
}

// detectStuck records if err shows that the log must be opened again. It returns err.
func (l *watchedLog) detectStuck(err error) error {
	if errors.Is(err, raftlog.ErrSegmentCreate) {
		l.stuck.Store(&err)
	}
	return err
}

// watchedStable wraps Raft's stable store. It times the writes of the term and the vote, and
// rejects votes that would be unsafe after a rollback.
type watchedStable struct {
	raft.StableStore
	log  *watchedLog
	gate *voteGate
}

// Set implements raft.StableStore. It rejects a vote if the virtual machine was restored, or if the
// vote gate forbids the candidate. The gate is active after a rollback of this witness, and forbids
// candidates whose log may lack entries that the witness has forgotten.
//
// Raft writes a vote in two steps, first the term and then the candidate, and grants it only if
// both succeed. Set stores them in the opposite order. A crash in between then leaves the candidate
// with an earlier term, which is harmless, because Raft rejects all requests of earlier terms.
func (s watchedStable) Set(k, v []byte) error {
	defer s.log.timer.startWrite()()
	if !bytes.Equal(k, stableVoteFor) {
		return s.log.detectReadOnly(s.StableStore.Set(k, v))
	}
	if err := s.log.checkGeneration(); err != nil {
		return err
	}
	term, err := s.gate.checkVote(v)
	if err != nil {
		return err
	}
	if err := s.log.detectReadOnly(s.StableStore.Set(k, v)); err != nil || term == nil {
		return err
	}
	return s.log.detectReadOnly(s.StableStore.SetUint64(stableVoteTerm, *term))
}

// SetUint64 implements raft.StableStore. It defers the term of a vote (see Set). On a read-only
// disk, it hides a failed write of the current term, at which Raft would panic. That is safe,
// because such a disk cannot store a vote or an entry either.
func (s watchedStable) SetUint64(k []byte, v uint64) error {
	if bytes.Equal(k, stableVoteTerm) {
		s.gate.deferVoteTerm(v) // Set stores the term after the candidate, if the vote is allowed.
		return nil
	}
	defer s.log.timer.startWrite()()
	err := s.log.detectReadOnly(s.StableStore.SetUint64(k, v))
	if err != nil && s.log.toleratesLostWrite(k) {
		return nil
	}
	return err
}

// smallEntryCache keeps large entries out of Raft's log cache, which limits the number of entries
// and not their size. The 512 cached entries could otherwise take 4 GiB.
type smallEntryCache struct {
	*raft.LogCache
	disk raft.LogStore
}

// StoreLogs implements raft.LogStore. It bypasses the cache if any entry is larger than 8 KiB. That
// leaves nothing stale in the cache, because entries are only replaced after DeleteRange, which
// empties it.
func (c smallEntryCache) StoreLogs(logs []*raft.Log) error {
	if slices.ContainsFunc(logs, func(l *raft.Log) bool { return len(l.Data) > 8<<10 }) {
		return c.disk.StoreLogs(logs)
	}
	return c.LogCache.StoreLogs(logs)
}
