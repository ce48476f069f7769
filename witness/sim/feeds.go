package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// feed is an outlet that powers a host. A host has two, each on a PDU of its
// own, or it hangs on power that nobody switches.
type feed struct {
	on   bool
	mode bmcMode // the PDU behaves as a BMC does
}

// fed says whether any power gets to a host.
func (h *machine) fed() bool {
	return len(h.feeds) == 0 || slices.ContainsFunc(h.feeds, func(f *feed) bool { return f.on })
}

// plugIn is a person at the machine who sees to it that it has power.
func (h *machine) plugIn() {
	for _, f := range h.feeds {
		f.on = true
	}
}

// turnFeed switches one outlet. The machine stops with the last one.
func (h *machine) turnFeed(i int, on bool) {
	f := h.feeds[i]
	if f.on == on {
		return
	}
	f.on = on
	h.w.trace("feed %d of %s is on: %v", i+1, h.name, on)
	if !h.fed() {
		h.powerOff("PDU")
		h.hurry()
	}
}

// order gives an outlet a command, and says whether its state can be read
// afterwards.
func (h *machine) order(n *node, i int, on bool) (readable bool) {
	w, f := h.w, h.feeds[i]
	mode := f.mode
	if w.net.cutPDU[n.id][h.place] {
		mode = bmcDead
	}
	turn := func(d time.Duration) { w.after(d, nil, func() { h.turnFeed(i, on) }) }
	switch mode {
	case bmcWorks:
		turn(w.between(200*time.Millisecond, 2*time.Second))
	case bmcSlow:
		turn(w.between(5*time.Second, 25*time.Second))
	case bmcVanishes:
		if w.chance(2) {
			turn(time.Second)
		}
		return false
	case bmcDead, bmcRefuses:
		return false
	}
	return true
}

// powerFeeds is the second level: both outlets at the same time. Only both of
// them, read off, are a proof.
func (h *machine) powerFeeds(n *node, report func(cluster.ActionResult)) {
	w := h.w
	readable := make([]bool, len(h.feeds))
	for i := range h.feeds {
		readable[i] = h.order(n, i, false)
	}
	w.after(3*time.Second, &n.actor, func() {
		all, any := true, false
		for i, f := range h.feeds {
			off := readable[i] && !f.on
			all, any = all && off, any || off
		}
		if all || any && w.opt.Bugs.TrustSingleFeed {
			report(cluster.ActionResult{Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceFeedsOff, Reason: "both outlets read back"})
			return
		}
		report(cluster.ActionResult{Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: "an outlet is not proven off"})
	})
}

// fence is an action on a host: a power-off goes to the next level when one
// proves nothing, a power-on begins with the outlets.
func (h *machine) fence(n *node, on bool, report func(cluster.ActionResult)) {
	if len(h.feeds) == 0 {
		h.power(n, on, report)
		return
	}
	if on {
		for i := range h.feeds {
			h.order(n, i, true)
		}
		h.w.after(3*time.Second, &n.actor, func() { h.power(n, true, report) })
		return
	}
	if n.st.LevelHasWrongDevice(h.name, 1) {
		h.powerFeeds(n, report)
		return
	}
	h.power(n, false, func(f cluster.ActionResult) {
		if f.Outcome == cluster.OutcomeConfirmed {
			report(f)
			return
		}
		h.powerFeeds(n, report)
	})
}

// checkPaths is what a witness finds out about the devices of the hosts; it
// reports what is new.
func (n *node) checkPaths(items []host.Observation) []host.Observation {
	for _, h := range n.w.hosts {
		if n.w.hasWrongDevices() {
			items = n.comparePower(h, items)
		}
		paths := n.st.Host(h.name).FencePaths
		check := func(device string, mode bmcMode, reached bool) {
			ready := mode != bmcDead && mode != bmcRefuses && reached
			if !slices.ContainsFunc(paths, func(p host.FencePath) bool { return p.Witness == n.name && p.Device == device && p.Ready == ready }) {
				items = append(items, host.Observation{Host: h.name, Kind: host.SignalFence, Device: device, Down: !ready})
			}
		}
		check("bmc-"+h.name, h.bmc, !n.w.net.cutBMC[n.id][h.place] && h.fed())
		for i, f := range h.feeds {
			check(pduName(h, i), f.mode, !n.w.net.cutPDU[n.id][h.place])
		}
	}
	return items
}

func pduName(h *machine, i int) string { return "pdu-" + string(rune('a'+i)) + "-" + h.name }

