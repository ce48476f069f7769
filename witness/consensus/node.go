package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// Node is one witness of a cluster. Its methods may be called from any
// goroutine; before and after [Node.Run] they answer as without a leader.
type Node struct {
	opts      Options
	id        identity
	clusterID atomic.Uint64 // id of the cluster, as the data directory has it
	trial     atomic.Bool   // see Options
	opened    time.Time
	ran       atomic.Bool // Run or Close has been called

	// The log and what is made of it.
	stores *stores
	cache  raft.LogStore // stores.log with its newest entries in memory; Raft sees only this
	fsm    *fsm
	events *eventQueue
	slot   chan struct{} // held while an entry is stamped and queued
	guard  rollbackGuard

	service      serviceState
	disputed     atomic.Bool   // the state differs from that of a voter, and no majority confirms it
	peerDisputed atomic.Bool   // a peer has reported that about itself since the last hash
	crashedAt    atomic.Uint64 // index of the entry at which an earlier process crashed, or 0

	// The other witnesses.
	transport  *transport
	links      *links
	handlers   sync.Map // method → Handler
	commits    commitNotifier
	peers      *peerTable
	gossipKeys *memberlist.Keyring // nil if gossip is not encrypted
	trust      trustStore
	rtts       rttWindow
	detection  atomic.Pointer[func(host string) time.Duration] // see SetMeasuredDetection
	memberLock chan struct{}                                   // held while a witness is moved or removed

	// Time, for reports.
	elapsed elapsedClock
	gap     atomic.Pointer[ownGap] // the last long time without a majority

	raft       atomic.Pointer[raft.Raft]  // nil until the rollback check has passed
	raftEnded  chan struct{}              // closed when no goroutine of Raft runs any more
	lead       atomic.Pointer[leadership] // not nil from the election on, before it has taken office
	followed   atomic.Pointer[following]
	verified   atomic.Pointer[time.Time] // start of the last proof that it leads; not nil once it has taken office
	current    atomic.Pointer[time.Time] // when the state was last known to be the present one
	declares   func() bool               // logDeclares, once
	handedOver time.Time                 // when it last gave up a leadership that it could not exercise; of trackAttendance
	verifier   verifier
	renewer    renewer
	background tasks // goroutines that Run waits for before it closes the log
	health     liveness
	metrics    *metrics
}

// maxQueued bounds the entries that wait to be taken into the log. Raft writes
// those that wait together with one write, so there must be room for more than
// one. (Its BatchApplyCh would do the same, but a shutdown leaves what is in
// that buffer without an answer.) Stamps of entries that wait together may be
// out of order by their wait: Apply never lets the clock run back.
const maxQueued = 128

// Open checks the options, takes the data directory and the peer port, and
// starts nothing. It refuses a directory of another witness or cluster, a
// damaged log and a disk that takes no writes, and says what to do about it.
func Open(o Options) (*Node, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	id, err := claimDataDir(&o)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(o.DataDir, recoveryFile)); o.DataDir != "" && err == nil {
		return nil, fmt.Errorf("the recovery of data directory %s was interrupted. Run `witnessd recover` again", o.DataDir)
	}
	book, err := openPeerTable(o.DataDir)
	if err != nil {
		return nil, err
	}
	generation := o.generation() // before the disk is read, so that no restore falls in between
	m, err := openBootRecord(&o)
	if err != nil {
		return nil, err
	}
	st, err := openStores(&o)
	if err != nil {
		return nil, err
	}
	if err := m.mayFollow(st); err != nil {
		return nil, errors.Join(err, st.close())
	}
	// The floor outlives restarts: a witness that went back may be started again before it
	// has caught up.
	st.gate.set(m.VoteFloor)
	ln := o.Listener
	if ln == nil {
		if ln, err = net.Listen("tcp", o.Listen); err != nil {
			return nil, errors.Join(fmt.Errorf("cannot open the port for connections from the other witnesses. Check `peer.listen` in witnessd.yaml. Cause: %w", err), st.close())
		}
	}
	cache, err := raft.NewLogCache(512, st.log)
	if err != nil {
		return nil, errors.Join(err, st.close(), ln.Close())
	}
	last, err := cache.LastIndex()
	if err != nil {
		return nil, errors.Join(err, st.close(), ln.Close())
	}
	n := &Node{opts: o, id: id, stores: st, cache: smallEntries{cache, st.log}, peers: book, fsm: newFSM(), opened: time.Now(), slot: make(chan struct{}, maxQueued), raftEnded: make(chan struct{})}
	n.guard.record, n.guard.fatal = m, make(chan error, 1)
	n.guard.settled = m.Rollback != nil && m.Rollback.SavedEntriesFile != "" // its log is about to get shorter than the others saw it
	n.guard.generation, st.log.checkGeneration = generation, n.checkGeneration
	n.service.changed = make(chan struct{}, 1)
	n.service.serving, n.service.cancel = context.WithCancelCause(context.Background())
	n.fsm.crash = n.crashAt
	n.memberLock = make(chan struct{}, 1)
	n.clusterID.Store(id.ClusterID)
	n.trial.Store(o.VersionOnTrial)
	n.followed.Store(newFollowing())
	n.declares = sync.OnceValue(n.logDeclares)
	for method, h := range n.ownHandlers() {
		n.handlers.Store(method, h)
	}
	n.commits.n, n.commits.followers = n, map[raft.ServerID]*followerProgress{}
	n.fsm.urgent = func(index uint64) { n.commits.notify("", index) }
	n.transport = newTransport(ln, &o)
	n.transport.self = n.ownHandshake
	n.transport.meet = n.meetPeer
	n.transport.admit = n.admit
	n.transport.bind = n.checkBindings
	n.transport.trusts = n.checkTrusted
	n.transport.halted = n.haltReason
	n.transport.seen = n.peers.seen
	n.transport.named = n.nameAt
	n.transport.rpc = n.serveCalls
	n.links = &links{transport: n.transport, addr: n.addressOf, tasks: &n.background, peers: map[string]*peerLink{}}
	n.metrics = newMetrics(n)
	n.events = newEventQueue(n.metrics.dropped)
	n.fsm.emit, n.fsm.late = n.events.put, n.lateness(last)
	n.fsm.heard = func(s *witness.State) {
		st.log.confirm(s.Index)
		n.forgetCrash(s.Index)
		// Entries that were in the log at the start say nothing of how long the witness
		// was off.
		n.elapsed.hear(s.Elapsed(), time.Now(), s.Index > last)
	}
	st.log.lost = n.keepLost
	n.fsm.observe = func(d time.Duration) { n.metrics.apply.Observe(d.Seconds()) }
	if len(o.GossipKey) > 0 {
		if n.gossipKeys, err = memberlist.NewKeyring(nil, o.GossipKey); err != nil {
			return nil, errors.Join(fmt.Errorf("cannot use the key that encrypts gossip between the witnesses: %w", err), n.Close())
		}
	}
	if err := n.loadSafeguards(last); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if o.Registerer != nil {
		if err := o.Registerer.Register(n.metrics); err != nil {
			return nil, errors.Join(fmt.Errorf("cannot register metrics: %w", err), n.Close())
		}
	}
	return n, nil
}

