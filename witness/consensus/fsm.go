package consensus

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// publishedState is one state, together with the channels that signal a newer one.
//
// The state and the channels are swapped in one step, so a reader that takes a channel and then the
// state cannot miss a change in between.
type publishedState struct {
	state       *witness.State
	changed     chan struct{} // changed is closed when the next state is published.
	significant chan struct{} // See Node.SignificantChange.
}

// eventBatch holds the events of one applied entry, for delivery by the event queue.
type eventBatch struct {
	index  uint64
	events []entry.Event
	late   bool // See Node.OnEvents.
}

// fsm adapts the state machine to hashicorp/raft, which calls it from a single goroutine. Other
// goroutines read the published state in current.
type fsm struct {
	current         atomic.Pointer[publishedState]
	emit            func(eventBatch) // emit receives the events of an entry. It must not block.
	isLate          func(*raft.Log, entry.Stamp) bool
	beforePublish   func(*witness.State) // beforePublish receives each state before any reader can see it.
	observeDuration func(time.Duration)  // observeDuration receives the time that applying one batch took.
	// announceCommit tells followers of a commit, so that they need not wait for the next entry.
	announceCommit func(index uint64)
	// announceSoon is like announceCommit, but first waits briefly for the next entry.
	announceSoon func()
	// crash stops the process at an entry that cannot be applied.
	crash       func(l *raft.Log, cause any)
	lastBatchAt time.Time // lastBatchAt is when the previous batch began.

	publishing   sync.Mutex
	fingerprints fingerprints
}

var _ raft.BatchingFSM = (*fsm)(nil)

// newFSM returns an fsm with an empty state and no listeners, which is enough to read a log
// offline. Open connects the hooks to the node.
func newFSM() *fsm {
	m := &fsm{
		announceCommit:  func(uint64) {},
		announceSoon:    func() {},
		emit:            func(eventBatch) {},
		isLate:          func(*raft.Log, entry.Stamp) bool { return false },
		beforePublish:   func(*witness.State) {},
		observeDuration: func(time.Duration) {},
		crash: func(l *raft.Log, cause any) {
			panic(fmt.Sprintf("cannot apply Raft log entry %d (term %d). Cause: %v", l.Index, l.Term, cause))
		},
	}
	initial := &publishedState{state: witness.New(), significant: make(chan struct{}), changed: make(chan struct{})}
	m.current.Store(initial)
	return m
}

// publishState makes s the current state, and wakes the readers that wait for a change.
func (m *fsm) publishState(s *witness.State, significant bool) {
	m.publishing.Lock()
	defer m.publishing.Unlock()
	m.publishLocked(s, significant)
}

// wakeReaders signals a significant change to all readers, without changing the state.
func (m *fsm) wakeReaders() {
	m.publishing.Lock()
	defer m.publishing.Unlock()
	m.publishLocked(m.current.Load().state, true)
}

// publishLocked makes s the current state and closes the changed channel of the previous one. It
// closes the significant channel only for a significant change, and otherwise carries it over. The
// caller must hold m.publishing.
func (m *fsm) publishLocked(s *witness.State, significant bool) {
	old := m.current.Load()
	next := &publishedState{state: s, changed: make(chan struct{}), significant: old.significant}
	if significant {
		next.significant = make(chan struct{})
		defer close(old.significant)
	}
	m.current.Store(next)
	close(old.changed)
}

// idleThreshold is the time without an entry after which no further entry is expected soon.
const idleThreshold = 20 * time.Millisecond

// isRoutineCommand reports whether cmd is ordinary client traffic, such as an etcd write. Such a
// command alone does not trigger [Node.SignificantChange], or the leader loop would run for every
// write.
func isRoutineCommand(cmd entry.Command) bool {
	switch cmd.(type) {
	case cluster.Txn, cluster.LeaseGrant, cluster.LeaseCheckpoint, lease.PositionBatch:
		return true
	}
	return false
}

