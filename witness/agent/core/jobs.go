package core

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// This file chooses the jobs for the service and evaluates their results. A term (c.term) is one
// period in which the service may accept writes. Its phases are acquired, promoted, serving,
// closing (the service must be demoted) and closed. An epoch is the witnesses' counter of
// promotions.

// JobKind is the kind of a [Job].
type JobKind string

// These are the kinds of jobs. Most of them call the [driver.Driver] method of the same name.
const (
	JobStatus  JobKind = "status"
	JobStart   JobKind = "start"
	JobPromote JobKind = "promote"
	JobFollow  JobKind = "follow"
	// JobDemote calls Demote within the timeout, or else Stop, and then disarms self-fencing.
	JobDemote JobKind = "demote"
	JobDisarm JobKind = "disarm" // JobDisarm replaces JobDemote for a service that was never promoted.
	// JobSetAlone makes the primary acknowledge writes without a replica.
	JobSetAlone JobKind = "alone"
	// JobClearAlone makes the primary wait for a replica again.
	JobClearAlone JobKind = "not-alone"
)

// Job is an operation on the service.
type Job struct {
	Kind   JobKind
	Term   uint64
	Holder driver.Holder
	// Timeout limits a job of any kind. For JobDemote, it is 0 or negative if it is too late
	// for Demote, so that the service is stopped at once.
	Timeout time.Duration
	Reason  string // Reason is the reason for a JobDemote.
	// AlreadyStopped tells JobDemote that the service was just found stopped. An administrator may
	// be starting it again, so it must not be killed.
	AlreadyStopped bool
	// The highest epoch that was known to have ended when the job began.
	endedEpoch uint64
	hadWritten bool // The term's mayHaveWritten before a JobPromote set it.
	// inMaintenance means that the job began before the agent had learned of the end of maintenance
	// mode.
	inMaintenance bool
}

// JobResult is the result of a [Job].
type JobResult struct {
	Status          driver.Status // Status is the result of JobStatus.
	LostWrites      string        // LostWrites is the result of JobFollow.
	DriverNotCalled bool          // DriverNotCalled means that JobPromote failed before it called the driver.
	Killed          bool          // Killed means that JobDemote had to stop the service.
	Err             error
}

// chooseJob returns the job to start now, or nil. A pending demotion or promotion comes first. Any
// other job requires a status that was read after the last change to the service.
func (c *Core) chooseJob(now time.Duration) *Job {
	t := c.term
	mayRetry := now >= c.nextJobAt
	if t != nil && t.phase == phaseClosing {
		if !mayRetry {
			return nil
		}
		return c.newDemotionJob(now, t)
	}
	if t != nil && t.phase == phaseAcquired {
		// The service must not become writable before self-fencing is armed. Otherwise nothing
		// would stop it if the agent hung.
		if t.armedExpiry == 0 {
			return nil
		}
		job := c.newJob(JobPromote)
		// The term counts as having written before the driver is called, so that this is on disk if
		// the agent crashes. hadWritten allows that to be undone.
		job.hadWritten = t.mayHaveWritten
		t.mayHaveWritten = true
		return job
	}

	var dueKind JobKind
	if mayRetry {
		dueKind = c.dueJob(now)
	}
	shortTimeout := max(c.ttl/3, 2*time.Second)
	isCheckDue := now >= c.nextCheckAt && dueKind == ""
	if !c.statusFresh || isCheckDue {
		job := c.newJob(JobStatus)
		job.Timeout = shortTimeout
		return job
	}
	if dueKind == "" {
		return nil
	}
	job := c.newJob(dueKind)
	if t != nil {
		job.Timeout = shortTimeout
		// The service may stop waiting for replicas even if the job fails or is canceled.
		t.isReplicated = t.isReplicated && dueKind != JobSetAlone
	}
	return job
}

// newJob returns a job with the default timeout. Its Holder is this member during a term, and
// otherwise the lease holder that the witnesses have last reported.
func (c *Core) newJob(kind JobKind) *Job {
	response := c.lastResponse
	job := &Job{Kind: kind, Timeout: c.JobTimeout, endedEpoch: c.endedEpoch, inMaintenance: response.Maintenance}
	job.Holder = driver.Holder{
		Lease:  c.Lease,
		Member: response.Holder,
		Epoch:  response.Epoch,
		Port:   response.Port,
		Base:   response.Base,
	}
	if len(response.Addresses) > 0 {
		job.Holder.Address = response.Addresses[0]
	}
	if t := c.term; t != nil {
		job.Term = t.id
		job.Holder.Member = c.Member
		job.Holder.Epoch = cmp.Or(t.epoch, response.Epoch)
	}
	return job
}

