package core

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Call is a question to the witnesses.
type Call struct {
	Verb    string // acquire, renew or release
	Body    api.ReleaseRequest
	Timeout time.Duration // for which the answer is waited for
	sent    time.Duration
}

func (c *Core) nextWord(now time.Duration) *Call {
	t := c.term
	if t != nil && (t.stuck != nil || t.phase == closing && now >= t.end) {
		return nil // silence lets the witnesses have the host powered off
	}
	call := &Call{Verb: "acquire", Timeout: max(c.ttl/2, 2*time.Second), sent: now}
	call.Body.LeaseRequest = api.LeaseRequest{Member: c.Member, Session: c.session, Report: c.report(now)}
	news := differ(call.Body.Report, c.told)
	switch {
	case t == nil && c.joined && c.status.Idle:
		call.Verb = "renew"
	case t == nil:
	case c.mayRelease():
		call.Verb, call.Body.Epoch, call.Body.Unused, call.Body.EndSession = "release", t.epoch, t.acceptedNoWrite(), t.leave
		news = !t.released
	case t.otherBoot:
		return nil // The witnesses would report a renewal as the call of a copy of this machine.
	case t.epoch != 0 || t.phase >= closing:
		call.Verb = "renew"
	}
	if call.Verb == "renew" && !c.joined || now < c.nextCall && (!news || c.refused) {
		return nil
	}
	if differ(call.Body.Report, c.told) {
		call.Body.Report.Seq++
	}
	if call.Verb == "release" {
		t.released = true
	}
	c.told = call.Body.Report
	return call
}

// differ leaves the position out, which moves all the time.
func differ(a, b api.MemberReport) bool {
	a.Position, b.Position = nil, nil
	return !reflect.DeepEqual(a, b)
}

func (c *Core) report(now time.Duration) api.MemberReport {
	r := api.MemberReport{Position: c.status.Position, After: c.after, LostWrites: cut(c.lost), Seq: c.told.Seq, SelfFencing: c.SelfFencing, SelfFencingTimeout: c.SelfFencingTimeout}
	r.StartsReadOnly = c.status.StartsReadOnly
	r.Reason = cut(c.unready(now))
	r.Ready = r.Reason == ""
	c.addDetails(now, &r)
	r.Failsafe = c.failsafeReport()
	if t := c.term; t != nil {
		r.Primary, r.Mode = t.phase == serving, t.mode
		// In a release, ready says that the position is all that was written.
		r.Ready = r.Ready || t.phase == closed && t.used && t.epoch != 0 && c.fresh && c.status.Role == driver.RoleReplica
	} else if c.follows() {
		r.Follows = c.followed
	}
	// A primary that was running before its agent is reported as Primary only once it is guarded.
	// Until then, its replica must not get the first lease.
	hasLease := c.term != nil && c.term.epoch != 0
	isReadOnly := c.status.Role == driver.RoleReplica || c.status.Role == driver.RoleStopped
	r.MayBePrimary = !hasLease && !isReadOnly && !r.Primary
	return r
}

// cut truncates a text to the length that the lease API accepts.
func cut(text string) string { return textutil.Truncate(text, api.MaxReportText) }

func (c *Core) follows() bool {
	return c.followed != 0 && c.followed == c.answer.Epoch && c.status.Role == driver.RoleReplica && slices.Contains(c.answer.Addresses, c.status.Source)
}

// unready says why this member should not hold the lease.
func (c *Core) unready(now time.Duration) string {
	t := c.term
	switch {
	case c.leaving:
		return "the agent is stopping"
	case !c.joined: // nothing is granted to a session that is not on disk
		return "the agent has just started"
	case t != nil && t.phase >= closing:
		return "the member is stepping down: " + cmp.Or(t.why, "the agent's session with the witnesses has expired")
	case t != nil && t.epoch == 0 && t.armed == 0:
		return "self-fencing is not armed yet"
	case t != nil && c.bad >= patience: // the witnesses move the lease if somebody can take it
		return cmp.Or(c.status.IneligibleReason, c.trouble)
	case t != nil && t.readOnly:
		return "the service was made read-only while the cluster was in maintenance mode"
	case t != nil:
		return ""
	case c.LocalErr != nil:
		return c.LocalErr.Error()
	case c.trouble != "":
		return c.trouble
	case c.status.Role == "":
		return "the service has not been checked yet"
	case c.status.Role == driver.RolePrimary:
		return "the service is running as a primary without the lease"
	case c.status.Role != driver.RoleReplica:
		return "the service is " + string(c.status.Role)
	case now < c.cool:
		return "the member failed recently, and waits before it tries to become the primary again. Cause: " + c.cooling
	}
	return c.status.IneligibleReason
}

