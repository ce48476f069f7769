package consensus

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/consensus/lessor"
	"github.com/quorate/quorate/witness/entry"
)

// leadership is one term in which this node leads. All that only a leader has,
// the clock and the deadlines, lives and dies with it.
type leadership struct {
	term  uint64
	ctx   context.Context // ends with the leadership
	clock clock

	began time.Time // when it took office

	lease *lessor.Lessor // deadlines; never taken over from another leadership

	unmarker unmarker

	work chan func() // for the goroutines of serveWork

	ready chan struct{} // closed when the barrier and the first entry are applied
}

// isReady says that it has taken office and has not ended. Before that the state may lack
// entries of earlier terms, and leases have no deadlines.
func (l *leadership) isReady() bool {
	select {
	case <-l.ready:
		return l.ctx.Err() == nil
	default:
		return false
	}
}

// clock is cluster time on a leader: the state's time at its election plus its
// own monotonic time since. It never runs backwards, and stands still while
// there is no leader.
//
// No wall clock takes part, so a step of NTP ends nothing. A clock that stands still can
// only make waits longer, which is the safe side for every timeout in the state.
type clock struct {
	mu    sync.Mutex
	base  entry.Time
	since time.Time
	last  entry.Time
}

func (c *clock) start(base entry.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base, c.since, c.last = base, time.Now(), base
}

func (c *clock) now() entry.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last, c.base.Add(time.Since(c.since)))
	return c.last
}

// following lasts as long as this node believes in the same leader.
//
// Requests that were forwarded hang on its context, so that they end with the leader
// instead of with their timeout.
type following struct {
	ctx context.Context
	end context.CancelFunc
}

func newFollowing() *following {
	ctx, cancel := context.WithCancel(context.Background())
	return &following{ctx, cancel}
}

// followLeader ends the present following whenever Raft changes its mind about
// who leads, also to "nobody".
func (n *Node) followLeader(ctx context.Context, r *raft.Raft) {
	changes := make(chan raft.Observation, 16)
	o := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(o)
	defer r.DeregisterObserver(o)
	for {
		select {
		case <-changes:
			n.followed.Swap(newFollowing()).end()
		case <-ctx.Done():
			n.followed.Load().end()
			return
		}
	}
}

// followLeadership starts and ends leaderships as Raft elects and deposes us.
func (n *Node) followLeadership(ctx context.Context, r *raft.Raft) {
	end := func() {}
	defer func() { end() }()
	for {
		select {
		case <-ctx.Done():
			return
		case leads := <-r.LeaderCh():
			// Raft drops signals that nobody took: a second "true" is a new term.
			end()
			end = func() {}
			if leads && n.InService() {
				end = n.beginLeadership(ctx, r)
			}
		case <-n.service.changed:
			// A witness that resumes takes office again, so that every lease gets its full time.
			end()
			end = func() {}
			if r.State() == raft.Leader && n.InService() {
				end = n.beginLeadership(ctx, r)
			}
		}
	}
}

// beginLeadership returns a function that ends it and waits for its goroutines.
func (n *Node) beginLeadership(parent context.Context, r *raft.Raft) (end func()) {
	ctx, cancel := context.WithCancel(parent)
	l := &leadership{term: r.CurrentTerm(), ctx: ctx, ready: make(chan struct{}), work: make(chan func())}
	l.lease = lessor.New(n.opts.ElectionTimeout)
	for range workers {
		n.background.start(l.serveWork) // refused in a shutdown, when nobody needs them
	}
	n.lead.Store(l)
	done, _ := background(ctx, func(context.Context) { n.leadTerm(l, r) })
	return func() {
		n.lead.CompareAndSwap(l, nil)
		cancel()
		<-done
		l.lease.Close()
	}
}

