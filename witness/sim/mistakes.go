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
	(*world).crashNode, (*world).pauseNode, (*world).isolateNode, (*world).cutLink,
	(*world).badNetwork, (*world).mendNetwork, (*world).mendNetwork,
	(*world).isolateHost, (*world).losePower, (*world).pressButton, (*world).pressButton, (*world).pressButton,
	(*world).breakBMC, (*world).cutBMC,
	(*world).hangAgents, (*world).hangAgents, (*world).crashAgent, (*world).restartAgent, (*world).spoilService,
	(*world).bootCopy, (*world).fakePowerOff,
	(*world).startPlan, (*world).startPlan, (*world).startPlan, (*world).startTwoPlans,
	(*world).requestPower, (*world).requestSwitchover, (*world).confirmOff, (*world).confirmOff,
	(*world).approveWaiting, (*world).approveWaiting, (*world).approveWaiting,
	(*world).changeRights, (*world).changeFreeze,
}

// someAgent prefers the agent of a primary.
func (w *world) someAgent() *agent {
	agents := pick(w, w.services...).agents
	for _, a := range agents {
		if a.role == driver.RolePrimary && !w.chance(3) {
			return a
		}
	}
	return pick(w, agents...)
}

// hangAgents stops one agent, or all on its host, while the services keep running.
func (w *world) hangAgents() {
	a := w.someAgent()
	if !slices.Contains(w.hosts, a.host) {
		return // A copy has no fence device, so its guard is all that can stop it.
	}
	duration := pick(w, 2*time.Second, 10*time.Second, 25*time.Second, 60*time.Second)
	withGuard := !w.chance(3)
	for _, hung := range pick(w, a.host.agents, []*agent{a}) {
		hung.hang(duration, withGuard)
	}
}

func (a *agent) hang(duration time.Duration, withGuard bool) {
	if !a.runs() {
		return
	}
	a.w.trace("fault: %s hangs for %s, with its guard: %t", a, duration, withGuard)
	a.paused = true
	a.guard.paused = withGuard
	life := a.life
	a.w.after(duration, nil, func() {
		if a.life == life {
			a.resume()
		}
	})
}

func (a *agent) resume() {
	a.w.resume(&a.guard)
	a.w.resume(&a.actor)
}

func (w *world) crashAgent() {
	if a := w.someAgent(); a.runs() {
		w.trace("fault: %s crashes", a)
		a.stop()
		a.restartLater()
	}
}

func (w *world) restartAgent() {
	if a := w.someAgent(); a.runs() {
		w.trace("%s is restarted", a)
		a.core.StartShutdown(a.now())
		a.turn()
	}
}

// spoilService makes a service report for a while that it is unfit to be primary.
func (w *world) spoilService() {
	a := w.someAgent()
	w.trace("fault: the service of %s is unfit", a)
	a.unfit = "its disk is full"
	w.mendLater(func() { a.unfit = "" })
}

// misnameAgent gives one agent the member name of another host, whose own agent is not running.
func (w *world) misnameAgent() {
	agents := pick(w, w.services...).agents
	owner, misnamed := agents[0], pick(w, agents[1:]...)
	w.trace("mistake: %s has the member name %s", misnamed, owner.member)
	owner.disabled = true
	misnamed.member = owner.member
}

// bootCopy boots a copy of a host's disk on a machine that is not in the configuration.
func (w *world) bootCopy() {
	if w.copy != nil {
		return
	}
	original := w.hostOfWriter()
	clone := w.newMachine("copy-of-"+original.name, len(w.nodes)+len(w.hosts))
	clone.boots = w.report.Steps // Each copy has its own boot ID.
	clone.machineID = pick(w, original.machineID, original.machineID, clone.name)
	w.copy = clone
	w.report.ClonedHosts++
	w.trace("mistake: a copy of %s boots", original.name)
	for _, a := range original.agents {
		copied := w.newAgent(a.service, clone, a.member)
		copied.saved = a.saved
		copied.savedBoot = a.savedBoot
		copied.promises = a.promises
		copied.restartLater()
	}
	w.after(w.between(10*time.Second, 40*time.Second), nil, w.deleteCopy)
}

