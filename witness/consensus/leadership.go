package consensus

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/consensus/lessor"
	"github.com/quorate/quorate/witness/entry"
)

// leadership holds the state of one Raft term in which this node is the leader. The cluster clock
// and the lease deadlines exist only on a leader, and are created and discarded with this value.
//
// A leadership becomes active when the leader has applied all earlier entries, has committed an
// entry of its own term, and has set the deadlines of all leases.
type leadership struct {
	term  uint64
	ctx   context.Context // ctx ends with the leadership.
	clock leaderClock

	activeSince time.Time // activeSince is when the leadership became active.

	// lessor tracks the lease deadlines, which are never inherited from another leadership.
	lessor *lessor.Lessor

	resetter checkpointResetter

	// silenceGraceEnd is when the leader may make decisions again after a loss of contact with the
	// majority. It is nil if there was no such loss. See silence.go.
	silenceGraceEnd atomic.Pointer[time.Time]
	// silenceCheckedAt is when isInSilenceGrace last checked for a silence, or nil.
	silenceCheckedAt atomic.Pointer[time.Time]

	// transfers counts the leadership transfers in progress, during which
	// commitNotifier.awaitFollower must not wait. Raft rejects all writes during a transfer, and a
	// transfer can wait for the goroutine that awaitFollower blocks.
	transfers atomic.Int32

	work chan func() // work passes functions to the serveWork goroutines.

	ready chan struct{} // ready is closed when the leadership becomes active.
}

// isReady reports whether the leadership has become active and has not ended. Before it is active,
// the state may lack entries of earlier terms, and leases have no deadlines.
func (l *leadership) isReady() bool {
	select {
	case <-l.ready:
		return l.ctx.Err() == nil
	default:
		return false
	}
}

// leaderClock measures cluster time on a leader. That is the time in the state at the election,
// plus the leader's monotonic time since then. Cluster time never runs backwards, and stands still
// while there is no leader.
//
// No wall clock is involved, so an NTP step cannot make anything expire. A clock that stands still
// only makes waits longer, which is the safe direction for every timeout in the state.
type leaderClock struct {
	mu    sync.Mutex
	base  entry.Time
	since time.Time
	last  entry.Time
}

// start sets the clock to base, from where it advances with the monotonic clock.
func (c *leaderClock) start(base entry.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = base
	c.since = time.Now()
	c.last = base
}

// now returns the current cluster time, which is never lower than an earlier result.
func (c *leaderClock) now() entry.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last, c.base.Add(time.Since(c.since)))
	return c.last
}

// leaderBelief is a context that lasts as long as this node considers the same witness the leader.
//
// Forwarded requests watch it, so that they end when the leader changes and not only at their
// timeout.
type leaderBelief struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newLeaderBelief() *leaderBelief {
	ctx, cancel := context.WithCancel(context.Background())
	return &leaderBelief{ctx, cancel}
}

// trackLeaderChanges cancels and replaces the current leaderBelief whenever Raft reports another
// leader, or no leader. It runs until ctx ends.
func (n *Node) trackLeaderChanges(ctx context.Context, raftNode *raft.Raft) {
	changes := make(chan raft.Observation, 16)
	o := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	raftNode.RegisterObserver(o)
	defer raftNode.DeregisterObserver(o)
	for {
		select {
		case <-changes:
			n.leaderBelief.Swap(newLeaderBelief()).cancel()
		case <-ctx.Done():
			n.leaderBelief.Load().cancel()
			return
		}
	}
}

// trackOwnLeadership starts and ends leaderships as this node wins and loses the Raft leadership,
// and as it enters and leaves service. It runs until ctx ends.
func (n *Node) trackOwnLeadership(ctx context.Context, raftNode *raft.Raft) {
	end := func() {}
	defer func() { end() }()
	var poolExpiry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-poolExpiry:
			// A follower sends no Raft requests, and each idle connection occupies buffers on both
			// witnesses.
			n.commits.CloseStreams()
		case leads := <-raftNode.LeaderCh():
			poolExpiry = nil
			if !leads {
				poolExpiry = time.After(poolRetention)
			}
			// Raft drops signals that were not received in time, so a second "true" means a new
			// term.
			end()
			end = func() {}
			if leads {
				n.raftFields.forgetEarlierTransfer()
			}
			if leads && n.InService() {
				end = n.beginLeadership(ctx, raftNode)
			}
		case <-n.service.changed:
			// A witness that returns to service starts a new leadership, so that every lease gets
			// its full time.
			end()
			end = func() {}
			if raftNode.State() == raft.Leader && n.InService() {
				end = n.beginLeadership(ctx, raftNode)
			}
		}
	}
}

// beginLeadership creates the leadership for the current term, and starts leadTerm for it. The
// returned function ends the leadership and waits for leadTerm.
func (n *Node) beginLeadership(parent context.Context, raftNode *raft.Raft) (end func()) {
	ctx, cancel := context.WithCancel(parent)
	lead := &leadership{term: raftNode.CurrentTerm(), ctx: ctx, ready: make(chan struct{}), work: make(chan func())}
	lead.lessor = lessor.New(n.opts.ElectionTimeout)
	// The workers run the functions that are passed through lead.work.
	for range workers {
		n.background.start(lead.serveWork) // This only fails during a shutdown, when no worker is needed.
	}
	n.leadership.Store(lead)
	done, _ := startCancelable(ctx, func(context.Context) { n.leadTerm(lead, raftNode) })
	return func() {
		n.leadership.CompareAndSwap(lead, nil)
		cancel()
		<-done
		lead.lessor.Close()
	}
}

