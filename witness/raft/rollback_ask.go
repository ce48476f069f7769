package raft

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	methodRecall = "node.recall"
	askAgain     = 500 * time.Millisecond
)

// errWentBack ends Run when a witness learns that it went back while it runs, as after a
// snapshot of a machine that was running: what it has in memory is as old.
var errWentBack = errors.New("this witness was put back to an earlier state, and others know more of it than it does: it stops, and asks them when it is started again")

// recall guards what the witness remembers of itself.
type recall struct {
	mu      sync.Mutex
	m       *memory
	back    chan error    // why this process cannot go on
	servers []raft.Server // as the disk has them, until Raft runs
	said    string
	settled bool // this process has asked: what others saw of earlier ones does not count

	generation string      // of the machine when this process began
	stale      atomic.Bool // it has become another one
}

// end ends the process once.
func (r *recall) end(err error) {
	select {
	case r.back <- err:
	default:
	}
}

// keep writes down how far the log is known to be confirmed.
func (r *recall) keep(confirmed uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.m.Confirmed = confirmed
	return r.m.save()
}

// self is what this witness says of itself when it greets.
func (r *recall) self() (starts uint64, run string, sure bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m.Starts, r.m.run, r.settled
}

// asking says whether this witness has to ask before it may take part.
func (n *Node) asking() bool {
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	r := n.recall.m.Rollback
	return r != nil && !r.Settled
}

// asks says what this witness still has to learn, for those who look at its health; "" if
// it takes part.
func (n *Node) asks() string {
	if !n.asking() {
		return ""
	}
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	what := "was put back to an earlier state"
	if r := n.recall.m.Rollback; r != nil && r.Doubt {
		what = "has another generation ID, as a machine that was put back,"
	}
	return what + " and does not vote: " + cmp.Or(n.recall.said, "it asks the others what it has forgotten")
}

// wentBack notes by which sign this witness learnt that it went back.
func (n *Node) wentBack(had, has uint64, sign string) {
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	m := n.recall.m
	if r := m.Rollback; r != nil && !r.Settled && !r.Doubt {
		r.Had = max(r.Had, had)
		return
	}
	n.recall.settled = false
	m.note(&rollback{Had: had, Has: has, Sign: sign})
	n.opts.Log.Error("this witness was put back to an earlier state, and asks the others before it votes", "sign", sign)
	if err := m.save(); err != nil {
		n.opts.Log.Error("cannot write down that this witness went back", "err", err)
	}
	if n.rt() != nil {
		n.recall.end(errWentBack)
		n.background.start(func() { n.port.isolate(true) }) // until it has ended
	}
}

// end returns the end of the own log; too early a one if it cannot be read.
func (st *stores) end() position {
	p, _ := st.readEnd()
	return p
}

// readEnd is for those who would draw conclusions from a short log.
func (st *stores) readEnd() (position, error) {
	var l raft.Log
	last, err := st.log.LastIndex()
	if err == nil && last > 0 {
		err = st.log.GetLog(last, &l)
	}
	p := position{l.Term, l.Index}
	snaps, serr := st.snaps.List()
	if len(snaps) > 0 && snaps[0].Index > p.Index {
		p = position{snaps[0].Term, snaps[0].Index}
	}
	return p, errors.Join(err, serr)
}

// meetPeer lets a witness in by the disk that it was known with, unless one of the two
// has to ask first. One that was removed keeps away.
func (n *Node) meetPeer(kind byte, g *greeting) error {
	if n.restored() != nil {
		return errAsking
	}
	if at := n.State().Removed(g.From); n.expelled(g.From) {
		return fmt.Errorf("witness %q was removed from this cluster at entry %d: give it an empty data directory and a new name, and add it", g.From, at)
	}
	if err := n.book.meet(g); err != nil {
		return err
	}
	if g.Seen != nil && g.Seen.Disk == n.id.Disk && n.opts.DataDir != "" {
		n.compare(g.From, g.Seen)
	}
	if kind == kindRaft && n.asking() {
		return errAsking
	}
	return nil
}

// compare holds what another witness has seen of this one against the own memory.
func (n *Node) compare(from string, s *sighting) {
	end, err := n.stores.readEnd()
	if err != nil {
		return // as while Raft removes entries; the next greeting compares again
	}
	last := end.Index
	n.recall.mu.Lock()
	why := s.contradicts(n.recall.m, last)
	if n.recall.settled && s.Run != n.recall.m.run {
		why = ""
	}
	n.recall.mu.Unlock()
	if why != "" {
		n.wentBack(s.Index, last, from+" says that "+why)
	}
}

