package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// leaseFaults lists the faults and the requests of Options.Leases. An entry that is listed twice is
// twice as likely.
var leaseFaults = []func(*world){
	(*world).crashWitness, (*world).pauseWitness, (*world).isolateWitness, (*world).cutLink,
	(*world).degradeNetwork, (*world).repairNetwork, (*world).repairNetwork,
	(*world).isolateHost, (*world).losePower, (*world).pressPowerButton, (*world).pressPowerButton,
	(*world).pressPowerButton,
	(*world).breakBMC, (*world).cutBMC,
	(*world).hangAgents, (*world).hangAgents, (*world).crashAgent, (*world).restartAgent,
	(*world).makeServiceIneligible,
	(*world).bootCopy, (*world).fakePowerOff,
	(*world).startPlan, (*world).startPlan, (*world).startPlan, (*world).startTwoPlans,
	(*world).requestPower, (*world).requestSwitchover, (*world).confirmOff, (*world).confirmOff,
	(*world).approveWaiting, (*world).approveWaiting, (*world).approveWaiting,
	(*world).changeRights, (*world).changeFreeze,
}

// pickAgent returns a random agent, and prefers the agent of a primary.
func (w *world) pickAgent() *agent {
	agents := pick(w, w.services...).agents
	for _, a := range agents {
		if a.role == driver.RolePrimary && !w.oneIn(3) {
			return a
		}
	}
	return pick(w, agents...)
}

// hangAgents hangs one agent, or all agents on its host, while the services keep running.
func (w *world) hangAgents() {
	a := w.pickAgent()
	if !slices.Contains(w.hosts, a.host) {
		return // A copy has no fence device, so its guard is all that can stop it.
	}
	duration := pick(w, 2*time.Second, 10*time.Second, 25*time.Second, 60*time.Second)
	withGuard := !w.oneIn(3)
	for _, hung := range pick(w, a.host.agents, []*agent{a}) {
		hung.hangFor(duration, withGuard)
	}
}

// hangFor pauses a running agent for the duration. If withGuard is true, it also pauses the guard,
// which is the process that stops the service when the lease expires.
func (a *agent) hangFor(duration time.Duration, withGuard bool) {
	if !a.isRunning() {
		return
	}
	a.w.tracef("fault: %s hangs for %s, with its guard: %t", a, duration, withGuard)
	a.paused = true
	a.guard.paused = withGuard
	incarnation := a.incarnation
	a.w.schedule(duration, nil, func() {
		if a.incarnation == incarnation {
			a.resumeWithGuard()
		}
	})
}

func (a *agent) resumeWithGuard() {
	a.w.resume(&a.guard)
	a.w.resume(&a.actor)
}

// crashAgent kills an agent, usually a primary's, and starts it again later.
func (w *world) crashAgent() {
	if a := w.pickAgent(); a.isRunning() {
		w.tracef("fault: %s crashes", a)
		a.stop()
		a.restartLater()
	}
}

// restartAgent shuts an agent down gracefully. The agent starts again after it has exited.
func (w *world) restartAgent() {
	if a := w.pickAgent(); a.isRunning() {
		w.tracef("%s is restarted", a)
		a.core.StartShutdown(a.now())
		a.runCoreStep()
	}
}

// makeServiceIneligible makes a service report for a while that it cannot become primary.
func (w *world) makeServiceIneligible() {
	a := w.pickAgent()
	w.tracef("fault: the service of %s is unfit", a)
	a.ineligibleReason = "its disk is full"
	w.repairLater(func() { a.ineligibleReason = "" })
}

// misnameAgent gives one agent the member name of another host, whose own agent is not running.
func (w *world) misnameAgent() {
	agents := pick(w, w.services...).agents
	owner := agents[0]
	misnamed := pick(w, agents[1:]...)
	w.tracef("mistake: %s has the member name %s", misnamed, owner.member)
	owner.disabled = true
	misnamed.member = owner.member
}

// bootCopy boots a copy of a host's disk on a machine that is not in the configuration.
func (w *world) bootCopy() {
	if w.clonedHost != nil {
		return
	}
	original := w.pickLikelyPrimaryHost()
	clone := w.newMachine("copy-of-"+original.name, len(w.witnesses)+len(w.hosts))
	clone.boots = w.report.Steps // Each copy has its own boot ID.
	clone.machineID = pick(w, original.machineID, original.machineID, clone.name)
	w.clonedHost = clone
	w.report.ClonedHosts++
	w.tracef("mistake: a copy of %s boots", original.name)
	for _, a := range original.agents {
		copied := w.newAgent(a.service, clone, a.member)
		copied.savedRecord = a.savedRecord
		copied.savedBoot = a.savedBoot
		copied.promises = a.promises
		copied.restartLater()
	}
	w.schedule(w.randomDuration(10*time.Second, 40*time.Second), nil, w.deleteCopy)
}