// leadTerm activates a leadership, and then watches the lease deadlines until the leadership ends.
//
// The order of the steps ensures that a lease never expires early and that no response is stale.
// First, all committed entries are applied. Then an entry makes the new term visible in the state,
// and all leases get new deadlines. Only after that does the leader respond to requests.
func (n *Node) leadTerm(lead *leadership, raftNode *raft.Raft) {
	// A new leader has all committed entries, but only learns which entries those are by committing
	// one in its own term (Raft thesis 6.4).
	for n.awaitFuture(lead.ctx, raftNode.Barrier(0)) != nil {
		if !retry.Sleep(lead.ctx, 50*time.Millisecond) {
			return
		}
	}
	if raftNode.State() != raft.Leader || raftNode.CurrentTerm() != lead.term {
		return // The leadership signal was outdated, and the next one will follow.
	}
	state := n.State()
	lead.clock.start(state.Now)
	// Raft's own no-op entry never reaches the state machine. This entry does, and gives the state
	// the new term, so that it ignores term-bound commands of earlier leaders that are still in
	// flight.
	var first entry.Command
	if state.ClusterID == 0 {
		first = entry.Bootstrap{ClusterID: randomID(), Level: *n.opts.level}
	} else {
		first = n.newTermNoop(state, time.Now())
	}
	for {
		sent := time.Now()
		_, err := n.commitCommand(lead.ctx, lead, raftNode, first)
		if err == nil {
			// A majority has stored the entry in this term, which proves as much as a verification
			// round. Without this, the contact age would be that of an earlier leadership until the
			// first round.
			n.verifiedAt.Store(&sent)
			break
		}
		n.opts.Log.Warn("this witness was elected Raft leader, but cannot commit its first log entry yet. "+
			"It retries for as long as it is the leader", "term", lead.term, "err", backgroundCause(err))
		if !retry.Sleep(lead.ctx, 50*time.Millisecond) {
			return
		}
	}
	lead.activeSince = time.Now()
	// Promote gives every lease its new deadline.
	lead.lessor.Promote(lead.activeSince, n.State())
	close(lead.ready)
	n.opts.Log.Info("this witness is now the Raft leader", "term", lead.term, "index", n.State().Index)
	restarted := false
	panics.Loop(lead.ctx, func() {
		if restarted { // After a panic, the deadlines were not watched during the backoff, as in a pause.
			lead.lessor.Resume(time.Now(), n.State())
		}
		restarted = true
		n.watchLeaseDeadlines(lead, raftNode)
	})
}

// awaitFuture waits for a Raft future until ctx ends. The onDone functions are called when the
// future completes, even if awaitFuture has returned by then. During a shutdown, awaitFuture may
// return raft.ErrRaftShutdown without calling them.
func (n *Node) awaitFuture(ctx context.Context, future raft.Future, onDone ...func()) error {
	done := make(chan error, 1)
	endFutureOnShutdown(future, n.raftEnded)
	// The goroutine ends when the future completes, or when Raft has stopped.
	started := n.background.start(func() {
		done <- future.Error()
		for _, callback := range onDone {
			callback()
		}
	})
	if !started {
		return raft.ErrRaftShutdown
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endFutureOnShutdown makes a future return when the channel ended is closed. At shutdown, Raft
// (v1.8.0) completes all futures except those whose entries are committed and waiting for the state
// machine, which would block forever. Raft has the field ShutdownCh for this purpose, but sets it
// only on some futures. The types are unexported, so the field is set by reflection.
func endFutureOnShutdown(f raft.Future, ended chan struct{}) {
	v := reflect.Indirect(reflect.ValueOf(f))
	if v.Kind() != reflect.Struct {
		return
	}
	if field := v.FieldByName("ShutdownCh"); field.CanSet() && field.IsNil() && field.Type() == reflect.TypeOf(ended) {
		field.Set(reflect.ValueOf(ended))
	}
}

// randomID returns a random cluster ID that is not zero.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // This cannot fail since Go 1.24.
	// The ID is also positive as an int64, because etcd clients print it.
	return binary.BigEndian.Uint64(b[:])>>1 | 1
}

// IsLeader reports whether this node is the Raft leader and is ready to respond to requests. The
// result may be out of date. Use [Node.VerifyLeader] if it must not be.
func (n *Node) IsLeader() bool { return n.activeLeadership() != nil }

// activeLeadership returns the current leadership if it is active and the witness is in service.
// Otherwise it returns nil.
func (n *Node) activeLeadership() *leadership {
	if lead := n.leadership.Load(); lead != nil && lead.isReady() && n.InService() {
		return lead
	}
	return nil
}

// Leader returns the name and the etcd member ID of the Raft leader, as far as this node knows. It
// returns "" and 0 if it knows no leader, or is out of service.
func (n *Node) Leader() (name string, id uint64) {
	raftNode := n.runningRaft()
	if raftNode == nil || !n.InService() {
		return "", 0
	}
	_, sid := raftNode.LeaderWithID()
	if sid == "" {
		return "", 0
	}
	return string(sid), MemberIDOf(string(sid))
}

// Term returns the Raft term of the last applied entry. Unlike Raft's current term, it does not
// increase on an isolated node that starts elections.
func (n *Node) Term() uint64 { return n.State().Term }

// Now returns the cluster time. On the leader that is the current time, and on other nodes it is
// the time of the last applied entry.
func (n *Node) Now() entry.Time {
	if lead := n.activeLeadership(); lead != nil {
		return lead.clock.now()
	}
	return n.State().Now
}
