package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// watchdogDelay is the time from the guard's deadline until the hardware watchdog resets a host
	// whose guard hangs.
	watchdogDelay = time.Second
	// nextWitnessAfter is how long an agent waits for one witness before it also asks the next.
	nextWitnessAfter = time.Second
)

// agent runs the real core of witness-agent for one service on one machine. The service, the state
// file and the guard around the core are modeled. The guard is a separate process that stops the
// service when the agent's lease is about to expire (self-fencing).
type agent struct {
	actor
	w       *world
	service *service
	host    *machine
	member  string // The member name in its configuration file, which may be wrong.
	// disabled is true while an operator keeps the agent from starting.
	disabled bool

	core            *core.Core
	wakeAt          time.Duration
	wakeIncarnation int // The incarnation of the process that set wakeAt.
	endpoint        int // The index of the witness that responded last.

	savedRecord core.Record // The content of the state file.
	savedBoot   string

	promises     core.Promises // The content of the promise file (see failsafe.go).
	promisesBoot string
	diskFull     bool // The promise file cannot be written.
	inFailsafe   bool

	guard         actor
	guardDeadline time.Duration // When the guard stops the service, or 0 if it is not armed.

	role             driver.Role // The service accepts writes exactly while role is driver.RolePrimary.
	ineligibleReason string
}

// newAgent adds a stopped agent for a service to a machine.
func (w *world) newAgent(s *service, h *machine, member string) *agent {
	a := &agent{w: w, service: s, host: h, member: member, role: driver.RoleStopped}
	a.down = true
	s.agents = append(s.agents, a)
	h.agents = append(h.agents, a)
	return a
}

// String names the agent in traces and violations, and marks an agent that has the wrong member
// name.
func (a *agent) String() string {
	if a.member != a.host.name && a.host != a.w.clonedHost {
		return fmt.Sprintf("%s/%s (misnamed) on %s", a.service.name, a.member, a.host.name)
	}
	return fmt.Sprintf("%s/%s on %s", a.service.name, a.member, a.host.name)
}

// start starts a new agent process, which knows only what is in its state file and its promise
// file. It does nothing if the agent is already running or is not allowed to run.
func (a *agent) start() {
	if !a.down || !a.host.on {
		return
	}
	if a.disabled || a.w.isKeptStopped(a) {
		return
	}
	a.down = false
	a.guard.down = false
	a.endpoint = a.w.rng.IntN(len(a.w.witnesses))
	a.core = core.New(a.now(), core.Config{
		Lease:              a.service.name,
		Member:             a.member,
		SelfFencing:        a.service.selfFencing,
		SelfFencingTimeout: 2,
		JobTimeout:         10 * time.Second,
		Previous:           a.savedRecord,
		Rebooted:           a.savedBoot != a.host.bootID(),
		NewSession: func() string {
			a.w.leaseID++
			return fmt.Sprint("session-", a.w.leaseID)
		},
	})
	if a.service.failsafe {
		a.core.FailsafePort = failsafePort
	}
	a.core.RestorePromises(a.now(), a.promises, a.promisesBoot != a.host.bootID())
	a.runCoreStep()
}

// stop ends the agent. Its guard, or the loss of power, stops the service at the same moment.
func (a *agent) stop() {
	a.kill()
	a.guard.kill()
	a.guardDeadline = 0
	a.setRole(driver.RoleStopped)
}

// restartLater starts the agent after a random delay, as a service manager would.
func (a *agent) restartLater() {
	a.w.schedule(a.w.randomDuration(time.Second, 8*time.Second), nil, a.start)
}

// setRole changes the role of the service, and checks the invariants if the service becomes
// primary.
func (a *agent) setRole(role driver.Role) {
	if a.role == role {
		return
	}
	a.role = role
	a.w.tracef("%s is %s", a, role)
	if role == driver.RolePrimary {
		a.w.checkServicePromotion(a)
	}
}

