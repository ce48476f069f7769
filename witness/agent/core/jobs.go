package core

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Verb names a job.
type Verb string

// The jobs. Most are the method of [driver.Driver] of that name.
const (
	Look     Verb = "status"
	Start    Verb = "start"
	Promote  Verb = "promote"
	Follow   Verb = "follow"
	Down     Verb = "demote" // Demote within the limit, else Stop; then the guard is disarmed
	Disarm   Verb = "disarm" // Down of a service that was never promoted
	Alone    Verb = "alone"
	NotAlone Verb = "not-alone"
)

// Job is something to do with the service.
type Job struct {
	Verb   Verb
	Term   uint64
	Holder driver.Holder
	Limit  time.Duration // of Down: not above 0 if it is too late for Demote
	Why    string        // of Down
	// Stopped tells Down that the service was just found stopped. An administrator may be starting it
	// again, so it must not be killed.
	Stopped bool
	over    uint64
	used    bool // the term, before Promote
	// inMaintenance means that the job began before the agent had learned of the end of maintenance mode.
	inMaintenance bool
}

// Result is what came of a job.
type Result struct {
	Status    driver.Status // of Look
	Lost      string        // of Follow
	Untouched bool          // Promote has failed before the driver was called
	Killed    bool          // Down had to stop the service, because Demote failed
	Err       error
}

func (c *Core) nextWork(now time.Duration) *Job {
	t, a := c.term, c.answer
	j := &Job{Limit: c.Timeout, over: c.over, inMaintenance: a.Maintenance}
	j.Holder = driver.Holder{Lease: c.Lease, Member: a.Holder, Epoch: a.Epoch, Port: a.Port, Base: a.Base}
	if len(a.Addresses) > 0 {
		j.Holder.Address = a.Addresses[0]
	}
	if t != nil {
		j.Term, j.Holder.Member, j.Holder.Epoch = t.id, c.Member, cmp.Or(t.epoch, a.Epoch)
	}
	rested, short := now >= c.nextJob, max(c.ttl/3, 2*time.Second)
	switch {
	case t != nil && t.phase == closing && !rested, t != nil && t.phase == granted && t.armed == 0:
		return nil
	case t != nil && t.phase == closing && !t.used:
		j.Verb = Disarm
	case t != nil && t.phase == closing:
		j.Verb, j.Why, j.Limit = Down, t.why, c.strikeAt(cmp.Or(t.armed, t.end))-now
		j.Stopped = t.stopped
		if t.stubborn {
			j.Limit = 0
		}
	case t != nil && t.phase == granted:
		j.Verb, j.used, t.used = Promote, t.used, true
	case !c.fresh, now >= c.nextLook && !(rested && c.due(now) != ""):
		j.Verb, j.Limit = Look, short
	case rested && c.due(now) != "":
		if j.Verb = c.due(now); t != nil {
			j.Limit = short
		}
	default:
		return nil
	}
	return j
}

// due is what the last look calls for.
func (c *Core) due(now time.Duration) Verb {
	t, s := c.term, c.status
	switch {
	case t != nil && (t.phase != serving || t.epoch == 0):
	case t != nil && s.Sync == driver.Stuck && t.alone:
		return Alone
	case t != nil && s.Sync == driver.Joined:
		return NotAlone
	case t != nil:
	case s.Role == driver.Stopped && c.contacted && !c.answer.Maintenance:
		return Start
	case s.Role != driver.Replica || c.answer.Do != api.AdviceFollow:
	case c.followed != c.answer.Epoch:
		return Follow
	case c.answer.Maintenance:
	case s.Position != nil && now >= c.connected+2*c.ttl:
		// Not sooner: if the holder has died, a replica that is set up anew may drop what it has received.
		return Follow
	}
	return ""
}

// needless says whether a running job stands in the way.
func (c *Core) needless(j *Job) bool {
	t := c.term
	switch j.Verb {
	case Down, Disarm:
		return false
	case Follow:
		return t != nil || c.answer.Do != api.AdviceFollow || c.answer.Epoch != j.Holder.Epoch
	case Start:
		return c.leaving
	}
	return t != nil && (t.phase == closing || t.phase == granted && j.Verb == Look)
}

