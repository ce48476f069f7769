package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// This file delivers the failsafe messages of the agents, and sets up Options.Failsafe. In failsafe
// mode, a primary keeps running without the witnesses while every standby promises not to take
// over.
//
// The scenario has one lease cluster with a host and a witness at each site. Primaries lose contact
// with the witnesses, and are replaced on each kind of evidence that depends on elapsed time.

const failsafePort = 7402

var failsafeSecret = []byte("the data key of the simulated witnesses")

// clock is the CLOCK_BOOTTIME of a machine. The zero value shows the simulated time.
type clock struct {
	drift  int64 // The rate error, in thousandths.
	offset time.Duration
}

// now returns the time on the clock of the agent's machine.
func (a *agent) now() time.Duration {
	c := a.host.clock
	return a.w.now + a.w.now/1000*time.Duration(c.drift) + c.offset
}

// timeUntil returns how much simulated time passes until the agent's clock shows the time at. The
// agent's wake-ups and self-fencing deadlines are times on its own clock, but must be scheduled in
// simulated time.
func (a *agent) timeUntil(at time.Duration) time.Duration {
	drift := time.Duration(a.host.clock.drift)
	if drift == 0 {
		return at - a.now()
	}
	return (at-a.now())*1000/(1000+drift) + time.Microsecond
}

// resetClock gives a booting machine a new clock with a random drift and offset. It does so only
// with Options.Failsafe.
func (h *machine) resetClock() {
	if h.w.opt.Failsafe {
		h.clock = clock{drift: pick[int64](h.w, -24, 0, 24), offset: h.w.randomDuration(0, time.Hour)}
	}
}

// savePromises writes the promise file, which survives a crash and a power loss.
func (a *agent) savePromises(p core.Promises) error {
	if a.diskFull {
		return errors.New("no space left on device")
	}
	a.promises = p
	a.promisesBoot = a.host.bootID()
	return nil
}

// sendFailsafeRequests sends each failsafe request to the agents at its addresses. It also counts
// how often the agent enters failsafe mode.
func (a *agent) sendFailsafeRequests(requests []core.FailsafeRequest) {
	w := a.w
	for _, request := range requests {
		for _, standby := range a.service.agents {
			if standby.down || !slices.Contains(request.Addresses, standby.host.address) {
				continue
			}
			w.send(a.host.place, standby.host.place, &standby.actor, func() {
				standby.receiveFailsafeMessage(request.FailsafeMessage, a)
			})
		}
	}
	if a.core.InFailsafeMode() && !a.inFailsafe {
		w.tracef("%s is in failsafe mode", a)
		w.report.Failsafes++
	}
	a.inFailsafe = a.core.InFailsafeMode()
}

// receiveFailsafeMessage passes a failsafe request or reply to the agent's core, and sends the
// core's reply, if there is one, back to the sender.
func (a *agent) receiveFailsafeMessage(m core.FailsafeMessage, from *agent) {
	w := a.w
	if reply := a.core.HandleFailsafeMessage(a.now(), m, a.savePromises); reply != nil {
		w.schedule(a.service.replyDelay, nil, func() {
			w.send(a.host.place, from.host.place, &from.actor, func() { from.receiveFailsafeMessage(*reply, a) })
		})
	}
	a.runCoreStep()
}

// setUpFailsafe creates three hosts, of which two or three are members at first, and returns their
// configuration. It chooses at random which evidence the cluster accepts that a primary has
// stopped.
func (w *world) setUpFailsafe() witness.Config {
	s := &service{name: "shop", selfFencing: pick(w, api.SelfFencingSoftware, api.SelfFencingWatchdog), failsafe: true}
	w.services = append(w.services, s)
	spec := cluster.ClusterSpec{Name: s.name, Kind: lease.Name, FenceLimit: 1000}
	spec.TTL = entry.Duration(pick(w, 6*time.Second, 10*time.Second, 20*time.Second))
	spec.Fencing = pick(w, "", "", cluster.FencingSelf, cluster.FencingNone)
	switch {
	case spec.Fencing == cluster.FencingNone:
	case s.selfFencing == api.SelfFencingWatchdog:
		s.guardMayHang = true
	case spec.Fencing == "" && w.oneIn(2):
		s.wrongDevices = true
	case w.oneIn(2):
		spec.SelfFencing = string(api.SelfFencingSoftware)
	default:
		spec.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
	}
	if spec.Fencing == "" {
		spec.FastFailover = pick(w, cluster.FastFailoverOn, cluster.FastFailoverOff)
	}
	var cfg witness.Config
	for i := range 3 {
		h := w.newMachine(fmt.Sprint("h", i+1), len(w.witnesses)+i)
		h.site = fmt.Sprint("site", i+1)
		h.resetClock()
		w.hosts = append(w.hosts, h)
		w.newAgent(s, h, h.name)
		cfg.Sites = append(cfg.Sites, host.Site{Name: h.site})
		cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + h.name, Driver: "simulated"})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h.name,
			Site:      h.site,
			Addresses: []string{h.address},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc-" + h.name}},
		})
	}
	s.hosts = w.hosts
	for _, h := range w.hosts[:2+w.rng.IntN(2)] {
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.name, Host: h.name})
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	return cfg
}

