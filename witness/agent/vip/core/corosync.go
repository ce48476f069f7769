package core

import "time"

// Choice is one response to the question whether this node should have the addresses.
type Choice struct {
	Sent     time.Duration // Sent is when the request was sent.
	IsChosen bool
	// Version identifies the state that the choice follows from: the cluster's epoch, or corosync's
	// ring ID. Two responses with the same version show that no other node was chosen in between.
	Version string
}

// Corosync derives the claim of one node of a corosync cluster, in which several nodes have the
// vote.
//
// The witnesses choose the lowest node ID among the nodes that have their vote. The local corosync
// chooses the lowest node ID of its membership, if that is quorate. A node takes the addresses once
// both have chosen it without interruption for EvidenceTTL. It keeps them for as long as either one
// still chooses it, so they survive the loss of the witnesses and a change of membership.
//
// Invariant: no two nodes have a claim at the same time, unless corosync has two quorate
// partitions. While a node waits, no other node is chosen. Earlier responses to other nodes expire
// before the wait ends. Later ones arrive after those claims have ended, and an ended claim is
// never extended.
type Corosync struct {
	witnesses, local Choice        // The latest responses.
	chosenSince      time.Duration // Since when both have chosen this node with unchanged versions.
	until            time.Duration
	isInherited      bool // The claim is the previous agent's, and has not been extended yet.
}

// NewCorosync returns the state of a new agent. inheritedUntil is when the lifetime of the
// addresses ends that the previous agent has left, or 0 if there are none.
func NewCorosync(inheritedUntil time.Duration) *Corosync {
	return &Corosync{until: inheritedUntil, isInherited: true}
}

// HandleWitnesses processes a linearizable read from the witnesses.
func (c *Corosync) HandleWitnesses(now time.Duration, choice Choice) {
	c.update(now, &c.witnesses, choice)
}

// HandleLocal processes a response of the local corosync.
func (c *Corosync) HandleLocal(now time.Duration, choice Choice) { c.update(now, &c.local, choice) }

func (c *Corosync) update(now time.Duration, last *Choice, choice Choice) {
	if choice.IsChosen != last.IsChosen || choice.Version != last.Version {
		c.chosenSince = now
	}
	*last = choice
	if now >= c.until && !c.hasWaited(now) {
		return
	}
	hasHeardBoth := c.witnesses.Sent != 0 && c.local.Sent != 0
	if until := max(c.witnesses.allowsUntil(), c.local.allowsUntil()); until != 0 || hasHeardBoth {
		c.until = until
		c.isInherited = false
	}
}

// hasWaited reports whether both sources have chosen this node for EvidenceTTL, and have confirmed
// that so recently that no other node can have completed its own wait since.
func (c *Corosync) hasWaited(now time.Duration) bool {
	confirmedUntil := min(c.witnesses.allowsUntil(), c.local.allowsUntil())
	return now < confirmedUntil && min(c.witnesses.Sent, c.local.Sent) >= c.chosenSince+EvidenceTTL
}

func (c Choice) allowsUntil() time.Duration {
	if !c.IsChosen {
		return 0
	}
	return c.Sent + EvidenceTTL
}

// Claim returns the current claim.
func (c *Corosync) Claim(now time.Duration) Claim {
	return Claim{Until: c.until, Undecided: c.isInherited && now < c.until}
}
