// Package core decides what the agent of one lease does next. It has no clock, no socket and no file: its shell tells it what
// happened, and asks for the next [Step]. All times are those of CLOCK_BOOTTIME.
//
// Three things go on side by side, one of each at a time: a call to the witnesses, a job for the service, an order to the guard.
package core

import (
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

const (
	assumedTTL = 10 * time.Second // until the witnesses have said theirs
	patience   = 3                // failed checks in a row after which a primary reports that it is not ready
)

// ReasonShutdown is why an agent steps down after [Core.StartShutdown].
const ReasonShutdown = "the agent is shutting down"

// Config is what a [Core] begins with.
type Config struct {
	Lease, Member      string
	SelfFencing        api.SelfFencingMethod
	SelfFencingTimeout int64         // seconds, as in [lease.Report]
	JobTimeout         time.Duration // of start, promote and follow
	// BusyTimeout is how long a primary may be busy before another member may take over.
	BusyTimeout time.Duration
	// Linger, if it is not 0, limits how long a leaving agent waits for the answer to its release. The
	// agent then also exits before its lease expires, so that its caller learns of the loss in time.
	ReleaseTimeout time.Duration
	NewSession     func() string
	Rebooted       bool   // the machine has started since Before
	Previous       Record // as the last agent left it
}

// Record is what has to be on disk before a step is taken.
type Record struct {
	Session        string        // "" until the witnesses know it, and after it was left
	Epoch          uint64        // the last that was heard of
	MayHaveWritten bool          // the service may have taken writes in an epoch that is not released
	HoldsLease     bool          // until End
	Expiry         time.Duration // of the lease
}

// Core is the state of the agent of one lease.
type Core struct {
	Config
	LocalErr error // why the agent itself could promote nothing; its shell sets it

	session string
	joined  bool // the witnesses know the session
	ttl     time.Duration
	answer  api.LeaseResponse // the last one
	over    uint64            // the highest epoch that is known to be over
	term    *term
	terms   uint64
	leaving bool
	giveUp  time.Duration // when a leaving agent goes without an answer
	left    bool

	call     *Call // on its way
	told     api.MemberReport
	nextCall time.Duration
	refused  bool // the last call failed: news wait for the next turn

	// FailsafePort is the UDP port for failsafe requests, or 0 if the agent takes no part. The shell sets it.
	FailsafePort uint16
	failsafe     failsafe
	promiser     promiser

	job      *Job // running
	nextLook time.Duration
	nextJob  time.Duration // after one that failed
	status   driver.Status
	fresh    bool   // status is from after the last job that changed something
	after    uint64 // over, when status was asked for
	trouble  string // of the last look or start
	bad      int    // looks in a row
	cool     time.Duration
	cooling  string // why

	unchecked string        // Why the last check failed although the service is alive.
	busySince time.Duration // When the service was first found busy; 0 if it is not.
	contacted bool          // A call has ended, so maintenance mode is known if the witnesses are reachable.
	// maintenanceUntil is one TTL after the last response in maintenance mode. A check may show the
	// effect of an administrator's work only after the cluster has been resumed. The first check that
	// begins after that and finds a primary resets the field.
	maintenanceUntil time.Duration

	followed  uint64        // the epoch for which Follow has succeeded
	connected time.Duration // when that was last seen to be of use
	linkError string        // why Follow fails
	lost      string
}

// term is a time in which the service may take writes, with what follows on it.
type term struct {
	id, epoch uint64 // epoch is 0 for a primary that moves in, or whose epoch is not known
	phase     phase
	why       string        // it ends
	end       time.Duration // of the lease
	armed     time.Duration // the end that the guard has confirmed
	arming    bool
	lapsed    bool  // end moves no more
	stuck     error // why the service could not be stopped
	used      bool
	stubborn  bool // Demote was of no use
	release   bool // the witnesses have to be told of its end
	leave     bool // and the session ends with it
	released  bool // that was sent
	mode      api.ReplicationMode
	alone     bool // the witnesses have logged mode alone

	failure  string // Why the term ends, if that was not planned.
	unopened bool   // Promote failed before the service could accept a write.
	instance string // The run of the service that was promoted.
	readOnly bool   // An administrator has made the primary read-only in maintenance mode.
	stopped  bool   // An administrator has stopped the primary in maintenance mode.
	// otherBoot means that the session began before the machine restarted, and can only be released.
	otherBoot bool
	// aloneUntil is how long a request to stop waiting for replicas may still take effect after it failed.
	aloneUntil time.Duration
}

type phase int

const (
	granted  phase = iota // the service is yet to be promoted
	promoted              // and yet to be seen so
	serving
	closing // it has to be demoted
	closed
)

// New returns the core of an agent that starts now.
func New(now time.Duration, s Config) *Core {
	c := &Core{Config: s, session: s.Previous.Session, joined: s.Previous.Session != "", ttl: assumedTTL}
	c.answer.Epoch = s.Previous.Epoch
	// After a new start a look is enough. A driver that cannot stop would else have the machine reset at each.
	if s.Previous.MayHaveWritten && !s.Rebooted {
		c.stray(now, "the previous agent process may have left the service writable")
	} else if c.joined {
		c.begin(term{phase: closed, used: s.Previous.MayHaveWritten, otherBoot: s.Rebooted})
		if s.Previous.MayHaveWritten {
			c.term.failure = "the host restarted"
		}
	}
	if c.joined {
		c.term.release, c.term.leave = true, true
	} else {
		c.session = s.NewSession()
	}
	return c
}

// StartShutdown begins a planned end: demote, release, leave.
func (c *Core) StartShutdown(now time.Duration) {
	if c.leaving {
		return
	}
	c.leaving, c.giveUp = true, c.releaseDeadline(now)
	if c.term == nil {
		c.begin(term{phase: closed})
		c.nextCall = now
	}
	c.close(now, ReasonShutdown)
	c.term.release, c.term.leave = c.joined, true
}

// releaseDeadline returns when a leaving agent stops waiting for the answer to its release.
func (c *Core) releaseDeadline(now time.Duration) time.Duration {
	if c.ReleaseTimeout == 0 {
		return now + c.ttl
	}
	if t := c.term; t != nil && t.used {
		return min(now+c.ReleaseTimeout, c.strikeAt(t.end))
	}
	return now + c.ReleaseTimeout
}

// mayRelease reports whether the service is known to accept no writes at the end of a term.
func (c *Core) mayRelease() bool {
	t := c.term
	if t == nil || t.phase != closed {
		return false
	}
	return c.fresh || !t.used
}

// PendingRelease returns the release that an agent that has exited still owes the witnesses, or nil.
func (c *Core) PendingRelease(now time.Duration) *api.ReleaseRequest {
	if !c.joined || !c.mayRelease() {
		return nil
	}
	call := api.LeaseRequest{Member: c.Member, Session: c.session, Report: c.report(now)}
	call.Report.Seq++
	return &api.ReleaseRequest{LeaseRequest: call, Epoch: c.term.epoch, Unused: c.term.acceptedNoWrite(), EndSession: true}
}

func (t *term) acceptedNoWrite() bool { return !t.used || t.unopened }

// Record returns what has to be on disk.
func (c *Core) Record() Record {
	r := Record{Epoch: c.answer.Epoch}
	if c.joined {
		r.Session = c.session
	}
	if t := c.term; t != nil {
		r.MayHaveWritten = t.used
		if t.epoch != 0 && t.phase < closed && !t.lapsed {
			r.HoldsLease, r.Expiry = true, t.end
		}
	}
	return r
}

func (c *Core) begin(t term) {
	c.terms++
	t.id = c.terms
	c.term = &t
}

// stray takes down a service that may write without a lease. The guard sees to it that this does not take for ever.
func (c *Core) stray(now time.Duration, why string) {
	c.begin(term{phase: closing, why: why, failure: why, end: now + c.ttl, lapsed: true, used: true})
}

// close ends the term: there is no way back into it.
func (c *Core) close(now time.Duration, why string) {
	t := c.term
	if t == nil || t.phase >= closing {
		return
	}
	t.phase, t.why, c.nextJob = closing, why, now
}

// fail is close for a fault of this machine, after which others get their turn first.
func (c *Core) fail(now time.Duration, why string) {
	if c.term != nil && c.term.phase < closing {
		c.cool, c.cooling = now+2*c.ttl, why
		c.term.failure = why
		c.close(now, why)
	}
}

// lapse is close for a lease that cannot be counted on.
func (c *Core) lapse(now time.Duration, why string) {
	if c.term.phase < closing {
		c.term.failure = why
	}
	c.close(now, why)
	c.term.lapsed = true
}

// demoteAt and strikeAt are 0.8 and 0.95 of a lease. The rest is the margin for clocks that run at different rates.
func (c *Core) demoteAt(end time.Duration) time.Duration { return end - c.ttl/5 }
func (c *Core) strikeAt(end time.Duration) time.Duration { return end - c.ttl/20 }

// WritableUntil is when the service must begin to stop taking writes; 0 if it may take none. A renewal counts once the guard knows it.
func (c *Core) WritableUntil() time.Duration {
	t := c.term
	if t == nil || t.phase >= closing {
		return 0
	}
	if t.armed == 0 {
		return c.demoteAt(t.end)
	}
	return c.demoteAt(t.armed)
}

func (c *Core) expire(now time.Duration) {
	if until := c.WritableUntil(); until != 0 && now >= until {
		if t := c.term; t.arming && now < c.demoteAt(t.end) {
			c.fail(now, "the self-fencing process is not responding")
		}
		c.lapse(now, "the lease could not be renewed in time")
	}
}
