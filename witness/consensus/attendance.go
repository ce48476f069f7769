package consensus

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

const (
	attendEvery = time.Second
	// silentAfter is a little more than a restart of an appliance takes.
	silentAfter = 30 * time.Second
	// backWithin is how fresh a hello must be for its sender to count as there: one may be
	// lost.
	backWithin = 2 * helloEvery
	// gapsKnown is how long after its election a leader waits until all others have
	// told it what they saw before.
	gapsKnown = 3 * helloEvery
)

// trackAttendance notes when this witness was without a majority, tells the others by its
// hellos, and on the leader writes down what has changed among the witnesses. While
// nothing changes nothing is written.
func (n *Node) trackAttendance(ctx context.Context) {
	var last time.Time // last contact with a majority; zero: none since the start
	for retry.Sleep(ctx, attendEvery) {
		leader, _ := n.Leader()
		contact := n.ContactAge()
		if leader == "" || contact > 2*n.opts.ElectionTimeout {
			continue
		}
		// A gap is only known when it is over, and could not be written down before:
		// nothing is committed without a majority.
		now := time.Now().Add(-contact)
		if last.IsZero() {
			n.gap.Store(&ownGap{to: now})
		} else if now.Sub(last) >= n.longElection() {
			n.gap.Store(&ownGap{from: last, to: now})
		}
		last = now
		n.handOverIfImpaired()
		if l := n.inOffice(); l != nil {
			n.reportAttendance(ctx, l)
		}
	}
}

// ownGap is a witness.Gap by the clock of this process.
type ownGap struct{ from, to time.Time }

// lastGap says it to others. It is worked out anew each time: right after a start this
// witness does not know yet how long it was off.
func (n *Node) lastGap() *entry.QuorumGap {
	g := n.gap.Load()
	switch {
	case g == nil:
		return nil
	case g.from.IsZero():
		return &entry.QuorumGap{To: n.ElapsedAt(g.to)}
	}
	return &entry.QuorumGap{From: n.ElapsedAt(g.from), To: n.ElapsedAt(g.to)}
}

// longElection is longer than the witnesses need to elect another leader: a shorter time
// without one is no event.
func (n *Node) longElection() time.Duration { return max(5*time.Second, 5*n.opts.ElectionTimeout) }

// reportAttendance proposes what is new among the witnesses: of each kind one, the others a second later.
func (n *Node) reportAttendance(ctx context.Context, l *leadership) {
	s, now, members := n.State(), time.Now(), n.Witnesses()
	news := membership.ReachabilityChange{}
	for _, m := range members {
		if m.Voter {
			news.Voters++
			if now.Sub(m.LastContact) < backWithin && m.Impaired == nil {
				news.Alive++
			}
		}
	}
	for _, m := range members {
		_, silent := s.WitnessUnreachableSince(m.Name)
		switch quiet := now.Sub(m.LastContact); {
		case silent && quiet < backWithin:
			news.Recovered = m.Name
		// Counted from the election at the earliest: a leader that has just started has
		// heard nobody, which says nothing about the others.
		case !silent && min(quiet, now.Sub(l.began)) >= silentAfter:
			news.Unreachable, news.Since = m.Name, 0
			if !m.LastContact.IsZero() {
				news.Since = n.ElapsedAt(m.LastContact)
			}
		}
	}
	news.QuorumGap = n.withoutMajority(s, l, members, news.Voters)
	if news.Recovered == "" && news.Unreachable == "" && news.QuorumGap == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, helloEvery)
	defer cancel()
	if _, err := n.ProposeLocal(ctx, news); err != nil {
		n.opts.Log.Debug("cannot yet record in the Raft log that a witness went down or came back. This will be retried", "err", err)
	}
}

// withoutMajority returns the time in which no witness had a majority, if that is not
// written down yet: what the gaps of all that answer have in common. One that was cut
// off alone has a gap that the others do not have.
func (n *Node) withoutMajority(s *witness.State, l *leadership, members []Witness, voters int) *entry.QuorumGap {
	own := n.lastGap()
	if own == nil || own.To <= s.QuorumRestoredAt || time.Since(l.began) < gapsKnown {
		return nil
	}
	common, least := *own, n.longElection()
	for _, m := range members {
		if m.Name == n.opts.Name || time.Since(m.LastContact) >= backWithin {
			continue
		}
		g := n.peers.get(m.Name).gap
		if g == nil {
			return nil
		}
		common.From, common.To = max(common.From, g.From), min(common.To, g.To)
	}
	if common.From == 0 { // all were started since, perhaps one after the other
		b := s.Blackout
		if b == nil || common.To.Sub(b.To).Abs() > n.longElection() {
			return nil
		}
		common = b.QuorumGap
		if voters > 1 { // that is news however short it was by their wall clocks
			least = 0
		}
	}
	// s.Majority is the end of the last gap in the log: no time is reported twice, whoever
	// leads.
	if common.From < s.QuorumRestoredAt || common.To.Sub(common.From) < least {
		return nil
	}
	return &common
}
