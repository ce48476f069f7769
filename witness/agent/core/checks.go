package core

import (
	"cmp"
	"errors"
	"math/bits"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// This file evaluates the status checks of the service. A term (c.term) is one period in which the
// service may accept writes. closeTerm and failTerm both end it, which demotes the service, but
// failTerm also reports a failure and lets other members acquire the lease first.

// minApplyLag is the shortest apply lag that is reported. A busy replica always has a little.
const minApplyLag = 4 * time.Second

// describeFailedCheck returns the text to report for a failed status check. A service that refuses
// the agent or is busy is alive, so it is not described as unresponsive.
func describeFailedCheck(err error) string {
	if errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrBusy) {
		return err.Error()
	}
	return "the service is not responding. Error: " + err.Error()
}

// noteSignOfLife sets uncheckedReason if a check has failed in a way that shows that the service is
// alive, and clears it otherwise. Such a failure does not count toward a failover. A busy service
// gets this allowance only for BusyTimeout.
func (c *Core) noteSignOfLife(now time.Duration, err error) {
	c.uncheckedReason = ""
	switch {
	case err == nil:
		c.busySince = 0
	case errors.Is(err, driver.ErrRefused):
		c.uncheckedReason = c.serviceError
	case errors.Is(err, driver.ErrBusy):
		c.busySince = cmp.Or(c.busySince, now)
		if now-c.busySince < c.BusyTimeout {
			c.uncheckedReason = c.serviceError
		}
	}
}

// evaluatePrimaryCheck updates the term from a status check of the primary. A primary that hangs or
// is ineligible only reports that it is not ready, once c.failedChecks has reached maxFailedChecks.
// The witnesses ask it to step down if another member can take over, because stopping it gains
// nothing otherwise.
func (c *Core) evaluatePrimaryCheck(now time.Duration, t *term, checkSucceeded bool) {
	status := c.status
	isHealthy := checkSucceeded && status.IneligibleReason == ""
	c.failedChecks++
	if isHealthy || c.uncheckedReason != "" {
		c.failedChecks = 0
	}
	switch {
	case status.Idle:
		c.closeTerm(now, "the resource manager (Pacemaker) no longer wants to run the service on this host")
	case !checkSucceeded:
		t.isReplicated = false // Synchronous replication may have been turned off unnoticed.
	case status.Role != driver.RolePrimary:
		c.losePrimaryRole(now, t)
	default:
		t.phase = phaseServing
		t.readOnly = false
		t.instance = status.Instance
		t.mode = c.replicationMode(now, t)
		isStillWaiting := status.Sync == driver.SyncStalled && !status.SyncBypassed
		t.isReplicated = t.mode == api.ModeSync || (t.isReplicated && isStillWaiting)
		// The witnesses' permission to stop waiting for replicas lasts only while the primary
		// reports ModeAlone.
		t.aloneConfirmed = t.aloneConfirmed && t.mode == api.ModeAlone
	}
}

// replicationMode returns what the primary can promise about the writes that it acknowledges. It
// returns ModeSync only if a replica certainly has all of them, "" for an asynchronous service, and
// ModeAlone otherwise, which keeps the witnesses from promoting another member.
//
// Until t.aloneUntil, a failed request to stop waiting for replicas may still take effect, so the
// mode cannot be ModeSync.
func (c *Core) replicationMode(now time.Duration, t *term) api.ReplicationMode {
	hasLease := t.epoch != 0 // A primary that is being adopted has not been through Promote yet.
	switch {
	case c.status.Sync == "":
		return ""
	case c.status.Sync == driver.InSync && hasLease && now >= t.aloneUntil:
		return api.ModeSync
	}
	return api.ModeAlone
}

// reportedMode returns the replication mode for the next report.
//
// A serving primary reports ModeAlone even while it still waits for a replica, because that is how
// it asks for permission to stop waiting. Once it steps down, it withdraws that request by omitting
// the mode, which leaves the witnesses' record unchanged. Otherwise a release that arrives while
// the host is being fenced would block the promotion of a replica that has every write.
//
// The agent does not notice if an administrator turns off synchronous replication after the last
// check. The same limit applies to a primary that crashes in ModeSync.
func (t *term) reportedMode() api.ReplicationMode {
	isUnusedRequest := t.mode == api.ModeAlone && t.isReplicated
	if isUnusedRequest && t.phase >= phaseClosing {
		return ""
	}
	return t.mode
}

// losePrimaryRole handles a primary that is found stopped or read-only. In maintenance mode, a
// service that was only made read-only keeps its term, and a stop or restart ends the term without
// counting as a failure. Outside maintenance mode, each of these is a failure.
func (c *Core) losePrimaryRole(now time.Duration, t *term) {
	status := c.status
	isStopped := status.Role == driver.RoleStopped
	isSameInstance := !isStopped && status.Instance != "" && status.Instance == t.instance
	switch {
	case c.lastResponse.Maintenance && isSameInstance:
		// The member keeps the lease, but reports that it is not ready and not serving until a
		// check finds it writable again.
		t.phase = phasePromoted
		t.readOnly = true
	case now < c.maintenanceUntil:
		// c.maintenanceUntil lasts one TTL beyond maintenance mode, because a check may show an
		// administrator's work late. t.stopped keeps the demotion from killing a service that the
		// administrator may be starting again.
		t.stopped = isStopped
		c.closeTerm(now, "the primary was stopped or restarted in maintenance mode")
	case isStopped:
		c.failTerm(now, "the service crashed or was stopped")
	case isSameInstance || status.Instance == "":
		c.failTerm(now, "the service no longer accepts writes")
	default:
		c.failTerm(now, "the service crashed or was restarted")
	}
}

// addStatusDetails adds the findings of the last status check to a report, within the size limits
// of the API. A member with a term adds the fields of a primary, and any other member those of a
// replica.
func (c *Core) addStatusDetails(now time.Duration, report *api.MemberReport) {
	status := c.status
	report.Maintenance = c.lastResponse.Maintenance
	report.NoFailover = truncateReportText(status.NoFailover)
	report.Unreplicated = truncateReportText(status.Unreplicated)
	report.HasAllWrites = status.HasAllWrites
	report.Conflicts = status.Conflicts
	report.Component = c.component
	for _, warning := range status.Warnings[:min(len(status.Warnings), api.MaxWarnings)] {
		report.Warnings = append(report.Warnings, truncateReportText(warning))
	}
	if t := c.term; t != nil {
		// A primary confirms the end of maintenance mode only when it has checked its service
		// again.
		report.Maintenance = report.Maintenance || now < c.maintenanceUntil
		report.Unchecked = truncateReportText(c.uncheckedReason)
		report.WritesBlocked = truncateReportText(status.WritesBlocked)
		report.Unreachable = status.Unreachable[:min(len(status.Unreachable), api.MaxUnreachable)]
		report.Failure = truncateReportText(t.failure)
		return
	}
	if !c.isFollowingPrimary() {
		report.LinkError = truncateReportText(cmp.Or(c.linkError, status.LinkError))
	}
	if status.ApplyLag >= minApplyLag {
		// Every change of a report is written to the Raft log, so only powers of two are reported.
		seconds := uint64(min(status.ApplyLag/time.Second, api.MaxApplyLag))
		report.ApplyLag = 1 << (bits.Len64(seconds) - 1)
	}
}