// leadTerm takes office and then keeps the leases: first everything committed
// is applied, then an entry makes the term visible, then all leases get their
// full time, and only then is anything answered.
func (n *Node) leadTerm(l *leadership, r *raft.Raft) {
	// A new leader has all committed entries, but learns which they are only by
	// committing one of its own term (thesis 6.4).
	for n.await(l.ctx, r.Barrier(0)) != nil {
		if !retry.Sleep(l.ctx, 50*time.Millisecond) {
			return
		}
	}
	if r.State() != raft.Leader || r.CurrentTerm() != l.term {
		return // a signal that came late; the next one follows
	}
	s := n.State()
	l.clock.start(s.Now)
	// Raft's own no-op never reaches the state machine. This entry does, and gives the
	// state the term by which it voids what earlier leaders still have under way.
	var first entry.Command
	if s.ClusterID == 0 {
		first = entry.Bootstrap{ClusterID: randomID(), Level: *n.opts.level}
	} else {
		first = n.firstTouch(s, time.Now())
	}
	for {
		sent := time.Now()
		_, err := n.append(l.ctx, l, r, first)
		if err == nil {
			// A majority has taken it in this term, which proves as much as a round. Until the
			// first of those the age would else be that of an earlier office.
			n.verified.Store(&sent)
			break
		}
		n.opts.Log.Warn("this witness was elected Raft leader, but cannot commit its first log entry yet. It will retry", "term", l.term, "err", err)
		if !retry.Sleep(l.ctx, 50*time.Millisecond) {
			return
		}
	}
	l.began = time.Now()
	l.lease.Promote(l.began, n.State())
	close(l.ready)
	n.opts.Log.Info("this witness is now the Raft leader", "term", l.term, "index", n.State().Index)
	restarted := false
	panics.Loop(l.ctx, func() {
		if restarted { // The deadlines were not watched during the backoff, as in a pause.
			l.lease.Resume(time.Now(), n.State())
		}
		restarted = true
		n.keepLeases(l, r)
	})
}

// await waits for a future of Raft, but not longer than ctx. It calls the given
// functions when the future is done, even if that is after it returned.
func (n *Node) await(ctx context.Context, f raft.Future, then ...func()) error {
	done := make(chan error, 1)
	endWith(f, n.raftEnded)
	// The goroutine ends with the future, or with Raft.
	started := n.background.start(func() {
		done <- f.Error()
		for _, g := range then {
			g()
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

// endWith lets a future end with Raft. At its shutdown Raft (v1.8.0) answers all of
// them but those whose entries are committed and wait for the state machine: they
// would be waited for for ever. It has a field for that, which it sets on some of
// its futures itself, and the types of which it does not export.
func endWith(f raft.Future, ended chan struct{}) {
	v := reflect.Indirect(reflect.ValueOf(f))
	if v.Kind() != reflect.Struct {
		return
	}
	if field := v.FieldByName("ShutdownCh"); field.CanSet() && field.IsNil() && field.Type() == reflect.TypeOf(ended) {
		field.Set(reflect.ValueOf(ended))
	}
}

func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])                      // never fails since Go 1.24
	return binary.BigEndian.Uint64(b[:])>>1 | 1 // positive also as int64: etcd clients print it
}

// IsLeader reports whether this node leads and has taken office. It may be out
// of date; [Node.VerifyLeader] is not.
func (n *Node) IsLeader() bool { return n.inOffice() != nil }

// inOffice returns the leadership of this node if it has taken office, or nil.
func (n *Node) inOffice() *leadership {
	if l := n.lead.Load(); l != nil && l.isReady() && n.InService() {
		return l
	}
	return nil
}

// Leader returns the name and member id of the leader as far as this node
// knows; "" and 0 if it knows none.
func (n *Node) Leader() (name string, id uint64) {
	r := n.rt()
	if r == nil || !n.InService() {
		return "", 0
	}
	_, sid := r.LeaderWithID()
	if sid == "" {
		return "", 0
	}
	return string(sid), MemberIDOf(string(sid))
}

// Term returns the Raft term of the last applied entry. It never inflates in a
// node that is cut off and stands for election.
func (n *Node) Term() uint64 { return n.State().Term }

// Now returns cluster time: of this moment on the leader, of the last applied
// entry elsewhere.
func (n *Node) Now() entry.Time {
	if l := n.inOffice(); l != nil {
		return l.clock.now()
	}
	return n.State().Now
}