// recollect asks the others what they know of this witness, before Raft starts and may
// give a vote. As a rule that takes one round trip. If it went back it returns only when
// it may take part again.
func (n *Node) recollect(ctx context.Context) error {
	if n.opts.DataDir == "" {
		return nil
	}
	servers, err := n.stores.servers(&n.opts)
	if err != nil {
		return fmt.Errorf("cannot read the membership: %w", err)
	}
	if len(servers) == 0 {
		return nil // it never took part
	}
	n.recall.mu.Lock()
	n.recall.servers = servers
	n.recall.mu.Unlock()
	q := n.inquire(ctx)
	for n.asking() {
		if err := n.restored(); err != nil {
			return err // the answers are as old as the memory
		}
		why := q.open()
		if why == "" {
			if err := n.settle(&q); err != nil {
				return err
			}
			break
		}
		n.recall.mu.Lock()
		news := why != n.recall.said
		n.recall.said = why
		n.recall.mu.Unlock()
		if news {
			n.opts.Log.Error("this witness went back to an earlier state and does not vote: " + why)
		}
		if !pause(ctx, askAgain) {
			return ctx.Err()
		}
		q = n.inquire(ctx)
	}
	return nil
}

// servers returns the membership that is on the disk.
func (st *stores) servers(o *Options) ([]raft.Server, error) {
	old, err := raft.HasExistingState(st.log, st.stable, st.snaps)
	if err != nil || !old {
		return nil, err
	}
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger, cfg.NoSnapshotRestoreOnStart = raft.ServerID(o.Name), newHCLogger(o.Log), true
	_, trans := raft.NewInmemTransport(raft.ServerAddress(o.ownAddress()))
	had, err := raft.GetConfiguration(cfg, newMachine(), st.log, st.stable, st.snaps, trans)
	return had.Servers, err
}

// inquire asks all voters at once. Those that are silent are not waited for longer than
// an election takes.
func (n *Node) inquire(ctx context.Context) inquiry {
	ctx, cancel := context.WithTimeout(ctx, n.opts.ElectionTimeout)
	defer cancel()
	q := inquiry{self: n.opts.Name, own: n.recollection(""), answers: map[string]recollection{}}
	type answer struct {
		name string
		recollection
		err error
	}
	ask := func(voters map[string]string) {
		answers, asked := make(chan answer, len(voters)), 0
		for name, addr := range voters {
			if _, known := q.answers[name]; known || name == n.opts.Name {
				continue
			}
			asked++
			go func() {
				a := answer{name: name}
				a.recollection, a.err = n.askPast(ctx, name, addr)
				answers <- a
			}()
		}
		for range asked {
			if a := <-answers; a.err == nil {
				q.answers[a.name] = a.recollection
			}
		}
	}
	ask(q.own.Voters)
	ask(q.furthest().Voters) // the own membership may be an old one
	return q
}

func (n *Node) askPast(ctx context.Context, name, addr string) (recollection, error) {
	var a recollection
	conn, err := n.port.dial(ctx, kindRPC, name, addr)
	if err != nil {
		return a, err
	}
	c := newCallConn(conn)
	if !n.background.start(c.read) {
		return a, conn.Close()
	}
	defer func() { _ = conn.Close() }()
	raw, err := c.call(ctx, methodRecall, nil)
	if err == nil {
		err = json.Unmarshal(raw, &a)
	}
	return a, err
}

// recollection is what this witness answers to another one.
func (n *Node) recollection(from string) recollection {
	a := recollection{Last: n.stores.end(), Back: n.asking(), Voters: map[string]string{}}
	if r := n.rt(); r != nil {
		a.Term = r.CurrentTerm()
	} else {
		a.Term, _ = n.stores.stable.GetUint64(stableTerm) // an error is that of an empty store
	}
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			a.Voters[string(s.ID)] = string(s.Address)
		}
	}
	p := n.book.get(from)
	a.Present, a.Seen = p.present, p.Seen
	return a
}

func (n *Node) answerRecall(_ context.Context, from string, _ []byte) ([]byte, error) {
	a := n.recollection(from)
	var err error
	if a.Last, err = n.stores.readEnd(); err != nil {
		return nil, fmt.Errorf("cannot read the end of the log, ask again: %w", err)
	}
	n.recall.mu.Lock()
	if floor := n.recall.m.Floor; floor.compare(a.Last) > 0 {
		a.Last = floor // it went back itself, and has not got again all that it may have acknowledged
	}
	n.recall.mu.Unlock()
	return json.Marshal(a)
}
