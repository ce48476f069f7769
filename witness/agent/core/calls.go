package core

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// This file chooses the calls to the witnesses and evaluates their responses. A term (c.term) is
// one period in which the service may accept writes, followed by its demotion and the release of
// the lease. An epoch is the witnesses' counter of promotions. "Adoption" gives the first lease to
// a primary that was running before its agent, and the term has epoch 0 until then.

// Call is a request to the witnesses.
type Call struct {
	Verb    string // Verb is "acquire", "renew" or "release".
	Body    api.ReleaseRequest
	Timeout time.Duration // Timeout is how long to wait for the response.
	// sent is when the call was created. The lease counts from this time.
	sent time.Duration
}

// chooseCall returns the call to send now, or nil. A call is due at c.nextCallAt. It is sent
// earlier if it has new information, unless the last call failed.
//
// A member without a term, or one that is being adopted, tries to acquire the lease. Any other
// member renews until its service is known to accept no writes, and then releases the lease. Only a
// session that the witnesses know (c.sessionKnown) can be renewed.
func (c *Core) chooseCall(now time.Duration) *Call {
	t := c.term
	if t != nil && t.hasFailedToStop(now) {
		return nil // Without calls, the session expires and the witnesses can power the host off.
	}
	call := &Call{Verb: "acquire", Timeout: max(c.ttl/2, 2*time.Second), sent: now}
	call.Body.LeaseRequest = api.LeaseRequest{Member: c.Member, Session: c.session, Report: c.buildReport(now)}
	reportChanged := reportsDiffer(call.Body.Report, c.lastReport)
	hasNews := reportChanged
	switch {
	case t == nil && c.sessionKnown && c.status.Idle:
		// An idle member keeps its session, but does not want the lease. It is idle if another
		// program, such as Pacemaker, has not chosen this machine for the service.
		call.Verb = "renew"
	case t == nil:
		// The member tries to acquire the lease.
	case c.mayRelease():
		call.Verb = "release"
		call.Body.Epoch = t.epoch
		call.Body.Unused = t.acceptedNoWrite()
		call.Body.EndSession = t.endsSession
		hasNews = !t.releaseSent
	case t.otherBoot:
		// The session began before the machine restarted, and can only be released. The witnesses
		// would report a renewal as the call of a copy of this machine.
		return nil
	case t.epoch != 0 || t.phase >= phaseClosing:
		call.Verb = "renew"
	}
	if call.Verb == "renew" && !c.sessionKnown {
		return nil
	}
	maySendEarly := hasNews && !c.lastCallFailed
	if now < c.nextCallAt && !maySendEarly {
		return nil
	}
	if reportChanged {
		// The witnesses ignore a report with a lower Seq as outdated.
		call.Body.Report.Seq++
	}
	if call.Verb == "release" {
		t.releaseSent = true
	}
	c.lastReport = call.Body.Report
	return call
}

// hasFailedToStop reports whether the service could not be stopped, or has not been demoted
// although the lease has expired.
func (t *term) hasFailedToStop(now time.Duration) bool {
	isDemotionOverdue := t.phase == phaseClosing && now >= t.expiry
	return t.stopErr != nil || isDemotionOverdue
}

// reportsDiffer reports whether two reports differ in anything but the replication position and
// the conflicts, which change all the time.
func reportsDiffer(a, b api.MemberReport) bool {
	a.Position, b.Position = nil, nil
	a.Conflicts = b.Conflicts
	return !reflect.DeepEqual(a, b)
}

// buildReport returns the description of this member that is sent with every call.
func (c *Core) buildReport(now time.Duration) api.MemberReport {
	report := api.MemberReport{
		Position:           c.status.Position,
		CurrentHistory:     c.status.CurrentHistory,
		After:              c.statusAfterEpoch,
		LostWrites:         truncateReportText(c.lostWrites),
		Seq:                c.lastReport.Seq,
		SelfFencing:        c.SelfFencing,
		SelfFencingTimeout: c.SelfFencingTimeout,
	}
	report.StartsReadOnly = c.status.StartsReadOnly
	if err := c.checkReady(now); err != nil {
		report.Reason = truncateReportText(err.Error())
	}
	report.Ready = report.Reason == ""
	c.addStatusDetails(now, &report)
	report.Failsafe = c.failsafeReport()
	if t := c.term; t != nil {
		report.Primary = t.phase == phaseServing
		report.Mode = t.reportedMode()
		// In a release, Ready means that the position includes everything that was written. That is
		// so if a check after the demotion (statusFresh) has found a replica.
		wasDemoted := t.phase == phaseClosed && t.mayHaveWritten && t.epoch != 0
		isVerifiedReplica := c.statusFresh && c.status.Role == driver.RoleReplica
		if wasDemoted && isVerifiedReplica {
			report.Ready = true
		}
	} else if c.isFollowingPrimary() {
		report.Follows = c.followedEpoch
	}
	// A primary that was running before its agent is reported as Primary only once it has a term,
	// which puts it under self-fencing. Until then, MayBePrimary keeps its replica from getting the
	// first lease.
	hasLease := c.term != nil && c.term.epoch != 0
	isReadOnly := c.status.Role == driver.RoleReplica || c.status.Role == driver.RoleStopped
	report.MayBePrimary = !hasLease && !isReadOnly && !report.Primary
	return report
}

