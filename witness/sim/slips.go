package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// slip is one mistake in an otherwise right declaration of fence devices.
type slip string

const (
	slipUnused    slip = "unused outlet"          // it is off
	slipStranger  slip = "outlet of a stranger"   // it is on, and something else goes off with it
	slipExchanged slip = "exchanged cables"       // with another member
	slipOthersBMC slip = "BMC of another machine" // which has its own declared as well
	slipSpareBMC  slip = "BMC of a spare machine" // which is off, until somebody needs it
	wellTime           = 60 * time.Second         // all is well for so long before anything breaks
)

// socket is what a declared device really switches.
type socket struct {
	host *machine // nil: nothing that is declared
	on   bool     // of what is not
}

func (s *socket) reads() bool {
	if s.host != nil {
		return s.host.on
	}
	return s.on
}

func (s *socket) turn(on bool) {
	switch {
	case s.host == nil:
		s.on = on
	case on:
		s.host.powerOn("BMC")
	default:
		s.host.powerOff("BMC")
		s.host.hurry()
	}
}

// makeSlip declares a wrong device for one host.
func (w *world) makeSlip() {
	c := w.clusters[0]
	a, b := c.members[0].host, c.members[1].host
	if w.chance(2) {
		a, b = b, a
	}
	w.slip, w.slipped = pick(w, slipUnused, slipStranger, slipExchanged, slipOthersBMC, slipSpareBMC), a
	switch w.slip {
	case slipExchanged:
		a.socket, b.socket = &socket{host: b}, &socket{host: a}
	case slipOthersBMC:
		a.socket = &socket{host: b}
	default:
		a.socket = &socket{on: w.slip == slipStranger}
	}
	w.trace("slip: %s for %s", w.slip, a.name)
}

// runWell lets everything work for a while. What a reading can show must be known then.
func (w *world) runWell() {
	for w.now < wellTime && !w.broken() && w.step() {
	}
	trust := w.prev.DeviceTrust(w.slipped.name, "bmc-"+w.slipped.name)
	shows := w.slip == slipUnused || w.slip == slipSpareBMC
	if (shows && trust.WrongReason == "" || trust.FollowsHost) && !w.opt.Bugs.IgnoreLiveness {
		w.violation("%s of %s is not found while all is well: %+v", w.slip, w.slipped.name, trust)
	}
	if w.opt.Bugs.TrustUntestedDevices {
		w.proveDevices()
	}
}

// hasWrongDevices reports whether a fence device may belong to another machine in this run.
func (w *world) hasWrongDevices() bool {
	return w.opt.MisconfigureDevice || w.opt.Leases || w.opt.Failsafe
}

// heard says whether any witness that works hears a host.
func (n *node) heard(h *machine) bool {
	return h.on && slices.ContainsFunc(n.w.nodes, func(m *node) bool { return m.runs() && n.w.hears(n, m) && n.w.net.both(m.place(), h.place) })
}

// believe voids a power-off after which the host is heard. heard says whether it was before.
func (n *node) believe(h *machine, f cluster.ActionResult, heard bool) cluster.ActionResult {
	switch {
	case f.Outcome != cluster.OutcomeConfirmed || n.w.opt.Bugs.IgnoreLiveness:
		return f
	case !n.heard(h):
		if heard && f.EvidenceKind == host.EvidenceObservedOff {
			f.Paths = []host.Observation{
				{Host: h.name, Kind: host.SignalFence, Device: "bmc-" + h.name, FromAttempt: true},
				{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, FollowsHost: true},
			}
		}
		return f
	}
	return cluster.ActionResult{
		Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: "it still answers",
		Paths: []host.Observation{{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, Down: true, Detail: "it still answers"}},
	}
}

// comparePower is what the regular check finds out about a BMC beside its host.
func (n *node) comparePower(h *machine, items []host.Observation) []host.Observation {
	if n.st.Config.Host(h.name) == nil || !n.heard(h) || n.w.opt.Bugs.IgnoreLiveness {
		return items
	}
	t := n.st.DeviceTrust(h.name, "bmc-"+h.name)
	if on := h.socket.reads(); !on && t.WrongReason == "" || on && (!t.ReportedOn || t.WrongReason != "") {
		items = append(items, host.Observation{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, Down: !on, Detail: "it answers"})
	}
	return items
}

// mendSlip is a person who plugs the cables in as they are declared, and declares the devices anew.
func (w *world) mendSlip() {
	for _, h := range w.hosts {
		h.socket = &socket{host: h}
	}
	if l := w.leader(); l != nil && w.prev.Config.Devices[0].Settings == nil {
		cfg := *w.prev.Config
		cfg.Devices = append([]host.Device(nil), cfg.Devices...)
		for i := range cfg.Devices {
			cfg.Devices[i].Settings = map[string]string{"mended": "yes"}
		}
		l.propose(witness.Configure{Config: cfg, By: "anna"}, nil)
	}
	w.after(5*time.Second, nil, w.mendSlip)
}

// proveDevices is what power-offs in quiet hours have shown of the devices that are right.
func (w *world) proveDevices() {
	var items []host.Observation
	for _, h := range w.hosts {
		if h.socket.host == h || w.opt.Bugs.TrustUntestedDevices && w.now >= wellTime {
			items = append(items, host.Observation{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, FollowsHost: true})
		}
	}
	if l := w.leader(); l != nil && len(items) > 0 {
		l.propose(host.Observe{Witness: l.name, Items: items}, nil)
		return
	}
	w.after(time.Second, nil, w.proveDevices)
}

// isolateWriter cuts a host from all witnesses while its Patroni works, which then steps down when the lease is over. One that
// hangs at the same time needs a watchdog, and one that falls silent in the very seconds of a power-off looks as if it had
// followed the device: see docs/dev/residual-risks.md.
func (w *world) isolateWriter() {
	h := w.hostOfWriter()
	if h.member.paused || len(w.prev.PendingActions()) > 0 {
		return
	}
	w.trace("fault: %s is cut from all witnesses", h.name)
	w.isolate(h.place, 0)
}

// cutOff says whether no witness can hear a host.
func (h *machine) cutOff() bool {
	return !slices.ContainsFunc(h.w.nodes, func(n *node) bool { return h.w.net.both(n.place(), h.place) })
}

var slipFaults = []func(*world){
	(*world).isolateWriter, (*world).isolateWriter, (*world).isolateWriter,
	(*world).crashNode, (*world).pauseNode,
	(*world).hang, (*world).hang, (*world).hang, (*world).crashPatroni, (*world).losePower,
	(*world).askReboot, (*world).askSwitchover, (*world).askFence, (*world).askPowerOn, (*world).pressButton,
}
