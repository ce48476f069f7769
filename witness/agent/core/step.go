package core

import "time"

// Step is what to begin now. Each thing that is begun is answered once: by Answered, Done or Armed.
type Step struct {
	Call   *Call
	Job    *Job
	Arm    *Arm
	Send   []Request     // failsafe requests; their replies go to [Core.Receive]
	Cancel bool          // the running job has to end
	Exit   bool          // the agent has left
	Wake   time.Duration // ask again then, if nothing happens before
}

// Arm tells the guard when to stop the service.
type Arm struct {
	Term, Epoch uint64
	Strike      time.Duration
	First       bool // of its term
	end         time.Duration
}

// Next returns the next step. Write [Core.Record] to disk before it is taken.
func (c *Core) Next(now time.Duration) (s Step) {
	c.expire(now)
	if t := c.term; t != nil && t.phase == closed && !t.release {
		c.term, c.left = nil, c.leaving
	}
	t := c.term
	givesUp := c.Stuck() != nil || c.mayRelease() && now >= c.giveUp
	if c.left || c.leaving && givesUp {
		return Step{Exit: true}
	}
	if t != nil && t.phase < closed && !t.arming && t.armed < t.end {
		t.arming, s.Arm = true, &Arm{t.id, t.epoch, c.strikeAt(t.end), t.armed == 0, t.end}
	}
	if c.job != nil {
		s.Cancel = c.needless(c.job)
	} else if s.Job = c.nextWork(now); s.Job != nil {
		c.job = s.Job
	}
	if c.call == nil {
		s.Call = c.nextWord(now)
		c.call = s.Call
	}
	s.Send = c.nextRequests(now)
	s.Wake = now + time.Second // timers stand still while the machine sleeps
	for _, at := range []time.Duration{c.nextCall, c.nextLook, c.nextJob, c.cool, c.giveUp, c.OpenUntil(), c.nextRound()} {
		if at > now {
			s.Wake = min(s.Wake, at)
		}
	}
	return s
}

// Armed takes the guard's answer.
func (c *Core) Armed(now time.Duration, a *Arm, err error) {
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
