package core

import (
	"cmp"
	"fmt"
	"time"

	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/driver"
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
	over   uint64
	used   bool // the term, before Promote
}

// Result is what came of a job.
type Result struct {
	Status    driver.Status // of Look
	Lost      string        // of Follow
	Untouched bool          // Promote has failed before the driver was called
	Err       error
}

func (c *Core) nextWork(now time.Duration) *Job {
	t, a := c.term, c.answer
	j := &Job{Limit: c.Timeout, over: c.over}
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
	case s.Role == driver.Stopped:
		return Start
	case s.Role != driver.Replica || c.answer.Do != lease.Follow:
	case c.followed != c.answer.Epoch:
		return Follow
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
		return t != nil || c.answer.Do != lease.Follow || c.answer.Epoch != j.Holder.Epoch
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
	return fmt.Errorf("the service of %s may still take writes: %w", c.Lease, c.term.stuck)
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
			c.trouble = "its service does not start: " + r.Err.Error()
		}
	case Follow:
		c.lost, c.connected, c.nextJob = cmp.Or(r.Lost, c.lost), now, now+min(c.ttl/3, time.Second)
		if r.Err == nil {
			c.followed, c.cannot, c.status.Source = j.Holder.Epoch, "", ""
		} else if !cancelled {
			c.cannot = "it cannot follow: " + r.Err.Error()
		}
	case Down, Disarm:
		if t.stuck = r.Err; t.stuck != nil {
			t.lapsed = true
			return
		}
		t.phase, c.followed, c.over, c.giveUp = closed, 0, max(c.over, t.epoch), c.releaseDeadline(now)
	case Promote, Alone: // an order that failed may still arrive, and nobody would know
		if r.Untouched { // so the other copies are as good as before
			t.used = j.used
		}
		if r.Err != nil {
			c.fail(now, string(j.Verb)+" has failed: "+r.Err.Error())
		} else if t.phase == granted {
			t.phase = promoted
		}
	}
}

func (c *Core) saw(now time.Duration, j *Job, r Result) {
	was := c.status.Role
	c.status, c.fresh, c.nextLook = r.Status, true, now+min(c.ttl/3, time.Second)
	if j.over < c.over {
		c.nextLook = now
	}
	switch {
	case r.Err != nil:
		// A service that hangs still starts the same way, and its host is likely to be fenced next.
		c.status = driver.Status{StartsReadOnly: c.status.StartsReadOnly}
		c.trouble = "its service does not answer: " + r.Err.Error()
	case c.status.Role == driver.Stopped:
		if c.followed = 0; was != driver.Stopped {
			c.trouble = ""
		}
	default:
		c.trouble, c.after = "", j.over
	}
	if c.follows() {
		c.connected = now
	}
	if t := c.term; t != nil && (t.phase == promoted || t.phase == serving) {
		c.serve(now, t, r.Err == nil)
	} else if t != nil && t.phase == closed && t.used && c.status.Role == driver.Primary { // nothing is released on a driver's word alone
		c.stray(now, "it still takes writes")
		again := c.term
		again.epoch, again.mode, again.release, again.leave, again.stubborn = t.epoch, t.mode, t.release, t.leave, t.why != ""
	}
	c.judge(now)
}

// serve judges the service of the holder.
func (c *Core) serve(now time.Duration, t *term, answers bool) {
	s := c.status
	if c.bad++; answers && s.Unfit == "" {
		c.bad = 0
	}
	switch {
	case s.Idle:
		c.close(now, "its service is not wanted here")
	case answers && s.Role != driver.Primary:
		c.fail(now, "its service is "+string(s.Role))
	case !answers && c.bad >= patience:
		c.fail(now, c.trouble)
	case answers:
		t.phase, t.mode = serving, lease.Alone
		if s.Sync == "" {
			t.mode = ""
		} else if s.Sync == driver.InSync && t.epoch != 0 { // one that moves in has Promote yet to come
			t.mode = lease.Sync
		}
		t.alone = t.alone && t.mode == lease.Alone
	}
}