// miswireDevices connects the fence devices to running machines outside the cluster, if this
// failsafe run has chosen wrong devices. Only the time that the witnesses wait for an untested
// device then prevents two primaries.
func (w *world) miswireDevices() {
	if w.opt.Failsafe && w.services[0].wrongDevices {
		for _, h := range w.hosts {
			h.bmcTarget = &powerTarget{on: true}
		}
	}
}

// repairDevicesIfCloneSuspected repairs the wrong fence devices once the witnesses take the
// primary's rebooted host for a clone. A delayed renewal from before the reboot causes that. The
// witnesses then refuse the host's release, so only fencing can end the outage. In all other cases
// the cluster has to recover with the wrong devices.
func (w *world) repairDevicesIfCloneSuspected() {
	c := w.state.Cluster(w.services[0].name)
	if c.PendingFence != nil && lease.StateOf(c).RebootClaim == lease.RebootRefuted {
		w.repairDevices()
		return
	}
	w.schedule(5*time.Second, nil, w.repairDevicesIfCloneSuspected)
}

// failsafeFaults lists the faults of Options.Failsafe. An entry that is listed twice is twice as
// likely.
var failsafeFaults = []func(*world){
	(*world).stopWitnesses, (*world).stopWitnesses, (*world).cutOffMembers, (*world).cutOffMembers,
	(*world).cutOffMembers,
	(*world).cutOffPrimary, (*world).cutSite, (*world).loseSite, (*world).cutHosts, (*world).hangPrimary,
	(*world).disturbStandby, (*world).crashAgent, (*world).restartAgent, (*world).changeMembers, (*world).fillDisk,
	(*world).pressPowerButton, (*world).pressPowerButton, (*world).crashWitness, (*world).pauseWitness,
	(*world).degradeNetwork, (*world).repairNetwork, (*world).repairNetwork,
}

// scheduleFaultStep runs a later step of a fault, unless faults have been disabled by then.
func (w *world) scheduleFaultStep(after time.Duration, step func()) {
	w.schedule(after, nil, func() {
		if !w.faultsDisabled {
			step()
			w.notifyTopologyChange()
		}
	})
}

// stopWitnesses stops all witnesses and starts them one by one. A site may fail in between.
func (w *world) stopWitnesses() {
	w.tracef("fault: all witnesses stop")
	outage := w.randomDuration(5*time.Second, 60*time.Second)
	for _, n := range w.witnesses {
		if !n.down {
			n.crash()
			w.schedule(outage+w.randomDuration(0, 10*time.Second), nil, func() { w.restartIfDown(n) })
		}
	}
	w.scheduleFaultStep(w.randomDuration(outage/2, outage+10*time.Second),
		pick(w, w.disturbStandby, w.cutSite, w.cutOffPrimary))
}

// setCutOff cuts a host and its BMC off from the witnesses, or reconnects them.
func (w *world) setCutOff(h *machine, cut bool) {
	w.setLinksCut(h.place, 0, len(w.witnesses), cut)
	for _, n := range w.witnesses {
		w.net.cutBMC[n.id][h.place] = cut
	}
}

// cutOffPrimary cuts a host, usually the primary's, off from the witnesses for a while. Its BMC
// sometimes stays reachable, and failsafe replies are sometimes delayed.
func (w *world) cutOffPrimary() {
	h := w.pickLikelyPrimaryHost()
	w.tracef("fault: %s is cut off from the witnesses", h.name)
	w.setCutOff(h, true)
	if s := w.services[0]; w.oneIn(2) {
		// The replies become slow just before the lease expires.
		ttl := lease.TTL(w.state.Cluster(s.name).Spec)
		w.scheduleFaultStep(w.randomDuration(ttl/2, ttl*3/4), func() {
			s.replyDelay = w.randomDuration(ttl/2, ttl*3/4)
		})
		w.schedule(3*ttl, nil, func() { s.replyDelay = 0 })
	}
	if w.services[0].wrongDevices || w.oneIn(2) {
		for _, n := range w.witnesses {
			w.net.cutBMC[n.id][h.place] = false
		}
	}
	w.schedule(w.randomDuration(5*time.Second, 70*time.Second), nil, func() { w.setCutOff(h, false) })
}

