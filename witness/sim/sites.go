package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// This file simulates site failures (Options.Sites). Each site has one witness and at most one
// database host with its BMC. Clients write to every host that runs as a primary, and the checks
// are about the commits that those hosts really acknowledge.

// siteSetup is the configuration and the commit history of a cluster that is spread over sites.
type siteSetup struct {
	syncMode       string // Patroni's synchronous_mode, which is "off", "on" or "quorum".
	watchdog       bool
	failsafe       bool
	assumesStopped bool // The cluster has "on_unconfirmed_fencing: lease-expiry".
	probed         bool // The witnesses can reach Patroni's REST API.

	rows       int   // The number of rows written so far. Each row has its number as its ID.
	acked      []int // The rows that a primary has acknowledged.
	promotions int
	lastAcker  int // The promotion number of the primary that acknowledged last.
}

func (s *siteSetup) isSynchronous() bool { return s.syncMode != "off" }

// patroniConfig returns the value of Patroni's /config key.
func (s *siteSetup) patroniConfig() []byte {
	return fmt.Appendf(nil, `{"ttl":%d,"loop_wait":%d,"retry_timeout":%d,"synchronous_mode":%q,"failsafe_mode":%t}`,
		ttl/time.Second, loopWait/time.Second, retryTimeout/time.Second, s.syncMode, s.failsafe)
}

// setUpSites creates one Patroni cluster with random settings and a member at each of two or three
// sites. It starts the clients, and returns the configuration.
func (w *world) setUpSites() witness.Config {
	setup := &siteSetup{
		syncMode: pick(w, "off", "off", "on", "quorum"),
		watchdog: w.oneIn(2),
		failsafe: w.oneIn(2),
		probed:   !w.oneIn(3),
	}
	setup.assumesStopped = !setup.isSynchronous() && !setup.watchdog && w.oneIn(2)
	c := &patroniCluster{
		name:              "c1",
		fastFailover:      pick(w, cluster.FastFailoverOn, cluster.FastFailoverOn, cluster.FastFailoverOff),
		protectsLeaderKey: true,
		sites:             setup,
	}
	spec := cluster.ClusterSpec{Name: c.name, Kind: patroni.Name, FastFailover: c.fastFailover, FenceLimit: 1000}
	if setup.assumesStopped {
		spec.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
	}
	var cfg witness.Config
	for i := range 2 + w.rng.IntN(2) {
		h := &machine{
			w:       w,
			name:    fmt.Sprint("c1h", i+1),
			place:   len(w.witnesses) + i,
			cluster: c,
			on:      true,
			bmc:     bmcWorks,
		}
		h.member = newMember(h, fmt.Sprint("c1m", i+1))
		c.members = append(c.members, h.member)
		w.hosts = append(w.hosts, h)
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.member.name, Host: h.name})
		cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + h.name, Driver: "simulated"})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h.name,
			Addresses: []string{fmt.Sprint("10.0.0.", i+1)},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc-" + h.name}},
		})
	}
	c.prefix = spec.Prefix()
	w.patroniClusters = append(w.patroniClusters, c)
	cfg.Clusters = append(cfg.Clusters, spec)
	w.schedule(time.Second, nil, func() { w.writeRows(c) })
	return cfg
}

// writeRows lets a client at each site commit one row on its local host, and repeats about once a
// second.
func (w *world) writeRows(c *patroniCluster) {
	w.schedule(w.randomDuration(300*time.Millisecond, 1200*time.Millisecond), nil, func() { w.writeRows(c) })
	for _, m := range c.members {
		if m.writing {
			m.commitRow()
		}
	}
}

// commitRow writes a row, streams it, and acknowledges it if enough standbys have received it,
// which means m.required of the members in m.waitsFor. It reports split-brain if a primary that was
// promoted later has already acknowledged a commit.
func (m *patroniMember) commitRow() {
	setup := m.cluster().sites
	setup.rows++
	m.wal = append(slices.Clip(m.wal), setup.rows)
	received := 0
	for _, standby := range m.streamingStandbys() {
		// With quorum commit, a slow standby does not delay the commit.
		if setup.syncMode == "quorum" && received >= m.required && m.w.oneIn(2) {
			continue
		}
		standby.wal = m.wal
		if slices.Contains(m.waitsFor, standby) {
			received++
		}
	}
	if received < m.required {
		return
	}
	if m.promotion < setup.lastAcker {
		m.w.reportViolation("split-brain: %s acknowledges a commit after its successor has", m.name)
	}
	setup.lastAcker = m.promotion
	setup.acked = append(setup.acked, setup.rows)
	m.w.report.Commits++
}