// runCoreStep asks the agent's core for its next step and starts the work in that step, as the loop
// of the real agent does. The work may be to arm the guard, to call the lease API, to send failsafe
// requests, or to run a job on the service. It then schedules the next wake-up.
func (a *agent) runCoreStep() {
	w := a.w
	// An agent that cannot save its failsafe promises must not be promoted.
	a.core.LocalErr = a.core.SavePromises(a.now(), a.savePromises)
	step := a.core.Next(a.now())
	a.savedRecord = a.core.Record()
	a.savedBoot = a.host.bootID()
	if step.Exit {
		a.stop()
		a.restartLater()
		return
	}
	if arm := step.Arm; arm != nil {
		w.schedule(time.Millisecond, &a.actor, func() {
			a.armGuard(arm.Deadline)
			a.core.HandleArmResult(a.now(), arm, nil)
			a.runCoreStep()
		})
	}
	if call := step.Call; call != nil {
		a.sendCall(call)
	}
	a.sendFailsafeRequests(step.FailsafeRequests)
	if job := step.Job; job != nil {
		finish := func() {
			a.core.HandleJobResult(a.now(), a.runJob(job))
			a.runCoreStep()
		}
		// Most status checks take no time, which keeps idle agents cheap.
		if job.Kind == core.JobStatus && !w.oneIn(8) {
			finish()
			return
		}
		w.schedule(w.randomDuration(10*time.Millisecond, 600*time.Millisecond), &a.actor, finish)
	}
	isScheduledInTime := a.wakeAt > a.now() && a.wakeAt <= step.WakeAt && a.wakeIncarnation == a.incarnation
	if isScheduledInTime {
		return
	}
	a.wakeAt = step.WakeAt
	a.wakeIncarnation = a.incarnation
	w.schedule(a.timeUntil(step.WakeAt), &a.actor, func() {
		if a.wakeAt == step.WakeAt {
			a.runCoreStep()
		}
	})
}

// runJob applies a job of the core, such as a promotion, to the modeled service and returns the
// result.
func (a *agent) runJob(job *core.Job) core.JobResult {
	switch job.Kind {
	case core.JobStatus:
		return core.JobResult{
			Status: driver.Status{Role: a.role, IneligibleReason: a.ineligibleReason, StartsReadOnly: true},
		}
	case core.JobStart:
		if a.role == driver.RoleStopped {
			a.setRole(driver.RoleReplica)
		}
	case core.JobPromote:
		if a.core.IsJobCanceled() || a.now() >= a.core.WritableUntil() {
			return core.JobResult{Err: errors.New("the lease has ended")}
		}
		a.setRole(driver.RolePrimary)
	case core.JobDemote, core.JobDisarm:
		if a.role == driver.RolePrimary && job.Kind == core.JobDemote {
			a.setRole(driver.RoleReplica)
		}
		a.guardDeadline = 0
	}
	return core.JobResult{}
}

// armGuard sets the time at which the guard stops the service. A software guard can hang together
// with the agent, and then only fencing stops the service. A hardware watchdog resets the host.
func (a *agent) armGuard(deadline time.Duration) {
	w := a.w
	a.guardDeadline = deadline
	w.schedule(a.timeUntil(deadline), &a.guard, func() {
		if a.guardDeadline == deadline {
			a.guardDeadline = 0
			a.setRole(driver.RoleStopped)
		}
	})
	if a.service.selfFencing != api.SelfFencingWatchdog {
		return
	}
	w.schedule(a.timeUntil(deadline+watchdogDelay), nil, func() {
		if a.guardDeadline == deadline {
			a.host.powerOff("watchdog")
			w.schedule(3*time.Second, nil, func() { a.host.powerOn("watchdog") })
		}
	})
}

// sendCall sends a lease API request to one witness after another, until one responds or the call
// times out. The first response counts, and the other copies of the request may still take effect
// at any later time.
func (a *agent) sendCall(call *core.Call) {
	w := a.w
	update := a.buildMemberUpdate(call)
	deadline := w.now + call.Timeout
	incarnation := a.incarnation
	finished := false
	var ask func(n *witnessNode)
	ask = func(n *witnessNode) {
		respond := func(answer api.LeaseResponse, err *entry.Error) {
			if finished || a.incarnation != incarnation {
				return
			}
			finished = true
			a.endpoint = n.id
			if err != nil {
				a.core.HandleCallError(a.now(), err.Rule)
			} else {
				a.core.HandleResponse(a.now(), answer)
			}
			a.runCoreStep()
		}
		w.send(a.host.place, n.place(), &n.actor, func() {
			n.runAtLeader(func(raftLeader *witnessNode, back func(func())) {
				raftLeader.serveLeaseCall(update, func(answer api.LeaseResponse, err *entry.Error) {
					back(func() { w.send(n.place(), a.host.place, &a.actor, func() { respond(answer, err) }) })
				})
			})
		})
		w.schedule(min(nextWitnessAfter, deadline-w.now), &a.actor, func() {
			switch {
			case finished:
			case w.now < deadline:
				ask(w.witnesses[(n.id+1)%len(w.witnesses)])
			default:
				finished = true
				a.core.HandleCallError(a.now(), "")
				a.runCoreStep()
			}
		})
	}
	ask(w.witnesses[a.endpoint])
}

