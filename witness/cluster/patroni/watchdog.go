package patroni

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Patroni's watchdog as evidence.
//
// With mode "required", Patroni runs as primary only while its watchdog is armed. It feeds the
// watchdog after each lease renewal, and after each failsafe call that every member in /failsafe
// has accepted (ha.py and watchdog/base.py, 3.0 to 4.1). Patroni does not publish this mode, so a
// member publishes its watchdog section as the tag eligibility.WatchdogTag.

// resetTime covers the reset itself and the drift between clocks.
const resetTime = time.Second

// TrackEvidence keeps the state of the primary's watchdog in step with what the primary publishes.
func (Kind) TrackEvidence(tx cluster.Tx, c *cluster.Cluster) {
	if s := StateOf(c); s.FailsafeAt != 0 && s.FailsafeEpoch != c.Epoch {
		edit(c).FailsafeAt = 0
	}
	known, primary := StateOf(c).Watchdog, StateOf(c).Members[c.Primary]
	if !runsWithWatchdog(c, c.MemberNamed(c.Primary)) {
		if known != nil {
			edit(c).Watchdog = nil
		}
		return
	}
	if known == nil || known.Lease != c.PrimaryLease || known.Margin != primary.WatchdogMargin {
		edit(c).Watchdog = &Watchdog{Lease: c.PrimaryLease, Margin: primary.WatchdogMargin, Index: tx.Entry.Index, Since: tx.State.Now}
	}
	c.ExpectEvidence(host.EvidenceSelfFenced)
}

// runsWithWatchdog reports whether the member key of the primary shows a state in which Patroni
// keeps its watchdog armed. Patroni disarms the watchdog while the cluster is paused.
func runsWithWatchdog(c *cluster.Cluster, primary *cluster.Member) bool {
	if primary == nil || StateOf(c).Members[primary.Name].WatchdogMargin == 0 {
		return false
	}
	paused := c.Settings.Pause || StateOf(c).Members[primary.Name].Paused
	running := claimsPrimary(primary) && primary.Healthy()
	// A key with another lease was written by another Patroni process.
	return running && !paused && primary.Lease == c.PrimaryLease
}

// resetWatchdog makes the watchdog unconfirmed in a copied cluster, after a change that the primary
// may not have seen. If the primary is already lost, the watchdog cannot be confirmed again.
func resetWatchdog(c *cluster.Cluster) {
	edit(c).Watchdog = nil
	if former := c.FormerPrimaryAwaitingSuccessor(); former != nil {
		next := *former.Succession
		next.WatchdogAt = 0
		c.EditFormerPrimary(former.Host, func(f *cluster.FormerPrimary) { f.Succession = &next })
	}
}

// changesWatchdog reports whether a change of Patroni's settings affects when the watchdog fires.
func changesWatchdog(old, next eligibility.Settings) bool {
	timesChanged := old.TTL != next.TTL || old.RetryTimeout != next.RetryTimeout
	return timesChanged || old.Failsafe != next.Failsafe || old.Pause != next.Pause
}

// leaseTTL returns the TTL of a lease, which is what its Patroni really uses.
func leaseTTL(s *cluster.Registry, id int64) time.Duration {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return 0
	}
	return time.Duration(min(lease.TTL, 24*3600)) * time.Second
}