// truncateReportText truncates a text to the length that the lease API accepts.
func truncateReportText(text string) string { return textutil.Truncate(text, api.MaxReportText) }

// isFollowingPrimary reports whether the service was configured to replicate in the current epoch,
// and the last check found it replicating from an address of the lease holder.
func (c *Core) isFollowingPrimary() bool {
	if c.followedEpoch == 0 || c.followedEpoch != c.lastResponse.Epoch {
		return false
	}
	return c.status.Role == driver.RoleReplica && slices.Contains(c.lastResponse.Addresses, c.status.Source)
}

// checkReady returns an error if this member should not acquire or keep the lease. The text of the
// error is reported to the witnesses.
func (c *Core) checkReady(now time.Duration) error {
	switch {
	case c.shuttingDown:
		return errors.New("the agent is stopping")
	case !c.sessionKnown:
		// The session is not on disk yet. If it got the lease, a restarted agent could not release
		// it.
		return errors.New("the member's witness-agent has just started and is still registering with the witnesses. " +
			"This normally takes a few seconds")
	case c.term != nil:
		return c.checkReadyInTerm(c.term)
	}
	return c.checkReadyToAcquire(now)
}

// checkReadyInTerm returns an error if a member that has a term is not a healthy primary: it is
// stepping down, it is being adopted and self-fencing has not confirmed a deadline yet, too many
// checks in a row have failed, or an administrator has made it read-only.
func (c *Core) checkReadyInTerm(t *term) error {
	switch {
	case t.phase >= phaseClosing:
		reason := cmp.Or(t.endReason, "the agent's session with the witnesses has expired")
		return errors.New("the member is stepping down. Reason: " + reason)
	case t.epoch == 0 && t.armedExpiry == 0:
		return errors.New("self-fencing is not armed yet")
	case c.failedChecks >= maxFailedChecks:
		// The witnesses move the lease only if another member can take over.
		if reason := cmp.Or(c.status.IneligibleReason, c.serviceError); reason != "" {
			return errors.New(reason)
		}
	case t.readOnly:
		return errors.New("the service was made read-only while the cluster was in maintenance mode")
	}
	return nil
}

// checkReadyToAcquire returns an error unless the service is a healthy replica that may be
// promoted. A problem of the agent itself (c.LocalErr), such as an unwritable state file, also
// counts.
func (c *Core) checkReadyToAcquire(now time.Duration) error {
	switch {
	case c.LocalErr != nil:
		return c.LocalErr
	case c.serviceError != "":
		return errors.New(c.serviceError)
	case c.status.Role == "":
		return errors.New("the agent has not yet determined whether the service is a primary or a replica")
	case c.status.Role == driver.RolePrimary:
		return errors.New("the service is running as a primary without the lease")
	case c.status.Role != driver.RoleReplica:
		return errors.New("the service is " + string(c.status.Role))
	case now < c.cooldownUntil && c.component.State == "": // A multi-primary member serves in any case.
		return errors.New("the member cannot become the primary yet, because it failed recently. Last failure: " +
			c.cooldownReason)
	case c.status.IneligibleReason != "":
		return errors.New(c.status.IneligibleReason)
	}
	return nil
}

