package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// machine models a database host with its baseboard management controller (BMC). It runs one
// Patroni member, or the agents of several lease clusters.
type machine struct {
	w       *world
	name    string
	place   int
	cluster *patroniCluster
	member  *patroniMember
	agents  []*agent
	site    string
	address string
	// machineID is on the disk, so a copy of the machine usually has the same one.
	machineID           string
	on                  bool
	boots               int
	clock               clock
	bmc                 bmcMode
	bmcTarget           *powerTarget // What the BMC that is configured for this host really switches.
	feeds               []*feed      // Two feeds, or none if the power cannot be switched.
	confirmationPending bool         // An operator's confirmation that the host is off is not yet recorded.

	rejected      bool          // The witnesses are overloaded, and reject the host's requests.
	rejectedUntil time.Duration // The witnesses remember the last rejection until this time.
}

// bmcMode is the behavior of a BMC or a PDU. Its readings are always true, because no system can
// tolerate a BMC that reports a false power state.
type bmcMode string

const (
	bmcWorks    bmcMode = "works"
	bmcSlow     bmcMode = "slow"     // It switches long after the response was due.
	bmcDead     bmcMode = "dead"     // It does not respond.
	bmcIgnores  bmcMode = "ignores"  // It accepts the command and does nothing.
	bmcVanishes bmcMode = "vanishes" // It stops responding after the command, which may have worked.
	bmcRefuses  bmcMode = "refuses"  // It rejects the password.
)

func (w *world) hostNamed(name string) *machine {
	for _, h := range w.hosts {
		if h.name == name {
			return h
		}
	}
	return nil
}

// powerOff turns the machine off, which stops all of its processes at once.
func (h *machine) powerOff(reason string) {
	if !h.on {
		return
	}
	h.w.tracef("%s is off (%s)", h.name, reason)
	h.on = false
	if h.member != nil {
		h.member.stop()
	}
	for _, a := range h.agents {
		a.stop()
	}
}

func (h *machine) startServices() {
	if h.member != nil {
		h.member.start()
	}
	for _, a := range h.agents {
		a.start()
	}
}

// bootID differs between any two boots of any two machines.
func (h *machine) bootID() string { return h.name + "/" + strconv.Itoa(h.boots) }

func (h *machine) acceptsWrites() bool {
	return h.member != nil && h.member.writing || slices.ContainsFunc(h.agents, (*agent).acceptsWrites)
}

// hasClients reports whether any process on the machine keeps a connection to the witnesses.
func (h *machine) hasClients() bool {
	return h.member != nil && !h.member.down || slices.ContainsFunc(h.agents, func(a *agent) bool { return !a.down })
}

// powerOn turns the machine on if it has power, and starts its services after a boot time. The
// reason "button" stands for an operator at the machine, who also turns its feeds on.
func (h *machine) powerOn(reason string) {
	if reason == "button" {
		h.plugIn()
	}
	if h.on || !h.hasPower() {
		return
	}
	h.on = true
	h.boots++
	h.resetClock()
	boot := h.boots
	h.w.tracef("%s is on (%s)", h.name, reason)
	h.w.schedule(h.w.randomDuration(3*time.Second, 12*time.Second), nil, func() {
		if h.on && h.boots == boot {
			h.startServices()
		}
	})
}

// maybePowerOnByHand sometimes models an operator who notices that the machine is off and powers it
// on a few seconds later, without telling the witnesses.
func (h *machine) maybePowerOnByHand() {
	if h.w.faultsDisabled || !h.w.oneIn(4) {
		return
	}
	h.w.schedule(h.w.randomDuration(time.Second, 8*time.Second), nil, func() {
		if !h.confirmationPending {
			h.powerOn("button")
		}
	})
}

// switchByBMC powers the host on or off through its BMC, and calls report with the result on
// witness n. The result is confirmed only if the power state reads back as requested.
func (h *machine) switchByBMC(n *witnessNode, on bool, report func(cluster.ActionResult)) {
	w := h.w
	unknown := cluster.ActionResult{
		Outcome:      cluster.OutcomeUnknown,
		EvidenceKind: host.EvidenceUnknown,
		Reason:       "no answer",
	}
	if w.opt.Bugs.TrustFenceTimeouts {
		unknown.Outcome = cluster.OutcomeConfirmed
		unknown.EvidenceKind = host.EvidenceObservedOff
	}
	mode := h.bmc
	if w.net.cutBMC[n.id][h.place] || !h.hasPower() { // The BMC depends on the machine's own power supply.
		mode = bmcDead
	}
	// With a misconfigured device, the BMC switches another machine than h.
	target := h.bmcTarget
	turn := func(d time.Duration) {
		w.schedule(d, nil, func() { target.setPower(on) })
	}
	switch mode {
	case bmcDead:
		w.schedule(5*time.Second, &n.actor, func() { report(unknown) })
		return
	case bmcRefuses:
		w.schedule(time.Second, &n.actor, func() {
			report(cluster.ActionResult{
				Outcome:      cluster.OutcomeRefused,
				EvidenceKind: host.EvidenceUnknown,
				Reason:       "401",
			})
		})
		return
	case bmcVanishes:
		if w.oneIn(2) {
			turn(time.Second)
		}
		w.schedule(5*time.Second, &n.actor, func() { report(unknown) })
		return
	case bmcWorks:
		turn(w.randomDuration(500*time.Millisecond, 3*time.Second))
	case bmcSlow:
		turn(w.randomDuration(5*time.Second, 25*time.Second))
	}
	w.schedule(4*time.Second, &n.actor, func() {
		if target.isOn() != on {
			report(unknown)
			return
		}
		confirmed := cluster.ActionResult{
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
			Reason:       "read back",
		}
		reportDelay := w.randomLatency()
		if !w.faultsDisabled && w.oneIn(6) {
			// The confirmation is outdated when it arrives.
			reportDelay = w.randomDuration(time.Second, 100*time.Second)
		}
		w.schedule(reportDelay, &n.actor, func() { report(confirmed) })
	})
}
