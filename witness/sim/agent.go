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
	// watchdogDelay is how long after its deadline a guard that hangs gets the host reset.
	watchdogDelay = time.Second
	// nextWitnessAfter is how long an agent waits for one witness before it also asks the next.
	nextWitnessAfter = time.Second
)

// agent runs the real core of witness-agent for one service on one machine. The service, the guard
// process and the state file around the core are modelled.
type agent struct {
	actor
	w       *world
	service *service
	host    *machine
	member  string // as in its configuration file, which may be wrong
	// disabled is true while an operator keeps the agent from starting.
	disabled bool

	core     *core.Core
	wakeAt   time.Duration
	wakeLife int // the life of the process in which wakeAt was set
	endpoint int // the witness that answered last

	saved     core.Record // the state file
	savedBoot string

	promises     core.Promises // the promise file
	promisesBoot string
	diskFull     bool // the promise file cannot be written
	inFailsafe   bool

	guard    actor
	strikeAt time.Duration // when the guard stops the service; 0 while it is not armed

	role  driver.Role // of the service; it accepts writes exactly while this is driver.RolePrimary
	unfit string
}

func (w *world) newAgent(s *service, h *machine, member string) *agent {
	a := &agent{w: w, service: s, host: h, member: member, role: driver.RoleStopped}
	a.down = true
	s.agents = append(s.agents, a)
	h.agents = append(h.agents, a)
	return a
}

func (a *agent) String() string {
	if a.member != a.host.name && a.host != a.w.copy {
		return fmt.Sprintf("%s/%s (misnamed) on %s", a.service.name, a.member, a.host.name)
	}
	return fmt.Sprintf("%s/%s on %s", a.service.name, a.member, a.host.name)
}

