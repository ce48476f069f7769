// Package memlog is an in-memory replicated log for tests of adapters, which are the packages
// around the state machine that perform I/O. It runs the real state machine, and commits every
// proposal at once. It does not model Raft: no witness ever lags, and the test chooses the leader.
// To test elections and lost messages, use witness/sim or the witness cluster of test/lab.
//
// Start at [New], or at [Log] for a test of the state machine itself. The package imports no
// adapter, so that the tests of every adapter can use it.
package memlog

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Node is one witness on an in-memory log. Methods that change the log itself, such as
// [Node.SetLeader], affect all of its witnesses.
type Node struct {
	*shared
	name       string
	isIsolated bool
	filter     func(entry.Command) error
	handler    Handler
}

// Handler handles the requests of [Node.Call].
type Handler = func(ctx context.Context, method string, req []byte) ([]byte, error)

var _ witness.Node = (*Node)(nil)

// shared is the state that all witnesses of a log have in common. Its mutex also protects the
// fields of Node.
type shared struct {
	mu           sync.Mutex
	state        *witness.State
	changed      chan struct{}
	entries      []entry.Entry
	nodes        map[string]*Node
	voters       []string
	alive        []string
	unresponsive []string
	starvation   host.Starvation
	leader       string
	term         uint64
	renewalAges  map[int64]time.Duration
	renewedAt    map[int64]time.Time

	startTime    time.Time
	clocksFrozen bool
	clockOffset  time.Duration
}

// New creates an empty log with the given voters, and returns the first of them, which is the
// leader. Without arguments, "w1" is the only voter. The clocks follow package time, so they also
// work in a synctest bubble.
func New(voters ...string) *Node {
	if len(voters) == 0 {
		voters = []string{"w1"}
	}
	s := &shared{
		state:       witness.New(),
		changed:     make(chan struct{}),
		nodes:       map[string]*Node{},
		renewalAges: map[int64]time.Duration{},
		renewedAt:   map[int64]time.Time{},
		voters:      voters,
		alive:       voters,
		leader:      voters[0],
		term:        1,
		startTime:   time.Now(),
	}
	return s.Witness(voters[0])
}

// Witness returns the node with the given name on the same log, and creates it on first use. The
// node need not be a voter.
func (s *shared) Witness(name string) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[name] == nil {
		s.nodes[name] = &Node{shared: s, name: name}
	}
	return s.nodes[name]
}

