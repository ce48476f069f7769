package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// machine is a machine with a BMC. It runs one Patroni member, or the agents of several leases.
type machine struct {
	w       *world
	name    string
	place   int
	cluster *database
	member  *member
	agents  []*agent
	site    string
	address string
	// machineID is on the disk, so a copy of the machine usually has the same one.
	machineID string
	on        bool
	boots     int
	clock     clock
	bmc       bmcMode
	socket    *socket // what its declared BMC really switches
	feeds     []*feed // two, or none that can be switched
	vouched   bool    // a person is on the way to confirm that it is off

	crowded bool          // the witnesses have no place for it
	excused time.Duration // until when they remember that
}

// bmcMode is how a BMC behaves. Its readings are always true: a BMC whose
// readings lie defeats any system.
type bmcMode string

const (
	bmcWorks    bmcMode = "works"
	bmcSlow     bmcMode = "slow"     // does it long after the answer is due
	bmcDead     bmcMode = "dead"     // does not answer
	bmcIgnores  bmcMode = "ignores"  // accepts the order and does nothing
	bmcVanishes bmcMode = "vanishes" // no answer after the order, which may have worked
	bmcRefuses  bmcMode = "refuses"  // wrong password
)

func (w *world) hostNamed(name string) *machine {
	for _, h := range w.hosts {
		if h.name == name {
			return h
		}
	}
	return nil
}

func (h *machine) powerOff(why string) {
	if !h.on {
		return
	}
	h.w.trace("%s is off (%s)", h.name, why)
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

func (h *machine) powerOn(why string) {
	if why == "button" {
		h.plugIn()
	}
	if h.on || !h.fed() {
		return
	}
	h.on = true
	h.boots++
	h.resetClock()
	boot := h.boots
	h.w.trace("%s is on (%s)", h.name, why)
	h.w.after(h.w.between(3*time.Second, 12*time.Second), nil, func() {
		if h.on && h.boots == boot {
			h.startServices()
		}
	})
}

// hurry is somebody beside the machine who cannot see it off.
func (h *machine) hurry() {
	if h.w.calm || !h.w.chance(4) {
		return
	}
	h.w.after(h.w.between(time.Second, 8*time.Second), nil, func() {
		if !h.vouched {
			h.powerOn("button")
		}
	})
}

// power switches a host by its BMC and reports, on witness n, what came of it.
func (h *machine) power(n *node, on bool, report func(cluster.ActionResult)) {
	w := h.w
	unknown := cluster.ActionResult{Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: "no answer"}
	if w.opt.Bugs.TrustFenceTimeouts {
		unknown.Outcome, unknown.EvidenceKind = cluster.OutcomeConfirmed, host.EvidenceObservedOff
	}
	mode := h.bmc
	if w.net.cutBMC[n.id][h.place] || !h.fed() { // it lives on the machine's own power
		mode = bmcDead
	}
	socket := h.socket
	turn := func(d time.Duration) {
		w.after(d, nil, func() { socket.turn(on) })
	}
	switch mode {
	case bmcDead:
		w.after(5*time.Second, &n.actor, func() { report(unknown) })
		return
	case bmcRefuses:
		w.after(time.Second, &n.actor, func() {
			report(cluster.ActionResult{Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown, Reason: "401"})
		})
		return
	case bmcVanishes:
		if w.chance(2) {
			turn(time.Second)
		}
		w.after(5*time.Second, &n.actor, func() { report(unknown) })
		return
	case bmcWorks:
		turn(w.between(500*time.Millisecond, 3*time.Second))
	case bmcSlow:
		turn(w.between(5*time.Second, 25*time.Second))
	}
	w.after(4*time.Second, &n.actor, func() {
		if socket.reads() != on {
			report(unknown)
			return
		}
		proof := cluster.ActionResult{Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff, Reason: "read back"}
		late := w.delay()
		if !w.calm && w.chance(6) {
			late = w.between(time.Second, 100*time.Second) // an old proof
		}
		w.after(late, &n.actor, func() { report(proof) })
	})
}
