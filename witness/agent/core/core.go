// Package core decides what the agent of one lease does next. It has no clock, socket or file: the
// caller reports what has happened, and asks for the next [Step]. All times are on CLOCK_BOOTTIME.
//
// Three kinds of work run concurrently, with at most one of each at a time: a call to the
// witnesses, a job for the service, and a request to self-fencing. Self-fencing stops the service
// at a deadline even if the agent hangs or dies.
//
// An epoch is the witnesses' counter of promotions. A session identifies one agent to the
// witnesses.
package core

import (
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

const (
	// assumedTTL is the lease TTL until the witnesses have reported the real one.
	assumedTTL = 10 * time.Second
	// maxFailedChecks is the number of consecutive failed checks after which a primary reports that
	// it is not ready.
	maxFailedChecks = 3
)

// ReasonShutdown is the reason for stepping down after [Core.StartShutdown].
const ReasonShutdown = "the agent is shutting down"

// Config is the initial configuration of a [Core].
type Config struct {
	Lease, Member      string
	SelfFencing        api.SelfFencingMethod
	SelfFencingTimeout int64         // SelfFencingTimeout is in seconds, as in [api.MemberReport].
	JobTimeout         time.Duration // JobTimeout limits the start, promote and follow jobs.
	// BusyTimeout is how long a primary may be busy before another member may take over.
	BusyTimeout time.Duration
	// ReleaseTimeout, if it is not 0, limits how long an agent that is shutting down waits for the
	// response to its release. The agent then also exits before its lease expires, so that its
	// caller learns of the loss in time.
	ReleaseTimeout time.Duration
	NewSession     func() string
	Rebooted       bool   // Rebooted means that the machine has restarted since Previous was written.
	Previous       Record // Previous is the record that the last agent has left.
}

// Record is the state that must be on disk before a step is executed, so that the next agent can
// recover from a crash.
type Record struct {
	Session string // Session is empty until the witnesses know the session, and after it has ended.
	Epoch   uint64 // Epoch is the last epoch that the witnesses have reported.
	// MayHaveWritten means that the service may have accepted writes in an epoch that has not been
	// released.
	MayHaveWritten bool
	HoldsLease     bool          // HoldsLease means that the member holds the lease until Expiry.
	Expiry         time.Duration // Expiry is when the lease expires.
}

// Core is the state of the agent of one lease.
type Core struct {
	Config
	LocalErr error // LocalErr is a problem of the agent itself that prevents a promotion. The caller sets it.

	session      string
	sessionKnown bool // The witnesses know the session.
	ttl          time.Duration
	lastResponse api.LeaseResponse // The last response of the witnesses.
	endedEpoch   uint64            // The highest epoch that is known to have ended.
	// The current term, or nil.
	term *term
	// The number of terms so far, which is also the ID of the last one.
	termCount    uint64
	shuttingDown bool
	giveUpAt     time.Duration // When an agent that is shutting down exits without a confirmed release.
	// The shutdown is complete, and the agent may exit.
	shutdownDone bool

	pendingCall    *Call // The call that is in flight, or nil.
	lastReport     api.MemberReport
	nextCallAt     time.Duration
	lastCallFailed bool // The last call failed, so even a changed report waits until nextCallAt.

	// FailsafePort is the UDP port for failsafe requests, or 0 if the agent takes no part in
	// failsafe mode. The caller sets it.
	FailsafePort uint16
	failsafe     failsafe
	promiser     promiser

	component api.Component // The last report of a multi-primary driver.

	runningJob       *Job // The job that is running, or nil.
	nextCheckAt      time.Duration
	nextJobAt        time.Duration // The earliest time for the next job after one has failed.
	status           driver.Status
	statusFresh      bool   // The status was read after the last job that changed the service.
	statusAfterEpoch uint64 // The value of endedEpoch when the status was requested.
	serviceError     string // Why the last check or start of the service failed.
	failedChecks     int    // The number of consecutive failed checks of the primary.
	// Until when the member does not ask for the lease after a failure.
	cooldownUntil  time.Duration
	cooldownReason string // The failure that caused the cooldown.

	uncheckedReason string        // Why the last check failed although the service is alive.
	busySince       time.Duration // When the service was first found busy; 0 if it is not.
	contacted       bool          // A call has ended, so maintenance mode is known if the witnesses are reachable.
	// maintenanceUntil is one TTL after the last response in maintenance mode. A check may show the
	// effect of an administrator's work only after the cluster has been resumed. The first check
	// that begins after that and finds a primary resets the field.
	maintenanceUntil time.Duration

	followedEpoch uint64        // The epoch for which Follow has succeeded.
	connectedAt   time.Duration // When replication was last seen working, was set up, or was not needed.
	linkError     string        // Why Follow fails.
	// The writes that Follow found here but not on the primary.
	lostWrites string
}

// term is one period in which the service may accept writes, followed by the demotion of the
// service and the release of the lease. It is unrelated to a Raft term.
type term struct {
	// epoch is 0 if it is unknown, or while the agent adopts a primary that was running before any
	// member held the lease.
	id, epoch   uint64
	phase       phase
	endReason   string        // Why the term ends.
	expiry      time.Duration // When the lease expires.
	armedExpiry time.Duration // The expiry that self-fencing has confirmed, or 0.
	// A request to arm self-fencing is in flight or has failed.
	arming  bool
	lapsed  bool  // The lease cannot be relied on, so expiry no longer moves.
	stopErr error // Why the service could not be stopped.
	// The service may have accepted writes in this term.
	mayHaveWritten bool
	mustKill       bool // Demote had no effect, so the service must be stopped.
	needsRelease   bool // The witnesses must be told that the term has ended.
	endsSession    bool // The release also ends the session.
	releaseSent    bool // The release has been sent at least once.
	mode           api.ReplicationMode
	aloneConfirmed bool // The witnesses have recorded ModeAlone.
	isReplicated   bool // At the last check, a replica had every acknowledged write.

	failure       string // Why the term ends, if that was not planned.
	wasPromoted   bool   // Promote succeeded before the term began to close.
	neverWritable bool   // Promote failed before the service could accept a write.
	instance      string // The run of the service that was promoted.
	readOnly      bool   // An administrator has made the primary read-only in maintenance mode.
	stopped       bool   // An administrator has stopped the primary in maintenance mode.
	// otherBoot means that the session began before the machine restarted, and can only be
	// released.
	otherBoot bool
	// aloneUntil is how long a request to stop waiting for replicas may still take effect after it
	// failed.
	aloneUntil time.Duration
}

// phase is the progress of a term. The code relies on the order of the constants.
type phase int

const (
	phaseAcquired phase = iota // The service has not been promoted yet.
	phasePromoted              // Promote has succeeded, but no check has confirmed the role yet.
	// A check has found the service to be the primary.
	phaseServing
	phaseClosing // The service must be demoted.
	// The service has been demoted, or was never promoted.
	phaseClosed
)

// New returns the core of an agent that starts at now. If the previous agent has left a session,
// the new core first releases it. If that agent may also have left the service writable in this
// boot, the core demotes the service before the release.
func New(now time.Duration, config Config) *Core {
	c := &Core{
		Config:       config,
		session:      config.Previous.Session,
		sessionKnown: config.Previous.Session != "",
		ttl:          assumedTTL,
	}
	c.lastResponse.Epoch = config.Previous.Epoch
	// After a reboot, a status check is enough. If the agent forced a demotion, a driver that
	// cannot stop the service would cause a reset of the machine at every boot.
	if config.Previous.MayHaveWritten && !config.Rebooted {
		c.beginForcedDemotion(now, "the previous agent process may have left the service writable")
	} else if c.sessionKnown {
		c.beginTerm(term{
			phase:          phaseClosed,
			mayHaveWritten: config.Previous.MayHaveWritten,
			otherBoot:      config.Rebooted,
		})
		if config.Previous.MayHaveWritten {
			c.term.failure = "the host restarted"
		}
	}
	if c.sessionKnown {
		c.term.needsRelease = true
		c.term.endsSession = true
	} else {
		c.session = config.NewSession()
	}
	return c
}

// StartShutdown begins a planned shutdown: the following steps demote the service, release the
// lease and end the session. Further calls have no effect.
func (c *Core) StartShutdown(now time.Duration) {
	if c.shuttingDown {
		return
	}
	c.shuttingDown = true
	c.giveUpAt = c.releaseDeadline(now)
	if c.term == nil {
		c.beginTerm(term{phase: phaseClosed})
		c.nextCallAt = now
	}
	c.closeTerm(now, ReasonShutdown)
	c.term.needsRelease = c.sessionKnown
	c.term.endsSession = true
}

// releaseDeadline returns when an agent that is shutting down stops waiting for the response to its
// release. With a ReleaseTimeout, an agent whose service was promoted stops before the lease
// expires.
func (c *Core) releaseDeadline(now time.Duration) time.Duration {
	if c.ReleaseTimeout == 0 {
		return now + c.ttl
	}
	if t := c.term; t != nil && t.mayHaveWritten {
		return min(now+c.ReleaseTimeout, c.selfFenceAt(t.expiry))
	}
	return now + c.ReleaseTimeout
}

// mayRelease reports whether the term is closed and the service is known to accept no writes. A
// service that may have been writable must have been checked after its demotion, because a release
// lets the witnesses promote another member.
func (c *Core) mayRelease() bool {
	t := c.term
	if t == nil || t.phase != phaseClosed {
		return false
	}
	return c.statusFresh || !t.mayHaveWritten
}

// PendingRelease returns the release that an agent that has exited still owes the witnesses, or
// nil.
func (c *Core) PendingRelease(now time.Duration) *api.ReleaseRequest {
	if !c.sessionKnown || !c.mayRelease() {
		return nil
	}
	call := api.LeaseRequest{Member: c.Member, Session: c.session, Report: c.buildReport(now)}
	call.Report.Seq++
	return &api.ReleaseRequest{
		LeaseRequest: call,
		Epoch:        c.term.epoch,
		Unused:       c.term.acceptedNoWrite(),
		EndSession:   true,
	}
}

// acceptedNoWrite reports whether the service has certainly accepted no write in this term, in
// which case the replicas have missed nothing.
func (t *term) acceptedNoWrite() bool { return !t.mayHaveWritten || t.neverWritable }

// Record returns the state that must be on disk before the next step is executed.
func (c *Core) Record() Record {
	r := Record{Epoch: c.lastResponse.Epoch}
	if c.sessionKnown {
		r.Session = c.session
	}
	if t := c.term; t != nil {
		r.MayHaveWritten = t.mayHaveWritten
		if t.epoch != 0 && t.phase < phaseClosed && !t.lapsed {
			r.HoldsLease = true
			r.Expiry = t.expiry
		}
	}
	return r
}

// beginTerm makes t the current term and gives it the next ID.
func (c *Core) beginTerm(t term) {
	c.termCount++
	t.id = c.termCount
	c.term = &t
}

// beginForcedDemotion begins a term that only demotes a service that may accept writes without a
// lease. The term expires after one TTL, so self-fencing stops the service if the demotion hangs.
func (c *Core) beginForcedDemotion(now time.Duration, reason string) {
	c.beginTerm(term{
		phase:          phaseClosing,
		endReason:      reason,
		failure:        reason,
		expiry:         now + c.ttl,
		lapsed:         true,
		mayHaveWritten: true,
	})
}

// closeTerm begins the end of the current term, so that the next job demotes the service. A term
// never reopens. closeTerm does nothing if the term is already closing or closed.
func (c *Core) closeTerm(now time.Duration, reason string) {
	t := c.term
	if t == nil || t.phase >= phaseClosing {
		return
	}
	t.wasPromoted = t.phase >= phasePromoted
	t.phase = phaseClosing
	t.endReason = reason
	c.nextJobAt = now
}

// failTerm closes the term because of a failure on this machine. The member then reports that it is
// not ready for two TTLs, so that other members can acquire the lease first.
func (c *Core) failTerm(now time.Duration, reason string) {
	if c.term != nil && c.term.phase < phaseClosing {
		c.cooldownUntil = now + 2*c.ttl
		c.cooldownReason = reason
		c.term.failure = reason
		c.closeTerm(now, reason)
	}
}

// lapseTerm closes the term because the lease can no longer be relied on. Later responses do not
// extend the term. There must be a current term.
func (c *Core) lapseTerm(now time.Duration, reason string) {
	if c.term.phase < phaseClosing {
		c.term.failure = reason
	}
	c.closeTerm(now, reason)
	c.term.lapsed = true
}

// demoteAt returns when the demotion must begin for a lease that ends at expiry, which is after 80%
// of the TTL.
func (c *Core) demoteAt(expiry time.Duration) time.Duration { return expiry - c.ttl/5 }

// selfFenceAt returns when self-fencing stops the service for a lease that ends at expiry, which is
// after 95% of the TTL. The rest is the margin for clocks that run at different rates.
func (c *Core) selfFenceAt(expiry time.Duration) time.Duration { return expiry - c.ttl/20 }

// WritableUntil returns when the service must begin to stop accepting writes, or 0 if it may accept
// none now. A renewal counts only once self-fencing has confirmed the new deadline.
func (c *Core) WritableUntil() time.Duration {
	t := c.term
	if t == nil || t.phase >= phaseClosing {
		return 0
	}
	if t.armedExpiry == 0 {
		return c.demoteAt(t.expiry)
	}
	return c.demoteAt(t.armedExpiry)
}

// RoutableUntil returns until when clients may be routed to this host, or 0 if they may not be now.
// That period starts after the promotion and ends before the lease expires. It includes a graceful
// demotion, so that the service can still close its clients' connections.
func (c *Core) RoutableUntil() time.Duration {
	t := c.term
	if t == nil || t.epoch == 0 || t.lapsed {
		return 0
	}
	isPrimary := t.phase == phasePromoted || t.phase == phaseServing
	if isPrimary || t.phase == phaseClosing && t.wasPromoted {
		return c.selfFenceAt(t.expiry)
	}
	return 0
}

// SetComponent sets the state that a multi-primary driver reports, and schedules a status check.
func (c *Core) SetComponent(now time.Duration, component api.Component) {
	c.component = component
	c.nextCheckAt = now
}

// TTL returns the time to live of the lease.
func (c *Core) TTL() time.Duration { return c.ttl }

// closeTermIfExpired makes the term lapse once [Core.WritableUntil] has passed, so that the service
// is demoted before the witnesses can promote another member. Event handlers call it first, so that
// a late response cannot extend such a term. If the lease was renewed but self-fencing has not
// confirmed that, the term ends as a failure of this machine.
func (c *Core) closeTermIfExpired(now time.Duration) {
	if until := c.WritableUntil(); until != 0 && now >= until {
		if t := c.term; t.arming && now < c.demoteAt(t.expiry) {
			c.failTerm(now, "the self-fencing process is not responding")
		}
		c.lapseTerm(now, "the lease could not be renewed in time")
	}
}
