package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Rules about a primary that was unreachable.
const (
	// RuleFormerPrimary powers off a former primary that was released without a power-off.
	RuleFormerPrimary = "fence.former-primary"
	// RuleReturned gives a primary that is reachable again time to step down or reclaim its lease.
	RuleReturned = "fence.returned"
)

// Values of PlannedAction.DeferIf. After a site failure, a host and its fence device come back together.
// Without a check between the device's first answer and the command, a retry would power off a
// healthy host before it could report.
const (
	DeferIfHostAnswers   = "host-answers"
	DeferIfDeviceAnswers = "device-answers"
)

// BootGrace is how long a silent former primary may take to boot and rejoin after its fence device
// has become reachable again.
const BootGrace = 10 * time.Minute

// ReturnGrace is how long a primary that is reachable again may take to step down or reclaim its
// lease: one loop that was already waiting for the witnesses, and one full loop after it.
func ReturnGrace(p Settings) time.Duration { return 2 * RenewalTimeout(p) }

// formerBackoff spaces the attempts on a former primary more widely than those that block a failover.
func formerBackoff(attempts int) time.Duration { return 4 * FenceBackoff(attempts) }

// RetryCondition returns the PlannedAction.DeferIf for the next power-off of a blocked primary.
func (s *Registry) RetryCondition(pending *PendingFence) string {
	// After RuleSettle the primary has already had its time.
	blockedByRule := pending.BlockedBy != "" && pending.BlockedBy != RuleSettle
	wasBlocked := pending.Attempts > 0 || blockedByRule
	if wasBlocked && pending.ReturnedAt == 0 {
		return DeferIfHostAnswers
	}
	return ""
}

// WaitsForReturn reports whether a blocked primary is within its grace period, and if so settles
// the verdict.
func (j *Evaluator) WaitsForReturn() bool {
	c, pending := j.Cluster, j.Cluster.PendingFence
	left := pending.ReturnedAt.Add(ReturnGrace(c.Settings)).Sub(j.View.Now)
	if pending.ReturnedAt == 0 || left <= 0 {
		return false
	}
	j.Require(false, health.Finding{
		Rule: RuleReturned, Verdict: health.Wait, Inputs: "left=" + left.Round(100*time.Millisecond).String(),
		Text: fmt.Sprintf("%s is reachable again. Primary %s has %s to step down or reclaim its lease. "+
			"Otherwise its host will be fenced",
			pending.Host, c.Primary, ReturnGrace(c.Settings)),
	})
	return true
}

// followUnconfirmed updates every cluster on a host after a power-off that confirmed nothing.
func (tx Tx) followUnconfirmed(act *Action, deferred bool) {
	now := max(tx.State.Now, 1)
	for old := range tx.State.MembersOnHost(act.Host) {
		blocked := deferred && old.fences(act.Host)
		if !blocked && old.FormerPrimaryOn(act.Host) == nil {
			continue
		}
		c := tx.CopyCluster(old.Name)
		if blocked {
			pending := *c.PendingFence
			pending.ReturnedAt = now
			c.PendingFence = &pending
		}
		c.EditFormerPrimary(act.Host, func(f *FormerPrimary) {
			f.Attempts++
			f.RetryAt = now.Add(formerBackoff(f.Attempts))
			f.ReturnedAt = 0 // The next outage of the site gets its own grace period.
			if deferred {
				f.ReturnedAt = now
				f.RetryAt = now
			}
		})
		tx.Put(c, true)
	}
}

// judgeFormerPrimaries explains the state of each former primary, and proposes to power one off if
// nothing else is proposed. The failover of the current primary always goes first.
func (j *Evaluator) judgeFormerPrimaries() {
	for i := range j.Cluster.FormerPrimaries {
		former := &j.Cluster.FormerPrimaries[i]
		item, why := j.View.fenceFormerPrimary(j.Cluster, former)
		inputs := fmt.Sprintf("member=%s evidence=%s attempts=%d", former.Member, former.Evidence, former.Attempts)
		if item == nil || j.Verdict.Decision != nil {
			j.AddFinding(RuleFormerPrimary, health.Wait, inputs, why)
			continue
		}
		j.AddFinding(RuleFormerPrimary, health.Yes, inputs, why)
		j.Propose(RuleFormerPrimary, why, *item)
	}
}

