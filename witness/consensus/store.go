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

// stores is what a node keeps on disk.
//
// Log and stable store are wrapped. The wrappers are the only place where the node sees
// what Raft is about to promise, and can time it or refuse it.
type stores struct {
	log    *watchedLog
	stable raft.StableStore
	snaps  raft.SnapshotStore
	closer io.Closer // nil if both stores were handed in
	gate   *voteGate
}

func (s *stores) close() error {
	if s.closer == nil {
		return nil
	}
	return s.closer.Close()
}

// openStores opens and checks the log; see package raftlog.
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
	if err := s.log.loadConfirmed(); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot read the end of the Raft log: %w", err), s.close())
	}
	s.gate = &voteGate{own: s.end}
	s.stable = watchedStable{StableStore: s.stable, log: s.log, gate: s.gate}
	if s.snaps == nil {
		// Two are kept: Raft falls back on the older if the newer does not restore.
		snaps, err := raft.NewFileSnapshotStoreWithLogger(o.DataDir, 2, newHCLogger(o.Log))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("cannot use the snapshot directory in %s: %w", o.DataDir, err), s.close())
		}
		s.snaps = snaps
	}
	return s, nil
}

// writeTimer knows how long the oldest write that is under way has taken.
type writeTimer struct {
	mu      sync.Mutex
	started map[uint64]time.Time
	next    uint64
	longest time.Duration // of the writes that ended since it was asked for
}

func (w *writeTimer) begin() (end func()) {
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

// slowest returns how long the slowest write took that ended since the last call.
func (w *writeTimer) slowest() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := w.longest
	w.longest = 0
	return took
}

// age returns how long the oldest write under way has taken; 0 if there is none.
func (w *writeTimer) age() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var oldest time.Duration
	for _, t := range w.started {
		oldest = max(oldest, time.Since(t))
	}
	return oldest
}

// watchedLog measures the writes of a log.
type watchedLog struct {
	raft.LogStore
	timer   writeTimer
	written atomic.Uint64 // entries
	stuck   atomic.Bool   // no write will ever succeed again

	readOnly atomic.Bool // the file system takes no writes

	confirmed       atomic.Uint64                  // an entry up to which the log is known to be confirmed
	lost            func(first, last uint64) error // is told of those that a leader wants removed
	checkGeneration func() error                   // is asked before each entry and each vote

	skipped atomic.Pointer[[]position] // entries that GetLog replaces

	failed atomic.Pointer[error] // of the last write of entries; nil = it succeeded
}

// IsMonotonic implements raft.MonotonicLogStore.
//
// An embedded interface hides it. Without it Raft leaves a gap behind an installed
// snapshot, which raft-wal refuses for ever.
func (l *watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (l *watchedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *watchedLog) StoreLogs(es []*raft.Log) error {
	// Storing is acknowledging: a machine that was put back while it ran must not do so.
	if err := l.checkGeneration(); err != nil {
		return err
	}
	defer l.timer.begin()()
	l.written.Add(uint64(len(es)))
	err := l.notice(l.LogStore.StoreLogs(l.marked(es)))
	if errors.Is(err, raftlog.ErrSegmentCreate) {
		l.stuck.Store(true)
	}
	if l.failed.Store(nil); err != nil {
		l.failed.Store(&err)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (l *watchedLog) DeleteRange(first, last uint64) error {
	// Raft never removes a committed entry (thesis 3.6). A leader that asks for it has
	// forgotten what it once had; see rollback_lost.go.
	if end := l.loses(first, last); end > 0 && l.lost != nil {
		return l.lost(first, end)
	}
	defer l.timer.begin()()
	return l.notice(l.LogStore.DeleteRange(first, last))
}

// watchedStable measures the writes of term and vote.
type watchedStable struct {
	raft.StableStore
	log  *watchedLog
	gate *voteGate
}

// Set implements raft.StableStore.
//
// Raft writes a vote in two steps, its term and then the candidate, and grants it only if
// both succeed. The gate holds the first back, so that a refusal of the second leaves no
// half of a vote.
func (s watchedStable) Set(k, v []byte) error {
	defer s.log.timer.begin()()
	if bytes.Equal(k, stableVoteFor) {
		if err := s.log.checkGeneration(); err != nil {
			return err
		}
		term, err := s.gate.end(v)
		if err == nil && term != nil {
			err = s.log.notice(s.StableStore.SetUint64(stableVoteTerm, *term))
		}
		if err != nil {
			return err
		}
	}
	return s.log.notice(s.StableStore.Set(k, v))
}

// SetUint64 implements raft.StableStore.
func (s watchedStable) SetUint64(k []byte, v uint64) error {
	if bytes.Equal(k, stableVoteTerm) && s.gate.begin(v) {
		return nil // it is stored with the candidate, if that gets the vote
	}
	defer s.log.timer.begin()()
	err := s.log.notice(s.StableStore.SetUint64(k, v))
	if err != nil && s.log.toleratesLostWrite(k) {
		return nil
	}
	return err
}

// smallEntries keeps large entries out of a cache that counts entries, not bytes.
//
// 512 entries of maxCommand would be 4 GiB.
type smallEntries struct {
	*raft.LogCache
	disk raft.LogStore
}

// StoreLogs leaves nothing stale in the cache: entries are only replaced after DeleteRange, which empties it.
func (c smallEntries) StoreLogs(logs []*raft.Log) error {
	if slices.ContainsFunc(logs, func(l *raft.Log) bool { return len(l.Data) > 8<<10 }) {
		return c.disk.StoreLogs(logs)
	}
	return c.LogCache.StoreLogs(logs)
}