// newDemotionJob returns the job that ends a closing term. A service that was never promoted only
// needs self-fencing disarmed. Any other service has until the self-fencing deadline to demote, or
// no time at all if an earlier demotion had no effect.
func (c *Core) newDemotionJob(now time.Duration, t *term) *Job {
	if !t.mayHaveWritten {
		return c.newJob(JobDisarm)
	}
	job := c.newJob(JobDemote)
	job.Reason = t.endReason
	job.AlreadyStopped = t.stopped
	// armedExpiry is the lease expiry that self-fencing has confirmed, and thus the one that it
	// enforces.
	expiry := cmp.Or(t.armedExpiry, t.expiry)
	job.Timeout = c.selfFenceAt(expiry) - now
	if t.mustKill {
		job.Timeout = 0
	}
	return job
}

// dueJob returns the kind of job that the last status check calls for, or "" if there is none.
// Without a term, a stopped service is started and a replica is made to follow the lease holder.
// The service is not started before the first call to the witnesses has ended (c.contacted),
// because the cluster may be in maintenance mode.
func (c *Core) dueJob(now time.Duration) JobKind {
	if c.term != nil {
		return c.dueReplicationModeJob(c.term)
	}
	status := c.status
	response := c.lastResponse
	switch {
	case status.Role == driver.RoleStopped && c.contacted && !response.Maintenance:
		return JobStart
	case status.Role != driver.RoleReplica || response.Action != api.LeaseActionFollow:
		return ""
	case c.followedEpoch != response.Epoch:
		return JobFollow
	case response.Maintenance:
		return ""
	case status.Position != nil && now >= c.connectedAt+2*c.ttl:
		// Broken replication is repaired only two TTLs after it was last seen working or was set up
		// (c.connectedAt). If the primary has died, a replica that is set up again may drop the
		// data that it has received. A service without a position has no data to replicate.
		return JobFollow
	}
	return ""
}

// dueReplicationModeJob returns the job that turns synchronous replication off or on for a serving
// primary, or "". It is turned off if the primary waits but no replica responds (SyncStalled), and
// on if the primary does not wait but a replica has nearly caught up (SyncRejoined).
//
// The primary stops waiting for replicas only after the witnesses have recorded that
// (t.aloneConfirmed), because they could otherwise promote a replica that lacks acknowledged
// writes.
func (c *Core) dueReplicationModeJob(t *term) JobKind {
	switch {
	case t.phase != phaseServing || t.epoch == 0:
		return ""
	case c.status.Sync == driver.SyncStalled && t.aloneConfirmed:
		return JobSetAlone
	case c.status.Sync == driver.SyncRejoined:
		return JobClearAlone
	}
	return ""
}

// shouldCancelJob reports whether the running job is obsolete or delays a more urgent one. A
// demotion is never canceled.
func (c *Core) shouldCancelJob(j *Job) bool {
	t := c.term
	switch j.Kind {
	case JobDemote, JobDisarm:
		return false
	case JobFollow:
		return t != nil || c.lastResponse.Action != api.LeaseActionFollow || c.lastResponse.Epoch != j.Holder.Epoch
	case JobStart:
		return c.shuttingDown
	}
	if t == nil {
		return false
	}
	delaysPromotion := t.phase == phaseAcquired && j.Kind == JobStatus
	return t.phase == phaseClosing || delaysPromotion
}

// IsJobCanceled reports whether the running job has to be canceled. A job must be running.
func (c *Core) IsJobCanceled() bool { return c.shouldCancelJob(c.runningJob) }

// StopError returns an error while the service can be neither demoted nor stopped.
func (c *Core) StopError() error {
	if c.term == nil || c.term.stopErr == nil {
		return nil
	}
	return fmt.Errorf("the local service of cluster %s could not be stopped and may still accept "+
		"writes: %w", c.Lease, c.term.stopErr)
}

// HandleJobResult processes the result of the running job. After any job other than a status check,
// the service must be checked again, and a failure delays the next job.
func (c *Core) HandleJobResult(now time.Duration, result JobResult) {
	c.closeTermIfExpired(now)
	job := c.runningJob
	canceled := c.shouldCancelJob(job)
	c.runningJob = nil
	if job.Kind == JobStatus {
		if !canceled {
			c.handleStatusResult(now, job, result)
		}
		return
	}
	c.statusFresh = false
	retryAt := now + min(c.ttl/3, time.Second)
	if result.Err != nil && !canceled {
		c.nextJobAt = retryAt
	}
	switch job.Kind {
	case JobStart:
		c.followedEpoch = 0
		c.serviceError = ""
		if result.Err != nil {
			c.serviceError = "the service failed to start. Error: " + result.Err.Error()
		}
	case JobFollow:
		c.lostWrites = cmp.Or(result.LostWrites, c.lostWrites)
		c.connectedAt = now
		c.nextJobAt = retryAt
		if result.Err == nil {
			c.followedEpoch = job.Holder.Epoch
			c.linkError = ""
			c.status.Source = ""
		} else if !canceled {
			c.linkError = result.Err.Error()
		}
	case JobDemote, JobDisarm:
		c.handleDemotionResult(now, result)
	case JobSetAlone:
		// The request may still take effect. Until aloneUntil, the primary therefore reports that
		// it does not wait for replicas, so that no replica can take over.
		if result.Err != nil {
			c.term.aloneUntil = now + 6*c.ttl
		}
	case JobPromote:
		c.handlePromotionResult(now, job, result)
	}
}