// Cancelled says whether the running job was told to end.
func (c *Core) Cancelled() bool { return c.needless(c.job) }

// Stuck returns an error while the service cannot be taken down.
func (c *Core) Stuck() error {
	if c.term == nil || c.term.stuck == nil {
		return nil
	}
	return fmt.Errorf("the service of %s could not be stopped and may still accept writes: %w", c.Lease, c.term.stuck)
}

// Done takes the result of the job.
func (c *Core) Done(now time.Duration, r Result) {
	c.expire(now)
	j, t := c.job, c.term
	cancelled := c.needless(j)
	if c.job = nil; j.Verb == Look {
		if !cancelled {
			c.saw(now, j, r)
		}
		return
	}
	c.fresh = false
	if r.Err != nil && !cancelled {
		c.nextJob = now + min(c.ttl/3, time.Second)
	}
	switch j.Verb {
	case Start:
		if c.followed, c.trouble = 0, ""; r.Err != nil {
			c.trouble = "the service failed to start: " + r.Err.Error()
		}
	case Follow:
		c.lost, c.connected, c.nextJob = cmp.Or(r.Lost, c.lost), now, now+min(c.ttl/3, time.Second)
		if r.Err == nil {
			c.followed, c.linkError, c.status.Source = j.Holder.Epoch, "", ""
		} else if !cancelled {
			c.linkError = r.Err.Error()
		}
	case Down, Disarm:
		if t.stuck = r.Err; t.stuck != nil {
			t.lapsed = true
			return
		}
		if r.Killed && t.failure == "" {
			t.failure = "the service could not be demoted, so the agent killed it"
		}
		t.phase, c.followed, c.over, c.giveUp = closed, 0, max(c.over, t.epoch), c.releaseDeadline(now)
	case Alone:
		if r.Err != nil { // The request may still take effect. No replica can take over meanwhile.
			t.aloneUntil = now + 6*c.ttl
		}
	case Promote:
		if r.Untouched { // so the other copies are as good as before
			t.used = j.used
		}
		// The service is demoted and checked all the same, before the witnesses hear of this.
		t.unopened = !j.used && errors.Is(r.Err, driver.ErrNotPromoted)
		if r.Err != nil {
			c.fail(now, "the promotion failed: "+r.Err.Error())
		} else if t.phase == granted {
			t.phase = promoted
		}
	}
}

func (c *Core) saw(now time.Duration, j *Job, r Result) {
	was, instance := c.status.Role, c.status.Instance
	c.status, c.fresh, c.nextLook = r.Status, true, now+min(c.ttl/3, time.Second)
	if j.over < c.over {
		c.nextLook = now
	}
	switch {
	case r.Err != nil:
		// A service that hangs still starts the same way, and its host is likely to be fenced next.
		c.status = driver.Status{StartsReadOnly: c.status.StartsReadOnly, Instance: instance}
		c.trouble = describeFailedCheck(r.Err)
	case c.status.Role == driver.Stopped:
		if c.followed = 0; was != driver.Stopped {
			c.trouble = ""
		}
	default:
		c.trouble, c.after = "", j.over
		if instance != c.status.Instance { // A restarted service has to be told to follow again.
			c.followed = 0
		}
	}
	c.noteSignOfLife(now, r.Err)
	if c.follows() {
		c.connected = now
		c.linkError = ""
	}
	if t := c.term; t != nil && (t.phase == promoted || t.phase == serving) {
		c.serve(now, t, r.Err == nil)
		isResumed := !j.inMaintenance && !c.answer.Maintenance
		if isResumed && r.Err == nil && t.phase == serving {
			c.maintenanceUntil = 0
		}
	} else if t != nil && t.phase == closed && t.used && c.status.Role == driver.Primary { // nothing is released on a driver's word alone
		c.stray(now, "the service still accepts writes after its demotion")
		again := c.term
		again.failure = cmp.Or(t.failure, again.failure)
		again.epoch, again.mode, again.release, again.leave, again.stubborn = t.epoch, t.mode, t.release, t.leave, t.why != ""
	}
	c.judge(now)
}