// deleteCopy permanently removes the machine that bootCopy created, if there is one.
func (w *world) deleteCopy() {
	if w.clonedHost == nil {
		return
	}
	w.clonedHost.powerOff("deleted")
	for _, a := range w.clonedHost.agents {
		a.disabled = true
		a.service.agents = slices.DeleteFunc(a.service.agents, func(other *agent) bool { return other == a })
	}
	w.clonedHost = nil
}

// fakePowerOff causes a primary to be reported as off while it keeps accepting writes. The host is
// cut off and its agents hang. Then an operator confirms that it is off, or its BMC turns out to
// belong to another machine.
//
// No system can prevent two primaries until it has contact with that host again. The agents on all
// other machines are therefore kept stopped until the Raft log shows that the host is running.
func (w *world) fakePowerOff() {
	h := w.pickLikelyPrimaryHost()
	if w.fakedOff != nil || !h.acceptsWrites() {
		return
	}
	w.tracef("mistake: %s will be reported off while it runs", h.name)
	w.fakedOff = h
	for _, s := range w.services {
		for _, a := range s.agents {
			if a.host == h {
				a.hangFor(70*time.Second, true)
			} else {
				a.stop()
			}
		}
	}
	w.setLinksCut(h.place, 0, len(w.witnesses), true)
	report := cluster.Request{Kind: cluster.RequestConfirmOff, Host: h.name}
	if w.oneIn(2) {
		h.bmcTarget = &powerTarget{}
		report.Kind = cluster.RequestFenceOff
	}
	// Each step is dropped if the episode has ended before it.
	w.fakeSteps.down = false
	w.schedule(14*time.Second, &w.fakeSteps, func() { w.submitRequest(w.operators[0], report) })
	w.schedule(16*time.Second, &w.fakeSteps, w.approveWaiting)
	w.schedule(25*time.Second, &w.fakeSteps, func() { w.setLinksCut(h.place, 0, len(w.witnesses), false) })
	w.schedule(26*time.Second, &w.fakeSteps, w.watchFakedOff)
}

// isKeptStopped reports whether fakePowerOff keeps an agent from starting.
func (w *world) isKeptStopped(a *agent) bool { return w.fakedOff != nil && a.host != w.fakedOff }

// watchFakedOff ends the fault of fakePowerOff when no service on the host accepts writes under a
// hung agent, and no false report about the host is still pending. Until then, it checks every
// second.
func (w *world) watchFakedOff() {
	h := w.fakedOff
	writesUnguarded := func(a *agent) bool { return a.acceptsWrites() && a.paused }
	if slices.ContainsFunc(h.agents, writesUnguarded) || w.state.PendingPowerOff(h.name) != nil {
		w.schedule(time.Second, &w.fakeSteps, w.watchFakedOff)
		return
	}
	w.endFakedOff()
}

// noteSignOfLife ends the fault of fakePowerOff when a committed entry shows that the fenced host
// is still running. It uses only the witness's report, and not the conclusion of the state machine,
// because that conclusion is under test.
func (w *world) noteSignOfLife(prev *witness.State, report host.Observe) {
	if w.fakedOff == nil {
		return
	}
	state := prev.Host(w.fakedOff.name)
	powersOn := func(a *cluster.Action) bool { return a.Host == state.Name && a.Kind == cluster.ActionFenceOn }
	if !state.Fenced || slices.ContainsFunc(prev.PendingActions(), powersOn) {
		return
	}
	for _, item := range report.Items {
		// The host counts as running if the witness had reported it unreachable and has reached it
		// since this fencing, or if the witness reports that the device reads as off while the host
		// responds.
		wasUnreachable := isReportedDown(state, host.SignalReach, report.Witness)
		answersAgain := item.AfterFencedIndex == state.FencedIndex && wasUnreachable
		contradictsDevice := item.Kind == host.SignalPower && item.Down && len(prev.WrongDevices(state.Name)) == 0
		if item.Host == state.Name && (answersAgain || contradictsDevice) {
			w.report.FoundRunning++
			w.endFakedOff()
			return
		}
	}
}

// endFakedOff undoes fakePowerOff. It reconnects the host, corrects its BMC, and lets all agents
// start again.
func (w *world) endFakedOff() {
	h := w.fakedOff
	if h == nil {
		return
	}
	w.fakedOff = nil
	w.fakeSteps.kill()
	w.setLinksCut(h.place, 0, len(w.witnesses), false)
	h.bmcTarget = &powerTarget{host: h}
	for _, s := range w.services {
		for _, a := range s.agents {
			a.restartLater()
		}
	}
}

// repairServices undoes all faults and mistakes that affect agents, and starts every agent under
// its correct member name.
func (w *world) repairServices() {
	w.deleteCopy()
	for _, s := range w.services {
		for _, a := range s.agents {
			a.resumeWithGuard()
			a.ineligibleReason = ""
			a.disabled = false
			if a.member != a.host.name {
				a.stop()
				a.member = a.host.name
				a.savedRecord = core.Record{}
			}
			a.restartLater()
		}
	}
}
