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

// This file uses Patroni's watchdog as evidence that a failed primary has stopped, so that a
// standby can be promoted without a confirmed power-off.
//
// With mode "required", Patroni runs as primary only while its watchdog is armed. It feeds the
// watchdog after each lease renewal, and after each failsafe call that every member in /failsafe
// has accepted (ha.py and watchdog/base.py, 3.0 to 4.1). A failsafe call is the request that a
// primary in failsafe_mode sends to the other members when it cannot reach the witnesses. Patroni
// does not publish the watchdog mode, so a member publishes its watchdog section as the tag
// eligibility.WatchdogTag.

// resetTime is the time allowed for the reset of the host and for the drift between clocks.
const resetTime = time.Second

// TrackEvidence keeps the stored state of the primary's watchdog in step with what the primary
// publishes. A new lease or safety margin makes the watchdog unconfirmed again. The method also
// forgets a failsafe call from before the latest promotion (from an earlier epoch). Tx.Put calls it
// for every change of a cluster.
func (Kind) TrackEvidence(tx cluster.Tx, c *cluster.Cluster) {
	if s := StateOf(c); s.FailsafeAt != 0 && s.FailsafeEpoch != c.Epoch {
		editState(c).FailsafeAt = 0
	}
	known, primary := StateOf(c).Watchdog, StateOf(c).Members[c.Primary]
	if !runsWithWatchdog(c, c.MemberNamed(c.Primary)) {
		if known != nil {
			editState(c).Watchdog = nil
		}
		return
	}
	if known == nil || known.Lease != c.PrimaryLease || known.Margin != primary.WatchdogMargin {
		editState(c).Watchdog = &Watchdog{
			Lease:  c.PrimaryLease,
			Margin: primary.WatchdogMargin,
			Index:  tx.Entry.Index,
			Since:  tx.State.Now,
		}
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

// resetWatchdog makes the watchdog unconfirmed in a cluster from Tx.CopyCluster, after a change
// that the primary may not have seen. If the primary's leader key is already deleted, the watchdog
// cannot be confirmed again and no longer counts as evidence.
func resetWatchdog(c *cluster.Cluster) {
	editState(c).Watchdog = nil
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

// leaseTTL returns the TTL of a lease, capped at one day, or 0 if the lease does not exist. This is
// the TTL that the lease's Patroni really uses, whatever the /config key contains.
func leaseTTL(s *cluster.Registry, id int64) time.Duration {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return 0
	}
	return time.Duration(min(lease.TTL, 24*3600)) * time.Second
}

// watchdogEvidence returns whether the primary's host is known to reset itself when it loses
// contact with the witnesses, with the reason. If the primary's lease has already ended, ReadyAt is
// the time by which the reset must have happened.
func watchdogEvidence(registry *cluster.Registry, c *cluster.Cluster) cluster.EvidenceStatus {
	status := cluster.EvidenceStatus{Kind: host.EvidenceSelfFenced}
	keys := readKeys(registry, c, "config", "failsafe", "members/"+c.Primary)
	primary := keys.Member(c.Primary)
	if primary == nil {
		status.Reason = c.Primary + " has not reported its state to the witnesses yet"
		return status
	}
	if _, err := primary.Tags.WatchdogMargin(); err != nil {
		status.Reason = fmt.Sprintf("the watchdog of %s may not be armed. Reason: %v", c.Primary, err)
		status.Lost = c.ExpectsEvidence(host.EvidenceSelfFenced)
		status.NextSteps = []api.Remedy{{Text: "to rely on a watchdog, configure it in patroni.yml. Do this only on " +
			"hosts that have a watchdog device. Set `watchdog: &watchdog {mode: required}`. Add `" +
			eligibility.WatchdogTag + ": *watchdog` under `tags` so that the witnesses can see the setting. Then " +
			"restart Patroni"}}
		return status
	}
	switch {
	case c.Settings.Pause:
		status.Reason = "the cluster is paused, and Patroni disarms its watchdog during a pause"
	case StateOf(c).Watchdog == nil || !StateOf(c).Watchdog.Confirmed:
		status.Reason = fmt.Sprintf("the watchdog of %s may not be armed yet. The member's role or watchdog settings "+
			"have changed, and Patroni may not have applied the change yet. Wait for the next lease renewals to "+
			"confirm the change",
			c.Primary)
	// A primary that is alone in /failsafe feeds its watchdog without asking any other member.
	case StateOf(c).Failsafe && len(keys.Failsafe) < 2:
		status.Reason = "the watchdog may not reset an isolated primary. " +
			"failsafe_mode is on and Patroni's /failsafe key lists no standby yet, so the primary would keep running " +
			"on its own"
	default:
		ttl := leaseTTL(registry, c.PrimaryLease)
		timeout := watchdogTimeout(ttl, StateOf(c).Watchdog.Margin)
		status.Available = true
		status.Reason = fmt.Sprintf("the watchdog of %s resets its host if Patroni does not renew its lease for %s",
			c.Primary, timeout)
		if c.PendingFence != nil {
			// Patroni writes /status between the lease renewal and the feeding of the watchdog,
			// which can take retry_timeout (10 s by default).
			retryTimeout := cmp.Or(max(keys.Settings.RetryTimeout, 0), 10)
			feedDelay := time.Duration(min(retryTimeout, 3600)) * time.Second
			status.ReadyAt = timedEvidenceAt(registry, c, max(feedDelay+timeout+resetTime-ttl, 0))
		}
	}
	return status
}

// watchdogTimeout returns how long after its last feeding the watchdog resets the host. margin is
// Patroni's safety_margin in seconds, or -1 for half of the TTL. The formula is that of
// WatchdogConfig.timeout in Patroni's watchdog/base.py.
func watchdogTimeout(ttl time.Duration, margin int64) time.Duration {
	if margin == -1 {
		return (ttl / 2).Truncate(time.Second)
	}
	return max(ttl-time.Duration(margin)*time.Second, 0)
}

// timedEvidenceAt returns the time from which a primary whose lease has ended counts as stopped.
// That is afterLease beyond the end of the lease, or one TTL after the last known failsafe call if
// that is later. The cluster's self-fencing margin is added in both cases.
func timedEvidenceAt(s *cluster.Registry, c *cluster.Cluster, afterLease time.Duration) entry.Time {
	at := cluster.LeaseEnd(s, c).Add(afterLease)
	if StateOf(c).FailsafeAt != 0 {
		at = max(at, failsafeEnd(c, leaseTTL(s, c.PrimaryLease)))
	}
	return at.Add(min(time.Duration(c.Spec.SelfFencingMargin), entry.Forever))
}

// failsafeEnd returns when the last failsafe call that a standby may have accepted is one TTL old.
// FailsafeAt is when a witness last reported such a call. Witnesses repeat that report only once
// per ProbeRefreshInterval, so the last call may be that much later.
func failsafeEnd(c *cluster.Cluster, ttl time.Duration) entry.Time {
	return StateOf(c).FailsafeAt.Add(cluster.ProbeRefreshInterval).Add(ttl)
}

// checkTimedSuccessor refuses a successor before readyAt, and while failsafe_mode may have kept the
// former primary running beyond that time.
//
// In failsafe_mode the former primary feeds its watchdog only while every member in /failsafe
// accepts its calls. A standby that has accepted a call does not ask for the leader key for one
// TTL, which is longer than the watchdog's timeout. The request itself therefore completes the
// evidence, provided that the standby is in /failsafe and cannot have forgotten a call by
// restarting.
func checkTimedSuccessor(
	registry *cluster.Registry, c *cluster.Cluster, former *cluster.FormerPrimary, member string, readyAt entry.Time,
) *entry.Error {
	const rule = "promotion.too-early"
	if registry.Now < readyAt {
		return entry.Refuse(rule, message.New("promotion.too-early", "primary", former.Member))
	}
	if !StateOf(c).Failsafe {
		return nil
	}
	m := c.MemberNamed(member)
	if m == nil || !readKeys(registry, c, "failsafe").Failsafe[member] {
		return entry.Refuse(rule, message.New("patroni.not-in-failsafe", "member", member, "primary", former.Member))
	}
	ttl := leaseTTL(registry, m.Lease)
	if ttl == 0 || registry.Now < StateOf(c).Members[member].LeaseSince.Add(ttl) {
		return entry.Refuse(rule, message.New("patroni.restarted", "member", member, "primary", former.Member))
	}
	if StateOf(c).FailsafeAt != 0 && registry.Now < failsafeEnd(c, ttl) {
		return entry.Refuse(rule, message.New("patroni.recent-failsafe", "primary", former.Member))
	}
	return nil
}
