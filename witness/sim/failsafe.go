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

// This file carries the failsafe messages of the agents, and sets up Options.Failsafe: one lease
// cluster with a host and a witness at each site, in which primaries lose the witnesses and are
// replaced on every kind of evidence that rests on time.

const failsafePort = 7402

var failsafeSecret = []byte("the data key of the simulated witnesses")

// clock is the CLOCK_BOOTTIME of a machine. The zero value shows the simulated time.
type clock struct {
	drift  int64 // in thousandths
	offset time.Duration
}

// now returns what the clock of the agent's machine shows.
func (a *agent) now() time.Duration {
	c := a.host.clock
	return a.w.now + a.w.now/1000*time.Duration(c.drift) + c.offset
}

// until returns the simulated time after which the agent's clock has reached an instant.
func (a *agent) until(at time.Duration) time.Duration {
	drift := time.Duration(a.host.clock.drift)
	if drift == 0 {
		return at - a.now()
	}
	return (at-a.now())*1000/(1000+drift) + time.Microsecond
}

// resetClock gives a machine that boots a clock that is unrelated to its last one.
func (h *machine) resetClock() {
	if h.w.opt.Failsafe {
		h.clock = clock{drift: pick[int64](h.w, -24, 0, 24), offset: h.w.between(0, time.Hour)}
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

// sendRequests delivers failsafe requests to the agents at their addresses, and the replies back.
func (a *agent) sendRequests(requests []core.FailsafeRequest) {
	w := a.w
	for _, request := range requests {
		for _, standby := range a.service.agents {
			if standby.down || !slices.Contains(request.Addresses, standby.host.address) {
				continue
			}
			w.send(a.host.place, standby.host.place, &standby.actor, func() { standby.receive(request.FailsafeMessage, a) })
		}
	}
	if a.core.InFailsafeMode() && !a.inFailsafe {
		w.trace("%s is in failsafe mode", a)
		w.report.Failsafes++
	}
	a.inFailsafe = a.core.InFailsafeMode()
}

func (a *agent) receive(m core.FailsafeMessage, from *agent) {
	w := a.w
	if reply := a.core.HandleFailsafeMessage(a.now(), m, a.savePromises); reply != nil {
		w.after(a.service.replyDelay, nil, func() {
			w.send(a.host.place, from.host.place, &from.actor, func() { from.receive(*reply, a) })
		})
	}
	a.turn()
}

// declareFailsafe creates three hosts, of which two or three are members at first.
func (w *world) declareFailsafe() witness.Config {
	s := &service{name: "shop", guard: pick(w, api.SelfFencingSoftware, api.SelfFencingWatchdog), failsafe: true}
	w.services = append(w.services, s)
	spec := cluster.ClusterSpec{Name: s.name, Kind: lease.Name, FenceLimit: 1000}
	spec.TTL = entry.Duration(pick(w, 6*time.Second, 10*time.Second, 20*time.Second))
	spec.Fencing = pick(w, "", "", cluster.FencingSelf, cluster.FencingNone)
	switch {
	case spec.Fencing == cluster.FencingNone:
	case s.guard == api.SelfFencingWatchdog:
		s.guardMayHang = true
	case spec.Fencing == "" && w.chance(2):
		s.wrongDevices = true
	case w.chance(2):
		spec.SelfFencing = string(api.SelfFencingSoftware)
	default:
		spec.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
	}
	if spec.Fencing == "" {
		spec.FastFailover = pick(w, cluster.FastFailoverOn, cluster.FastFailoverOff)
	}
	var cfg witness.Config
	for i := range 3 {
		h := w.newMachine(fmt.Sprint("h", i+1), len(w.nodes)+i)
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

// miswireDevices connects the fence devices to running machines outside the cluster. Only the time
// that the witnesses wait for an untested device prevents two primaries.
func (w *world) miswireDevices() {
	if w.opt.Failsafe && w.services[0].wrongDevices {
		for _, h := range w.hosts {
			h.socket = &socket{on: true}
		}
	}
}

var failsafeFaults = []func(*world){
	(*world).stopWitnesses, (*world).stopWitnesses, (*world).cutOffMembers, (*world).cutOffMembers, (*world).cutOffMembers,
	(*world).cutOffPrimary, (*world).cutSite, (*world).loseSite, (*world).cutHosts, (*world).hangPrimary,
	(*world).disturbStandby, (*world).crashAgent, (*world).restartAgent, (*world).changeMembers, (*world).fillDisk,
	(*world).pressButton, (*world).pressButton, (*world).crashNode, (*world).pauseNode,
	(*world).badNetwork, (*world).mendNetwork, (*world).mendNetwork,
}

// unlessCalm runs a later step of a fault, unless everything has been repaired by then.
func (w *world) unlessCalm(after time.Duration, step func()) {
	w.after(after, nil, func() {
		if !w.calm {
			step()
			w.topology()
		}
	})
}

// stopWitnesses stops all witnesses and starts them one by one. A site may fail in between.
func (w *world) stopWitnesses() {
	w.trace("fault: all witnesses stop")
	outage := w.between(5*time.Second, 60*time.Second)
	for _, n := range w.nodes {
		if !n.down {
			n.crash()
			w.after(outage+w.between(0, 10*time.Second), nil, func() { w.bringUp(n) })
		}
	}
	w.unlessCalm(w.between(outage/2, outage+10*time.Second), pick(w, w.disturbStandby, w.cutSite, w.cutOffPrimary))
}

// setCutOff cuts a host and its BMC off from the witnesses, or reconnects them.
func (w *world) setCutOff(h *machine, cut bool) {
	w.cutAll(h.place, 0, len(w.nodes), cut)
	for _, n := range w.nodes {
		w.net.cutBMC[n.id][h.place] = cut
	}
}

func (w *world) cutOffPrimary() {
	h := w.hostOfWriter()
	w.trace("fault: %s is cut off from the witnesses", h.name)
	w.setCutOff(h, true)
	if s := w.services[0]; w.chance(2) {
		// The replies become slow just before the lease expires.
		ttl := lease.TTL(w.prev.Cluster(s.name).Spec)
		w.unlessCalm(w.between(ttl/2, ttl*3/4), func() { s.replyDelay = w.between(ttl/2, ttl*3/4) })
		w.after(3*ttl, nil, func() { s.replyDelay = 0 })
	}
	if w.services[0].wrongDevices || w.chance(2) {
		for _, n := range w.nodes {
			w.net.cutBMC[n.id][h.place] = false
		}
	}
	w.after(w.between(5*time.Second, 70*time.Second), nil, func() { w.setCutOff(h, false) })
}

// cutOffMembers lets the lease expire while the primary runs on promises. The standbys then return
// one by one, usually before the primary. That is the moment at which the witnesses know least.
func (w *world) cutOffMembers() {
	primary := w.hostOfWriter()
	w.trace("fault: all members are cut off from the witnesses")
	outage := w.between(10*time.Second, 50*time.Second)
	for _, h := range w.hosts {
		w.setCutOff(h, true)
		back := outage + pick(w, 0, 0, w.between(0, 30*time.Second))
		if h == primary && !w.chance(3) {
			back += 40 * time.Second
		}
		w.after(back, nil, func() { w.setCutOff(h, false) })
	}
	for _, step := range []func(){w.disturbStandby, w.hangPrimary, w.changeMembers} {
		if w.chance(3) {
			w.unlessCalm(outage-w.between(0, 2*time.Second), step)
		}
	}
	if s := w.services[0]; w.chance(3) {
		w.unlessCalm(outage-8*time.Second, func() { s.replyDelay = w.between(0, 12*time.Second) })
		w.after(outage+10*time.Second, nil, func() { s.replyDelay = 0 })
	}
}

// hangPrimary hangs the guard too, unless the cluster assumes that this cannot happen.
func (w *world) hangPrimary() {
	a := w.someAgent()
	a.hang(pick(w, 3*time.Second, 25*time.Second, 60*time.Second), a.service.guardMayHang)
}

// disturbStandby restarts the agent of a standby at once, or reboots its host.
func (w *world) disturbStandby() {
	a := pick(w, w.services[0].agents...)
	if a.acceptsWrites() || !a.runs() {
		return
	}
	if w.chance(2) {
		a.host.powerOff("reboot")
		a.host.powerOn("reboot")
		return
	}
	w.trace("fault: %s crashes and restarts", a)
	a.stop()
	w.after(w.between(100*time.Millisecond, time.Second), nil, a.start)
}

func (w *world) fillDisk() {
	a := pick(w, w.services[0].agents...)
	w.trace("fault: the disk of %s is full", a)
	a.diskFull = true
	w.mendLater(func() { a.diskFull = false })
}

// changeMembers adds the third host to the cluster, or removes a standby.
func (w *world) changeMembers() {
	l := w.leader()
	if l == nil {
		return
	}
	cfg := *l.st.Config
	cfg.Clusters = slices.Clone(cfg.Clusters)
	spec := &cfg.Clusters[0]
	primary := l.st.Cluster(spec.Name).Primary
	left := pick(w, w.hosts...).name
	if left == primary || primary == "" {
		return
	}
	spec.Members = nil
	for _, h := range w.hosts {
		if h.name != left || w.chance(2) {
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.name, Host: h.name})
		}
	}
	w.trace("anna sets the members of %s to %v", spec.Name, spec.Members)
	l.propose(witness.Configure{Config: cfg, By: "anna", ConfirmedLosses: []string{spec.Name}}, nil)
}

// checkFailsafe checks that a primary which is released without its own word has really stopped.
func (w *world) checkFailsafe(prev, next *witness.State) {
	s := w.services[0]
	old, c := prev.Cluster(s.name), next.Cluster(s.name)
	if old == nil || old.Primary == "" {
		return
	}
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
		w.violation("%s is released from %s as %s while it accepts writes", old.Primary, s.name, c.LastRelease.Evidence)
	}
}
