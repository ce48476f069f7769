package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// scheduleFault injects a random fault of the current scenario every few seconds, until faults are
// disabled.
func (w *world) scheduleFault() {
	longest := 9 * time.Second
	if w.opt.Sites || w.opt.Failsafe {
		// Between some of the faults, the cluster needs time to regain its means of proving that a
		// failed primary has stopped.
		longest = 45 * time.Second
	}
	w.schedule(w.randomDuration(time.Second, longest), nil, func() {
		if w.faultsDisabled {
			return
		}
		list := patroniFaults
		if w.opt.Corosync {
			list = corosyncFaults
		}
		if w.opt.MisconfigureDevice {
			list = misconfigurationFaults
		}
		if w.opt.Sites {
			list = siteFaults
		}
		if w.opt.Leases {
			list = leaseFaults
		}
		if w.opt.Failsafe {
			list = failsafeFaults
		}
		list[w.rng.IntN(len(list))](w)
		w.notifyTopologyChange()
		w.scheduleFault()
	})
}

// patroniFaults lists the faults and the requests of the default scenario. An entry that is listed
// twice is twice as likely.
var patroniFaults = []func(*world){
	(*world).crashWitness, (*world).pauseWitness, (*world).pauseWitness,
	(*world).cutLink, (*world).cutLink, (*world).isolateWitness,
	(*world).isolateHost, (*world).isolateHost, (*world).losePower,
	(*world).hangLikelyPrimary, (*world).hangLikelyPrimary, (*world).crashPatroni,
	(*world).breakBMC, (*world).breakBMC, (*world).cutBMC,
	(*world).breakPDU, (*world).cutPDU,
	(*world).proposeReboot, (*world).proposePowerOffAsMember, (*world).proposePowerOffAsMember,
	(*world).answerApprovals, (*world).answerApprovals,
	(*world).degradeNetwork, (*world).repairNetwork,
	(*world).proposeSwitchover, (*world).proposePowerOff, (*world).proposePowerOff, (*world).proposePowerOn,
	(*world).pressPowerButton, (*world).pressPowerButton, (*world).confirmAwaitedPowerOff,
	(*world).confirmAwaitedPowerOff,
	(*world).revokeLease,
}

func (w *world) pickWitness() *witnessNode { return w.witnesses[w.rng.IntN(len(w.witnesses))] }
func (w *world) pickHost() *machine        { return w.hosts[w.rng.IntN(len(w.hosts))] }

// pickLikelyLeader returns a random witness. It prefers the Raft leader, whose faults matter most.
func (w *world) pickLikelyLeader() *witnessNode {
	for _, n := range w.witnesses {
		if n.isLeader && w.oneIn(2) {
			return n
		}
	}
	return w.pickWitness()
}

// crashWitness crashes a witness, often the Raft leader, and restarts it later.
func (w *world) crashWitness() {
	n := w.pickLikelyLeader()
	if n.down {
		return
	}
	w.tracef("fault: %s crashes", n.name)
	n.crash()
	w.schedule(w.randomDuration(time.Second, 30*time.Second), nil, func() { w.restartIfDown(n) })
}

func (w *world) restartIfDown(n *witnessNode) {
	if n.down {
		w.tracef("%s starts again", n.name)
		n.restart()
		w.notifyTopologyChange()
	}
}

// pauseWitness pauses a witness, often the Raft leader, for a random time.
func (w *world) pauseWitness() {
	w.pauseWitnessFor(w.pickLikelyLeader(),
		pick(w, 400*time.Millisecond, time.Second, 3*time.Second, 8*time.Second, 40*time.Second))
}

// pauseWitnessFor delays all events of a running witness for the duration d. The witness keeps its
// memory, so a paused Raft leader still believes that it leads.
func (w *world) pauseWitnessFor(n *witnessNode, d time.Duration) {
	if !n.isRunning() {
		return
	}
	w.tracef("fault: %s is paused for %s", n.name, d)
	n.paused = true
	incarnation := n.incarnation
	w.schedule(d, nil, func() {
		if n.incarnation == incarnation {
			w.tracef("%s goes on", n.name)
			w.resume(&n.actor)
			w.notifyTopologyChange()
		}
	})
}

