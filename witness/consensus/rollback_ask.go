package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
)

const (
	methodRecall = "node.recall"
	askAgain     = 500 * time.Millisecond // between two rounds of questions; there is no last one
)

// errRolledBack ends Run when a witness learns that it went back while it runs, as after a
// snapshot of a machine that was running: what it has in memory is as old.
var errRolledBack = errors.New("this witness is stopping, because it was rolled back to an earlier state. A restored VM snapshot can cause this. " +
	"Restart the witness. It then compares its Raft log with the other witnesses before it votes")

// rollbackGuard guards what the witness remembers of itself.
type rollbackGuard struct {
	mu      sync.Mutex
	record  *bootRecord
	fatal   chan error    // why this process cannot go on
	servers []raft.Server // as the disk has them, until Raft runs
	said    string        // what it waits for, as last logged
	settled bool          // this process has asked: what others saw of earlier ones does not count

	displaced bool     // peers prefer another process of this witness to this one
	skipping  position // the entry that this process is ready to skip, before Raft has started

	generation string      // of the machine when this process began
	stale      atomic.Bool // it has become another one
}

// end ends the process once.
func (r *rollbackGuard) end(err error) {
	select {
	case r.fatal <- err:
	default:
	}
}

// failure returns why this process cannot continue, or nil.
func (r *rollbackGuard) failure() error {
	select {
	case err := <-r.fatal:
		return err
	default:
		return nil
	}
}

// saveConfirmed writes down how far the log is known to be confirmed.
func (r *rollbackGuard) saveConfirmed(confirmed uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.CommitIndex = confirmed
	return r.record.save()
}

// self is what this witness says of itself in a handshake.
func (r *rollbackGuard) self() (starts uint64, run string, sure bool, bound binding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record.StartCount, r.record.run, r.settled, r.record.Binding
}

// rollbackPending says whether this witness has to ask before it may take part.
func (n *Node) rollbackPending() bool {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	r := n.guard.record.Rollback
	return r != nil && !r.Resolved
}