// HandleCallError takes a call without an answer. rule is that of the refusal, if it was one.
func (c *Core) HandleCallError(now time.Duration, rule string) {
	c.expire(now)
	call := c.call
	c.contacted = true
	c.call, c.refused, c.nextCall = nil, true, now+min(c.ttl/20, 250*time.Millisecond)
	if rule == api.RuleLeaseDeferred || rule == api.RuleMemberAddress { // These refusals last for a while.
		c.nextCall = now + min(c.ttl/4, time.Second)
	}
	if rule != api.RuleLeaseEnded && rule != api.RuleLeaseTaken {
		return
	}
	switch {
	case call.Verb == "release":
		c.released(now, true)
	case c.term != nil:
		c.lapse(now, "the witnesses closed the agent's lease session, so its lease is no longer valid")
		c.term.release, c.term.leave = true, true
	case rule == api.RuleLeaseEnded:
		c.begin(term{phase: closed, release: true, leave: true})
		c.refused = false
	default:
		// whoever has the other session may hold the lease
		c.answer.Holder = cmp.Or(c.answer.Holder, c.Member)
		c.judge(now)
	}
}

func (c *Core) released(now time.Duration, ended bool) {
	c.nextCall, c.refused = now, false
	if c.leaving && !ended {
		c.term = nil
		c.begin(term{phase: closed, release: true, leave: true})
		return
	}
	if c.term, c.left = nil, c.leaving; ended {
		c.session, c.joined, c.told = c.NewSession(), false, api.MemberReport{}
	}
}

// HandleResponse takes the answer to the call.
func (c *Core) HandleResponse(now time.Duration, a api.LeaseResponse) {
	c.expire(now)
	call := c.call
	c.call, c.refused = nil, false
	c.contacted = true
	if a.Maintenance {
		c.maintenanceUntil = now + c.ttl
	}
	if a.Epoch != c.answer.Epoch {
		c.linkError = ""
	}
	if a.Action != api.LeaseActionFollow {
		c.connected = now
	}
	c.answer = a
	c.learnFailsafe(now, call, a)
	if a.TTL > 0 && (c.term == nil || c.term.phase >= closing || c.ttl > time.Duration(a.TTL)*time.Second) {
		c.ttl = time.Duration(a.TTL) * time.Second
	}
	c.nextCall = call.sent + min(max(time.Duration(a.NextCallIn*float64(time.Second)), 20*time.Millisecond), c.ttl/3)
	if a.Holder == "" && a.Epoch > c.over {
		c.over, c.nextLook = a.Epoch, now
	}
	if call.Verb == "release" {
		c.released(now, call.Body.EndSession || a.TTL == 0)
		return
	}
	c.joined = true
	if c.leaving {
		c.term.release = true
	}
	c.hold(now, call, a)
	c.judge(now)
}

// hold begins, extends or ends the term.
func (c *Core) hold(now time.Duration, call *Call, a api.LeaseResponse) {
	t, end := c.term, call.sent+time.Duration(a.TTL)*time.Second
	movingIn := a.Epoch == 0 && a.Holder == ""
	switch {
	case t == nil && a.HoldsLease && c.unready(now) != "":
		c.begin(term{epoch: a.Epoch, phase: closed, release: true, why: c.unready(now)})
	case t == nil && now >= c.demoteAt(end): // too old to act on; the next answer says it again
	case t == nil && a.HoldsLease:
		c.begin(term{epoch: a.Epoch, end: end, release: true})
		c.bad, c.lost, c.followed = 0, "", 0
	case t == nil && movingIn && c.fresh && c.status.Role == driver.RolePrimary:
		// It is guarded from now on: it may be granted by a call whose answer is lost.
		c.begin(term{phase: serving, end: end, used: true, release: true, leave: true})
	case t == nil, t.phase == closed, t.lapsed:
	case t.phase == closing && a.HoldsLease: // the deadline stays, or a job that never ends would keep the lease for ever
	case t.epoch == 0 && a.HoldsLease && t.phase == serving:
		t.epoch, t.phase, t.end, t.leave = a.Epoch, granted, end, false
	case t.epoch == 0 && movingIn, a.HoldsLease && a.Epoch == t.epoch:
		t.end = max(t.end, end) // Failsafe promises may have extended the deadline further.
		t.alone = a.HoldsLease && a.Mode == api.ModeAlone && call.Body.Report.Mode == api.ModeAlone && t.mode == api.ModeAlone
	default:
		c.lapse(now, "the witnesses report that this member does not hold the lease: "+a.Reason)
	}
	switch {
	case a.Action != api.LeaseActionRelease || c.term == nil:
	case c.bad >= patience:
		c.fail(now, cmp.Or(c.status.IneligibleReason, c.trouble))
	case c.term.phase < serving && a.RollBack:
		c.fail(now, a.Reason)
	default:
		c.close(now, "the witnesses requested the release of the lease: "+a.Reason)
	}
}

// judge finds a service that takes writes without a term. One that ran before the agent came is left alone until the witnesses
// have been heard, and for good if nobody has ever held the lease.
func (c *Core) judge(now time.Duration) {
	if c.term == nil && c.fresh && c.status.Role == driver.RolePrimary && (c.answer.Epoch != 0 || c.answer.Holder != "") {
		c.stray(now, "the service accepts writes without holding the lease")
	}
}