// HandleCallError records that the pending call has failed, and schedules a retry. rule is the rule
// by which the witnesses refused the call, or "" for any other failure. If the session has ended
// (RuleLeaseEnded) or the member has another session (RuleLeaseTaken), the agent steps down.
func (c *Core) HandleCallError(now time.Duration, rule string) {
	c.closeTermIfExpired(now)
	call := c.pendingCall
	c.contacted = true
	c.pendingCall = nil
	c.lastCallFailed = true
	c.nextCallAt = now + min(c.ttl/20, 250*time.Millisecond)
	// These refusals last for a while: the session is from another boot and has not expired yet, or
	// the call came from an address that is not the member's.
	if rule == api.RuleLeaseDeferred || rule == api.RuleMemberAddress {
		c.nextCallAt = now + min(c.ttl/4, time.Second)
	}
	if rule != api.RuleLeaseEnded && rule != api.RuleLeaseTaken {
		return
	}
	switch {
	case call.Verb == "release":
		c.finishRelease(now, true)
	case c.term != nil:
		c.lapseTerm(now, "the witnesses closed the agent's lease session, so its lease is no longer valid")
		c.term.needsRelease = true
		c.term.endsSession = true
	case rule == api.RuleLeaseEnded:
		// A term that is already closed releases the ended session, so that a new one can start.
		c.beginTerm(term{phase: phaseClosed, needsRelease: true, endsSession: true})
		c.lastCallFailed = false
	default:
		// The agent that has the member's other session may hold the lease.
		c.lastResponse.Holder = cmp.Or(c.lastResponse.Holder, c.Member)
		c.demoteIfPrimaryWithoutLease(now)
	}
}

// finishRelease ends the term after the witnesses have answered its release. If the session has
// ended too, a new session replaces it. An agent that is shutting down while its session still
// exists first sends another release, which ends the session.
func (c *Core) finishRelease(now time.Duration, sessionEnded bool) {
	c.nextCallAt = now
	c.lastCallFailed = false
	c.term = nil
	if c.shuttingDown && !sessionEnded {
		c.beginTerm(term{phase: phaseClosed, needsRelease: true, endsSession: true})
		return
	}
	c.shutdownDone = c.shuttingDown
	if sessionEnded {
		c.session = c.NewSession()
		c.sessionKnown = false
		c.lastReport = api.MemberReport{}
	}
}

// HandleResponse processes the witnesses' response to the pending call. It schedules the next call,
// and begins, extends or ends the term.
func (c *Core) HandleResponse(now time.Duration, response api.LeaseResponse) {
	c.closeTermIfExpired(now)
	call := c.pendingCall
	c.pendingCall = nil
	c.lastCallFailed = false
	c.contacted = true
	if response.Maintenance {
		// The effects of maintenance work are excused for one more TTL, because a check may show
		// them only after maintenance mode has ended.
		c.maintenanceUntil = now + c.ttl
	}
	if response.Epoch != c.lastResponse.Epoch {
		// The reason why this member could not follow the previous primary is obsolete.
		c.linkError = ""
	}
	if response.Action != api.LeaseActionFollow {
		// No replication is required now, so the time for which it counts as broken starts again.
		c.connectedAt = now
	}
	c.lastResponse = response
	c.updateFailsafe(now, call, response)
	// The margins for demotion and self-fencing are fractions of the TTL. An open term therefore
	// adopts only a shorter TTL: a longer one would make the deadlines of its current lease
	// earlier.
	ttl := time.Duration(response.TTL) * time.Second
	hasOpenTerm := c.term != nil && c.term.phase < phaseClosing
	if response.TTL > 0 && (!hasOpenTerm || ttl < c.ttl) {
		c.ttl = ttl
	}
	requestedInterval := time.Duration(response.NextCallIn * float64(time.Second))
	c.nextCallAt = call.sent + min(max(requestedInterval, 20*time.Millisecond), c.ttl/3)
	if response.Holder == "" && response.Epoch > c.endedEpoch {
		// The witnesses need a position that was read after the epoch ended.
		c.endedEpoch = response.Epoch
		c.nextCheckAt = now
	}
	if call.Verb == "release" {
		c.finishRelease(now, call.Body.EndSession || response.TTL == 0)
		return
	}
	c.sessionKnown = true
	if c.shuttingDown {
		// The witnesses know the session now, so the shutdown must release it. A shutdown always
		// has a term.
		c.term.needsRelease = true
	}
	c.updateTerm(now, call, response)
	c.demoteIfPrimaryWithoutLease(now)
}

// updateTerm begins, extends or ends the term according to a response.
//
// The lease counts from when the call was sent, and not from when the response arrived. A delayed
// response therefore cannot make the agent rely on a lease that the witnesses consider expired.
func (c *Core) updateTerm(now time.Duration, call *Call, response api.LeaseResponse) {
	expiry := call.sent + time.Duration(response.TTL)*time.Second
	if c.term == nil {
		c.beginTermIfEntitled(now, response, expiry)
	} else {
		c.extendOrLapseTerm(now, call, response, expiry)
	}
	if response.Action == api.LeaseActionRelease && c.term != nil {
		c.stepDownOnRequest(now, response)
	}
}