// handleDemotionResult marks the term as closed after a successful demotion. After a failure, the
// service may still accept writes, so the term stays closing and is neither extended (it is lapsed)
// nor released.
func (c *Core) handleDemotionResult(now time.Duration, result JobResult) {
	t := c.term
	t.stopErr = result.Err
	if t.stopErr != nil {
		t.lapsed = true
		return
	}
	if result.Killed && t.failure == "" {
		t.failure = "the service could not be demoted, so the agent killed it"
	}
	t.phase = phaseClosed
	c.followedEpoch = 0
	c.endedEpoch = max(c.endedEpoch, t.epoch)
	// If the agent is shutting down, its wait for the release starts now.
	c.giveUpAt = c.releaseDeadline(now)
}

// handlePromotionResult advances the term after a successful promotion, and ends it after a failed
// one. It also records whether the service can have accepted writes.
func (c *Core) handlePromotionResult(now time.Duration, job *Job, result JobResult) {
	t := c.term
	if result.DriverNotCalled { // The service is unchanged, so the other members have missed nothing.
		t.mayHaveWritten = job.hadWritten
	}
	// neverWritable records the driver's assurance that the service has accepted no write. The
	// release then tells the witnesses that the epoch was unused, so that the former primary may be
	// promoted again. Even so, the service is demoted and checked before the lease is released.
	t.neverWritable = !job.hadWritten && errors.Is(result.Err, driver.ErrNotPromoted)
	if result.Err != nil {
		c.failTerm(now, "the promotion failed. Error: "+result.Err.Error())
	} else if t.phase == phaseAcquired {
		t.phase = phasePromoted
	}
}

// handleStatusResult records a status check and schedules the next one. It evaluates the health of
// a primary, and demotes a service that accepts writes when it should not.
func (c *Core) handleStatusResult(now time.Duration, job *Job, result JobResult) {
	previousRole := c.status.Role
	previousInstance := c.status.Instance
	startedReadOnly := c.status.StartsReadOnly
	c.status = result.Status
	c.statusFresh = true
	c.nextCheckAt = now + min(c.ttl/3, time.Second)
	if job.endedEpoch < c.endedEpoch { // An epoch ended during the check, so the position may be outdated.
		c.nextCheckAt = now
	}
	switch {
	case result.Err != nil:
		// StartsReadOnly is kept. A hung service still starts the same way, and its host is likely
		// to be fenced next.
		c.status = driver.Status{StartsReadOnly: startedReadOnly, Instance: previousInstance}
		c.serviceError = describeFailedCheck(result.Err)
	case c.status.Role == driver.RoleStopped:
		// A driver cannot examine a stopped service. The release of a primary that has crashed or
		// was killed keeps the last known value, because it may be the last report before fencing.
		c.status.StartsReadOnly = c.status.StartsReadOnly || (startedReadOnly && c.term != nil)
		c.followedEpoch = 0
		if previousRole != driver.RoleStopped {
			c.serviceError = ""
		}
	default:
		c.serviceError = ""
		// The report tells the witnesses which epoch had ended before this position was read.
		c.statusAfterEpoch = job.endedEpoch
		if previousInstance != c.status.Instance { // A restarted service has to be told to follow again.
			c.followedEpoch = 0
		}
	}
	c.noteSignOfLife(now, result.Err)
	if c.isFollowingPrimary() {
		c.connectedAt = now
		c.linkError = ""
	}
	if t := c.term; t != nil && (t.phase == phasePromoted || t.phase == phaseServing) {
		c.evaluatePrimaryCheck(now, t, result.Err == nil)
		// A check that began after maintenance mode has found a working primary. From now on, a
		// stop or restart counts as a failure again.
		isResumed := !job.inMaintenance && !c.lastResponse.Maintenance
		if isResumed && result.Err == nil && t.phase == phaseServing {
			c.maintenanceUntil = 0
		}
	} else if t != nil && t.phase == phaseClosed {
		c.verifyDemotion(now, t)
	}
	c.demoteIfPrimaryWithoutLease(now)
}

// verifyDemotion demotes the service again if a check finds it writable after its term was closed.
// The lease is never released only because the driver has reported success, since another member
// would then be promoted alongside a live primary. The new term inherits the pending release.
func (c *Core) verifyDemotion(now time.Duration, closedTerm *term) {
	if !closedTerm.mayHaveWritten || c.status.Role != driver.RolePrimary {
		return
	}
	c.beginForcedDemotion(now, "the service still accepts writes after its demotion")
	retry := c.term
	retry.failure = cmp.Or(closedTerm.failure, retry.failure)
	retry.epoch = closedTerm.epoch
	retry.mode = closedTerm.mode
	retry.needsRelease = closedTerm.needsRelease
	retry.endsSession = closedTerm.endsSession
	// mustKill makes the next job stop the service without trying Demote. A term without an
	// endReason was closed from the start, so Demote has not been tried yet.
	retry.mustKill = closedTerm.endReason != ""
}
