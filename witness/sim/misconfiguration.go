package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// misconfiguration is one mistake in an otherwise correct configuration of fence devices.
type misconfiguration string

const (
	unusedOutlet misconfiguration = "unused outlet" // The outlet is off.
	// The outlet is on, and powers an unrelated machine.
	unrelatedOutlet misconfiguration = "unrelated outlet"
	// The cables are swapped with those of another member.
	swappedCables misconfiguration = "exchanged cables"
	// That BMC is also configured for its own machine.
	otherMemberBMC misconfiguration = "BMC of another machine"
	// The spare machine is off until it is needed.
	spareMachineBMC misconfiguration = "BMC of a spare machine"
	faultFreeTime                    = 60 * time.Second // No fault is injected before this time.
)

// powerTarget is the machine that a configured fence device really switches.
type powerTarget struct {
	host *machine // It is nil if the device switches no configured host.
	on   bool     // The power state if host is nil.
}

func (s *powerTarget) isOn() bool {
	if s.host != nil {
		return s.host.on
	}
	return s.on
}

// setPower switches the target on or off. An operator sometimes powers a host on again by hand.
func (s *powerTarget) setPower(on bool) {
	switch {
	case s.host == nil:
		s.on = on
	case on:
		s.host.powerOn("BMC")
	default:
		s.host.powerOff("BMC")
		s.host.maybePowerOnByHand()
	}
}

// misconfigureDevice connects the fence device of one host to a wrong target, of a random kind.
func (w *world) misconfigureDevice() {
	c := w.patroniClusters[0]
	a := c.members[0].host
	b := c.members[1].host
	if w.oneIn(2) {
		a, b = b, a
	}
	w.misconfiguration = pick(w, unusedOutlet, unrelatedOutlet, swappedCables, otherMemberBMC, spareMachineBMC)
	w.misconfiguredHost = a
	switch w.misconfiguration {
	case swappedCables:
		a.bmcTarget = &powerTarget{host: b}
		b.bmcTarget = &powerTarget{host: a}
	case otherMemberBMC:
		a.bmcTarget = &powerTarget{host: b}
	default:
		a.bmcTarget = &powerTarget{on: w.misconfiguration == unrelatedOutlet}
	}
	w.tracef("slip: %s for %s", w.misconfiguration, a.name)
}

// runWithoutFaults runs until faultFreeTime, and checks what the witnesses know about the wrong
// device by then. They must have detected a device that reads as off while its host is running,
// which sets WrongReason. They must never consider the wrong device tested, which FollowsHost would
// show.
func (w *world) runWithoutFaults() {
	for w.now < faultFreeTime && !w.hasViolations() && w.runNextEvent() {
	}
	trust := w.state.DeviceTrust(w.misconfiguredHost.name, "bmc-"+w.misconfiguredHost.name)
	readsOff := w.misconfiguration == unusedOutlet || w.misconfiguration == spareMachineBMC
	isMissed := readsOff && trust.WrongReason == ""
	if (isMissed || trust.FollowsHost) && !w.opt.Bugs.IgnoreLiveness {
		w.reportViolation("%s of %s is not found while all is well: %+v",
			w.misconfiguration, w.misconfiguredHost.name, trust)
	}
	if w.opt.Bugs.TrustUntestedDevices {
		w.reportTestedDevices()
	}
}

// hasWrongDevices reports whether a fence device may belong to another machine in this run.
func (w *world) hasWrongDevices() bool {
	return w.opt.MisconfigureDevice || w.opt.Leases || w.opt.Failsafe
}

// isHostReachable reports whether the host is on, and a running witness that n can communicate with
// reaches it.
func (n *witnessNode) isHostReachable(h *machine) bool {
	return h.on && slices.ContainsFunc(n.w.witnesses, func(m *witnessNode) bool {
		return m.isRunning() && n.w.canCommunicate(n, m) && n.w.net.isConnected(m.place(), h.place)
	})
}

// verifyPowerOff compares a confirmed power-off with the reachability of the host, and returns the
// result to report. If the host still responds, the device has switched something else, so the
// outcome becomes unknown and the device is reported as wrong. If the host was reachable before and
// no longer is, its BMC is reported as tested.
func (n *witnessNode) verifyPowerOff(h *machine, result cluster.ActionResult, wasReachable bool) cluster.ActionResult {
	switch {
	case result.Outcome != cluster.OutcomeConfirmed || n.w.opt.Bugs.IgnoreLiveness:
		return result
	case !n.isHostReachable(h):
		if wasReachable && result.EvidenceKind == host.EvidenceObservedOff {
			result.Paths = []host.Observation{
				{Host: h.name, Kind: host.SignalFence, Device: "bmc-" + h.name, FromAttempt: true},
				{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, FollowsHost: true},
			}
		}
		return result
	}
	return cluster.ActionResult{
		Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: "it still answers",
		Paths: []host.Observation{
			{Host: h.name, Kind: host.SignalPower, Device: "bmc-" + h.name, Down: true, Detail: "it still answers"},
		},
	}
}

