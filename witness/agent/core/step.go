package core

import "time"

// Step is the work to start now. The caller reports the result of each Call, Job and Arm exactly
// once: with [Core.HandleResponse] or [Core.HandleCallError], [Core.HandleJobResult], and
// [Core.HandleArmResult].
type Step struct {
	Call             *Call
	Job              *Job
	Arm              *ArmRequest
	FailsafeRequests []FailsafeRequest // The replies to FailsafeRequests go to [Core.HandleFailsafeMessage].
	CancelJob        bool              // CancelJob means that the running job must be canceled.
	Exit             bool              // Exit means that the shutdown is over.
	WakeAt           time.Duration     // WakeAt is when to call Next again if nothing happens earlier.
}

// ArmRequest tells self-fencing when to stop the service. Term identifies one period in which the
// service may accept writes.
type ArmRequest struct {
	Term, Epoch uint64
	Deadline    time.Duration
	FirstInTerm bool // FirstInTerm means that self-fencing is not armed for this term yet.
	// expiry is the lease expiry from which Deadline was computed.
	expiry time.Duration
}

// Next returns the work to start now. The caller must write [Core.Record] to disk before it
// executes the step.
//
// During a shutdown, Next returns Exit once the release is done, if the service cannot be stopped,
// or if the witnesses have not confirmed the release in time.
func (c *Core) Next(now time.Duration) (step Step) {
	c.closeTermIfExpired(now)
	// A term whose service has been demoted, and of which the witnesses need not be told, is over.
	if t := c.term; t != nil && t.phase == phaseClosed && !t.needsRelease {
		c.term = nil
		c.shutdownDone = c.shuttingDown
	}
	t := c.term
	// mayRelease is true once the service is known to accept no writes. giveUpAt ends the wait for
	// the release during a shutdown.
	releaseTimedOut := c.mayRelease() && now >= c.giveUpAt
	givesUp := c.StopError() != nil || releaseTimedOut
	if c.shutdownDone || c.shuttingDown && givesUp {
		return Step{Exit: true}
	}
	if t != nil && t.needsArming() {
		t.arming = true
		step.Arm = &ArmRequest{
			Term:        t.id,
			Epoch:       t.epoch,
			Deadline:    c.selfFenceAt(t.expiry),
			FirstInTerm: t.armedExpiry == 0,
			expiry:      t.expiry,
		}
	}
	if c.runningJob != nil {
		step.CancelJob = c.shouldCancelJob(c.runningJob)
	} else if step.Job = c.chooseJob(now); step.Job != nil {
		c.runningJob = step.Job
	}
	if c.pendingCall == nil {
		step.Call = c.chooseCall(now)
		c.pendingCall = step.Call
	}
	step.FailsafeRequests = c.dueFailsafeRequests(now)
	// Wake at least once a second, because timers do not advance while the machine is suspended.
	step.WakeAt = now + time.Second
	for _, at := range []time.Duration{
		c.nextCallAt, c.nextCheckAt, c.nextJobAt, c.cooldownUntil, c.giveUpAt, c.WritableUntil(),
		c.nextFailsafeRoundAt(),
	} {
		if at > now {
			step.WakeAt = min(step.WakeAt, at)
		}
	}
	return step
}

// needsArming reports whether self-fencing has to be told the current expiry of the lease: the
// service may still be writable, no request is in flight, and the confirmed expiry is earlier.
func (t *term) needsArming() bool {
	return t.phase < phaseClosed && !t.arming && t.armedExpiry < t.expiry
}

// HandleArmResult processes the result of an [ArmRequest], and ignores one from an earlier term. A
// failure ends the term, because a primary must not run without self-fencing.
func (c *Core) HandleArmResult(now time.Duration, request *ArmRequest, err error) {
	c.closeTermIfExpired(now)
	t := c.term
	if t == nil || t.id != request.Term {
		return
	}
	if err != nil { // The arming flag stays set, so that the request is not repeated in this term.
		c.failTerm(now, "self-fencing could not be armed. Cause: "+err.Error())
		// A lapsed term is not extended by later responses.
		t.lapsed = true
		return
	}
	t.arming = false
	t.armedExpiry = request.expiry
}