// repairLater calls undo after a random delay, to end a fault.
func (w *world) repairLater(undo func()) {
	w.schedule(w.randomDuration(2*time.Second, 40*time.Second), nil, func() {
		undo()
		w.notifyTopologyChange()
	})
}

// cutLink cuts the link from a witness to another witness or to a host for a while, and sometimes
// the opposite direction too.
func (w *world) cutLink() {
	a, b := w.rng.IntN(len(w.witnesses)), w.rng.IntN(len(w.witnesses)+len(w.hosts))
	both := w.oneIn(2)
	w.tracef("fault: the link %d-%d is cut, both ways: %v", a, b, both)
	w.net.cut[a][b] = a != b
	w.net.cut[b][a] = a != b && (both || w.net.cut[b][a])
	w.repairLater(func() {
		w.net.cut[a][b] = false
		w.net.cut[b][a] = false
	})
}

// isolateWitness cuts a witness off from the other witnesses, but not from the hosts.
func (w *world) isolateWitness() {
	n := w.pickLikelyLeader()
	w.tracef("fault: %s is cut from the other witnesses", n.name)
	w.isolatePlace(n.place(), 0)
}

// isolateHost cuts a host, usually a primary's, off from all or some witnesses for a while.
func (w *world) isolateHost() {
	h := w.pickLikelyPrimaryHost()
	from := 0
	if w.oneIn(3) {
		from = 1 + w.rng.IntN(len(w.witnesses)-1)
	}
	w.tracef("fault: %s is cut from the witnesses but the first %d", h.name, from)
	w.isolatePlace(h.place, from)
}

// isolatePlace cuts a place in the network off from the witnesses for a while. The first spared
// witnesses stay connected.
func (w *world) isolatePlace(place, spared int) {
	w.setLinksCut(place, spared, len(w.witnesses), true)
	w.repairLater(func() { w.setLinksCut(place, spared, len(w.witnesses), false) })
}

// setLinksCut cuts or restores both directions of the links between place and each place in the
// range [from, to).
func (w *world) setLinksCut(place, from, to int, cut bool) {
	for i := from; i < to; i++ {
		if i != place {
			w.net.cut[place][i] = cut
			w.net.cut[i][place] = cut
		}
	}
}

// pickLikelyPrimaryHost returns a random host, and prefers one that accepts writes.
func (w *world) pickLikelyPrimaryHost() *machine {
	for _, h := range w.hosts {
		if h.acceptsWrites() && !w.oneIn(3) {
			return h
		}
	}
	return w.pickHost()
}

// losePower cuts the power of a host, and often that of its BMC too.
func (w *world) losePower() {
	h := w.pickLikelyPrimaryHost()
	if w.oneIn(2) {
		h.bmc = bmcDead
	}
	h.powerOff("power failure")
}

// hangLikelyPrimary hangs a Patroni process, usually a primary's, while its PostgreSQL keeps
// running. With a misconfigured fence device, it spares a host that no witness can reach, because
// that combination is a documented residual risk.
func (w *world) hangLikelyPrimary() {
	h := w.pickLikelyPrimaryHost()
	m := h.member
	if !m.isRunning() || w.opt.MisconfigureDevice && h.isCutOff() {
		return
	}
	d := pick(w, 2*time.Second, 10*time.Second, 20*time.Second, 60*time.Second, time.Hour)
	w.tracef("fault: Patroni of %s hangs for %s, PostgreSQL goes on", m.name, d)
	m.paused = true
	incarnation := m.incarnation
	w.schedule(d, nil, func() {
		if m.incarnation == incarnation {
			w.tracef("Patroni of %s goes on", m.name)
			w.resume(&m.actor)
		}
	})
}

