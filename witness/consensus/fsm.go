package consensus

import (
	"bufio"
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

// published is one state together with the signal that a newer one exists.
//
// Both are swapped in one step, so that a reader who takes the channel and then the state
// cannot miss a change between them.
type published struct {
	state   *witness.State
	changed chan struct{} // closed when the next state is published
	news    chan struct{} // see Node.SignificantChange
}

// batch is what one round of applying caused, for the event goroutine.
type batch struct {
	index  uint64
	events []entry.Event
	late   bool // see Node.OnEvents
}

// fsm is the state machine as hashicorp/raft drives it: from one goroutine,
// except for State and Changed.
type fsm struct {
	cur     atomic.Pointer[published]
	emit    func(batch) // must not block
	late    func(*raft.Log, entry.Stamp) bool
	heard   func(*witness.State)         // gets each state before anybody else can see it
	observe func(time.Duration)          // time to apply one batch
	urgent  func(index uint64)           // followers should not have to wait for the next entry to learn of this one
	crash   func(l *raft.Log, cause any) // stops the process at an entry that cannot be applied
	last    time.Time                    // of the batch before

	publishing   sync.Mutex
	fingerprints fingerprints
}

var _ raft.BatchingFSM = (*fsm)(nil)

// newFSM returns one that tells nobody, as is needed to read a log offline. Open
// connects it to the node.
func newFSM() *fsm {
	m := &fsm{
		urgent:  func(uint64) {},
		emit:    func(batch) {},
		late:    func(*raft.Log, entry.Stamp) bool { return false },
		heard:   func(*witness.State) {},
		observe: func(time.Duration) {},
		crash: func(l *raft.Log, cause any) {
			panic(fmt.Sprintf("cannot apply Raft log entry %d (term %d): %v", l.Index, l.Term, cause))
		},
	}
	m.cur.Store(&published{state: witness.New(), news: make(chan struct{}), changed: make(chan struct{})})
	return m
}

func (m *fsm) publish(s *witness.State, news bool) {
	m.publishing.Lock()
	defer m.publishing.Unlock()
	m.publishLocked(s, news)
}

// wake signals news to all readers without changing the state.
func (m *fsm) wake() {
	m.publishing.Lock()
	defer m.publishing.Unlock()
	m.publishLocked(m.cur.Load().state, true)
}

func (m *fsm) publishLocked(s *witness.State, news bool) {
	old := m.cur.Load()
	next := &published{state: s, changed: make(chan struct{}), news: old.news}
	if news {
		next.news = make(chan struct{})
		defer close(old.news)
	}
	m.cur.Store(next)
	close(old.changed)
}

// quietTime without an entry lets nobody expect the next one soon.
const quietTime = 20 * time.Millisecond

// routine commands are the daily traffic of etcd clients. They alone do not wake those who
// wait for [Node.SignificantChange], or the leader's loop would run for every write.
func routine(cmd entry.Command) bool {
	switch cmd.(type) {
	case cluster.Txn, cluster.LeaseGrant, cluster.LeaseCheckpoint, lease.PositionBatch:
		return true
	}
	return false
}

// Apply implements raft.FSM.
func (m *fsm) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries in order and publishes the last state.
// An entry that cannot be decoded stops the process: skipping it would make
// this witness disagree with the others without anybody noticing.
func (m *fsm) ApplyBatch(logs []*raft.Log) []any {
	start := time.Now()
	s := m.cur.Load().state
	out := make([]any, len(logs))
	var batches []batch
	news := false
	var applying *raft.Log
	defer func() {
		if applying != nil {
			m.crash(applying, recover())
		}
	}()
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue // changes of membership are raft's own
		}
		applying = l
		cmd, stamp, err := witness.DecodeCommand(l.Data)
		if err != nil {
			panic(err)
		}
		next, res, events := s.Apply(entry.Entry{Index: l.Index, Term: l.Term, Stamp: stamp, Cmd: cmd})
		applying = nil
		m.fingerprints.record(s, next)
		news = news || !routine(cmd) || len(events) > 0 || next.DNSIndex != s.DNSIndex
		s, out[i] = next, res
		if len(events) > 0 {
			batches = append(batches, batch{index: l.Index, events: events, late: m.late(l, stamp)})
		}
	}
	m.heard(s)
	m.publish(s, news)
	// Under a stream of writes the next AppendEntries carries the commit index anyway, and
	// a message of its own would only compete with it.
	if news || start.Sub(m.last) > quietTime {
		m.urgent(s.Index)
	}
	m.last = start
	for _, b := range batches {
		m.emit(b)
	}
	m.observe(time.Since(start))
	return out
}

// snapshotHeader is the first line of a snapshot.
//
// The rest is witness.State.Marshal, byte for byte. Both are stored forms.
type snapshotHeader struct {
	Format int    `json:"format"`
	Index  uint64 `json:"index"`
	Hash   string `json:"hash"` // witness.State.Hash of what follows
}

const snapshotFormat = 1

// Snapshot implements raft.FSM: states are immutable, so the pointer is enough.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{m.cur.Load().state}, nil
}

type snapshot struct{ state *witness.State }

// Persist writes the header line and the state.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := panics.Try(func() error { return s.write(sink) }); err != nil {
		_ = sink.Cancel() // the first error is the one that explains
		return fmt.Errorf("cannot write the Raft snapshot: %w", err)
	}
	return sink.Close()
}

// write encodes the state once and hashes those very bytes; State.Hash would encode it
// again. It runs on a goroutine of Raft beside the state machine, which goes on applying.
func (s snapshot) write(w io.Writer) error {
	body, err := s.state.Marshal()
	if err != nil {
		return err
	}
	head, err := json.Marshal(snapshotHeader{Format: snapshotFormat, Index: s.state.Index, Hash: witness.HashSnapshot(body)})
	if err != nil {
		return err
	}
	if _, err := w.Write(append(head, '\n')); err != nil {
		return err
	}
	_, err = w.Write(body)
	return err
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}

// Restore replaces the state by a snapshot and publishes it. It refuses one
// whose content does not have the hash that its writer recorded.
func (m *fsm) Restore(rc io.ReadCloser) error {
	s, err := readSnapshot(rc)
	if err != nil {
		return err
	}
	m.fingerprints.reset(s)
	m.publish(s, true)
	return nil
}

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
		return nil, fmt.Errorf("the Raft snapshot has format %d, but this version reads only format %d. Upgrade this witness", head.Format, snapshotFormat)
	}
	body, err := io.ReadAll(br)
	if err != nil {
		return nil, fmt.Errorf("cannot read the Raft snapshot: %w", err)
	}
	s, err := witness.Unmarshal(body)
	if err != nil {
		return nil, fmt.Errorf("the Raft snapshot is unusable: %w", err)
	}
	// The state is encoded again on purpose. A hash of the body would find damage, but not
	// a field that this version does not know and has dropped in silence.
	if got := s.Hash(); got != head.Hash {
		return nil, fmt.Errorf("the Raft snapshot at entry %d is damaged or was written by an incompatible version. "+
			"The hash of its content is %s, but its header expects %s", head.Index, got, head.Hash)
	}
	return s, nil
}