// canReach reports whether two database hosts are both on and connected.
func (m *patroniMember) canReach(other *patroniMember) bool {
	return m.host.on && other.host.on && m.w.net.isConnected(m.host.place, other.host.place)
}

// streamingStandbys returns the members that replicate from m and can reach it now.
func (m *patroniMember) streamingStandbys() []*patroniMember {
	isNotStreaming := func(other *patroniMember) bool { return other.source != m || !m.canReach(other) }
	return slices.DeleteFunc(slices.Clone(m.cluster().members), isNotStreaming)
}

// couldAcknowledge reports whether a member could acknowledge a commit if the network were
// repaired. It must accept writes, and enough of the standbys that it waits for must still have it
// as their replication source.
func (m *patroniMember) couldAcknowledge() bool {
	attached := 0
	for _, standby := range m.waitsFor {
		if standby.source == m {
			attached++
		}
	}
	return m.writing && attached >= m.required
}

// checkPromotion runs when a member starts to accept writes. No other member may still be able to
// acknowledge a commit (split-brain). In synchronous mode, the new primary must also have every
// acknowledged row (data loss).
func (w *world) checkPromotion(promoted *patroniMember) {
	c := promoted.cluster()
	for _, other := range c.members {
		if other != promoted && other.couldAcknowledge() {
			w.reportViolation("split-brain: %s is promoted while %s can still acknowledge commits",
				promoted.name, other.name)
		}
	}
	if !c.sites.isSynchronous() {
		return
	}
	for _, row := range c.sites.acked {
		if _, found := slices.BinarySearch(promoted.wal, row); !found {
			w.reportViolation("data loss: %s is promoted without row %d, which was acknowledged", promoted.name, row)
			return
		}
	}
}

// countEvidence counts a promotion, which increases the epoch. If the evidence that the former
// primary had stopped was not a power-off, it also counts the kind of that evidence.
func (w *world) countEvidence(old, next *cluster.Cluster) {
	if next.Epoch == old.Epoch {
		return
	}
	w.report.Promotions++
	if next.LastRelease == nil || next.LastRelease.Member == next.Primary {
		return
	}
	switch next.LastRelease.Evidence {
	case host.EvidenceSyncReplication:
		w.report.BySync++
		if former := old.FormerPrimaryAwaitingSuccessor(); former != nil && former.Succession.Quorum > 0 {
			w.report.ByQuorum++
		}
	case host.EvidenceSelfFenced:
		w.report.ByWatchdog++
	case host.EvidenceAssumed:
		w.report.Assumed++
	}
}

// siteFaults lists the faults of Options.Sites. An entry that is listed twice is twice as likely.
var siteFaults = []func(*world){
	(*world).cutSite, (*world).cutSite, (*world).cutSiteAndHang, (*world).cutSiteAndHang, (*world).loseSite,
	(*world).loseWitnessesThenSite, (*world).loseWitnessesThenSite, (*world).cutHosts, (*world).restartStandby,
	(*world).isolateHost, (*world).hangUnlessAssumed, (*world).breakBMC, (*world).pressPowerButton,
	(*world).pressPowerButton,
	(*world).crashWitness, (*world).pauseWitness, (*world).degradeNetwork, (*world).repairNetwork, (*world).revokeLease,
}

// witnessOf returns the witness at the site of a host.
func (w *world) witnessOf(h *machine) *witnessNode { return w.witnesses[h.place-len(w.witnesses)] }

// setSiteCut cuts or reconnects the WAN of the site of a host.
func (w *world) setSiteCut(h *machine, cut bool) {
	local := w.witnessOf(h)
	for place := range len(w.witnesses) + len(w.hosts) {
		if place == h.place || place == local.place() {
			continue
		}
		for _, inside := range []int{h.place, local.place()} {
			w.net.cut[inside][place] = cut
			w.net.cut[place][inside] = cut
		}
	}
	for _, n := range w.witnesses {
		w.net.cutBMC[n.id][h.place] = cut && n != local
	}
	w.notifyTopologyChange()
}

// cutSiteOf cuts the site of a host off from the other sites for a while.
func (w *world) cutSiteOf(h *machine) {
	w.tracef("fault: the site of %s is cut off", h.name)
	w.setSiteCut(h, true)
	w.schedule(w.randomDuration(2*time.Second, 70*time.Second), nil, func() { w.setSiteCut(h, false) })
}

func (w *world) cutSite() { w.cutSiteOf(w.pickLikelyPrimaryHost()) }

func (w *world) cutSiteAndHang() {
	h := w.pickLikelyPrimaryHost()
	w.cutSiteOf(h)
	w.hangPatroni(h.member)
}

// loseSite cuts a site off, usually the primary's, and powers its database host off.
func (w *world) loseSite() {
	h := w.pickLikelyPrimaryHost()
	w.cutSiteOf(h)
	h.powerOff("its site is lost")
}