func (w *world) deleteCopy() {
	if w.copy == nil {
		return
	}
	w.copy.powerOff("deleted")
	for _, a := range w.copy.agents {
		a.disabled = true
		a.service.agents = slices.DeleteFunc(a.service.agents, func(other *agent) bool { return other == a })
	}
	w.copy = nil
}

// fakePowerOff gets a primary reported off while it keeps accepting writes. It is cut off and hangs,
// and then an operator confirms that it is off, or its BMC turns out to be that of another machine.
//
// No system can prevent two primaries until it hears from that host again. The agents on all other
// machines are therefore kept stopped until the Raft log has a sign of life of the host.
func (w *world) fakePowerOff() {
	h := w.hostOfWriter()
	if w.fakedOff != nil || !h.acceptsWrites() {
		return
	}
	w.trace("mistake: %s will be reported off while it runs", h.name)
	w.fakedOff = h
	for _, s := range w.services {
		for _, a := range s.agents {
			if a.host == h {
				a.hang(70*time.Second, true)
			} else {
				a.stop()
			}
		}
	}
	w.cutAll(h.place, 0, len(w.nodes), true)
	report := cluster.Request{Kind: cluster.RequestConfirmOff, Host: h.name}
	if w.chance(2) {
		h.socket = &socket{}
		report.Kind = cluster.RequestFenceOff
	}
	// Each step is dropped if the episode has ended before it.
	w.fakeSteps.down = false
	w.after(14*time.Second, &w.fakeSteps, func() { w.submit(w.operators[0], report) })
	w.after(16*time.Second, &w.fakeSteps, w.approveWaiting)
	w.after(25*time.Second, &w.fakeSteps, func() { w.cutAll(h.place, 0, len(w.nodes), false) })
	w.after(26*time.Second, &w.fakeSteps, w.watchFakedOff)
}

// holdsBack reports whether fakePowerOff keeps an agent from starting.
func (w *world) holdsBack(a *agent) bool { return w.fakedOff != nil && a.host != w.fakedOff }

// watchFakedOff ends the episode when no service on the host writes under a hung agent, and no
// false report about the host is still on its way.
func (w *world) watchFakedOff() {
	h := w.fakedOff
	writesUnguarded := func(a *agent) bool { return a.acceptsWrites() && a.paused }
	if slices.ContainsFunc(h.agents, writesUnguarded) || w.prev.PendingPowerOff(h.name) != nil {
		w.after(time.Second, &w.fakeSteps, w.watchFakedOff)
		return
	}
	w.endFakedOff()
}

// noteSignOfLife ends the episode when a committed entry shows that the host has outlived its "off".
// The decision uses only the report of the witness, and not what the state machine has made of it.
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
		answersAgain := item.AfterFencedIndex == state.FencedIndex && isReportedDown(state, host.SignalReach, report.Witness)
		contradictsDevice := item.Kind == host.SignalPower && item.Down && len(prev.WrongDevices(state.Name)) == 0
		if item.Host == state.Name && (answersAgain || contradictsDevice) {
			w.report.FoundRunning++
			w.endFakedOff()
			return
		}
	}
}

func (w *world) endFakedOff() {
	h := w.fakedOff
	if h == nil {
		return
	}
	w.fakedOff = nil
	w.fakeSteps.kill()
	w.cutAll(h.place, 0, len(w.nodes), false)
	h.socket = &socket{host: h}
	for _, s := range w.services {
		for _, a := range s.agents {
			a.restartLater()
		}
	}
}

// healServices corrects the mistakes, and starts every agent under its own name.
func (w *world) healServices() {
	w.deleteCopy()
	for _, s := range w.services {
		for _, a := range s.agents {
			a.resume()
			a.unfit = ""
			a.disabled = false
			if a.member != a.host.name {
				a.stop()
				a.member = a.host.name
				a.saved = core.Record{}
			}
			a.restartLater()
		}
	}
}
