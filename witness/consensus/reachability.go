package consensus

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

const (
	// reachabilityInterval is how often a witness checks its contact with a quorum.
	reachabilityInterval = time.Second
	// unreachableAfter is how long a witness must be out of contact before it is recorded as
	// unreachable. It is slightly longer than a restart of the appliance takes.
	unreachableAfter = 30 * time.Second
	// reachableWithin is the maximum age of a hello (the periodic status message between witnesses)
	// for its sender to count as reachable. It tolerates one lost hello.
	reachableWithin = 2 * helloInterval
	// gapReportDelay is how long a new leader waits for the other witnesses to report their quorum
	// gaps, which are the periods in which they had no contact with a quorum.
	gapReportDelay = 3 * helloInterval
	// maxGapAge is how long after its end a quorum gap can still be reported.
	maxGapAge = time.Minute
)

// trackReachability runs until ctx ends, and remembers the latest period in which this witness had
// no contact with a quorum. Hellos pass that period on to the other witnesses. On the leader, it
// also records changes in the reachability of witnesses in the Raft log. It writes nothing while
// nothing changes.
func (n *Node) trackReachability(ctx context.Context) {
	// lastContact is the last contact with a quorum, or zero if there was none since the start.
	var lastContact time.Time
	for tick.Sleep(ctx, reachabilityInterval) {
		leader, _ := n.Leader()
		contactAge := n.ContactAge()
		if leader == "" || contactAge > 2*n.opts.ElectionTimeout {
			continue
		}
		// The length of a gap is only known when the gap is over. It could not be recorded earlier
		// anyway, because nothing is committed without a quorum.
		now := time.Now().Add(-contactAge)
		if lastContact.IsZero() {
			n.quorumGap.Store(&localQuorumGap{to: now})
		} else if now.Sub(lastContact) >= n.electionTimeBound() {
			n.quorumGap.Store(&localQuorumGap{from: lastContact, to: now})
		}
		lastContact = now
		// A leader that may soon be unable to store entries passes the leadership to a healthy
		// voter.
		n.handOverIfImpaired()
		if lead := n.activeLeadership(); lead != nil {
			n.reportReachability(ctx, lead)
			n.preferWellConnectedLeader(ctx, lead)
		}
	}
}

// localQuorumGap is an [entry.QuorumGap] that is measured with the clock of this process. A zero
// from means that the gap began before the process started.
type localQuorumGap struct{ from, to time.Time }

// lastQuorumGap returns the latest period in which this witness had no quorum, in the elapsed time
// that all witnesses share, or nil. It converts the times on every call, because a witness that has
// just started does not know yet how long it was down.
//
// It returns nil for a gap that is too old to be reported. The converted times vary slightly from
// call to call, so every hello that contains them must be sent in full.
func (n *Node) lastQuorumGap() *entry.QuorumGap {
	gap := n.quorumGap.Load()
	switch {
	case gap == nil || time.Since(gap.to) > maxGapAge:
		return nil
	case gap.from.IsZero():
		return &entry.QuorumGap{To: n.ElapsedAt(gap.to)}
	}
	return &entry.QuorumGap{From: n.ElapsedAt(gap.from), To: n.ElapsedAt(gap.to)}
}

// electionTimeBound returns a duration that is longer than the election of a new leader takes. A
// shorter period without a leader is not reported as an event.
func (n *Node) electionTimeBound() time.Duration { return max(5*time.Second, 5*n.opts.ElectionTimeout) }

// reportReachability makes the leader record in the Raft log that a witness became unreachable,
// that a witness recovered, or that there was a period without a quorum. One entry holds at most
// one change of each kind. Further changes follow in the next call, a second later.
func (n *Node) reportReachability(ctx context.Context, lead *leadership) {
	state := n.State()
	now := time.Now()
	witnesses := n.Witnesses()
	change := membership.ReachabilityChange{}
	for _, peer := range witnesses {
		if peer.Voter {
			change.Voters++
			if now.Sub(peer.LastContact) < reachableWithin && peer.Impaired == nil {
				change.Alive++
			}
		}
	}
	for _, peer := range witnesses {
		_, isUnreachable := state.WitnessUnreachableSince(peer.Name)
		switch contactAge := now.Sub(peer.LastContact); {
		case isUnreachable && contactAge < reachableWithin:
			change.Recovered = peer.Name
			// The time counts from the election at the earliest. A leader that has just started has
			// not heard from any witness, which does not show that they are down.
		case !isUnreachable && min(contactAge, now.Sub(lead.activeSince)) >= unreachableAfter:
			change.Unreachable, change.Since = peer.Name, 0
			if !peer.LastContact.IsZero() {
				change.Since = n.ElapsedAt(peer.LastContact)
			}
		}
	}
	change.QuorumGap = n.findUnreportedQuorumGap(state, lead, witnesses, change.Voters)
	if change.Recovered == "" && change.Unreachable == "" && change.QuorumGap == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, helloInterval)
	defer cancel()
	if _, err := n.ProposeLocal(ctx, change); err != nil {
		n.opts.Log.Debug("cannot yet record in the Raft log that a witness went down or came back. "+
			"The witness retries automatically", "err", backgroundCause(err))
	}
}

// findUnreportedQuorumGap returns the period in which no witness had a quorum, or nil if there is
// none that the Raft log does not have yet. The period is the intersection of the gaps of all
// reachable witnesses. A witness that was isolated alone has a gap that the others do not share, so
// that gap is not reported.
func (n *Node) findUnreportedQuorumGap(
	state *witness.State, lead *leadership, witnesses []Witness, voters int,
) *entry.QuorumGap {
	own := n.lastQuorumGap()
	if own == nil || own.To <= state.QuorumRestoredAt || time.Since(lead.activeSince) < gapReportDelay {
		return nil
	}
	common, minLength := *own, n.electionTimeBound()
	for _, peer := range witnesses {
		if peer.Name == n.opts.Name || time.Since(peer.LastContact) >= reachableWithin {
			continue
		}
		gap := n.peers.get(peer.Name).quorumGap
		if gap == nil {
			return nil
		}
		common.From, common.To = max(common.From, gap.From), min(common.To, gap.To)
	}
	// A real gap is reported within seconds. An old one was contradicted by a witness that had a
	// quorum, and that has been restarted or has gone down since.
	if n.ElapsedAt(time.Now()).Sub(common.To) > maxGapAge {
		return nil
	}
	// If all witnesses were restarted since the gap began, possibly one after the other, none of
	// them saw its start. The state's Blackout is used then, if it ended at about the same time.
	// That is the last period in which no witness was running, as measured by wall clocks.
	if common.From == 0 {
		blackout := state.Blackout
		if blackout == nil || common.To.Sub(blackout.To).Abs() > n.electionTimeBound() {
			return nil
		}
		common = blackout.QuorumGap
		// With several voters, a blackout is reported however short the wall clocks say it was.
		if voters > 1 {
			minLength = 0
		}
	}
	// QuorumRestoredAt is the end of the last gap in the Raft log. Comparing with it ensures that
	// no period is reported twice, even by different leaders.
	if common.From < state.QuorumRestoredAt || common.To.Sub(common.From) < minLength {
		return nil
	}
	return &common
}
