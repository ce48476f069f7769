package core

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// JobKind names a job.
type JobKind string

// The jobs. Most are the method of [driver.Driver] of that name.
const (
	JobStatus     JobKind = "status"
	JobStart      JobKind = "start"
	JobPromote    JobKind = "promote"
	JobFollow     JobKind = "follow"
	JobDemote     JobKind = "demote" // Demote within the limit, else Stop; then the guard is disarmed
	JobDisarm     JobKind = "disarm" // Down of a service that was never promoted
	JobSetAlone   JobKind = "alone"
	JobClearAlone JobKind = "not-alone"
)

// Job is something to do with the service.
type Job struct {
	Kind          JobKind
	Term          uint64
	Holder        driver.Holder
	DemoteTimeout time.Duration // of Down: not above 0 if it is too late for Demote
	Reason        string        // of Down
	// AlreadyStopped tells Down that the service was just found stopped. An administrator may be starting it
	// again, so it must not be killed.
	AlreadyStopped bool
	over           uint64
	used           bool // the term, before Promote
	// inMaintenance means that the job began before the agent had learned of the end of maintenance mode.
	inMaintenance bool
}

// JobResult is what came of a job.
type JobResult struct {
	Status          driver.Status // of Look
	LostWrites      string        // of Follow
	DriverNotCalled bool          // Promote has failed before the driver was called
	Killed          bool          // Down had to stop the service, because Demote failed
	Err             error
}

func (c *Core) nextWork(now time.Duration) *Job {
	t, a := c.term, c.answer
	j := &Job{DemoteTimeout: c.JobTimeout, over: c.over, inMaintenance: a.Maintenance}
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
		j.Kind = JobDisarm
	case t != nil && t.phase == closing:
		j.Kind, j.Reason, j.DemoteTimeout = JobDemote, t.why, c.strikeAt(cmp.Or(t.armed, t.end))-now
		j.AlreadyStopped = t.stopped
		if t.stubborn {
			j.DemoteTimeout = 0
		}
	case t != nil && t.phase == granted:
		j.Kind, j.used, t.used = JobPromote, t.used, true
	case !c.fresh, now >= c.nextLook && !(rested && c.due(now) != ""):
		j.Kind, j.DemoteTimeout = JobStatus, short
	case rested && c.due(now) != "":
		if j.Kind = c.due(now); t != nil {
			j.DemoteTimeout = short
		}
	default:
		return nil
	}
	return j
}

// due is what the last look calls for.
func (c *Core) due(now time.Duration) JobKind {
	t, s := c.term, c.status
	switch {
	case t != nil && (t.phase != serving || t.epoch == 0):
	case t != nil && s.Sync == driver.SyncStalled && t.alone:
		return JobSetAlone
	case t != nil && s.Sync == driver.SyncRejoined:
		return JobClearAlone
	case t != nil:
	case s.Role == driver.RoleStopped && c.contacted && !c.answer.Maintenance:
		return JobStart
	case s.Role != driver.RoleReplica || c.answer.Action != api.LeaseActionFollow:
	case c.followed != c.answer.Epoch:
		return JobFollow
	case c.answer.Maintenance:
	case s.Position != nil && now >= c.connected+2*c.ttl:
		// Not sooner: if the holder has died, a replica that is set up anew may drop what it has received.
		return JobFollow
	}
	return ""
}

// needless says whether a running job stands in the way.
func (c *Core) needless(j *Job) bool {
	t := c.term
	switch j.Kind {
	case JobDemote, JobDisarm:
		return false
	case JobFollow:
		return t != nil || c.answer.Action != api.LeaseActionFollow || c.answer.Epoch != j.Holder.Epoch
	case JobStart:
		return c.leaving
	}
	return t != nil && (t.phase == closing || t.phase == granted && j.Kind == JobStatus)
}

// IsJobCanceled says whether the running job was told to end.
func (c *Core) IsJobCanceled() bool { return c.needless(c.job) }

// StopError returns an error while the service cannot be taken down.
func (c *Core) StopError() error {
	if c.term == nil || c.term.stuck == nil {
		return nil
	}
	return fmt.Errorf("the service of %s could not be stopped and may still accept writes: %w", c.Lease, c.term.stuck)
}

// HandleJobResult takes the result of the job.
func (c *Core) HandleJobResult(now time.Duration, r JobResult) {
	c.expire(now)
	j, t := c.job, c.term
	cancelled := c.needless(j)
	if c.job = nil; j.Kind == JobStatus {
		if !cancelled {
			c.saw(now, j, r)
		}
		return
	}
	c.fresh = false
	if r.Err != nil && !cancelled {
		c.nextJob = now + min(c.ttl/3, time.Second)
	}
	switch j.Kind {
	case JobStart:
		if c.followed, c.trouble = 0, ""; r.Err != nil {
			c.trouble = "the service failed to start: " + r.Err.Error()
		}
	case JobFollow:
		c.lost, c.connected, c.nextJob = cmp.Or(r.LostWrites, c.lost), now, now+min(c.ttl/3, time.Second)
		if r.Err == nil {
			c.followed, c.linkError, c.status.Source = j.Holder.Epoch, "", ""
		} else if !cancelled {
			c.linkError = r.Err.Error()
		}
	case JobDemote, JobDisarm:
		if t.stuck = r.Err; t.stuck != nil {
			t.lapsed = true
			return
		}
		if r.Killed && t.failure == "" {
			t.failure = "the service could not be demoted, so the agent killed it"
		}
		t.phase, c.followed, c.over, c.giveUp = closed, 0, max(c.over, t.epoch), c.releaseDeadline(now)
	case JobSetAlone:
		if r.Err != nil { // The request may still take effect. No replica can take over meanwhile.
			t.aloneUntil = now + 6*c.ttl
		}
	case JobPromote:
		if r.DriverNotCalled { // so the other copies are as good as before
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

func (c *Core) saw(now time.Duration, j *Job, r JobResult) {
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
	case c.status.Role == driver.RoleStopped:
		if c.followed = 0; was != driver.RoleStopped {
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
	} else if t != nil && t.phase == closed && t.used && c.status.Role == driver.RolePrimary { // nothing is released on a driver's word alone
		c.stray(now, "the service still accepts writes after its demotion")
		again := c.term
		again.failure = cmp.Or(t.failure, again.failure)
		again.epoch, again.mode, again.release, again.leave, again.stubborn = t.epoch, t.mode, t.release, t.leave, t.why != ""
	}
	c.judge(now)
}
