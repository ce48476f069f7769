package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// These rules concern a primary that was unreachable. A former primary is one that was replaced
// without a confirmed power-off, and may therefore still be running.
const (
	// RuleFormerPrimary powers off a former primary that was released without a power-off.
	RuleFormerPrimary = "fence.former-primary"
	// RuleReturned gives a primary that is reachable again time to step down or reclaim its lease.
	RuleReturned = "fence.returned"
)

// Values of PlannedAction.DeferIf. Such a power-off is deferred, which means that it ends without a
// command to the device, if the host shows a sign of life (DeferIfHostAnswers) or as soon as the
// fence device answers (DeferIfDeviceAnswers).
//
// After a site failure, a host and its fence device come back together. Without a check between the
// device's first answer and the command, a retry would power off a healthy host before it could
// report.
const (
	DeferIfHostAnswers   = "host-answers"
	DeferIfDeviceAnswers = "device-answers"
)

// BootGrace is how long an unreachable former primary may take to boot and rejoin after its fence
// device has become reachable again.
const BootGrace = 10 * time.Minute

// ReturnGrace is how long a primary that is reachable again may take to step down or reclaim its
// lease: one loop that was already waiting for the witnesses, and one full loop after it.
func ReturnGrace(settings Settings) time.Duration { return 2 * RenewalTimeout(settings) }

// formerBackoff returns the pause between attempts to power off a former primary. It is longer than
// the pause between attempts that block a failover.
func formerBackoff(attempts int) time.Duration { return 4 * FenceBackoff(attempts) }

// RetryCondition returns the PlannedAction.DeferIf for the next power-off of a primary that has
// lost its lease. After a failed attempt or a blocked failover, the power-off is deferred once if
// the host answers again.
func (s *Registry) RetryCondition(pending *PendingFence) string {
	// RuleSettle is itself a wait for the primary to return, so the primary has already had its
	// time.
	blockedByRule := pending.BlockedBy != "" && pending.BlockedBy != RuleSettle
	wasBlocked := pending.Attempts > 0 || blockedByRule
	if wasBlocked && pending.ReturnedAt == 0 {
		return DeferIfHostAnswers
	}
	return ""
}

// WaitsForReturn reports whether a primary that is reachable again is still within its grace
// period, and if so concludes the verdict. The cluster must have a PendingFence. The grace period
// starts at ReturnedAt, when a power-off was deferred because the host answered.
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