// start begins a new agent process, which knows only its state file.
func (a *agent) start() {
	if !a.down || !a.host.on {
		return
	}
	if a.disabled || a.w.holdsBack(a) {
		return
	}
	a.down = false
	a.guard.down = false
	a.endpoint = a.w.rng.IntN(len(a.w.nodes))
	a.core = core.New(a.now(), core.Config{
		Lease:              a.service.name,
		Member:             a.member,
		SelfFencing:        a.service.guard,
		SelfFencingTimeout: 2,
		JobTimeout:         10 * time.Second,
		Previous:           a.saved,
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
	a.turn()
}

// stop ends the agent. Its guard, or the loss of power, stops the service at the same moment.
func (a *agent) stop() {
	a.kill()
	a.guard.kill()
	a.strikeAt = 0
	a.setRole(driver.RoleStopped)
}

func (a *agent) restartLater() {
	a.w.after(a.w.between(time.Second, 8*time.Second), nil, a.start)
}

func (a *agent) setRole(role driver.Role) {
	if a.role == role {
		return
	}
	a.role = role
	a.w.trace("%s is %s", a, role)
	if role == driver.RolePrimary {
		a.w.checkServicePromotion(a)
	}
}

// turn starts whatever the core asks for, as the loop of the real agent does.
func (a *agent) turn() {
	w := a.w
	a.core.LocalErr = a.core.SavePromises(a.now(), a.savePromises)
	step := a.core.Next(a.now())
	a.saved = a.core.Record()
	a.savedBoot = a.host.bootID()
	if step.Exit {
		a.stop()
		a.restartLater()
		return
	}
	if arm := step.Arm; arm != nil {
		w.after(time.Millisecond, &a.actor, func() {
			a.armGuard(arm.Deadline)
			a.core.HandleArmResult(a.now(), arm, nil)
			a.turn()
		})
	}
	if call := step.Call; call != nil {
		a.call(call)
	}
	a.sendRequests(step.FailsafeRequests)
	if job := step.Job; job != nil {
		finish := func() {
			a.core.HandleJobResult(a.now(), a.work(job))
			a.turn()
		}
		// Most status checks take no time, which keeps idle agents cheap.
		if job.Kind == core.JobStatus && !w.chance(8) {
			finish()
			return
		}
		w.after(w.between(10*time.Millisecond, 600*time.Millisecond), &a.actor, finish)
	}
	if a.wakeAt > a.now() && a.wakeAt <= step.WakeAt && a.wakeLife == a.life {
		return
	}
	a.wakeAt, a.wakeLife = step.WakeAt, a.life
	w.after(a.until(step.WakeAt), &a.actor, func() {
		if a.wakeAt == step.WakeAt {
			a.turn()
		}
	})
}

// work does one job on the service.
func (a *agent) work(job *core.Job) core.JobResult {
	switch job.Kind {
	case core.JobStatus:
		return core.JobResult{Status: driver.Status{Role: a.role, IneligibleReason: a.unfit, StartsReadOnly: true}}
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
		a.strikeAt = 0
	}
	return core.JobResult{}
}

// armGuard sets the time at which the guard stops the service. A software guard can hang together
// with the agent, and then only fencing stops the service. A hardware watchdog resets the host.
func (a *agent) armGuard(strikeAt time.Duration) {
	w := a.w
	a.strikeAt = strikeAt
	w.after(a.until(strikeAt), &a.guard, func() {
		if a.strikeAt == strikeAt {
			a.strikeAt = 0
			a.setRole(driver.RoleStopped)
		}
	})
	if a.service.guard != api.SelfFencingWatchdog {
		return
	}
	w.after(a.until(strikeAt+watchdogDelay), nil, func() {
		if a.strikeAt == strikeAt {
			a.host.powerOff("watchdog")
			w.after(3*time.Second, nil, func() { a.host.powerOn("watchdog") })
		}
	})
}

// call sends a request to one witness after another. The first response counts, and the other
// copies of the request may still take effect at any later time.
func (a *agent) call(call *core.Call) {
	w, said := a.w, a.said(call)
	deadline, life, finished := w.now+call.Timeout, a.life, false
	var ask func(n *node)
	ask = func(n *node) {
		respond := func(answer api.LeaseResponse, err *entry.Error) {
			if finished || a.life != life {
				return
			}
			finished = true
			a.endpoint = n.id
			if err != nil {
				a.core.HandleCallError(a.now(), err.Rule)
			} else {
				a.core.HandleResponse(a.now(), answer)
			}
			a.turn()
		}
		w.send(a.host.place, n.place(), &n.actor, func() {
			n.atLeader(func(l *node, back func(func())) {
				l.hear(said, func(answer api.LeaseResponse, err *entry.Error) {
					back(func() { w.send(n.place(), a.host.place, &a.actor, func() { respond(answer, err) }) })
				})
			})
		})
		w.after(min(nextWitnessAfter, deadline-w.now), &a.actor, func() {
			switch {
			case finished:
			case w.now < deadline:
				ask(w.nodes[(n.id+1)%len(w.nodes)])
			default:
				finished = true
				a.core.HandleCallError(a.now(), "")
				a.turn()
			}
		})
	}
	ask(w.nodes[a.endpoint])
}

// said turns a call into a command, as the HTTP API does.
func (a *agent) said(call *core.Call) lease.MemberUpdate {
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

// hear serves a call of the lease API on the Raft leader, in the same order as httpapi does.
func (n *node) hear(m lease.MemberUpdate, reply func(api.LeaseResponse, *entry.Error)) {
	answer := func(ttl int64) {
		c, notFound := m.FindCluster(&n.st.Registry)
		if notFound != nil {
			reply(api.LeaseResponse{}, notFound)
			return
		}
		out := m.Response(&n.st.Registry, c, n.clock(), ttl)
		if out.TTL == 0 && !m.Release {
			reply(api.LeaseResponse{}, m.SessionEndedError())
			return
		}
		lease.AddFailsafeKeys(&out, failsafeSecret)
		reply(out, nil)
	}
	// A call from the wrong machine is refused before it can renew the session.
	c, notFound := m.FindCluster(&n.st.Registry)
	if notFound != nil {
		reply(api.LeaseResponse{}, notFound)
		return
	}
	if refusal := m.CheckOrigin(&n.st.Registry, c, n.clock()); refusal != nil && n.ready {
		if m.RefusalNeedsLogEntry(c, refusal, n.clock()) {
			n.propose(m, func(witness.Result) { reply(api.LeaseResponse{}, refusal) })
		} else {
			reply(api.LeaseResponse{}, refusal)
		}
		return
	}
	n.renew(m.Session, func(ttl int64) {
		c, refusal := m.FindCluster(&n.st.Registry)
		if refusal == nil {
			refusal = m.CheckOrigin(&n.st.Registry, c, n.clock())
		}
		if refusal == nil && !m.Release && !m.ReinstatesLease(&n.st.Registry, c, n.clock()) {
			refusal = m.CheckSession(c)
		}
		if refusal != nil {
			reply(api.LeaseResponse{}, refusal)
			return
		}
		if m.Urgency(&n.st.Registry, c, n.clock()) != lease.UrgencyImmediate {
			answer(ttl)
			return
		}
		n.propose(m, func(res witness.Result) {
			switch {
			case res.Err != nil:
				reply(api.LeaseResponse{}, res.Err)
			case ttl == 0 && !m.Release:
				n.renew(m.Session, answer)
			default:
				answer(ttl)
			}
		})
	})
}