// loseWitnessesThenSite keeps a primary running by failsafe_mode for a while before its site is cut
// off. A standby may restart just after that and forget the last failsafe call.
func (w *world) loseWitnessesThenSite() {
	h := w.pickLikelyPrimaryHost()
	w.tracef("fault: %s and its BMC are cut off from the witnesses", h.name)
	w.setLinksCut(h.place, 0, len(w.witnesses), true)
	for _, n := range w.witnesses {
		w.net.cutBMC[n.id][h.place] = true
	}
	w.schedule(w.randomDuration(5*time.Second, 40*time.Second), nil, func() {
		if w.faultsDisabled {
			return
		}
		w.cutSiteOf(h)
		w.hangPatroni(h.member)
		if w.oneIn(2) {
			w.restartStandby()
		}
	})
}

// cutHosts interrupts replication between two hosts that both still reach the witnesses.
func (w *world) cutHosts() {
	a := w.pickLikelyPrimaryHost().place
	b := w.pickHost().place
	w.tracef("fault: the hosts at %d and %d are cut off from each other", a, b)
	w.net.cut[a][b] = a != b
	w.repairLater(func() { w.net.cut[a][b] = false })
}

// restartStandby restarts Patroni on a standby while its PostgreSQL keeps running.
func (w *world) restartStandby() {
	m := w.pickHost().member
	if m.down || m.watchdogArmed || m.writing {
		return
	}
	w.tracef("fault: Patroni of %s restarts", m.name)
	lease := m.lease
	m.kill()
	m.start()
	// A new Patroni process gets a new lease, which shows the restart. The injected bug hides that.
	if w.opt.Bugs.HideRestarts {
		m.lease = lease
	}
}

func (w *world) hangUnlessAssumed() { w.hangPatroni(w.pickLikelyPrimaryHost().member) }

// hangPatroni stops Patroni, but not PostgreSQL, for a while. A cluster that fails over on lease
// expiry alone assumes that this does not happen.
func (w *world) hangPatroni(m *patroniMember) {
	if !m.isRunning() || m.cluster().sites.assumesStopped && !w.opt.Bugs.FalseAssumption {
		return
	}
	duration := pick(w, 8*time.Second, 25*time.Second, 90*time.Second)
	w.tracef("fault: Patroni of %s hangs for %s", m.name, duration)
	m.paused = true
	incarnation := m.incarnation
	w.schedule(duration, nil, func() {
		if m.incarnation == incarnation {
			w.resume(&m.actor)
		}
	})
}

// probeFailovers periodically reports what probe.FailoverProber would find from this witness during
// a failover: a former primary that still accepts writes, a standby that has accepted a failsafe
// call, or a standby that has stopped replicating.
func (n *witnessNode) probeFailovers() {
	n.w.schedule(cluster.ProbeRefreshInterval, &n.actor, n.probeFailovers)
	db := n.w.patroniClusters[0]
	c := n.state.Cluster(db.name)
	if c == nil || !c.LacksLivePrimary() && len(c.FormerPrimaries) == 0 {
		return
	}
	for _, m := range db.members {
		if !m.host.on || !n.w.net.isConnected(n.place(), m.host.place) {
			continue
		}
		result := cluster.MemberProbe{
			Witness:  n.name,
			Cluster:  db.name,
			Epoch:    c.Epoch,
			Member:   m.name,
			Position: int64(len(m.wal)),
		}
		detached := m.source == nil || n.w.opt.Bugs.ReportDetachEarly
		switch {
		case c.FormerPrimaryOn(m.host.name) != nil && m.writing:
			result.Finding = cluster.ProbeWritable
		case !db.sites.probed || !m.isRunning() || m.writing:
			continue
		case m.hasRecentFailsafeCall():
			result.Finding = cluster.ProbeFailsafe
		case c.FormerPrimaryAwaitingSuccessor() != nil && detached:
			result.Finding = cluster.ProbeDetached
		default:
			continue
		}
		n.forwardToLeader(result)
	}
}

// shouldDefer reports whether the action's DeferIf condition is met, in which case this witness
// does not power the host off now. After a site failure, a host and its fence device come back
// together, and a retry must not power off a healthy host before it can report.
func (n *witnessNode) shouldDefer(a *cluster.Action, h *machine) bool {
	deviceAnswers := h.bmc != bmcDead && h.hasPower() && !n.w.net.cutBMC[n.id][h.place]
	switch a.DeferIf {
	case cluster.DeferIfDeviceAnswers:
		return deviceAnswers
	case cluster.DeferIfHostAnswers:
		return deviceAnswers && n.isHostReachable(h)
	}
	return false
}
