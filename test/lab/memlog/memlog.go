// Package memlog is the replicated log for tests of shells: the real state machine, in memory, where
// whatever is proposed is committed at once. It is no model of Raft: no witness ever lags, and a test
// says who leads. For elections and lost messages there are witness/sim and the trio of test/lab.
//
// Start at [New], or at [Log] for a test of the state machine itself.
// It imports no shell, so that the tests of every shell can use it.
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
)

// Node is one witness on a log. What is said to one about the log, such as [Node.SetLeader], holds for all.
type Node struct {
	*shared
	name    string
	cutOff  bool
	filter  func(entry.Command) error
	handler Handler
}

// Handler answers [Node.Call].
type Handler = func(ctx context.Context, method string, req []byte) ([]byte, error)

var _ witness.Node = (*Node)(nil)

// shared is what all witnesses have in common. Its lock covers the fields of Node too.
type shared struct {
	mu           sync.Mutex
	state        *witness.State
	changed      chan struct{}
	entries      []entry.Entry
	nodes        map[string]*Node
	voters       []string
	alive        []string
	unresponsive []string
	leader       string
	term         uint64
	since        map[int64]time.Duration
	renewed      map[int64]time.Time

	began  time.Time
	frozen bool
	ahead  time.Duration
}

// New returns the first of some voters on an empty log, and it leads. Without names it is "w1", alone.
// Its clocks follow package time, and so a synctest bubble.
func New(voters ...string) *Node {
	if len(voters) == 0 {
		voters = []string{"w1"}
	}
	s := &shared{
		state: witness.New(), changed: make(chan struct{}), nodes: map[string]*Node{}, since: map[int64]time.Duration{}, renewed: map[int64]time.Time{},
		voters: voters, alive: voters, leader: voters[0], term: 1, began: time.Now(),
	}
	return s.Witness(voters[0])
}

// Witness returns the node of a name on the same log, voter or not.
func (s *shared) Witness(name string) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[name] == nil {
		s.nodes[name] = &Node{shared: s, name: name}
	}
	return s.nodes[name]
}

// change runs f under the lock and wakes whoever waits.
func (s *shared) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

func read[T any](s *shared, field *T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *field
}

// SetLeader begins a new term with this leader; "" is none.
func (s *shared) SetLeader(name string) { s.change(func() { s.leader, s.term = name, s.term+1 }) }

// SetVoters changes the membership.
func (s *shared) SetVoters(names ...string) { s.change(func() { s.voters = names }) }

// SetAlive says which witnesses are heard. Each hears itself.
func (s *shared) SetAlive(names ...string) { s.change(func() { s.alive = names }) }

// SetUnresponsive says which witnesses have just stopped answering the leader.
func (s *shared) SetUnresponsive(names ...string) { s.change(func() { s.unresponsive = names }) }

// SetRenewalAge says how long ago a lease was renewed; that does not grow by itself.
func (s *shared) SetRenewalAge(lease int64, ago time.Duration) {
	s.change(func() { s.since[lease] = ago })
}

// FreezeClocks stops the clocks at cluster time 0 and this wall time. Only Advance moves them then.
func (s *shared) FreezeClocks(wall time.Time) { s.change(func() { s.began, s.frozen = wall, true }) }

// Advance moves the cluster clock and the wall clock.
func (s *shared) Advance(d time.Duration) { s.change(func() { s.ahead += d }) }

// SetIsolated takes this witness from the others, or brings it back. It goes on seeing their entries.
func (n *Node) SetIsolated(cut bool) { n.change(func() { n.cutOff = cut }) }

// SetProposalFilter shows f each proposal of this witness first; one for which it returns an error is lost.
func (n *Node) SetProposalFilter(f func(entry.Command) error) { n.change(func() { n.filter = f }) }

// SetCallHandler says how this witness answers calls.
func (n *Node) SetCallHandler(h Handler) { n.change(func() { n.handler = h }) }

// Apply commits a command, whoever leads or is cut off.
func (s *shared) Apply(cmd entry.Command) (res witness.Result, err error) {
	s.change(func() { res, _ = s.commit(s.state.Index+1, cmd) })
	if res.Err != nil {
		return res, res.Err
	}
	return res, nil
}