// Apply implements raft.FSM.
func (m *fsm) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It applies committed entries in order, publishes the
// resulting state, and returns one result for each entry.
//
// An entry that cannot be decoded or applied stops the process. Skipping it would silently make
// this witness diverge from the others.
func (m *fsm) ApplyBatch(logs []*raft.Log) []any {
	start := time.Now()
	state := m.current.Load().state
	out := make([]any, len(logs))
	var batches []eventBatch
	significant := false
	var applying *raft.Log
	defer func() {
		if applying != nil {
			m.crash(applying, recover())
		}
	}()
	for i, logEntry := range logs {
		if logEntry.Type != raft.LogCommand {
			continue // Raft handles membership changes itself.
		}
		applying = logEntry
		cmd, stamp, err := witness.DecodeCommand(logEntry.Data)
		if err != nil {
			panic(err)
		}
		next, res, events := state.Apply(entry.Entry{
			Index: logEntry.Index,
			Term:  logEntry.Term,
			Stamp: stamp,
			Cmd:   cmd,
		})
		applying = nil
		m.fingerprints.recordDigest(state, next)
		hasVisibleEffect := len(events) > 0 || next.DNSIndex != state.DNSIndex ||
			next.Routing.Version != state.Routing.Version
		significant = significant || !isRoutineCommand(cmd) || hasVisibleEffect
		state, out[i] = next, res
		if len(events) > 0 {
			batches = append(batches, eventBatch{
				index:  logEntry.Index,
				events: events,
				late:   m.isLate(logEntry, stamp),
			})
		}
	}
	m.beforePublish(state)
	m.publishState(state, significant)
	// Under a stream of writes, the next AppendEntries request carries the commit index anyway, and
	// a separate notification would only compete with it.
	if significant || start.Sub(m.lastBatchAt) > idleThreshold {
		m.announceCommit(state.Index)
	} else {
		m.announceSoon()
	}
	m.lastBatchAt = start
	for _, b := range batches {
		m.emit(b)
	}
	m.observeDuration(time.Since(start))
	return out
}

// snapshotHeader is the first line of a snapshot.
//
// The second line is the output of [witness.State.Marshal], and the third is [witness.State.Hash].
// The hash comes last, so that the encoded state is never held in memory. All three lines are
// stored formats.
type snapshotHeader struct {
	Format int    `json:"format"`
	Index  uint64 `json:"index"`
}

const snapshotFormat = 2

// Snapshot implements raft.FSM. States are immutable, so it only needs to keep the pointer.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{m.current.Load().state}, nil
}

type snapshot struct{ state *witness.State }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := panics.Try(func() error { return s.write(sink) }); err != nil {
		_ = sink.Cancel() // The write error is the one to report.
		return fmt.Errorf("cannot write the Raft snapshot: %w", err)
	}
	return sink.Close()
}

// write writes the three lines of a snapshot to w. It runs on a goroutine of Raft, while the state
// machine continues to apply entries.
func (s snapshot) write(w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	if err := json.NewEncoder(out).Encode(snapshotHeader{Format: snapshotFormat, Index: s.state.Index}); err != nil {
		return err
	}
	hash, err := s.state.WriteAndHash(out)
	if err != nil {
		return err
	}
	if _, err := out.WriteString("\n" + hash); err != nil {
		return err
	}
	return out.Flush()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}

// Restore implements raft.FSM. It replaces the state with a snapshot and publishes it. It rejects a
// snapshot whose content does not have the hash that its writer recorded.
func (m *fsm) Restore(rc io.ReadCloser) error {
	s, err := readSnapshot(rc)
	if err != nil {
		return err
	}
	m.fingerprints.reset(s)
	m.publishState(s, true)
	return nil
}

// readSnapshot decodes a snapshot, and verifies its format and its hash.
func readSnapshot(r io.Reader) (*witness.State, error) {
	br := bufio.NewReader(r)
	line, err := br.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("cannot read the Raft snapshot header: %w", err)
	}
	var head snapshotHeader
	if err := json.Unmarshal(line, &head); err != nil {
		return nil, fmt.Errorf("cannot read the Raft snapshot header: %w", err)
	}
	if head.Format != snapshotFormat {
		return nil, fmt.Errorf("the Raft snapshot has format %d, but this version reads only format %d. "+
			"Upgrade this witness", head.Format, snapshotFormat)
	}
	body, err := io.ReadAll(br)
	if err != nil {
		return nil, fmt.Errorf("cannot read the Raft snapshot: %w", err)
	}
	body, hash, _ := bytes.Cut(body, []byte("\n"))
	state, err := witness.Unmarshal(body)
	if err != nil {
		return nil, err
	}
	// The state is deliberately encoded again. A hash of the body would detect damage, but not a
	// field that this version does not know and has silently dropped.
	if got := state.Hash(); got != string(hash) {
		return nil, fmt.Errorf("the Raft snapshot at entry %d is damaged or was written by an incompatible version. "+
			"The hash of its content is %s, but the recorded hash is %.64q", head.Index, got, hash)
	}
	return state, nil
}