// updateAndNotify runs f under the lock, and then wakes all goroutines that wait on Changed.
func (s *shared) updateAndNotify(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

// readLocked returns the value of a field that s.mu protects.
func readLocked[T any](s *shared, field *T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *field
}

// SetLeader starts a new Raft term with the given leader. An empty name means that there is no
// leader.
func (s *shared) SetLeader(name string) {
	s.updateAndNotify(func() { s.leader, s.term = name, s.term+1 })
}

// SetVoters changes the membership.
func (s *shared) SetVoters(names ...string) { s.updateAndNotify(func() { s.voters = names }) }

// SetAlive sets the witnesses that are reachable. A witness always considers itself reachable.
func (s *shared) SetAlive(names ...string) { s.updateAndNotify(func() { s.alive = names }) }

// SetStarved sets the witnesses that are short of CPU time.
func (s *shared) SetStarved(names ...string) {
	s.updateAndNotify(func() { s.starvation.Witnesses = names })
}

// SetUnresponsive sets the witnesses that have just stopped responding to the leader.
func (s *shared) SetUnresponsive(names ...string) {
	s.updateAndNotify(func() { s.unresponsive = names })
}

// SetRenewalAge sets the time since a lease's last renewal that SinceRenewal reports. The value
// does not grow as time passes.
func (s *shared) SetRenewalAge(lease int64, ago time.Duration) {
	s.updateAndNotify(func() { s.renewalAges[lease] = ago })
}

// FreezeClocks stops the clocks at cluster time 0 and the given wall time. After that, only Advance
// moves them.
func (s *shared) FreezeClocks(wall time.Time) {
	s.updateAndNotify(func() { s.startTime, s.clocksFrozen = wall, true })
}

// Advance moves the cluster clock and the wall clock.
func (s *shared) Advance(d time.Duration) { s.updateAndNotify(func() { s.clockOffset += d }) }

// SetIsolated cuts this witness off from the others, or reconnects it. An isolated witness has no
// quorum, but still sees the entries of the others.
func (n *Node) SetIsolated(cut bool) { n.updateAndNotify(func() { n.isIsolated = cut }) }

// SetProposalFilter makes this witness pass each proposal to f first. If f returns an error, the
// proposal fails with that error and is not committed.
func (n *Node) SetProposalFilter(f func(entry.Command) error) {
	n.updateAndNotify(func() { n.filter = f })
}

// SetCallHandler sets the function with which this witness handles [Node.Call].
func (n *Node) SetCallHandler(h Handler) { n.updateAndNotify(func() { n.handler = h }) }

// Apply commits a command, even if there is no leader or the witness is isolated. If the state
// machine rejects the command, Apply also returns that rejection as the error.
func (s *shared) Apply(cmd entry.Command) (res witness.Result, err error) {
	s.updateAndNotify(func() { res, _ = s.commitEntry(s.state.Index+1, cmd) })
	if res.Err != nil {
		return res, res.Err
	}
	return res, nil
}

// commitEntry appends an entry with the current term and time, and applies it to the state. The
// caller holds s.mu.
func (s *shared) commitEntry(index uint64, cmd entry.Command) (res witness.Result, events []entry.Event) {
	now := s.clusterTimeAt(time.Now())
	e := entry.Entry{
		Index: index,
		Term:  s.term,
		Stamp: entry.Stamp{Time: now, Wall: s.startTime.Add(now.Sub(0)).UnixMilli()},
		Cmd:   cmd,
	}
	s.state, res, events = s.state.Apply(e)
	s.entries = append(s.entries, e)
	return res, events
}

// Must applies commands, and ends the test if one is rejected.
func (s *shared) Must(t testing.TB, cmds ...entry.Command) {
	t.Helper()
	for _, cmd := range cmds {
		if _, err := s.Apply(cmd); err != nil {
			t.Fatalf("%T: %v", cmd, err)
		}
	}
}

// Entries returns the whole log, including rejected commands.
func (s *shared) Entries() []entry.Entry { return slices.Clip(readLocked(s, &s.entries)) }

// Commands returns the commands of one type in the log.
func Commands[C entry.Command](n *Node) (out []C) {
	for _, e := range n.Entries() {
		if c, ok := e.Cmd.(C); ok {
			out = append(out, c)
		}
	}
	return out
}

// clusterTimeAt converts a time on the process's clock to cluster time. It ignores t if the clocks
// are frozen. The caller holds s.mu.
func (s *shared) clusterTimeAt(t time.Time) entry.Time {
	if s.clocksFrozen {
		return entry.Time(s.clockOffset)
	}
	return entry.Time(t.Sub(s.startTime) + s.clockOffset)
}

// The following methods implement [witness.Node], which documents them.

func (n *Node) Name() string               { return n.name }
func (s *shared) State() *witness.State    { return readLocked(s, &s.state) }
func (s *shared) Changed() <-chan struct{} { return readLocked(s, &s.changed) }
func (n *Node) IsLeader() bool             { return readLocked(n.shared, &n.leader) == n.name }

// Leader returns the leader's name and ID. The ID is its position among the voters, starting at 1,
// or 0 if it is not a voter.
func (s *shared) Leader() (string, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader, uint64(slices.Index(s.voters, s.leader) + 1)
}

// ElapsedAt returns the cluster time at t, plus the time that the state has spent without a leader.
func (s *shared) ElapsedAt(t time.Time) entry.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clusterTimeAt(t).Add(s.state.Leaderless)
}