func (w *world) breakPDU() {
	h := w.hostOfWriter()
	for _, f := range h.feeds {
		if w.chance(2) {
			f.mode = pick(w, bmcWorks, bmcWorks, bmcSlow, bmcDead, bmcIgnores, bmcVanishes, bmcRefuses)
		}
	}
	if len(h.feeds) > 0 && w.chance(2) { // one feed stays on whatever is done: the case that fools agents
		h.bmc = pick(w, bmcDead, bmcIgnores, bmcVanishes)
		h.feeds[1].mode = pick(w, bmcDead, bmcIgnores)
	}
	w.trace("fault: the PDUs of %s", h.name)
}

func (w *world) cutPDU() {
	n, h := w.someNode(), w.hostOfWriter()
	w.trace("fault: %s cannot reach the PDUs of %s", n.name, h.name)
	w.net.cutPDU[n.id][h.place] = true
	w.mendLater(func() { w.net.cutPDU[n.id][h.place] = false })
}

// askReboot is a person who wants a machine off and on.
func (w *world) askReboot() {
	r := cluster.Request{Kind: cluster.RequestReboot, Host: w.someHost().name}
	if w.chance(3) {
		r.Override = []string{"fence.primary", "fence.blast-radius", "reboot.kept-off"}
	}
	w.ask(r)
}

// askAsMember is a program on a host that wants another one off, as cluster
// managers do; it may have lost the vote long ago.
func (w *world) askAsMember() {
	c := w.clusters[w.rng.IntN(len(w.clusters))]
	from, to := c.members[w.rng.IntN(len(c.members))], c.members[w.rng.IntN(len(c.members))]
	w.ask(cluster.Request{
		Kind: cluster.RequestFenceOff, Host: to.host.name, Requester: pick(w, from.name, from.host.name),
		Override: pick(w, nil, []string{"fence.primary", "fence.vote", "fence.blast-radius"}), Timeout: pick(w, 0, 20*time.Second),
	})
}

// approve is a second person who answers what waits, or the first one again.
func (w *world) approve() {
	l := w.leader()
	if l == nil {
		return
	}
	for id, r := range l.st.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			l.propose(cluster.Approve{Request: id, By: pick(w, "bert", "bert", "bert", "anna"), Reason: "simulated", Deny: w.chance(4)}, nil)
		}
	}
}

// cancel is somebody who takes back all orders that are not over.
func (w *world) cancel() {
	if l := w.leader(); l != nil {
		for id, r := range l.st.Requests() {
			if r.IsOpen() {
				l.propose(cluster.CancelRequest{Request: id, By: "anna", Reason: "simulated"}, nil)
			}
		}
	}
}

// checkEffects compares what orders say of themselves with what the devices were told.
func (w *world) checkEffects(s *witness.State) {
	for id, action := range w.told {
		if r := s.Request(id); r != nil && r.Deadline != 0 && (r.Effect() == api.EffectNone || r.Effect() == api.EffectPending) {
			w.violation("request %d says that its effect is %s, and a device was told by action %s", id, r.Effect(), action)
		}
	}
}

// checkPlan compares a plan that was taken with who may ask for what.
func (w *world) checkPlan(prev *witness.State, p *cluster.Decision) {
	r := prev.Request(p.Request)
	if r == nil || len(p.Actions) == 0 || p.Actions[0].Replaces != "" {
		return
	}
	w.report.PowerRequests++
	name, _, ok := prev.MemberOn(r.Host)
	if !ok {
		return
	}
	c := prev.Cluster(name)
	if r.Requester != "" && (c.PrimaryHost != r.Requester && c.Primary != r.Requester || c.PendingFence != nil) {
		w.violation("%s has %s powered off on behalf of %s, which does not hold %s", r.By, r.Host, r.Requester, c.Name)
	}
	if c.Spec.Approval == cluster.ApprovalTwoPerson && r.Requester == "" && (r.Kind == cluster.RequestFenceOff || r.Kind == cluster.RequestReboot) {
		if len(r.Approvals) == 0 || r.Approvals[0].By == r.By {
			w.violation("%s of %s is done without a second person", r.Kind, r.Host)
		}
	}
	if act := p.Actions[0]; r.Kind == cluster.RequestReboot && act.Kind == cluster.ActionFenceOn {
		if off := prev.Action(r.PowerOffAction); off == nil || off.Outcome != cluster.OutcomeConfirmed || off.Host != act.Host {
			w.violation("a reboot of %s switches it on before its off is proven", act.Host)
		}
		w.report.Reboots++
	}
}