// watchdogEvidence reports whether the primary's host resets itself if it loses the witnesses.
func watchdogEvidence(s *cluster.Registry, c *cluster.Cluster) cluster.EvidenceStatus {
	e := cluster.EvidenceStatus{Kind: host.EvidenceSelfFenced}
	keys := readKeys(s, c, "config", "failsafe", "members/"+c.Primary)
	primary := keys.Member(c.Primary)
	if primary == nil {
		e.Reason = c.Primary + " has not reported its state to the witnesses yet"
		return e
	}
	if _, err := primary.Tags.WatchdogMargin(); err != nil {
		e.Reason = fmt.Sprintf("the watchdog of %s is not known to be armed: %v", c.Primary, err)
		e.Lost = c.ExpectsEvidence(host.EvidenceSelfFenced)
		e.NextSteps = []api.Remedy{{Text: "set `watchdog: &watchdog {mode: required}` and the tag `" +
			eligibility.WatchdogTag + ": *watchdog` in patroni.yml on every member that has a watchdog, then restart Patroni"}}
		return e
	}
	switch {
	case c.Settings.Pause:
		e.Reason = "Patroni disarms its watchdog while the cluster is paused"
	case StateOf(c).Watchdog == nil || !StateOf(c).Watchdog.Confirmed:
		e.Reason = fmt.Sprintf("the watchdog of %s is not known to be armed yet. "+
			"The member's role or watchdog settings changed, and Patroni has not renewed its lease since then", c.Primary)
	// A primary that is alone in /failsafe feeds its watchdog without asking any other member.
	case StateOf(c).Failsafe && len(keys.Failsafe) < 2:
		e.Reason = "the watchdog may not fire, because failsafe_mode is on and Patroni's /failsafe key lists no standby yet"
	default:
		ttl := leaseTTL(s, c.PrimaryLease)
		timeout := watchdogTimeout(ttl, StateOf(c).Watchdog.Margin)
		e.Available = true
		e.Reason = fmt.Sprintf("the watchdog of %s resets its host after %s without a lease renewal", c.Primary, timeout)
		if c.PendingFence != nil {
			// Patroni writes /status between the renewal and the feed, which can take retry_timeout.
			feedDelay := time.Duration(min(cmp.Or(max(keys.Settings.RetryTimeout, 0), 10), 3600)) * time.Second
			e.ReadyAt = timedEvidenceAt(s, c, max(feedDelay+timeout+resetTime-ttl, 0))
		}
	}
	return e
}

// watchdogTimeout follows WatchdogConfig.timeout in Patroni's watchdog/base.py.
func watchdogTimeout(ttl time.Duration, margin int64) time.Duration {
	if margin == -1 {
		return (ttl / 2).Truncate(time.Second)
	}
	return max(ttl-time.Duration(margin)*time.Second, 0)
}

// timedEvidenceAt returns when evidence holds that needs afterLease beyond the end of the lease.
// It counts from the last renewal or from the last known failsafe call, whichever is later.
func timedEvidenceAt(s *cluster.Registry, c *cluster.Cluster, afterLease time.Duration) entry.Time {
	at := cluster.LeaseEnd(s, c).Add(afterLease)
	if StateOf(c).FailsafeAt != 0 {
		at = max(at, failsafeEnd(c, leaseTTL(s, c.PrimaryLease)))
	}
	return at.Add(min(time.Duration(c.Spec.SelfFencingMargin), entry.Forever))
}

// failsafeEnd returns when the last failsafe call that a standby may have accepted is one TTL old.
func failsafeEnd(c *cluster.Cluster, ttl time.Duration) entry.Time {
	return StateOf(c).FailsafeAt.Add(cluster.ProbeRefreshInterval).Add(ttl)
}

// checkTimedSuccessor refuses a successor before readyAt, and while failsafe_mode may have kept the
// former primary running beyond that time.
//
// In failsafe_mode the former primary feeds its watchdog only while every member in /failsafe
// accepts its calls. A standby that has accepted a call does not ask for the leader key for one
// TTL, which is longer than the watchdog's timeout. The request itself therefore completes the
// evidence, provided that the standby is in /failsafe and cannot have forgotten a call by restarting.
func checkTimedSuccessor(s *cluster.Registry, c *cluster.Cluster, former *cluster.FormerPrimary, member string, readyAt entry.Time) *entry.Error {
	const rule = "promotion.too-early"
	if s.Now < readyAt {
		return entry.Refuse(rule, message.New("promotion.too-early", "primary", former.Member))
	}
	if !StateOf(c).Failsafe {
		return nil
	}
	m := c.MemberNamed(member)
	if m == nil || !readKeys(s, c, "failsafe").Failsafe[member] {
		return entry.Refuse(rule, message.New("patroni.not-in-failsafe", "member", member, "primary", former.Member))
	}
	ttl := leaseTTL(s, m.Lease)
	if ttl == 0 || s.Now < StateOf(c).Members[member].LeaseSince.Add(ttl) {
		return entry.Refuse(rule, message.New("patroni.restarted", "member", member, "primary", former.Member))
	}
	if StateOf(c).FailsafeAt != 0 && s.Now < failsafeEnd(c, ttl) {
		return entry.Refuse(rule, message.New("patroni.recent-failsafe", "primary", former.Member))
	}
	return nil
}
