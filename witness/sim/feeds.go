package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// feed is an outlet of a power distribution unit (PDU) that powers a host. A host has either two
// feeds on separate PDUs, or power that cannot be switched.
type feed struct {
	on   bool
	mode bmcMode // A PDU has the same failure modes as a BMC.
}

// hasPower reports whether at least one feed of the host is on, or its power cannot be switched.
func (h *machine) hasPower() bool {
	return len(h.feeds) == 0 || slices.ContainsFunc(h.feeds, func(f *feed) bool { return f.on })
}

// plugIn models an operator at the machine who turns all of its feeds on.
func (h *machine) plugIn() {
	for _, f := range h.feeds {
		f.on = true
	}
}

// switchFeed switches outlet i on or off. The machine stops when its last outlet is off.
func (h *machine) switchFeed(i int, on bool) {
	f := h.feeds[i]
	if f.on == on {
		return
	}
	f.on = on
	h.w.tracef("feed %d of %s is on: %v", i+1, h.name, on)
	if !h.hasPower() {
		h.powerOff("PDU")
		h.maybePowerOnByHand()
	}
}

// commandOutlet sends a command from witness n to outlet i, and reports whether the outlet's state
// can be read afterwards. Depending on the PDU's mode, the outlet switches soon, late or never. A
// PDU that vanishes stops responding after the command, which may have worked. One that ignores
// commands stays readable and does not switch.
func (h *machine) commandOutlet(n *witnessNode, i int, on bool) (readable bool) {
	w, f := h.w, h.feeds[i]
	mode := f.mode
	if w.net.cutPDU[n.id][h.place] {
		mode = bmcDead
	}
	turn := func(d time.Duration) { w.schedule(d, nil, func() { h.switchFeed(i, on) }) }
	switch mode {
	case bmcWorks:
		turn(w.randomDuration(200*time.Millisecond, 2*time.Second))
	case bmcSlow:
		turn(w.randomDuration(5*time.Second, 25*time.Second))
	case bmcVanishes:
		if w.oneIn(2) {
			turn(time.Second)
		}
		return false
	case bmcDead, bmcRefuses:
		return false
	}
	return true
}

// powerOffByPDU runs the second fencing level, which switches both outlets off at the same time.
// The power-off is confirmed only if both outlets read back as off, because one feed is enough to
// keep the host running.
func (h *machine) powerOffByPDU(n *witnessNode, report func(cluster.ActionResult)) {
	w := h.w
	readable := make([]bool, len(h.feeds))
	for i := range h.feeds {
		readable[i] = h.commandOutlet(n, i, false)
	}
	w.schedule(3*time.Second, &n.actor, func() {
		allOff := true
		anyOff := false
		for i, f := range h.feeds {
			off := readable[i] && !f.on
			allOff = allOff && off
			anyOff = anyOff || off
		}
		// The injected bug accepts one outlet as proof.
		if allOff || anyOff && w.opt.Bugs.TrustSingleFeed {
			report(cluster.ActionResult{
				Outcome:      cluster.OutcomeConfirmed,
				EvidenceKind: host.EvidenceFeedsOff,
				Reason:       "both outlets read back",
			})
			return
		}
		report(cluster.ActionResult{
			Outcome:      cluster.OutcomeUnknown,
			EvidenceKind: host.EvidenceUnknown,
			Reason:       "an outlet is not proven off",
		})
	})
}

// runPowerAction powers the host on or off from witness n, and passes the result to report. A
// power-on starts with the outlets. A power-off tries the BMC first, and uses the outlets if the
// BMC does not confirm it or is known to belong to another machine.
func (h *machine) runPowerAction(n *witnessNode, on bool, report func(cluster.ActionResult)) {
	if len(h.feeds) == 0 {
		h.switchByBMC(n, on, report)
		return
	}
	if on {
		for i := range h.feeds {
			h.commandOutlet(n, i, true)
		}
		h.w.schedule(3*time.Second, &n.actor, func() { h.switchByBMC(n, true, report) })
		return
	}
	if n.state.LevelHasWrongDevice(h.name, 1) {
		h.powerOffByPDU(n, report)
		return
	}
	h.switchByBMC(n, false, func(result cluster.ActionResult) {
		if result.Outcome == cluster.OutcomeConfirmed {
			report(result)
			return
		}
		h.powerOffByPDU(n, report)
	})
}

// observeFencePaths checks whether this witness can use the fence devices of each host. It appends
// the findings that are not yet in the state to items, and returns the result.
func (n *witnessNode) observeFencePaths(items []host.Observation) []host.Observation {
	for _, h := range n.w.hosts {
		// In these runs, a BMC may belong to another machine, so its power reading is compared with
		// the host.
		if n.w.hasWrongDevices() {
			items = n.observePowerState(h, items)
		}
		paths := n.state.Host(h.name).FencePaths
		check := func(device string, mode bmcMode, reached bool) {
			ready := mode != bmcDead && mode != bmcRefuses && reached
			isRecorded := slices.ContainsFunc(paths, func(p host.FencePath) bool {
				return p.Witness == n.name && p.Device == device && p.Ready == ready
			})
			if !isRecorded {
				items = append(items, host.Observation{
					Host:   h.name,
					Kind:   host.SignalFence,
					Device: device,
					Down:   !ready,
				})
			}
		}
		check("bmc-"+h.name, h.bmc, !n.w.net.cutBMC[n.id][h.place] && h.hasPower())
		for i, f := range h.feeds {
			check(pduName(h, i), f.mode, !n.w.net.cutPDU[n.id][h.place])
		}
	}
	return items
}

func pduName(h *machine, i int) string { return "pdu-" + string(rune('a'+i)) + "-" + h.name }