// crashPatroni kills Patroni and PostgreSQL on a host. They start again later, as under systemd.
func (w *world) crashPatroni() {
	m := w.pickLikelyPrimaryHost().member
	if m.down {
		return
	}
	w.tracef("fault: Patroni of %s crashes", m.name)
	m.kill()
	m.demote("it crashed")
	incarnation := m.incarnation
	w.schedule(w.randomDuration(time.Second, 8*time.Second), nil, func() {
		if m.incarnation == incarnation && m.host.on {
			m.start()
		}
	})
}

// breakBMC gives the BMC of a host a random behavior, which may also repair it.
func (w *world) breakBMC() {
	h := w.pickLikelyPrimaryHost()
	h.bmc = pick(w, bmcWorks, bmcWorks, bmcSlow, bmcSlow, bmcDead, bmcIgnores, bmcVanishes, bmcRefuses)
	w.tracef("fault: the BMC of %s: %s", h.name, h.bmc)
}

// cutBMC makes the BMC of a host unreachable from one witness for a while.
func (w *world) cutBMC() {
	n, h := w.pickWitness(), w.pickLikelyPrimaryHost()
	w.tracef("fault: %s cannot reach the BMC of %s", n.name, h.name)
	w.net.cutBMC[n.id][h.place] = true
	w.repairLater(func() { w.net.cutBMC[n.id][h.place] = false })
}

// degradeNetwork sets random rates of message loss and delay for the whole network.
func (w *world) degradeNetwork() {
	w.net.lossOneIn = pick(w, 0, 4, 20)
	w.net.slowOneIn = pick(w, 0, 10, 40)
	w.tracef("fault: the network loses one message in %d and delays one in %d", w.net.lossOneIn, w.net.slowOneIn)
}

// repairNetwork ends message loss and delays, and restores all links except those to fence devices.
func (w *world) repairNetwork() {
	w.net.lossOneIn = 0
	w.net.slowOneIn = 0
	w.net.cut = [maxPlaces][maxPlaces]bool{}
	w.tracef("the network works")
}

// proposeRequest proposes an operator's request on the Raft leader, if there is one. The operator
// sometimes cancels the request shortly afterwards.
func (w *world) proposeRequest(r cluster.Request) {
	if raftLeader := w.findLeader(); raftLeader != nil {
		r.By = "anna"
		r.Reason = "simulated"
		w.tracef("anna requests %s of %s%s %v", r.Kind, r.Host, r.Cluster, r.Override)
		cmd := cluster.RequestCmd{Request: r, SeenOnArrival: raftLeader.state.PreconditionsOnArrival(&r)}
		// The request's timeout runs from its arrival, on the clock that includes the time without
		// a Raft leader.
		cmd.ArrivedAt = raftLeader.buildView().Now.Add(raftLeader.state.Leaderless)
		if w.oneIn(3) {
			w.schedule(w.randomDuration(0, 100*time.Millisecond), nil, w.cancelOpenRequests)
		}
		raftLeader.propose(cmd, nil)
	}
}

func (w *world) proposeSwitchover() {
	w.proposeRequest(cluster.Request{
		Kind:    cluster.RequestSwitchover,
		Cluster: w.patroniClusters[w.rng.IntN(len(w.patroniClusters))].name,
	})
}

// proposePowerOff requests the power-off of a host, usually a primary's. Half of the requests
// override the rules that would refuse it.
func (w *world) proposePowerOff() {
	r := cluster.Request{Kind: cluster.RequestFenceOff, Host: w.pickLikelyPrimaryHost().name}
	if w.oneIn(2) {
		r.Override = []string{"fence.primary", "fence.blast-radius"}
	}
	w.proposeRequest(r)
}

func (w *world) proposePowerOn() {
	w.proposeRequest(cluster.Request{Kind: cluster.RequestFenceOn, Host: w.pickHost().name})
}

// pressPowerButton models an operator who powers a host on by hand, regardless of what the
// witnesses are about to do.
func (w *world) pressPowerButton() {
	for _, h := range w.hosts {
		if !h.on && !h.confirmationPending {
			h.powerOn("button")
			return
		}
	}
}