// fenceFormerPrimary returns the power-off of a former primary if one is due, and the reason why
// it is or is not.
func (v View) fenceFormerPrimary(c *Cluster, f *FormerPrimary) (*PlannedAction, string) {
	subject := fmt.Sprintf("the former primary %s on %s", f.Member, f.Host)
	if obstacle := v.formerFenceObstacle(c, f); obstacle != "" {
		return nil, subject + " is not fenced yet: " + obstacle
	}
	item := &PlannedAction{Kind: ActionFenceOff, Host: f.Host, Member: f.Member, Executor: ExecutorFor(v, f.Host, f.Attempts)}
	bootGraceEnded := f.ReturnedAt != 0 && v.Now >= f.ReturnedAt.Add(BootGrace)
	switch {
	case f.MayWrite(v.Now) && v.Now < f.WritableSince.Add(ReturnGrace(c.Settings)):
		return nil, fmt.Sprintf("%s may still accept writes. It has %s to step down, or it will be fenced", subject, ReturnGrace(c.Settings))
	case f.MayWrite(v.Now):
		return item, subject + " is being fenced. It may still accept writes and has not stepped down"
	case c.MemberNamed(f.Member) != nil:
		return nil, subject + " has not stepped down yet, but is connected to the witnesses again"
	case f.WatchdogArmed:
		return nil, subject + " is expected to be stopped by its watchdog. " +
			"It will be fenced only if it is found to accept writes"
	case f.Evidence == host.EvidenceAssumed && (f.Attempts == 0 || bootGraceEnded):
		// Nothing shows that it has stopped, and the witnesses may be unable to probe its database.
		return item, subject + " is being fenced. The failover assumed that it had stopped, but this is unconfirmed"
	case f.Attempts == 0:
		item.DeferIf = DeferIfHostAnswers
		return item, subject + " is not confirmed off. It will be fenced unless it responds"
	case f.ReturnedAt == 0:
		item.DeferIf = DeferIfDeviceAnswers
		return item, subject + " is not confirmed off. The witnesses are checking whether its fence device is reachable again"
	case !bootGraceEnded:
		return nil, fmt.Sprintf("%s has %s to boot and rejoin. "+
			"Its fence device is reachable again, so the host may be starting", subject, BootGrace)
	}
	item.DeferIf = DeferIfHostAnswers
	return item, subject + " will be fenced unless it responds. " +
		"Its fence device is reachable again, but the member has not rejoined in time"
}

// formerFenceObstacle describes what prevents a power-off of a former primary now, or returns "".
func (v View) formerFenceObstacle(c *Cluster, f *FormerPrimary) string {
	s := v.State
	hasDevice, _ := s.CheckHasDevice(f.Host)
	canSucceed := func(m Member) bool { return m.Name != f.Member && s.IneligibleReason(c, &m) == "" }
	servesOther := func(o *Cluster, member string) bool { return o.Primary == member && !o.LacksLivePrimary() }
	switch {
	case !hasDevice || !c.kind.UsesFenceDevices(c.Spec):
		return "it has no fence device"
	case s.PendingPowerOff(f.Host) != nil:
		return "a power-off is in progress"
	case c.Settings.Pause:
		return "the cluster is in maintenance mode"
	case c.Primary == "" && !slices.ContainsFunc(c.Members, canSucceed):
		return "no other member can be promoted"
	case s.firstOn(f.Host, servesOther) != nil:
		return "its host runs the primary of another cluster"
	case v.Now < f.LeaseEnd && !s.IsFencingTested(f.Host):
		return "its fence device is untested, so the witnesses first wait for the former primary's lease to expire"
	case v.Now < f.RetryAt:
		return fmt.Sprintf("the next attempt is in %s", f.RetryAt.Sub(v.Now).Round(time.Second))
	}
	for other := range s.MembersOnHost(f.Host) {
		if ok, finding := CheckBlastRadius(s, other, f.Host); !ok {
			return finding.Text
		}
	}
	if ok, finding := CheckFenceRate(s, v.Now, f.Host, false); !ok && f.Attempts == 0 {
		return finding.Text
	}
	if ok, finding := host.CheckNotRejected(v.Hosts(), f.Host); !ok {
		return finding.Text
	}
	return ""
}

// checkFormerFence refuses a power-off of a former primary that would exceed the blast radius.
func checkFormerFence(s *Registry, c *Cluster, item *PlannedAction) *entry.Error {
	if item.RevokeLease {
		return entry.Unsafef("the former primary on %s has no lease to revoke", item.Host)
	}
	if ok, finding := CheckBlastRadius(s, c, item.Host); !ok && item.Replaces == "" {
		return entry.Unsafef("%s", finding.Text)
	}
	return nil
}