// buildMemberUpdate converts a call into a command for the state machine, as the HTTP API does.
func (a *agent) buildMemberUpdate(call *core.Call) lease.MemberUpdate {
	body := &call.Body
	return lease.MemberUpdate{
		Lease:   a.service.name,
		Member:  body.Member,
		Session: lease.SessionID(a.service.name, &body.LeaseRequest),
		Report:  apiconv.StoredReport(body.Report),
		Origin:  lease.Origin{Address: a.host.address, Machine: a.host.machineID, Boot: a.host.bootID()},
		Acquire: call.Verb == "acquire",
		Release: call.Verb == "release",
		Epoch:   body.Epoch,
		Unused:  body.Unused,
		Leave:   body.EndSession,
	}
}

// serveLeaseCall serves a call of the lease API on the Raft leader, with the same order of checks
// as httpapi. It may never call reply, for example if the witness has lost its quorum.
func (n *witnessNode) serveLeaseCall(update lease.MemberUpdate, reply func(api.LeaseResponse, *entry.Error)) {
	respond := func(ttl int64) {
		c, notFound := update.FindCluster(&n.state.Registry)
		if notFound != nil {
			reply(api.LeaseResponse{}, notFound)
			return
		}
		out := update.Response(&n.state.Registry, c, n.clusterTime(), ttl)
		if out.TTL == 0 && !update.Release {
			reply(api.LeaseResponse{}, update.SessionEndedError())
			return
		}
		lease.AddFailsafeKeys(&out, failsafeSecret)
		reply(out, nil)
	}
	// Each simulated machine has one address, which its agent reports.
	update.SetAddress(&n.state.Registry, update.Origin.Address, []string{update.Origin.Address})
	// A call from the wrong machine is refused before it can renew the session.
	c, notFound := update.FindCluster(&n.state.Registry)
	if notFound != nil {
		reply(api.LeaseResponse{}, notFound)
		return
	}
	if refusal := update.CheckOrigin(&n.state.Registry, c, n.clusterTime()); refusal != nil && n.ready {
		if update.RefusalNeedsLogEntry(c, refusal, n.clusterTime()) {
			n.propose(update, func(witness.Result) { reply(api.LeaseResponse{}, refusal) })
		} else {
			reply(api.LeaseResponse{}, refusal)
		}
		return
	}
	n.renewLease(update.Session, func(ttl int64) {
		c, refusal := update.FindCluster(&n.state.Registry)
		if refusal == nil {
			refusal = update.CheckOrigin(&n.state.Registry, c, n.clusterTime())
		}
		// A call that gets an expired lease back for a primary in failsafe mode skips the session
		// check.
		if refusal == nil && !update.Release && !update.ReinstatesLease(&n.state.Registry, c, n.clusterTime()) {
			refusal = update.CheckSession(c)
		}
		if refusal != nil {
			reply(api.LeaseResponse{}, refusal)
			return
		}
		// Most renewals need no log entry before the response.
		if update.Urgency(&n.state.Registry, c, n.clusterTime()) != lease.UrgencyImmediate {
			respond(ttl)
			return
		}
		n.propose(update, func(res witness.Result) {
			switch {
			case res.Err != nil:
				reply(api.LeaseResponse{}, res.Err)
				// The session had no lease before this entry, so its TTL is only known now.
			case ttl == 0 && !update.Release:
				n.renewLease(update.Session, respond)
			default:
				respond(ttl)
			}
		})
	})
}
