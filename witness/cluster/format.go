package cluster

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// The sentences in this file describe a failover. The kinds share them, so that
// an operator reads the same words for the same situation.

// FormatFencing says that the host of the failed primary is being fenced. The cluster must have a
// PendingFence.
func FormatFencing(c *Cluster) string {
	ended := "was revoked"
	if c.PendingFence.Cause == causeExpired {
		ended = "expired"
	}
	return fmt.Sprintf("%s is being fenced, because the lease of primary %s %s", c.PendingFence.Host, c.Primary, ended)
}

// FormatAwaitingFence says that a failover waits for the result of a fencing attempt.
func FormatAwaitingFence(c *Cluster) string {
	goal := "confirmed off"
	if c.Spec.DataOnCeph != "" {
		goal = "fenced"
	}
	return fmt.Sprintf("%s is failing over. A replica will be promoted when %s is %s",
		c.Name, c.PendingFence.Host, goal)
}

// FormatUnconfirmed says that a failover is blocked after the given number of attempts to fence the
// primary.
func FormatUnconfirmed(c *Cluster, attempts int) string {
	return fmt.Sprintf("%s is down and failover is blocked. "+
		"Fencing of %s, the host of primary %s, is unconfirmed after %s",
		c.Name, c.PendingFence.Host, c.Primary, textutil.FormatCount(attempts, "attempt"))
}

// DescribeUnconfirmed is like [FormatUnconfirmed], but does not call the failover blocked if other
// evidence will end the wait.
func (s *Registry) DescribeUnconfirmed(c *Cluster, attempts int) string {
	if !s.HasEvidence(c) {
		return FormatUnconfirmed(c, attempts)
	}
	return fmt.Sprintf("%s is failing over. Fencing of host %s is unconfirmed after %s. "+
		"The failover now relies on another safeguard, such as the host's watchdog",
		c.Name, c.PendingFence.Host, textutil.FormatCount(attempts, "attempt"))
}

// RetryingText is [FormatUnconfirmed] while the next attempt is in progress.
func RetryingText(c *Cluster, attempts int) string {
	return FormatUnconfirmed(c, attempts) + ". The witnesses are trying again"
}

// FormatIneligible returns a sentence that says why a member cannot be promoted.
func FormatIneligible(member, reason string) string { return member + " is not eligible: " + reason }

// FormatIneligibleList joins the first few results of [FormatIneligible] as separate sentences.
func FormatIneligibleList(members []string) string {
	const limit = 5
	if len(members) == 0 {
		return "The cluster has no other member"
	}
	if len(members) <= limit {
		return strings.Join(members, ". ")
	}
	return fmt.Sprintf("%s. This list omits %s", strings.Join(members[:limit], ". "),
		textutil.FormatCount(len(members)-limit, "more ineligible member"))
}

// FormatBlocked says that a failover is blocked for the given reason.
func FormatBlocked(c *Cluster, reason string) string {
	return fmt.Sprintf("primary %s has lost its lease, and the failover of %s is blocked. Cause: %s",
		c.Primary, c.Name, reason)
}
