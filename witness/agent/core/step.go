package core

import "time"

// Step is what to begin now. Each thing that is begun is answered once: by Answered, Done or Armed.
type Step struct {
	Call             *Call
	Job              *Job
	Arm              *ArmRequest
	FailsafeRequests []FailsafeRequest // failsafe requests; their replies go to [Core.HandleFailsafeMessage]
	CancelJob        bool              // the running job has to end
	Exit             bool              // the agent has left
	WakeAt           time.Duration     // ask again then, if nothing happens before
}

// ArmRequest tells the guard when to stop the service.
type ArmRequest struct {
	Term, Epoch uint64
	Deadline    time.Duration
	FirstInTerm bool // of its term
	end         time.Duration
}

// Next returns the next step. Write [Core.Record] to disk before it is taken.
func (c *Core) Next(now time.Duration) (s Step) {
	c.expire(now)
	if t := c.term; t != nil && t.phase == closed && !t.release {
		c.term, c.left = nil, c.leaving
	}
	t := c.term
	givesUp := c.StopError() != nil || c.mayRelease() && now >= c.giveUp
	if c.left || c.leaving && givesUp {
		return Step{Exit: true}
	}
	if t != nil && t.phase < closed && !t.arming && t.armed < t.end {
		t.arming, s.Arm = true, &ArmRequest{t.id, t.epoch, c.strikeAt(t.end), t.armed == 0, t.end}
	}
	if c.job != nil {
		s.CancelJob = c.needless(c.job)
	} else if s.Job = c.nextWork(now); s.Job != nil {
		c.job = s.Job
	}
	if c.call == nil {
		s.Call = c.nextWord(now)
		c.call = s.Call
	}
	s.FailsafeRequests = c.nextRequests(now)
	s.WakeAt = now + time.Second // timers stand still while the machine sleeps
	for _, at := range []time.Duration{c.nextCall, c.nextLook, c.nextJob, c.cool, c.giveUp, c.WritableUntil(), c.nextRound()} {
		if at > now {
			s.WakeAt = min(s.WakeAt, at)
		}
	}
	return s
}

// HandleArmResult takes the guard's answer.
func (c *Core) HandleArmResult(now time.Duration, a *ArmRequest, err error) {
	c.expire(now)
	t := c.term
	if t == nil || t.id != a.Term {
		return
	}
	if err != nil { // arming stays set: it is not asked again in this term
		c.fail(now, "self-fencing could not be armed: "+err.Error())
		t.lapsed = true
		return
	}
	t.arming, t.armed = false, a.end
}
