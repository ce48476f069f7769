package qnetd

import "time"

// A site cut that is long enough to split a corosync cluster can still be shorter than every
// timeout of the quorum device. Both halves then ask for the vote, and the half that was cut off
// could win the tie and fence the other one. This file detects such a cut. The result only decides
// ties, so a wrong result cannot give the vote to two partitions.

// interruptionMemory is how long an interruption counts after it has ended. Corosync can still
// split shortly after the network is back, and a node runs its heuristics before it reports that.
const interruptionMemory = 10 * time.Second

// lostContactRecently reports whether the path from the client to the Raft leader is interrupted,
// or was within interruptionMemory. A new connection counts as the end of an interruption.
func (c *session) lostContactRecently() bool {
	c.mu.Lock()
	resumedAt := c.resumedAt
	c.mu.Unlock()
	return time.Since(resumedAt) < interruptionMemory || c.server.contact.wasInterrupted()
}

// recordMessage records the arrival of a message. Only the reader may call it.
func (c *session) recordMessage(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.heardAt) > c.longestNormalSilence() {
		c.resumedAt = now
	}
	c.heardAt = now
}

// longestNormalSilence returns the longest time between two messages that is not an interruption.
// corosync-qdevice sends one message in each heartbeat interval, and a proxy sends at least six.
func (c *session) longestNormalSilence() time.Duration {
	heartbeat := time.Duration(c.heartbeatMS.Load()) * time.Millisecond
	if c.isProxy {
		return heartbeat / 2
	}
	return heartbeat * 5 / 4
}

// confirm records that the leader has acknowledged a report that was sent at the given time.
func (c *leaderContact) confirm(sent time.Time) {
	if c.isInterrupted() {
		c.resumedAt.Store(&sent)
	}
	c.at.Store(&sent)
}

// isInterrupted reports whether the contact has been missing for longer than an ordinary election
// takes. The witnesses at the other sites go through an election if the leader's site is cut off.
func (c *leaderContact) isInterrupted() bool {
	age, ok := c.age()
	return !ok || age > c.limit*2/3
}

// wasInterrupted reports whether the contact is interrupted, or was within interruptionMemory.
func (c *leaderContact) wasInterrupted() bool {
	if c.isInterrupted() {
		return true
	}
	resumedAt := c.resumedAt.Load()
	return resumedAt != nil && time.Since(*resumedAt) < interruptionMemory
}
