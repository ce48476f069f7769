package consensus

import "time"

// A leader keeps its term through a short loss of contact with the majority, which this file calls
// a silence. During a silence, no lease can be renewed, and the leader does not know what the other
// witnesses observe. Healthy primaries may therefore look failed, and the leader must not act on that.

// silenceGraceFactor is the time that clients get to renew their leases after a silence, as a
// multiple of the election timeout. It allows for TCP retransmissions, which are up to as far apart
// as the silence was long.
const silenceGraceFactor = 3

// silenceCheckInterval limits the cost of [Node.isInSilenceGrace], which is called for every lease.
const silenceCheckInterval = 5 * time.Millisecond

// isMajoritySilent reports whether this leader has had no response from a majority of the voters
// within [Node.majorityTimeout].
func (n *Node) isMajoritySilent() bool {
	voters, timeout, responding := votersOf(n.runningRaft()), n.majorityTimeout(), 0
	for _, name := range voters {
		if name == n.opts.Name || time.Since(n.peers.get(name).lastAppendResponse) <= timeout {
			responding++
		}
	}
	return responding <= len(voters)/2
}

// recordSilence starts or prolongs the grace period of the leadership if the majority is silent.
func (n *Node) recordSilence(lead *leadership) {
	if n.isMajoritySilent() {
		end := time.Now().Add(silenceGraceFactor * n.opts.ElectionTimeout)
		lead.silenceGraceEnd.Store(&end)
	}
}

// recordAppendResponse records that a follower has responded to this leader. The response may end a
// silence that nothing else has noticed yet, so that silence is recorded first.
func (n *Node) recordAppendResponse(name string) {
	isAfterGap := time.Since(n.peers.get(name).lastAppendResponse) > n.opts.HeartbeatTimeout
	if lead := n.activeLeadership(); lead != nil && isAfterGap {
		n.recordSilence(lead)
	}
	n.peers.update(name, func(p *peerInfo) { p.lastAppendResponse = time.Now() })
}

// isInSilenceGrace reports whether this node is a leader whose majority is silent, or was silent so
// recently that clients and other witnesses may not have reconnected yet.
func (n *Node) isInSilenceGrace() bool {
	lead := n.activeLeadership()
	if lead == nil {
		return false
	}
	if last := lead.silenceCheckedAt.Load(); last == nil || time.Since(*last) >= silenceCheckInterval {
		began := time.Now()
		n.recordSilence(lead)
		lead.silenceCheckedAt.Store(&began)
	}
	end := lead.silenceGraceEnd.Load()
	return end != nil && time.Now().Before(*end)
}