// neverHadHolder reports whether no member has ever held the lease. Only then can a running primary
// be adopted.
func neverHadHolder(response api.LeaseResponse) bool {
	return response.Epoch == 0 && response.Holder == ""
}

// beginTermIfEntitled begins a term if the member has acquired the lease, or if its service is a
// running primary that can be adopted. A member that is not ready releases the lease unused,
// through a term that is closed from the start. A response that arrives when the demotion would
// already be due (demoteAt) begins no open term.
func (c *Core) beginTermIfEntitled(now time.Duration, response api.LeaseResponse, expiry time.Duration) {
	if response.HoldsLease {
		if err := c.checkReady(now); err != nil {
			c.beginTerm(term{epoch: response.Epoch, phase: phaseClosed, needsRelease: true, endReason: err.Error()})
			return
		}
	}
	switch {
	case now >= c.demoteAt(expiry):
		// The response is too old to act on. The next response repeats it.
	case response.HoldsLease:
		c.beginTerm(term{epoch: response.Epoch, expiry: expiry, needsRelease: true})
		c.failedChecks = 0
		c.lostWrites = ""
		c.followedEpoch = 0
	case neverHadHolder(response) && c.statusFresh && c.status.Role == driver.RolePrimary:
		// The primary is under self-fencing from now on, because it may acquire the lease through a
		// call whose response is lost.
		c.beginTerm(term{
			phase:          phaseServing,
			expiry:         expiry,
			mayHaveWritten: true,
			needsRelease:   true,
			endsSession:    true,
		})
	}
}

// extendOrLapseTerm moves the expiry of the current term if the response confirms the term. If the
// member no longer holds the lease, the term lapses and the service is demoted.
func (c *Core) extendOrLapseTerm(now time.Duration, call *Call, response api.LeaseResponse, expiry time.Duration) {
	t := c.term
	isAdopting := t.epoch == 0
	switch {
	case t.phase == phaseClosed, t.lapsed:
		// The term is over, and no response can revive it.
	case t.phase == phaseClosing && response.HoldsLease:
		// The expiry stays, because a demotion that never ends would otherwise keep the lease
		// forever.
	case isAdopting && response.HoldsLease && t.phase == phaseServing:
		// The adopted primary has acquired the lease, and now goes through a normal promotion.
		t.epoch = response.Epoch
		t.phase = phaseAcquired
		t.expiry = expiry
		t.endsSession = false
	case isAdopting && neverHadHolder(response), response.HoldsLease && response.Epoch == t.epoch:
		t.expiry = max(t.expiry, expiry) // Failsafe promises may have extended the deadline further.
		// The primary may stop waiting for replicas only after the witnesses have recorded that.
		// Otherwise they could promote a replica that lacks acknowledged writes.
		reportedAlone := call.Body.Report.Mode == api.ModeAlone && t.mode == api.ModeAlone
		t.aloneConfirmed = response.HoldsLease && response.Mode == api.ModeAlone && reportedAlone
	default:
		c.lapseTerm(now, "the witnesses report that this member does not hold the lease. Details: "+response.Reason)
	}
}

// stepDownOnRequest closes the term because the witnesses have requested the release of the lease.
// That counts as a failure of this member if its service is unhealthy or its promotion took too
// long.
func (c *Core) stepDownOnRequest(now time.Duration, response api.LeaseResponse) {
	switch {
	case c.failedChecks >= maxFailedChecks:
		c.failTerm(now, cmp.Or(c.status.IneligibleReason, c.serviceError))
	case c.term.phase < phaseServing && response.RollBack:
		// RollBack means that the promotion took too long, and that the former primary should get
		// the lease back.
		c.failTerm(now, response.Reason)
	default:
		c.closeTerm(now, "the witnesses asked this member to give up the lease. Details: "+response.Reason)
	}
}

// demoteIfPrimaryWithoutLease begins the demotion of a service that accepts writes without a term,
// because it could be a second primary. A primary that was running before its agent is left alone
// until the witnesses have responded, and for as long as no member has ever held the lease.
func (c *Core) demoteIfPrimaryWithoutLease(now time.Duration) {
	isPrimary := c.statusFresh && c.status.Role == driver.RolePrimary
	if c.term == nil && isPrimary && !neverHadHolder(c.lastResponse) {
		c.beginForcedDemotion(now, "the service accepts writes without holding the lease")
	}
}
