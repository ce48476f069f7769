package consensus

import (
	"context"
	"slices"
	"time"
)

const (
	// placementDelay is how long the same witness must be the better leader before it takes over.
	placementDelay = time.Minute
	// placementPause is how long a leader stays after a requested transfer. It is also the minimum
	// time between two automatic transfers by one witness, in case the better site keeps failing.
	placementPause = time.Hour
	// A transfer must shorten a write by both minPlacementGain and minPlacementGainPercent.
	minPlacementGain        = 5 * time.Millisecond
	minPlacementGainPercent = 10
)

// placement is the state of [Node.preferWellConnectedLeader].
type placement struct {
	candidate   string    // candidate is the witness that would be a better leader, or "".
	since       time.Time // since is when candidate last changed.
	pausedUntil time.Time
	// requestedTerm is the last value of Node.requestedTerm that has caused a pause.
	requestedTerm uint64
}

// preferWellConnectedLeader transfers the leadership if writes would be clearly faster with another
// leader. It does so only while all witnesses are healthy and no failover or recovery plan is in
// progress, because a new leader extends all leases.
func (n *Node) preferWellConnectedLeader(ctx context.Context, lead *leadership) {
	p, now := &n.placement, time.Now()
	if n.requestedTerm.Load() == lead.term && p.requestedTerm != lead.term {
		p.requestedTerm = lead.term
		p.pausedUntil = now.Add(placementPause)
	}
	candidate := betterLeader(n.opts.Name, n.Witnesses())
	if candidate != p.candidate || p.since.Before(lead.activeSince) {
		p.candidate = candidate
		p.since = now
	}
	if candidate == "" || now.Sub(p.since) < placementDelay || now.Before(p.pausedUntil) {
		return
	}
	state := n.State()
	isBusy := state.HasPendingWork() || len(state.OpenExecutions()) > 0
	if isBusy || n.isOverloaded() || n.isUnresponsive(candidate) {
		return
	}
	p.pausedUntil = now.Add(placementPause)
	n.opts.Log.Info("transferring the Raft leadership to the witness with the lowest network latency", "to", candidate)
	ctx, cancel := context.WithTimeout(ctx, 2*n.opts.ElectionTimeout)
	defer cancel()
	if err := n.transferLeadershipTo(ctx, n.runningRaft(), candidate); err != nil {
		n.opts.Log.Info("an automatic change of the Raft leader to reduce network latency may have "+
			"failed", "to", candidate, "err", err)
	}
}

// recordRequestedTerm records that the leader of a Raft term was chosen on request.
func (n *Node) recordRequestedTerm(term uint64) {
	for known := n.requestedTerm.Load(); known < term; known = n.requestedTerm.Load() {
		n.requestedTerm.CompareAndSwap(known, term)
	}
}

// betterLeader returns the witness that would be a clearly better leader than the current one. It
// returns "" if there is none, or if any witness is unhealthy, is joining or has not been measured.
func betterLeader(current string, witnesses []Witness) string {
	latencies := map[string]time.Duration{}
	for _, w := range witnesses {
		latency, known := writeLatency(w, witnesses)
		isHealthy := w.Voter && w.IsAlive() && w.Impaired == nil
		if !known || !isHealthy {
			return ""
		}
		latencies[w.Name] = latency
	}
	best := current
	for _, w := range witnesses {
		if latencies[w.Name] < latencies[best] {
			best = w.Name
		}
	}
	if latencies[current]-latencies[best] < max(minPlacementGain, latencies[current]*minPlacementGainPercent/100) {
		return ""
	}
	return best
}

// writeLatency estimates the network time of a write under the given leader. That is the mean round
// trip from a witness to the leader, plus the round trip from the leader to a majority. It returns
// false if a round trip is unknown.
func writeLatency(leader Witness, witnesses []Witness) (time.Duration, bool) {
	var trips []time.Duration
	var sum time.Duration
	for _, w := range witnesses {
		trip, known := leader.RTT[w.Name]
		if !known && w.Name != leader.Name {
			return 0, false
		}
		trips = append(trips, trip)
		sum += trip
	}
	slices.Sort(trips)
	return sum/time.Duration(len(trips)) + trips[len(trips)/2], true
}