// observePowerState models the periodic comparison of a BMC's power state with its reachable host.
// A BMC that reads as off then belongs to another machine. The reading is appended to items if the
// state does not reflect it yet.
func (n *witnessNode) observePowerState(h *machine, items []host.Observation) []host.Observation {
	if n.state.Config.Host(h.name) == nil || !n.isHostReachable(h) || n.w.opt.Bugs.IgnoreLiveness {
		return items
	}
	trust := n.state.DeviceTrust(h.name, "bmc-"+h.name)
	on := h.bmcTarget.isOn()
	isNewlyOff := !on && trust.WrongReason == ""
	isNewlyOn := on && (!trust.ReportedOn || trust.WrongReason != "")
	if isNewlyOff || isNewlyOn {
		items = append(items, host.Observation{
			Host:   h.name,
			Kind:   host.SignalPower,
			Device: "bmc-" + h.name,
			Down:   !on,
			Detail: "it answers",
		})
	}
	return items
}

// repairDevices models an operator who connects each device to its configured host, and then
// changes the settings of the devices so that the witnesses assess them again. It repeats every few
// seconds, because there may be no Raft leader yet.
func (w *world) repairDevices() {
	for _, h := range w.hosts {
		h.bmcTarget = &powerTarget{host: h}
	}
	if raftLeader := w.findLeader(); raftLeader != nil && w.state.Config.Devices[0].Settings == nil {
		cfg := *w.state.Config
		cfg.Devices = append([]host.Device(nil), cfg.Devices...)
		for i := range cfg.Devices {
			cfg.Devices[i].Settings = map[string]string{"mended": "yes"}
		}
		raftLeader.propose(witness.Configure{Config: cfg, By: "anna"}, nil)
	}
	w.schedule(5*time.Second, nil, w.repairDevices)
}

// reportTestedDevices reports each correctly connected BMC as tested, as a power-off in a
// maintenance window would have shown. It retries until it can propose such a report.
func (w *world) reportTestedDevices() {
	var items []host.Observation
	for _, h := range w.hosts {
		if h.bmcTarget.host == h || w.opt.Bugs.TrustUntestedDevices && w.now >= faultFreeTime {
			items = append(items, host.Observation{
				Host:        h.name,
				Kind:        host.SignalPower,
				Device:      "bmc-" + h.name,
				FollowsHost: true,
			})
		}
	}
	if raftLeader := w.findLeader(); raftLeader != nil && len(items) > 0 {
		raftLeader.propose(host.Observe{Witness: raftLeader.name, Items: items}, nil)
		return
	}
	w.schedule(time.Second, nil, w.reportTestedDevices)
}

// isolateWriter cuts a host off from all witnesses while its Patroni is working, so that Patroni
// steps down when its lease expires.
//
// It avoids two cases that docs/dev/residual-risks.md describes. A Patroni that hangs at the same
// time needs a watchdog. A host that becomes unreachable during a power-off looks as if the wrong
// device had switched it off.
func (w *world) isolateWriter() {
	h := w.pickLikelyPrimaryHost()
	if h.member.paused || len(w.state.PendingActions()) > 0 {
		return
	}
	w.tracef("fault: %s is cut from all witnesses", h.name)
	w.isolatePlace(h.place, 0)
}

// isCutOff reports whether the host has no working link to any witness.
func (h *machine) isCutOff() bool {
	return !slices.ContainsFunc(h.w.witnesses, func(n *witnessNode) bool {
		return h.w.net.isConnected(n.place(), h.place)
	})
}

// misconfigurationFaults lists the faults of Options.MisconfigureDevice. An entry that is listed
// twice is twice as likely.
var misconfigurationFaults = []func(*world){
	(*world).isolateWriter, (*world).isolateWriter, (*world).isolateWriter,
	(*world).crashWitness, (*world).pauseWitness,
	(*world).hangLikelyPrimary, (*world).hangLikelyPrimary, (*world).hangLikelyPrimary, (*world).crashPatroni,
	(*world).losePower,
	(*world).proposeReboot, (*world).proposeSwitchover, (*world).proposePowerOff, (*world).proposePowerOn,
	(*world).pressPowerButton,
}