// cutOffMembers cuts all members off from the witnesses, so that the lease expires while the
// primary runs on the standbys' promises. The standbys then reconnect one by one, usually before
// the primary. The witnesses have the least information at that moment.
func (w *world) cutOffMembers() {
	primary := w.pickLikelyPrimaryHost()
	w.tracef("fault: all members are cut off from the witnesses")
	outage := w.randomDuration(10*time.Second, 50*time.Second)
	for _, h := range w.hosts {
		w.setCutOff(h, true)
		back := outage + pick(w, 0, 0, w.randomDuration(0, 30*time.Second))
		if h == primary && !w.oneIn(3) {
			back += 40 * time.Second
		}
		w.schedule(back, nil, func() { w.setCutOff(h, false) })
	}
	for _, step := range []func(){w.disturbStandby, w.hangPrimary, w.changeMembers} {
		if w.oneIn(3) {
			w.scheduleFaultStep(outage-w.randomDuration(0, 2*time.Second), step)
		}
	}
	if s := w.services[0]; w.oneIn(3) {
		w.scheduleFaultStep(outage-8*time.Second, func() { s.replyDelay = w.randomDuration(0, 12*time.Second) })
		w.schedule(outage+10*time.Second, nil, func() { s.replyDelay = 0 })
	}
}

// hangPrimary hangs an agent, usually the primary's. Its guard, the process that stops the service
// when the lease expires, hangs too, unless the cluster assumes that this cannot happen.
func (w *world) hangPrimary() {
	a := w.pickAgent()
	a.hangFor(pick(w, 3*time.Second, 25*time.Second, 60*time.Second), a.service.guardMayHang)
}

// disturbStandby restarts the agent of a standby at once, or reboots its host.
func (w *world) disturbStandby() {
	a := pick(w, w.services[0].agents...)
	if a.acceptsWrites() || !a.isRunning() {
		return
	}
	if w.oneIn(2) {
		a.host.powerOff("reboot")
		a.host.powerOn("reboot")
		return
	}
	w.tracef("fault: %s crashes and restarts", a)
	a.stop()
	w.schedule(w.randomDuration(100*time.Millisecond, time.Second), nil, a.start)
}

// fillDisk keeps a random agent from saving its promises for a while.
func (w *world) fillDisk() {
	a := pick(w, w.services[0].agents...)
	w.tracef("fault: the disk of %s is full", a)
	a.diskFull = true
	w.repairLater(func() { a.diskFull = false })
}

// changeMembers adds the third host to the cluster, or removes a standby.
func (w *world) changeMembers() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	cfg := *raftLeader.state.Config
	cfg.Clusters = slices.Clone(cfg.Clusters)
	spec := &cfg.Clusters[0]
	primary := raftLeader.state.Cluster(spec.Name).Primary
	left := pick(w, w.hosts...).name
	if left == primary || primary == "" {
		return
	}
	spec.Members = nil
	for _, h := range w.hosts {
		if h.name != left || w.oneIn(2) {
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.name, Host: h.name})
		}
	}
	w.tracef("anna sets the members of %s to %v", spec.Name, spec.Members)
	raftLeader.propose(witness.Configure{Config: cfg, By: "anna", ConfirmedLosses: []string{spec.Name}}, nil)
}

// checkFailsafe checks that a primary has really stopped accepting writes if the witnesses release
// its lease without the primary having stepped down. It also counts such releases by their
// evidence, and reinstated leases.
func (w *world) checkFailsafe(prev, next *witness.State) {
	s := w.services[0]
	old, c := prev.Cluster(s.name), next.Cluster(s.name)
	if old == nil || old.Primary == "" {
		return
	}
	// The primary had lost its lease, and has got it back.
	if old.PendingFence != nil && !c.LacksLivePrimary() {
		w.report.Reinstated++
	}
	if c.Primary != "" {
		return
	}
	switch c.LastRelease.Evidence {
	case host.EvidenceObservedOff:
		w.report.Fences++
	case host.EvidenceSelfFenced:
		w.report.ByWatchdog++
	case host.EvidenceAssumed:
		w.report.Assumed++
	default:
		return
	}
	if w.hostNamed(old.PrimaryHost).acceptsWrites() {
		w.reportViolation("%s is released from %s as %s while it accepts writes",
			old.Primary, s.name, c.LastRelease.Evidence)
	}
}