// trackUnconfirmedPowerOff updates every cluster on a host after a power-off that was not
// confirmed. It schedules the next attempt on a former primary. If the power-off was deferred
// because the host or its device answered again, it starts the grace period.
func (tx Tx) trackUnconfirmedPowerOff(action *Action, deferred bool) {
	// The time is at least 1, because a ReturnedAt of 0 means that the host has not returned.
	now := max(tx.State.Now, 1)
	for old := range tx.State.MembersOnHost(action.Host) {
		blocked := deferred && old.awaitsFenceOf(action.Host)
		if !blocked && old.FormerPrimaryOn(action.Host) == nil {
			continue
		}
		c := tx.CopyCluster(old.Name)
		if blocked {
			pending := *c.PendingFence
			pending.ReturnedAt = now
			c.PendingFence = &pending
		}
		c.EditFormerPrimary(action.Host, func(f *FormerPrimary) {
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

// evaluateFormerPrimaries explains the state of each former primary, and proposes to power one off
// if nothing else is proposed. The failover of the current primary always goes first.
func (j *Evaluator) evaluateFormerPrimaries() {
	for i := range j.Cluster.FormerPrimaries {
		former := &j.Cluster.FormerPrimaries[i]
		item, reason := j.View.planFormerPrimaryFence(j.Cluster, former)
		inputs := fmt.Sprintf("member=%s evidence=%s attempts=%d", former.Member, former.Evidence, former.Attempts)
		if item == nil || j.Verdict.Decision != nil {
			j.AddFinding(RuleFormerPrimary, health.Wait, inputs, reason)
			continue
		}
		j.AddFinding(RuleFormerPrimary, health.Yes, inputs, reason)
		j.Propose(RuleFormerPrimary, reason, *item)
	}
}

// planFormerPrimaryFence returns the power-off of a former primary if one is due, or nil. In both
// cases it also returns the reason.
//
// MayWrite means that a recent probe found that the member may accept writes. Attempts counts the
// power-offs that were not confirmed, and ReturnedAt is when one was deferred because the host or
// its fence device answered again.
func (v View) planFormerPrimaryFence(c *Cluster, former *FormerPrimary) (*PlannedAction, string) {
	subject := fmt.Sprintf("the former primary %s on %s", former.Member, former.Host)
	if err := v.checkFormerFencePossible(c, former); err != nil {
		return nil, subject + " is not fenced yet. Reason: " + err.Error()
	}
	item := &PlannedAction{
		Kind:     ActionFenceOff,
		Host:     former.Host,
		Member:   former.Member,
		Executor: ExecutorFor(v, former.Host, former.Attempts),
	}
	bootGraceEnded := former.ReturnedAt != 0 && v.Now >= former.ReturnedAt.Add(BootGrace)
	isVM := v.State.IsVM(former.Host)
	wasAssumed := former.Evidence == host.EvidenceAssumed || isVM && former.Evidence == host.EvidenceSelfFenced
	switch {
	case former.MayWrite(v.Now) && v.Now < former.WritableSince.Add(ReturnGrace(c.Settings)):
		return nil, fmt.Sprintf("%s may still accept writes. It has %s to step down, or it will be fenced",
			subject, ReturnGrace(c.Settings))
	case former.MayWrite(v.Now):
		return item, subject + " is being fenced. It may still accept writes and has not stepped down"
	case c.MemberNamed(former.Member) != nil:
		return nil, subject + " has not stepped down yet. It has reconnected to the witnesses. " +
			"While connected, it is fenced only if it is found to accept writes"
	case former.WatchdogArmed:
		return nil, subject + " has a watchdog that should stop it. The witnesses will fence the member only if they " +
			"find it still accepting writes"
	case wasAssumed && (former.Attempts == 0 || bootGraceEnded):
		// Nothing shows that it has stopped, and the witnesses may be unable to probe its database.
		return item, subject + " is being fenced as a precaution. " +
			"The failover assumed that this member had stopped, but that was never confirmed"
	// A VM gets no time to boot when its hypervisor returns. It may be paused, and could resume as
	// a primary at any time.
	case former.Attempts == 0, isVM && former.ReturnedAt == 0:
		item.DeferIf = DeferIfHostAnswers
		return item, subject + " is not confirmed off. The witnesses will fence the host if it is still unreachable. " +
			"Otherwise, the member first gets time to rejoin as a replica"
	case former.ReturnedAt == 0:
		item.DeferIf = DeferIfDeviceAnswers
		return item, subject + " is not confirmed off. The witnesses are waiting for its fence device to respond"
	case !bootGraceEnded:
		return nil, fmt.Sprintf("%s may be booting. Its host or fence device is responding again, so fencing is "+
			"postponed for %s to let the member rejoin. It will be fenced sooner if it is found to accept "+
			"writes", subject, BootGrace)
	}
	item.DeferIf = DeferIfHostAnswers
	return item, subject + " has not rejoined the cluster in time. Its host will be fenced now if it is unreachable"
}

// checkFormerFencePossible returns an error that describes what prevents a power-off of a former
// primary now, or nil if nothing does.
func (v View) checkFormerFencePossible(c *Cluster, former *FormerPrimary) error {
	s := v.State
	hasDevice, _ := s.CheckHasDevice(former.Host)
	canSucceed := func(m Member) bool { return m.Name != former.Member && s.CheckEligible(c, &m) == nil }
	servesOther := func(o *Cluster, member string) bool { return o.Primary == member && !o.LacksLivePrimary() }
	switch {
	case !hasDevice || !c.kind.UsesFenceDevices(c.Spec):
		return errors.New("the cluster uses no fence device for its host")
	case s.PendingPowerOff(former.Host) != nil:
		return errors.New("a power-off is in progress")
	case c.Settings.Pause:
		return errors.New("the cluster is in maintenance mode")
	case c.Primary == "" && !slices.ContainsFunc(c.Members, canSucceed):
		return errors.New("fencing waits until another member is able to take over")
	case s.findClusterOnHost(former.Host, servesOther) != nil:
		return errors.New("fencing is blocked as long as its host runs the primary of another cluster")
	case v.Now < former.LeaseEnd && !s.IsFencingTested(former.Host):
		return errors.New(
			"the fence device of its host is untested, so fencing waits until the member's lease has expired",
		)
	case v.Now < former.RetryAt:
		return fmt.Errorf("the next fencing attempt is in %s", former.RetryAt.Sub(v.Now).Round(time.Second))
	}
	for other := range s.MembersOnHost(former.Host) {
		if ok, finding := CheckBlastRadius(s, other, former.Host); !ok {
			return errors.New(finding.Text)
		}
	}
	if ok, finding := CheckFenceRate(s, v.Now, former.Host, false); !ok && former.Attempts == 0 {
		return errors.New(finding.Text)
	}
	if ok, finding := host.CheckNotRejected(v.Hosts(), former.Host); !ok {
		return errors.New(finding.Text)
	}
	return nil
}

// checkFormerFence refuses a power-off of a former primary that would revoke a lease, or leave too
// few hosts of the cluster running. It runs inside Apply.
func checkFormerFence(s *Registry, c *Cluster, planned *PlannedAction) *entry.Error {
	if planned.RevokeLease {
		return entry.Unsafef("internal error: the step would fence %s and revoke a lease, but a former primary has "+
			"no lease. Report this as a bug", planned.Host)
	}
	if ok, finding := CheckBlastRadius(s, c, planned.Host); !ok && planned.Replaces == "" {
		return entry.Unsafef("%s", finding.Text)
	}
	return nil
}