// confirmAwaitedPowerOff models an operator who sees that a host with a pending fence is off, and
// confirms that to the witnesses. The host is not powered on by hand until the confirmation has
// been recorded, because the confirmation would then be false.
func (w *world) confirmAwaitedPowerOff() {
	for _, h := range w.hosts {
		// With the injected bug, the operator confirms without looking.
		looksOff := !h.on || w.opt.Bugs.ConfirmOffUnchecked
		if !looksOff || h.confirmationPending || w.pendingFenceOf(h) == nil {
			continue
		}
		raftLeader := w.findLeader()
		if raftLeader == nil {
			return
		}
		h.confirmationPending = true
		w.tracef("anna confirms that %s is off", h.name)
		raftLeader.propose(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:   cluster.RequestConfirmOff,
				Host:   h.name,
				By:     "anna",
				Reason: "I stand before it",
			},
		}, func(r witness.Result) { w.awaitConfirmation(h, r.ID) })
		return
	}
}

// awaitConfirmation polls an operator's confirmation that a host is off. When the request has been
// recorded or refused, the host may be powered on by hand again.
func (w *world) awaitConfirmation(h *machine, request uint64) {
	if r := w.state.Request(request); r != nil && r.IsOpen() {
		w.schedule(500*time.Millisecond, nil, func() { w.awaitConfirmation(h, request) })
		return
	}
	h.confirmationPending = false
}

// pendingFenceOf returns the fence that the host's Patroni cluster is waiting for, if that fence is
// for this host. Otherwise it returns nil.
func (w *world) pendingFenceOf(h *machine) *cluster.PendingFence {
	if c := w.state.Cluster(h.cluster.name); c != nil && c.PendingFence != nil && c.PendingFence.Host == h.name {
		return c.PendingFence
	}
	return nil
}

// revokeLease occasionally models a client that revokes a lease of another client.
func (w *world) revokeLease() {
	raftLeader := w.findLeader()
	if raftLeader == nil || !w.oneIn(4) {
		return
	}
	var ids []int64
	for lease := range raftLeader.state.KV.Leases() {
		ids = append(ids, lease.ID)
	}
	slices.Sort(ids)
	if len(ids) > 0 {
		id := ids[w.rng.IntN(len(ids))]
		w.tracef("fault: a client revokes lease %d", id)
		raftLeader.propose(cluster.LeaseRevoke{ID: id}, nil)
	}
}

// repairAll disables new faults and repairs the existing ones. From then on, operators power on the
// hosts that are off. The run can then check that every cluster recovers.
func (w *world) repairAll() {
	w.tracef("everything is healed")
	w.faultsDisabled = true
	w.repairNetwork()
	w.net.cutBMC = [maxPlaces][maxPlaces]bool{}
	w.net.cutPDU = [maxPlaces][maxPlaces]bool{}
	for _, n := range w.witnesses {
		w.restartIfDown(n)
		w.resume(&n.actor)
	}
	for _, h := range w.hosts {
		h.bmc = bmcWorks
		h.confirmationPending = false
		for _, f := range h.feeds {
			f.mode = bmcWorks
		}
		if h.member != nil {
			w.resume(&h.member.actor)
		}
	}
	w.repairServices()
	w.notifyTopologyChange()
	if w.opt.MisconfigureDevice {
		w.repairDevices()
	}
	if w.opt.Failsafe && w.services[0].wrongDevices {
		w.repairDevicesIfCloneSuspected()
	}
	w.schedule(0, nil, w.keepHostsPoweredOn)
}

// keepHostsPoweredOn models operators who periodically power on each host that is off, unless the
// witnesses are still working on its power state.
func (w *world) keepHostsPoweredOn() {
	pending := map[string]bool{}
	for _, a := range w.state.PendingActions() {
		pending[a.Host] = true
	}
	for _, h := range w.hosts {
		// With synchronous replication, only the old primary may have the data to take over.
		awaitsFence := h.member != nil && w.pendingFenceOf(h) != nil && !w.opt.Sites
		awaitsPowerOff := pending[h.name] || awaitsFence
		if !h.on && !awaitsPowerOff {
			h.powerOn("button")
		}
	}
	w.schedule(10*time.Second, nil, w.keepHostsPoweredOn)
}