// loadSafeguards applies what the data directory says about earlier processes, before any port is
// served. last is the index at the end of the log.
func (n *Node) loadSafeguards(last uint64) error {
	if err := n.trust.load(n.opts.DataDir); err != nil {
		return err
	}
	m := n.guard.record
	n.stores.log.skip(m.Skipped)
	if m.Crashed != nil {
		n.crashedAt.Store(m.Crashed.Entry.Index)
	}
	if version := n.opts.Meta[MetaVersion]; version != m.Version {
		m.Version = version
		m.VersionFrom = last
	}
	if m.DivergenceReason != "" {
		n.halt(health.ImpairedDiverged, m.DivergenceReason)
		return nil
	}
	_, err := n.checkMachine() // This also saves the version.
	return err
}

// Close releases what Open took, for a node that never ran. Run closes by itself.
func (n *Node) Close() error {
	if !n.ran.CompareAndSwap(false, true) {
		return nil
	}
	n.transport.close()
	return n.stores.close()
}

// ownHandshake is what this witness says of itself. After a restart the state is empty
// until a leader says what is committed, so the cluster id then comes from the disk.
func (n *Node) ownHandshake() handshake {
	starts, run, sure, bound := n.guard.self()
	return handshake{
		Version: protocolVersion, Cluster: n.opts.Cluster, ClusterID: cmp.Or(n.State().ClusterID, n.clusterID.Load()),
		From: n.opts.Name, DiskID: n.id.DiskID, StartCount: starts, ProcessID: run, RollbackResolved: sure, AdvertiseAddr: routable(n.transport.addr),
		Binding: bound,
	}
}

// rt returns the running raft, or nil.
func (n *Node) rt() *raft.Raft { return n.raft.Load() }

// State returns the state after the last applied entry. It is immutable.
func (n *Node) State() *witness.State { return n.fsm.cur.Load().state }

// Changed returns a channel that is closed when a state newer than the present
// one is published. Take the channel before the state, or a change between the
// two is missed.
func (n *Node) Changed() <-chan struct{} { return n.fsm.cur.Load().changed }

// waitApplied waits until the entry with this index is part of the state.
func (n *Node) waitApplied(ctx context.Context, index uint64) error {
	for {
		p := n.fsm.cur.Load()
		if p.state.Index >= index {
			return nil
		}
		select {
		case <-p.changed:
		case <-ctx.Done():
			return asNoQuorum(ctx.Err(), "this witness is behind the Raft leader, and did not catch up to Raft log entry %d in time. Try again", index)
		}
	}
}

// OnEvents sets the function that gets the events of every applied entry, in
// order, from one goroutine. Set it before Run. After a restart the entries
// since the last snapshot are applied, and reported, again: they are late, as are
// those that this witness has missed for more than some seconds.
// A function that is too slow loses the oldest events; they are counted.
func (n *Node) OnEvents(f func(index uint64, evs []entry.Event, late bool)) {
	n.events.handle = f
}

// asNoQuorum makes err a no-quorum error with a message, unless it already is
// an error for the edge.
func asNoQuorum(err error, format string, args ...any) error {
	var e *entry.Error
	if errors.As(err, &e) {
		return e
	}
	return &entry.Error{Code: entry.CodeNoQuorum, Msg: fmt.Sprintf(format, args...)}
}

// SignificantChange is Changed without the routine of clients: writes and leases that cause no event and change no DNS answer.
func (n *Node) SignificantChange() <-chan struct{} { return n.fsm.cur.Load().news }