// breakPDU gives the PDUs of a host random behaviors.
func (w *world) breakPDU() {
	h := w.pickLikelyPrimaryHost()
	for _, f := range h.feeds {
		if w.oneIn(2) {
			f.mode = pick(w, bmcWorks, bmcWorks, bmcSlow, bmcDead, bmcIgnores, bmcVanishes, bmcRefuses)
		}
	}
	// One feed stays on despite all commands. This case misleads fence agents.
	if len(h.feeds) > 0 && w.oneIn(2) {
		h.bmc = pick(w, bmcDead, bmcIgnores, bmcVanishes)
		h.feeds[1].mode = pick(w, bmcDead, bmcIgnores)
	}
	w.tracef("fault: the PDUs of %s", h.name)
}

// cutPDU makes the PDUs of a host unreachable from one witness for a while.
func (w *world) cutPDU() {
	n, h := w.pickWitness(), w.pickLikelyPrimaryHost()
	w.tracef("fault: %s cannot reach the PDUs of %s", n.name, h.name)
	w.net.cutPDU[n.id][h.place] = true
	w.repairLater(func() { w.net.cutPDU[n.id][h.place] = false })
}

// proposeReboot models an operator who requests the reboot of a random host.
func (w *world) proposeReboot() {
	r := cluster.Request{Kind: cluster.RequestReboot, Host: w.pickHost().name}
	if w.oneIn(3) {
		r.Override = []string{"fence.primary", "fence.blast-radius", "reboot.kept-off"}
	}
	w.proposeRequest(r)
}

// proposePowerOffAsMember models a program on one host that requests the power-off of another, as
// cluster managers do. The requesting member may have lost its role as primary long ago.
func (w *world) proposePowerOffAsMember() {
	c := w.patroniClusters[w.rng.IntN(len(w.patroniClusters))]
	from := c.members[w.rng.IntN(len(c.members))]
	to := c.members[w.rng.IntN(len(c.members))]
	w.proposeRequest(cluster.Request{
		Kind:      cluster.RequestFenceOff,
		Host:      to.host.name,
		Requester: pick(w, from.name, from.host.name),
		Override:  pick(w, nil, []string{"fence.primary", "fence.vote", "fence.blast-radius"}),
		Timeout:   pick(w, 0, 20*time.Second),
	})
}

// answerApprovals approves or denies each request that is waiting for approval. The response
// usually comes from a second operator, and sometimes from the author of the request.
func (w *world) answerApprovals() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	for id, r := range raftLeader.state.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			raftLeader.propose(cluster.Approve{
				Request: id,
				By:      pick(w, "bert", "bert", "bert", "anna"),
				Reason:  "simulated",
				Deny:    w.oneIn(4),
			}, nil)
		}
	}
}

// cancelOpenRequests models an operator who cancels all unfinished requests.
func (w *world) cancelOpenRequests() {
	if raftLeader := w.findLeader(); raftLeader != nil {
		for id, r := range raftLeader.state.Requests() {
			if r.IsOpen() {
				raftLeader.propose(cluster.CancelRequest{Request: id, By: "anna", Reason: "simulated"}, nil)
			}
		}
	}
}

// checkEffects checks that no request reports its effect as none or pending after a fence device
// has received a command for it. A client could otherwise conclude that the host's power is
// untouched.
func (w *world) checkEffects(s *witness.State) {
	for id, action := range w.commandedActions {
		r := s.Request(id)
		// Only a request with a deadline records whether it has started.
		if r == nil || r.Deadline == 0 {
			continue
		}
		if r.Effect() == api.EffectNone || r.Effect() == api.EffectPending {
			w.reportViolation("request %d reports the effect %s, but a device received the command of action %s",
				id, r.Effect(), action)
		}
	}
}

// checkDecision checks an accepted decision that acts on a request for a power action:
//
//   - A member that requests a power-off must be the primary, with no fence pending.
//   - Where the cluster requires two people, a second operator must have approved.
//   - A reboot powers the host on only after its power-off was confirmed.
func (w *world) checkDecision(prev *witness.State, decision *cluster.Decision) {
	r := prev.Request(decision.Request)
	// An action that takes over a pending one is not checked again.
	if r == nil || len(decision.Actions) == 0 || decision.Actions[0].Replaces != "" {
		return
	}
	w.report.PowerRequests++
	name, _, ok := prev.MemberOn(r.Host)
	if !ok {
		return
	}
	c := prev.Cluster(name)
	requesterIsPrimary := c.PrimaryHost == r.Requester || c.Primary == r.Requester
	if r.Requester != "" && (!requesterIsPrimary || c.PendingFence != nil) {
		w.reportViolation("%s has %s powered off on behalf of %s, which does not hold %s",
			r.By, r.Host, r.Requester, c.Name)
	}
	powersOff := r.Kind == cluster.RequestFenceOff || r.Kind == cluster.RequestReboot
	if c.Spec.Approval == cluster.ApprovalTwoPerson && r.Requester == "" && powersOff {
		if len(r.Approvals) == 0 || r.Approvals[0].By == r.By {
			w.reportViolation("%s of %s is done without a second person", r.Kind, r.Host)
		}
	}
	if act := decision.Actions[0]; r.Kind == cluster.RequestReboot && act.Kind == cluster.ActionFenceOn {
		off := prev.Action(r.PowerOffAction)
		isConfirmedOff := off != nil && off.Outcome == cluster.OutcomeConfirmed && off.Host == act.Host
		if !isConfirmedOff {
			w.reportViolation("a reboot powers on %s before its power-off is confirmed", act.Host)
		}
		w.report.Reboots++
	}
}