// SinceRenewal returns the value that SetRenewalAge has set for a lease, and whether it has set
// one.
func (s *shared) SinceRenewal(lease int64) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.renewalAges[lease]
	return d, ok
}

// LastRenewal returns how long ago Renew was last called for a lease.
func (s *shared) LastRenewal(lease int64) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.renewedAt[lease]
	return time.Since(at), ok
}

// View returns the state, the cluster time and the witnesses as this witness sees them. Only the
// leader's view lists the unresponsive witnesses.
func (n *Node) View() (v witness.View) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v.State = n.state
	v.Now = n.clusterTimeAt(time.Now())
	v.Voters = n.voters
	v.Alive = []string{n.name}
	v.Starvation = n.starvation
	// A real witness always sets this function, so its views are never deeply equal.
	v.MeasuredDetection = func(string) time.Duration { return 0 }
	if n.leader == n.name {
		v.Unresponsive = n.unresponsive
	}
	for _, other := range n.alive {
		if other != n.name {
			v.Alive = append(v.Alive, other)
		}
	}
	return v
}

// Barrier returns [entry.ErrNoQuorum] if there is no leader or this witness is isolated. It never
// waits, because no witness lags.
func (n *Node) Barrier(context.Context) error {
	if leader, _ := n.Leader(); leader == "" || readLocked(n.shared, &n.isIsolated) {
		return entry.ErrNoQuorum
	}
	return nil
}

// Renew records the renewal of leases and returns their TTLs in seconds. The TTL is 0 if a lease has
// expired or does not exist. Leases never expire automatically. See SinceRenewal, ExpireLease and
// ExpireDue.
func (n *Node) Renew(ctx context.Context, leases ...int64) ([]int64, error) {
	if err := n.Barrier(ctx); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	ttls := make([]int64, len(leases))
	for i, id := range leases {
		if l, ok := n.state.KV.Lease(id); ok && !l.Dead {
			ttls[i] = l.TTL
			n.renewedAt[id] = time.Now()
		}
	}
	return ttls, nil
}

// ExpireDue expires every lease whose last call of Renew is at least its TTL ago. It ignores leases
// that were never renewed.
func (s *shared) ExpireDue() {
	s.mu.Lock()
	due := cluster.LeaseExpire{Term: s.term}
	for id, at := range s.renewedAt {
		if l, ok := s.state.KV.Lease(id); ok && !l.Dead && time.Since(at) >= time.Duration(l.TTL)*time.Second {
			due.IDs = append(due.IDs, id)
		}
	}
	s.mu.Unlock()
	slices.Sort(due.IDs)
	if len(due.IDs) > 0 {
		_, _ = s.Apply(due)
	}
}

// VerifyLeader returns [entry.ErrNoQuorum] unless this witness is the leader and is not isolated.
func (n *Node) VerifyLeader(ctx context.Context) error {
	if !n.IsLeader() {
		return entry.ErrNoQuorum
	}
	return n.Barrier(ctx)
}

// Propose commits a command, unless this witness has no quorum or its proposal filter returns an
// error.
func (n *Node) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	err := n.Barrier(ctx)
	if filter := readLocked(n.shared, &n.filter); err == nil && filter != nil {
		err = filter(cmd)
	}
	if err != nil {
		return witness.Result{}, err
	}
	return n.Apply(witness.Attribute(ctx, cmd))
}

// ProposeLocal is like Propose, but returns [entry.ErrNoQuorum] unless this witness is the leader.
func (n *Node) ProposeLocal(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if !n.IsLeader() {
		return witness.Result{}, entry.ErrNoQuorum
	}
	return n.Propose(ctx, cmd)
}

// Call invokes the handler of the witness named to. It returns [entry.ErrNoQuorum] if that witness
// has no handler, or if the caller is isolated and calls another witness.
func (n *Node) Call(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	h := readLocked(n.shared, &n.Witness(to).handler)
	if h == nil || to != n.name && readLocked(n.shared, &n.isIsolated) {
		return nil, entry.ErrNoQuorum
	}
	return h(ctx, method, req)
}
