package consensus

import (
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

// Node is one witness of a cluster. Its methods may be called from any goroutine. Before and after
// [Node.Run], they behave as if there were no leader.
type Node struct {
	opts      Options
	id        identity
	clusterID atomic.Uint64 // clusterID is the cluster ID that is saved in the data directory.
	trial     atomic.Bool   // See Options.VersionOnTrial.
	opened    time.Time
	ran       atomic.Bool // ran is set once Run or Close has been called.

	// These fields hold the Raft log and the state that is derived from it.
	stores *stores
	// cache wraps stores.log, and keeps the newest entries in memory. Raft uses only this store.
	cache  raft.LogStore
	fsm    *fsm
	events *eventQueue
	// proposalSlots is a semaphore that is held while an entry is stamped and queued.
	proposalSlots chan struct{}
	guard         rollbackGuard

	service serviceState
	// disputed is set while the state differs from that of a voter, and no majority confirms it.
	disputed atomic.Bool
	// peerDisputed is set if a peer has reported a disputed state since the last hash.
	peerDisputed atomic.Bool
	// crashedAt is the index of the entry at which an earlier process crashed, or 0.
	crashedAt atomic.Uint64

	// These fields serve the communication with the other witnesses.
	transport  *transport
	rpcClient  *rpcClient
	handlers   sync.Map // handlers maps a method name to its Handler.
	commits    commitNotifier
	peers      *peerTable
	gossipKeys *memberlist.Keyring // gossipKeys is nil if gossip is not encrypted.
	trust      trustStore
	rtts       rttWindow
	detection  atomic.Pointer[func(host string) time.Duration] // See SetMeasuredDetection.
	// memberLock is held while a witness is moved or removed.
	memberLock chan struct{}

	// These fields measure time for reports.
	elapsed   elapsedClock
	quorumGap atomic.Pointer[localQuorumGap] // quorumGap is the last long period without a quorum.

	// raft is nil until the startup checks, such as the rollback check, have passed.
	raft       atomic.Pointer[raft.Raft]
	raftEnded  chan struct{} // raftEnded is closed when all goroutines of Raft have stopped.
	raftConfig raftConfig
	raftFields *raftFields  // raftFields may be read once runningRaft returns a node.
	stalls     stallHistory // stalls holds the recent periods in which this process got no CPU time.
	starvation starvationDetector
	// lastStarvedLeader is nil until this node has observed a starved Raft leader.
	lastStarvedLeader atomic.Pointer[starvedLeader]
	shortestTTL       atomic.Pointer[cachedTTL]
	// leadership is set from the election on, so it may not be active yet.
	leadership   atomic.Pointer[leadership]
	leaderBelief atomic.Pointer[leaderBelief]
	// verifiedAt is the start of the last successful leadership verification. It is never nil once
	// a leadership has become active.
	verifiedAt atomic.Pointer[time.Time]
	// freshAt is when the local state was last known to be current.
	freshAt           atomic.Pointer[time.Time]
	mayHavePrincipals func() bool // mayHavePrincipals returns the cached result of logMayDefinePrincipal.
	// handedOverAt is when handOverIfImpaired last transferred the leadership. Only the goroutine
	// of trackReachability uses it.
	handedOverAt time.Time
	placement    placement // Only the goroutine of trackReachability uses placement.
	// requestedTerm is the latest Raft term whose leader was chosen by a requested transfer.
	requestedTerm atomic.Uint64
	verifier      verifier
	renewer       renewalBatcher
	// background holds the goroutines that Run waits for before it closes the log.
	background taskGroup
	health     liveness
	metrics    *metrics
}

// maxQueued limits the number of entries that wait to be appended to the log. Raft stores all
// waiting entries with one write, so more than one must be able to wait. Raft's BatchApplyCh option
// would do the same, but a shutdown leaves the entries in its buffer without a response.
//
// The timestamps of entries that wait together may be out of order by the length of their wait.
// That is harmless, because Apply never lets the clock run backwards.
const maxQueued = 128

// Open validates the options, opens the data directory and listens on the peer port. The node does
// no work until [Node.Run] is called. Open rejects a directory of another witness or cluster, a
// damaged log and a disk that is not writable, with an error that says what to do.
func Open(o Options) (*Node, error) {
	if err := o.setDefaultsAndValidate(); err != nil {
		return nil, err
	}
	id, err := claimDataDir(&o)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(o.DataDir, recoveryFile)); o.DataDir != "" && err == nil {
		return nil, fmt.Errorf("the recovery of data directory %s was interrupted. Run `witnessd recover` again",
			o.DataDir)
	}
	peers, err := openPeerTable(o.DataDir)
	if err != nil {
		return nil, err
	}
	// The VM generation ID is read before the disk, so that a snapshot restore in between is
	// detected.
	generation := o.readVMGeneration()
	record, err := openBootRecord(&o)
	if err != nil {
		return nil, err
	}
	st, err := openStores(&o)
	if err != nil {
		return nil, err
	}
	if err := record.restoreCommitIndex(st); err != nil {
		return nil, errors.Join(err, st.close())
	}
	// The vote floor is the log position that a candidate must have reached to get this witness's
	// vote. It is kept across restarts, because a witness that was rolled back may be restarted
	// before it has caught up.
	st.gate.setFloor(record.VoteFloor)
	ln := o.Listener
	if ln == nil {
		if ln, err = net.Listen("tcp", o.Listen); err != nil {
			return nil, errors.Join(fmt.Errorf("cannot open the port for connections from the other witnesses. "+
				"Check `peer.listen` in witnessd.yaml. Cause: %w", err), st.close())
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
	n := &Node{
		opts:          o,
		id:            id,
		stores:        st,
		cache:         smallEntryCache{cache, st.log},
		peers:         peers,
		fsm:           newFSM(),
		opened:        time.Now(),
		proposalSlots: make(chan struct{}, maxQueued),
		raftEnded:     make(chan struct{}),
	}
	n.guard.record = record
	n.guard.fatal = make(chan error, 1)
	// If this witness has saved entries that the others lost, its log is about to become shorter
	// than they last saw it. That must not be mistaken for a rollback of this witness.
	n.guard.resolved = record.Rollback != nil && record.Rollback.SavedEntriesFile != ""
	n.guard.generation = generation
	st.log.checkGeneration = n.checkGeneration
	n.service.changed = make(chan struct{}, 1)
	n.service.serving, n.service.cancel = context.WithCancelCause(context.Background())
	n.memberLock = make(chan struct{}, 1)
	n.clusterID.Store(id.ClusterID)
	n.trial.Store(o.VersionOnTrial)
	n.leaderBelief.Store(newLeaderBelief())
	n.mayHavePrincipals = sync.OnceValue(n.logMayDefinePrincipal)
	n.setUpPeerCommunication(ln)
	n.metrics = newMetrics(n)
	n.events = newEventQueue(n.metrics.dropped)
	n.setUpStateMachineHooks(last)
	st.log.onCommittedTruncation = n.saveLostEntries
	st.log.disconnect = func() { n.transport.setIsolated(true) }
	if len(o.GossipKey) > 0 {
		if n.gossipKeys, err = memberlist.NewKeyring(nil, o.GossipKey); err != nil {
			return nil, errors.Join(
				fmt.Errorf("cannot use the key that encrypts gossip between the witnesses: %w", err), n.Close(),
			)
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

// setUpPeerCommunication registers the handlers of this package's internal calls, and creates the
// transport on ln with the node's handshake checks. It does not accept connections yet.
func (n *Node) setUpPeerCommunication(ln net.Listener) {
	for method, h := range n.ownHandlers() {
		n.handlers.Store(method, h)
	}
	n.commits.node = n
	n.commits.followers = map[raft.ServerID]*followerProgress{}
	n.transport = newTransport(ln, &n.opts)
	n.transport.ownHandshake = n.ownHandshake
	n.transport.acceptPeer = n.acceptPeer
	n.transport.checkAddress = n.checkPeerAddress
	n.transport.checkBindings = n.checkBindings
	n.transport.checkTrusted = n.checkTrusted
	n.transport.haltReason = n.haltReason
	n.transport.lastSeenOf = n.peers.lastSeenOf
	n.transport.nameAt = n.nameAt
	n.transport.serveRPC = n.serveCalls
	n.rpcClient = &rpcClient{
		transport: n.transport,
		addr:      n.addressOf,
		tasks:     &n.background,
		peers:     map[string]*peerLink{},
	}
}

// setUpStateMachineHooks connects the state machine to the rest of the node. last is the index at
// the end of the log at startup. The metrics and the event queue must already exist.
func (n *Node) setUpStateMachineHooks(last uint64) {
	n.fsm.crash = n.crashAt
	n.fsm.announceCommit = func(index uint64) { n.commits.notifyCommit("", index) }
	n.fsm.announceSoon = n.commits.notifyCommitSoon
	n.fsm.emit = n.events.put
	n.fsm.isLate = n.newLateEntryCheck(last)
	n.fsm.beforePublish = func(s *witness.State) {
		n.stores.log.advanceCommitIndex(s.Index)
		// The record of a crash is dropped once the entry at which it happened has been applied.
		n.forgetCrash(s.Index)
		// Entries that were already in the log at startup do not show how long the witness was
		// down.
		n.elapsed.observeReading(s.Elapsed(), time.Now(), s.Index > last)
	}
	n.fsm.observeDuration = func(d time.Duration) { n.metrics.apply.Observe(d.Seconds()) }
}

// loadSafeguards restores the safeguards that earlier processes saved in the data directory: the
// trust list, skipped and crashed entries, and any reason to halt. It runs before any port is
// served. last is the index at the end of the log.
func (n *Node) loadSafeguards(last uint64) error {
	if err := n.trust.load(n.opts.DataDir); err != nil {
		return err
	}
	record := n.guard.record
	n.stores.log.setSkippedEntries(record.Skipped)
	if record.Crashed != nil {
		n.crashedAt.Store(record.Crashed.Entry.Index)
	}
	// Record from which index on this version has received the entries. No other version can have
	// applied those entries here.
	if version := n.opts.Meta[MetaVersion]; version != record.Version {
		record.Version = version
		record.VersionFrom = last
	}
	if record.DivergenceReason != "" {
		n.halt(health.ImpairedDiverged, record.DivergenceReason)
		return nil
	}
	// This halts a witness that was moved or copied without an operator's confirmation. It also
	// saves the version.
	_, err := n.checkMachine()
	return err
}

// Close releases the peer port and the stores of a node that was never run. After Run has been
// called, Close does nothing, because Run releases them itself.
func (n *Node) Close() error {
	if !n.ran.CompareAndSwap(false, true) {
		return nil
	}
	n.transport.close()
	return n.stores.close()
}

// ownHandshake returns the handshake with which this witness introduces itself to a peer.
func (n *Node) ownHandshake() handshake {
	starts, processID, resolved, bound := n.guard.handshakeFields()
	// After a restart, the state is empty until a leader reports what is committed. The cluster ID
	// then comes from the disk.
	clusterID := n.State().ClusterID
	if clusterID == 0 {
		clusterID = n.clusterID.Load()
	}
	return handshake{
		Version:          protocolVersion,
		Cluster:          n.opts.Cluster,
		ClusterID:        clusterID,
		From:             n.opts.Name,
		DiskID:           n.id.DiskID,
		StartCount:       starts,
		ProcessID:        processID,
		RollbackResolved: resolved,
		AdvertiseAddr:    routableAddress(n.transport.addr),
		Binding:          bound,
	}
}

// runningRaft returns the Raft instance, or nil if Raft has not been started yet.
func (n *Node) runningRaft() *raft.Raft { return n.raft.Load() }

// State returns the state after the last applied entry. It is immutable.
func (n *Node) State() *witness.State { return n.fsm.current.Load().state }

// Changed returns a channel that is closed when the next state is published. Get the channel before
// the state, or a change in between is missed.
func (n *Node) Changed() <-chan struct{} { return n.fsm.current.Load().changed }

// waitApplied waits until the local state includes the entry at index. It returns a no-quorum error
// if ctx ends first.
func (n *Node) waitApplied(ctx context.Context, index uint64) error {
	for {
		p := n.fsm.current.Load()
		if p.state.Index >= index {
			return nil
		}
		select {
		case <-p.changed:
		case <-ctx.Done():
			return asNoQuorum(ctx.Err(),
				"this witness did not catch up with the Raft leader in time. It still needs Raft log entry %d. Try "+
					"again",
				index)
		}
	}
}

// OnEvents sets the function that receives the events of every applied entry, in order and from one
// goroutine. Call it before Run.
//
// After a restart, the entries since the last snapshot are applied and reported again. Their events
// have late set, as do those that this witness missed for more than a few seconds. If f is too
// slow, the oldest events are dropped and counted in a metric.
func (n *Node) OnEvents(f func(index uint64, evs []entry.Event, late bool)) {
	n.events.handle = f
}

// asNoQuorum returns the *entry.Error in err, which is already meant for clients. If there is none,
// it returns a no-quorum error with the formatted message.
func asNoQuorum(err error, format string, args ...any) error {
	var e *entry.Error
	if errors.As(err, &e) {
		return e
	}
	return &entry.Error{Code: entry.CodeNoQuorum, Msg: fmt.Sprintf(format, args...)}
}

// SignificantChange is like [Node.Changed], but ignores routine client traffic, which means writes
// and lease operations that cause no event and change no DNS answer.
func (n *Node) SignificantChange() <-chan struct{} { return n.fsm.current.Load().significant }