// rollbackStatus says what this witness still has to learn, for those who look at its health; "" if
// it takes part.
func (n *Node) rollbackStatus() string {
	if !n.rollbackPending() {
		return ""
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	what := "was rolled back to an earlier state"
	if r := n.guard.record.Rollback; r != nil && r.GenerationOnly {
		what = "may have been rolled back (its VM generation ID changed)"
	} else if r != nil && r.Moved {
		what = "has moved to another machine"
	}
	return what + " and is not voting: " + cmp.Or(n.guard.said, "it is checking its Raft log with the other witnesses")
}

// noteRollback notes by which sign this witness learnt that it went back.
func (n *Node) noteRollback(had, has uint64, sign string) {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	m := n.guard.record
	// Several peers report the same rollback. A mere doubt, though, is replaced by the
	// proof.
	if r := m.Rollback; r != nil && !r.Resolved && !r.GenerationOnly {
		r.ExpectedIndex = max(r.ExpectedIndex, had)
		return
	}
	n.guard.settled = false
	m.note(&rollback{ExpectedIndex: had, FoundIndex: has, Evidence: sign})
	n.opts.Log.Error("this witness was rolled back to an earlier state, for example by a restored VM snapshot. "+
		"It will compare its Raft log with the other witnesses before it votes", "sign", sign)
	if err := m.save(); err != nil {
		n.opts.Log.Error("cannot record on disk that this witness was rolled back to an earlier state. Check the disk", "err", err)
	}
	// Raft has term and vote in its memory, and cannot be made to read them again.
	if n.rt() != nil {
		n.guard.end(errRolledBack)
		n.background.start(func() { n.transport.isolate(true) }) // until it has ended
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
	// After a snapshot was installed the log may be empty.
	if len(snaps) > 0 && snaps[0].Index > p.Index {
		p = position{snaps[0].Term, snaps[0].Index}
	}
	return p, errors.Join(err, serr)
}

// meetPeer lets a witness in by the disk that it was known with, unless one of the two
// has to ask first.
func (n *Node) meetPeer(kind byte, g *handshake) error {
	if n.checkGeneration() != nil {
		return errRollbackPending
	}
	replaced := n.peers.get(g.From).Seen.ProcessID
	if err := n.peers.meet(g); err != nil {
		return err
	}
	if n.peers.get(g.From).Seen.ProcessID != replaced {
		n.disconnectReplaced(g.From)
	}
	// What was seen of another disk is not about this memory.
	if g.Seen != nil && g.Seen.DiskID == n.id.DiskID && n.opts.DataDir != "" {
		n.compare(g.From, g.Seen)
	}
	// Internal calls go on, since others that went back need this one's answer. Votes and
	// entries come over connections of Raft only.
	if kind == kindRaft && n.rollbackPending() {
		return errRollbackPending
	}
	return nil
}

// compare holds what another witness has seen of this one against the own memory.
func (n *Node) compare(from string, s *lastSeen) {
	end, err := n.stores.readEnd()
	if err != nil {
		return // as while Raft removes entries; the next handshake compares again
	}
	last := end.Index
	n.guard.mu.Lock()
	why := s.contradicts(n.guard.record, last)
	otherProcess := s.ProcessID != n.guard.record.run
	isLater := s.StartCount >= n.guard.record.StartCount
	// A report about an earlier process has been dealt with. A later process is a running copy.
	if n.guard.settled && otherProcess && !isLater {
		why = ""
	}
	n.guard.mu.Unlock()
	if otherProcess && isLater && n.rt() != nil {
		n.noteDisplacement()
	}
	if why != "" {
		n.noteRollback(s.Index, last, from+" reports that "+why)
	}
}

// checkRollback asks the others what they know of this witness, before Raft starts and may
// give a vote. As a rule that takes one round trip. If it went back it returns only when
// it may take part again.
func (n *Node) checkRollback(ctx context.Context) error {
	n.guard.mu.Lock()
	neverTookPart := len(n.guard.servers) == 0
	n.guard.mu.Unlock()
	if neverTookPart && n.rollbackPending() {
		// The original may have joined and voted since this copy was made.
		return errors.New("this witness cannot start, because it runs from a copy or snapshot that has no Raft log. " +
			"The original may have joined and voted since the copy was made. " +
			"Empty its data directory and join it under a new name")
	}
	if neverTookPart {
		return nil
	}
	// The first round is made at every start. Its handshakes are what finds a rollback,
	// see meetPeer; its answers matter only if one was found.
	q := n.inquire(ctx)
	for n.rollbackPending() {
		if err := cmp.Or(n.checkGeneration(), n.guard.failure()); err != nil {
			return err // the answers are as old as the memory
		}
		why := q.open()
		if why == "" {
			if err := n.resolveRollback(&q); err != nil {
				return err
			}
			break
		}
		n.guard.mu.Lock()
		news := why != n.guard.said
		n.guard.said = why
		n.guard.mu.Unlock()
		if news {
			n.opts.Log.Error("this witness is not voting after a possible rollback: " + why)
		}
		if !retry.Sleep(ctx, askAgain) {
			return ctx.Err()
		}
		q = n.inquire(ctx)
	}
	return n.guard.failure()
}

// loadServers reads the membership from the disk, for the time until Raft runs.
func (n *Node) loadServers() error {
	if n.opts.DataDir == "" {
		return nil
	}
	servers, err := n.stores.servers(&n.opts)
	if err != nil {
		return fmt.Errorf("cannot read the list of witnesses from the data directory: %w", err)
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.servers = servers
	return nil
}

// servers returns the membership that is on the disk.
func (st *stores) servers(o *Options) ([]raft.Server, error) {
	old, err := raft.HasExistingState(st.log, st.stable, st.snaps)
	if err != nil || !old {
		return nil, err
	}
	cfg, trans := o.offline()
	// The membership is in the snapshot's metadata; the state need not be decoded for it.
	cfg.NoSnapshotRestoreOnStart = true
	had, err := raft.GetConfiguration(cfg, newFSM(), st.log, st.stable, st.snaps, trans)
	return had.Servers, err
}

// inquire asks all voters at once. Those that are silent are not waited for longer than
// an election takes.
func (n *Node) inquire(ctx context.Context) inquiry {
	ctx, cancel := context.WithTimeout(ctx, n.opts.ElectionTimeout)
	defer cancel()
	q := inquiry{self: n.opts.Name, own: n.reportFor(""), answers: map[string]peerReport{}}
	ask := func(voters map[string]string) {
		var mu sync.Mutex
		var asking panics.Group
		// A copy, since the goroutines write to q.answers while this loop runs.
		known := maps.Clone(q.answers)
		for name, addr := range voters {
			if _, ok := known[name]; ok || name == n.opts.Name {
				continue
			}
			asking.Go(func() {
				if a, err := n.askReport(ctx, name, addr); err == nil {
					mu.Lock()
					defer mu.Unlock()
					q.answers[name] = a
				}
			})
		}
		asking.Wait()
	}
	ask(q.own.Voters)
	ask(q.furthest().Voters) // the own membership may be an old one
	return q
}

// askReport uses a connection of its own, not links: the voter may be in no membership
// that this witness has, and the handshake, which brings the evidence, is wanted anew.
func (n *Node) askReport(ctx context.Context, name, addr string) (peerReport, error) {
	var a peerReport
	conn, err := n.transport.dial(ctx, kindRPC, name, addr)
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

// reportFor is what this witness answers to another one.
//
// It is asked before Raft runs as well: witnesses that were put back together wait for
// each other's answer.
func (n *Node) reportFor(from string) peerReport {
	a := peerReport{Last: n.stores.end(), RolledBack: n.rollbackPending(), Voters: map[string]string{}}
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
	p := n.peers.get(from)
	a.HadQuorum, a.Seen = p.present, p.Seen
	return a
}

// answerRecall rather fails than names too early an end of the log: the asker would set
// its floor by it.
func (n *Node) answerRecall(_ context.Context, from string, _ []byte) ([]byte, error) {
	a := n.reportFor(from)
	var err error
	if a.Last, err = n.stores.readEnd(); err != nil {
		return nil, fmt.Errorf("cannot read the end of the Raft log. Try again. Cause: %w", err)
	}
	n.guard.mu.Lock()
	if floor := n.guard.record.VoteFloor; floor.compare(a.Last) > 0 {
		a.Last = floor // it went back itself, and has not got again all that it may have acknowledged
	}
	n.guard.mu.Unlock()
	return json.Marshal(a)
}
