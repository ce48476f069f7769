package consensus

import "time"

// maxElectionTimeout returns the limit of the backoff. Short timeouts for a fast network do not lower
// it, because they say nothing about the disks.
func maxElectionTimeout(configured time.Duration) time.Duration {
	return 8 * max(configured, time.Second)
}

// electionBackoff lengthens the election timeout while elections keep failing.
//
// In hashicorp/raft, the candidate and then the voter each store the term and the vote in three
// separate writes. Those writes must complete within one election timeout. With a fixed timeout,
// one slow disk could therefore prevent every election after the loss of a site.
//
// Only a new term counts as an attempt. A witness without a majority does not get past the pre-vote,
// so a network partition does not lengthen the timeout.
type electionBackoff struct {
	term      uint64
	changedAt time.Time
	attempts  int // attempts counts the changes of the term since a leader was last known.
}

// observe records the current state of Raft. configured is the configured election timeout.
func (b *electionBackoff) observe(now time.Time, term uint64, hasLeader bool, configured time.Duration) {
	if term != b.term {
		b.term = term
		b.changedAt = now
		b.attempts++
	}
	// Raft waits up to two timeouts before its next attempt, so a much longer pause has another cause.
	if hasLeader || now.Sub(b.changedAt) > 4*maxElectionTimeout(configured) {
		b.attempts = 0
	}
}

// timeout returns the timeout for the next attempt. The second attempt still has the configured
// timeout, because one split vote is normal.
func (b *electionBackoff) timeout(configured time.Duration) time.Duration {
	if b.attempts < 2 {
		return configured
	}
	const maxDoublings = 10 // This prevents an overflow.
	return min(configured<<min(b.attempts, maxDoublings), maxElectionTimeout(configured))
}