func (s *shared) commit(index uint64, cmd entry.Command) (res witness.Result, events []entry.Event) {
	now := s.at(time.Now())
	e := entry.Entry{Index: index, Term: s.term, Stamp: entry.Stamp{Time: now, Wall: s.began.Add(now.Sub(0)).UnixMilli()}, Cmd: cmd}
	s.state, res, events = s.state.Apply(e)
	s.entries = append(s.entries, e)
	return res, events
}

// Must applies commands, and ends the test at one that is refused.
func (s *shared) Must(t testing.TB, cmds ...entry.Command) {
	t.Helper()
	for _, cmd := range cmds {
		if _, err := s.Apply(cmd); err != nil {
			t.Fatalf("%T: %v", cmd, err)
		}
	}
}

// Entries returns the whole log, refused commands included.
func (s *shared) Entries() []entry.Entry { return slices.Clip(read(s, &s.entries)) }

// Commands returns the commands of one type in the log.
func Commands[C entry.Command](n *Node) (out []C) {
	for _, e := range n.Entries() {
		if c, ok := e.Cmd.(C); ok {
			out = append(out, c)
		}
	}
	return out
}

func (s *shared) at(t time.Time) entry.Time {
	if s.frozen {
		return entry.Time(s.ahead)
	}
	return entry.Time(t.Sub(s.began) + s.ahead)
}

// What follows is [witness.Node].

func (n *Node) Name() string               { return n.name }
func (s *shared) State() *witness.State    { return read(s, &s.state) }
func (s *shared) Changed() <-chan struct{} { return read(s, &s.changed) }
func (n *Node) IsLeader() bool             { return read(n.shared, &n.leader) == n.name }

func (s *shared) Leader() (string, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader, uint64(slices.Index(s.voters, s.leader) + 1)
}

func (s *shared) ElapsedAt(t time.Time) entry.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at(t).Add(s.state.Leaderless)
}

func (s *shared) SinceRenewal(lease int64) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.since[lease]
	return d, ok
}

// LastRenewal returns how long ago Renew was last called for a lease.
func (s *shared) LastRenewal(lease int64) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.renewed[lease]
	return time.Since(at), ok
}

func (n *Node) View() (v witness.View) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v.State, v.Now, v.Voters, v.Alive = n.state, n.at(time.Now()), n.voters, []string{n.name}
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

func (n *Node) Barrier(context.Context) error {
	if leader, _ := n.Leader(); leader == "" || read(n.shared, &n.cutOff) {
		return entry.ErrNoQuorum
	}
	return nil
}

// Renew answers as a leader does. No lease ends by itself: see SinceRenewal and Expire.
func (n *Node) Renew(ctx context.Context, lease int64) (ttl int64, err error) {
	if err = n.Barrier(ctx); err != nil {
		return 0, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if l, ok := n.state.KV.Lease(lease); ok && !l.Dead {
		ttl, n.renewed[lease] = l.TTL, time.Now()
	}
	return ttl, nil
}

// ExpireDue ends the leases that Renew has met, and not for their whole TTL since.
func (s *shared) ExpireDue() {
	s.mu.Lock()
	due := cluster.LeaseExpire{Term: s.term}
	for id, at := range s.renewed {
		if l, ok := s.state.KV.Lease(id); ok && !l.Dead && time.Since(at) >= time.Duration(l.TTL)*time.Second {
			due.IDs = append(due.IDs, id)
		}
	}
	s.mu.Unlock()
	if slices.Sort(due.IDs); len(due.IDs) > 0 {
		_, _ = s.Apply(due)
	}
}

func (n *Node) VerifyLeader(ctx context.Context) error {
	if !n.IsLeader() {
		return entry.ErrNoQuorum
	}
	return n.Barrier(ctx)
}

func (n *Node) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	err := n.Barrier(ctx)
	if filter := read(n.shared, &n.filter); err == nil && filter != nil {
		err = filter(cmd)
	}
	if err != nil {
		return witness.Result{}, err
	}
	return n.Apply(witness.Attribute(ctx, cmd))
}

func (n *Node) ProposeLocal(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if !n.IsLeader() {
		return witness.Result{}, entry.ErrNoQuorum
	}
	return n.Propose(ctx, cmd)
}

func (n *Node) Call(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	h := read(n.shared, &n.Witness(to).handler)
	if h == nil || to != n.name && read(n.shared, &n.cutOff) {
		return nil, entry.ErrNoQuorum
	}
	return h(ctx, method, req)
}
