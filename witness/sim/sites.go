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
	syncMode string // Patroni's synchronous_mode: "off", "on" or "quorum"
	watchdog bool
	failsafe bool
	assumed  bool // on_unconfirmed_fencing: lease-expiry
	probed   bool // the witnesses can reach Patroni's REST API

	rows       int   // rows written so far; each has its number as its ID
	acked      []int // rows that a primary has acknowledged
	promotions int
	lastAcker  int // the promotion of the primary that acknowledged last
}

func (s *siteSetup) synchronous() bool { return s.syncMode != "off" }

// config returns the value of Patroni's /config key.
func (s *siteSetup) config() []byte {
	return fmt.Appendf(nil, `{"ttl":%d,"loop_wait":%d,"retry_timeout":%d,"synchronous_mode":%q,"failsafe_mode":%t}`,
		ttl/time.Second, loopWait/time.Second, retryTimeout/time.Second, s.syncMode, s.failsafe)
}

// declareSites creates one cluster with a member at each of two or three sites.
func (w *world) declareSites() witness.Config {
	setup := &siteSetup{
		syncMode: pick(w, "off", "off", "on", "quorum"),
		watchdog: w.chance(2),
		failsafe: w.chance(2),
		probed:   !w.chance(3),
	}
	setup.assumed = !setup.synchronous() && !setup.watchdog && w.chance(2)
	c := &database{name: "c1", fast: pick(w, cluster.FastFailoverOn, cluster.FastFailoverOn, cluster.FastFailoverOff), guarded: true, sites: setup}
	spec := cluster.ClusterSpec{Name: c.name, Kind: patroni.Name, FastFailover: c.fast, FenceLimit: 1000}
	if setup.assumed {
		spec.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
	}
	var cfg witness.Config
	for i := range 2 + w.rng.IntN(2) {
		h := &machine{w: w, name: fmt.Sprint("c1h", i+1), place: len(w.nodes) + i, cluster: c, on: true, bmc: bmcWorks}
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
	w.clusters = append(w.clusters, c)
	cfg.Clusters = append(cfg.Clusters, spec)
	w.after(time.Second, nil, func() { w.writeRows(c) })
	return cfg
}

// writeRows lets a client at each site commit one row on its local host.
func (w *world) writeRows(c *database) {
	w.after(w.between(300*time.Millisecond, 1200*time.Millisecond), nil, func() { w.writeRows(c) })
	for _, m := range c.members {
		if m.writing {
			m.commitRow()
		}
	}
}

// commitRow writes a row, streams it, and acknowledges it if enough standbys have received it.
func (m *member) commitRow() {
	setup := m.cluster().sites
	setup.rows++
	m.wal = append(slices.Clip(m.wal), setup.rows)
	received := 0
	for _, standby := range m.streamingStandbys() {
		// With quorum commit, a slow standby does not delay the commit.
		if setup.syncMode == "quorum" && received >= m.required && m.w.chance(2) {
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
		m.w.violation("split-brain: %s acknowledges a commit after its successor has", m.name)
	}
	setup.lastAcker = m.promotion
	setup.acked = append(setup.acked, setup.rows)
	m.w.report.Commits++
}

// reaches reports whether two database hosts are both on and connected.
func (m *member) reaches(other *member) bool {
	return m.host.on && other.host.on && m.w.net.both(m.host.place, other.host.place)
}

func (m *member) streamingStandbys() []*member {
	return slices.DeleteFunc(slices.Clone(m.cluster().members), func(o *member) bool { return o.source != m || !m.reaches(o) })
}

// couldAcknowledge reports whether a host could acknowledge a commit if the network were repaired.
func (m *member) couldAcknowledge() bool {
	attached := 0
	for _, standby := range m.waitsFor {
		if standby.source == m {
			attached++
		}
	}
	return m.writing && attached >= m.required
}

// checkPromotion checks the moment at which a member starts to accept writes.
func (w *world) checkPromotion(promoted *member) {
	c := promoted.cluster()
	for _, other := range c.members {
		if other != promoted && other.couldAcknowledge() {
			w.violation("split-brain: %s is promoted while %s can still acknowledge commits", promoted.name, other.name)
		}
	}
	if !c.sites.synchronous() {
		return
	}
	for _, row := range c.sites.acked {
		if _, found := slices.BinarySearch(promoted.wal, row); !found {
			w.violation("data loss: %s is promoted without row %d, which was acknowledged", promoted.name, row)
			return
		}
	}
}

// countEvidence counts the promotions that rested on evidence other than a power-off.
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

var siteFaults = []func(*world){
	(*world).cutSite, (*world).cutSite, (*world).cutSiteAndHang, (*world).cutSiteAndHang, (*world).loseSite,
	(*world).loseWitnessesThenSite, (*world).loseWitnessesThenSite, (*world).cutHosts, (*world).restartStandby,
	(*world).isolateHost, (*world).hangUnlessAssumed, (*world).breakBMC, (*world).pressButton, (*world).pressButton,
	(*world).crashNode, (*world).pauseNode, (*world).badNetwork, (*world).mendNetwork, (*world).revokeLease,
}

// witnessOf returns the witness at the site of a host.
func (w *world) witnessOf(h *machine) *node { return w.nodes[h.place-len(w.nodes)] }

// setSiteCut cuts or reconnects the WAN of the site of a host.
func (w *world) setSiteCut(h *machine, cut bool) {
	local := w.witnessOf(h)
	for place := range len(w.nodes) + len(w.hosts) {
		if place == h.place || place == local.place() {
			continue
		}
		for _, inside := range []int{h.place, local.place()} {
			w.net.cut[inside][place] = cut
			w.net.cut[place][inside] = cut
		}
	}
	for _, n := range w.nodes {
		w.net.cutBMC[n.id][h.place] = cut && n != local
	}
	w.topology()
}

func (w *world) cutSiteOf(h *machine) {
	w.trace("fault: the site of %s is cut off", h.name)
	w.setSiteCut(h, true)
	w.after(w.between(2*time.Second, 70*time.Second), nil, func() { w.setSiteCut(h, false) })
}

func (w *world) cutSite() { w.cutSiteOf(w.hostOfWriter()) }

func (w *world) cutSiteAndHang() {
	h := w.hostOfWriter()
	w.cutSiteOf(h)
	w.hangPatroni(h.member)
}

func (w *world) loseSite() {
	h := w.hostOfWriter()
	w.cutSiteOf(h)
	h.powerOff("its site is lost")
}

// loseWitnessesThenSite keeps a primary running by failsafe_mode for a while before its site is cut
// off. A standby may restart just after that and forget the last failsafe call.
func (w *world) loseWitnessesThenSite() {
	h := w.hostOfWriter()
	w.trace("fault: %s and its BMC are cut off from the witnesses", h.name)
	w.cutAll(h.place, 0, len(w.nodes), true)
	for _, n := range w.nodes {
		w.net.cutBMC[n.id][h.place] = true
	}
	w.after(w.between(5*time.Second, 40*time.Second), nil, func() {
		if w.calm {
			return
		}
		w.cutSiteOf(h)
		w.hangPatroni(h.member)
		if w.chance(2) {
			w.restartStandby()
		}
	})
}

// cutHosts interrupts replication between two hosts that both still reach the witnesses.
func (w *world) cutHosts() {
	a, b := w.hostOfWriter().place, w.someHost().place
	w.trace("fault: the hosts at %d and %d are cut off from each other", a, b)
	w.net.cut[a][b] = a != b
	w.mendLater(func() { w.net.cut[a][b] = false })
}

// restartStandby restarts Patroni on a standby while its PostgreSQL keeps running.
func (w *world) restartStandby() {
	m := w.someHost().member
	if m.down || m.armed || m.writing {
		return
	}
	w.trace("fault: Patroni of %s restarts", m.name)
	lease := m.lease
	m.kill()
	m.start()
	if w.opt.Bugs.HideRestarts {
		m.lease = lease
	}
}

func (w *world) hangUnlessAssumed() { w.hangPatroni(w.hostOfWriter().member) }

// hangPatroni stops Patroni, but not PostgreSQL, for a while. A cluster that fails over on lease
// expiry alone assumes that this does not happen.
func (w *world) hangPatroni(m *member) {
	if !m.runs() || m.cluster().sites.assumed && !w.opt.Bugs.FalseAssumption {
		return
	}
	duration := pick(w, 8*time.Second, 25*time.Second, 90*time.Second)
	w.trace("fault: Patroni of %s hangs for %s", m.name, duration)
	m.paused = true
	life := m.life
	w.after(duration, nil, func() {
		if m.life == life {
			w.resume(&m.actor)
		}
	})
}

// probeFailovers reports what probe.FailoverProber would find out from this witness.
func (n *node) probeFailovers() {
	n.w.after(cluster.ProbeRefreshInterval, &n.actor, n.probeFailovers)
	db := n.w.clusters[0]
	c := n.st.Cluster(db.name)
	if c == nil || !c.LacksLivePrimary() && len(c.FormerPrimaries) == 0 {
		return
	}
	for _, m := range db.members {
		if !m.host.on || !n.w.net.both(n.place(), m.host.place) {
			continue
		}
		result := cluster.MemberProbe{Witness: n.name, Cluster: db.name, Epoch: c.Epoch, Member: m.name, Position: int64(len(m.wal))}
		detached := m.source == nil || n.w.opt.Bugs.ReportDetachEarly
		switch {
		case c.FormerPrimaryOn(m.host.name) != nil && m.writing:
			result.Finding = cluster.ProbeWritable
		case !db.sites.probed || !m.runs() || m.writing:
			continue
		case m.heardFailsafe():
			result.Finding = cluster.ProbeFailsafe
		case c.FormerPrimaryAwaitingSuccessor() != nil && detached:
			result.Finding = cluster.ProbeDetached
		default:
			continue
		}
		n.forward(result)
	}
}

// defers reports whether the executor of a power-off finds the action's DeferIf condition met.
func (n *node) defers(a *cluster.Action, h *machine) bool {
	deviceAnswers := h.bmc != bmcDead && h.fed() && !n.w.net.cutBMC[n.id][h.place]
	switch a.DeferIf {
	case cluster.DeferIfDeviceAnswers:
		return deviceAnswers
	case cluster.DeferIfHostAnswers:
		return deviceAnswers && n.heard(h)
	}
	return false
}
