package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// database is one PostgreSQL cluster under Patroni.
type database struct {
	name     string
	prefix   string
	fast     string
	unproven string
	guarded  bool
	sites    *siteSetup // nil without Options.Sites
	members  []*member
}

// Patroni's settings: loop_wait + 2 x retry_timeout <= ttl.
const (
	ttl          = 15 * time.Second
	loopWait     = 5 * time.Second
	retryTimeout = 4 * time.Second
	watchdogTime = 3 * time.Second // a host under a watchdog is reset so long after the TTL without contact
	releaseAfter = watchdogTime + 2*time.Second
)

func newWorld(seed uint64, opt Options) *world {
	w := &world{opt: opt, rng: rand.New(rand.NewPCG(seed, 0x51)), prev: witness.New(), acked: map[lifeOfLease]time.Duration{}, expired: map[lifeOfLease]bool{}, told: map[uint64]string{}}
	w.report.Seed = seed
	w.intents = map[uint64]*intent{}
	nodes := 3
	if w.chance(6) {
		nodes = 5
	}
	for i := range nodes {
		n := &node{w: w, id: i, name: fmt.Sprintf("w%d", i+1), st: witness.New(), known: -1}
		n.startLoop()
		w.nodes = append(w.nodes, n)
	}
	switch {
	case opt.Corosync:
		w.bootstrap(w.declareCorosync())
	case opt.Sites:
		w.bootstrap(w.declareSites())
	case opt.Leases:
		w.bootstrap(w.declareLeases())
	case opt.Failsafe:
		w.bootstrap(w.declareFailsafe())
	default:
		w.bootstrap(w.declare())
	}
	for _, h := range w.hosts {
		h.socket = &socket{host: h}
	}
	w.miswireDevices()
	for _, n := range w.nodes {
		n.probeLater()
		n.watchLater()
		n.startOwner()
	}
	for _, c := range w.quorums {
		c.start()
	}
	for _, h := range w.hosts {
		w.after(w.between(2*time.Second, 6*time.Second), nil, h.startServices)
	}
	w.after(time.Second, nil, w.proveDevices)
	if len(w.clusters) > 0 {
		w.tool = &tool{w: w}
		w.tool.later()
	}
	return w
}

// declare makes clusters and hosts and the configuration that names them.
func (w *world) declare() witness.Config {
	var cfg witness.Config
	clusters := 1
	if w.chance(3) {
		clusters = 2
	}
	for i := range clusters {
		c := &database{
			name: fmt.Sprintf("c%d", i+1), fast: pick(w, cluster.FastFailoverOff, cluster.FastFailoverObserve, cluster.FastFailoverOn, cluster.FastFailoverOn),
			unproven: pick(w, cluster.UnconfirmedBlock, cluster.UnconfirmedBlock, cluster.UnconfirmedLeaseExpiry), guarded: !w.chance(12),
		}
		spec := cluster.ClusterSpec{Name: c.name, Kind: patroni.Name, FastFailover: c.fast, FenceLimit: 1000}
		if c.unproven == cluster.UnconfirmedLeaseExpiry && c.guarded && !w.opt.Bugs.NoLeaderKeyProtection {
			spec.OnUnconfirmedFencing = c.unproven
			spec.SelfFencingMargin = entry.Duration(releaseAfter)
		}
		spec.Approval = pick(w, "", "", cluster.ApprovalOverrides, cluster.ApprovalTwoPerson)
		if c.unproven == cluster.UnconfirmedBlock && c.guarded {
			spec.AcceptedEvidence = pick(w, nil, nil, []host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff}, []host.Evidence{host.EvidenceFeedsOff, host.EvidenceObservedOff, host.EvidenceOperator})
		}
		if !c.guarded || w.opt.Bugs.NoLeaderKeyProtection {
			spec.AcceptedEvidence = nil
			c.fast, spec.FastFailover, spec.Fencing = cluster.FastFailoverOff, cluster.FastFailoverOff, cluster.FencingNone
		}
		for j := range 2 + w.rng.IntN(2) {
			h := &machine{w: w, name: fmt.Sprintf("%sh%d", c.name, j+1), place: len(w.nodes) + len(w.hosts), cluster: c, on: true, bmc: bmcWorks}
			h.member = newMember(h, fmt.Sprintf("%sm%d", c.name, j+1))
			c.members = append(c.members, h.member)
			w.hosts = append(w.hosts, h)
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.member.name, Host: h.name})
			cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + h.name, Driver: "simulated"})
			spec := host.Host{
				Name: h.name, Addresses: []string{fmt.Sprintf("10.0.%d.%d", i, j+1)}, Fence: []host.FenceStep{{Level: 1, Device: "bmc-" + h.name}},
			}
			if w.chance(2) {
				for f := range 2 {
					h.feeds = append(h.feeds, &feed{on: true, mode: bmcWorks})
					cfg.Devices = append(cfg.Devices, host.Device{Name: pduName(h, f), Driver: "simulated"})
					spec.Fence = append(spec.Fence, host.FenceStep{Level: 2, Device: pduName(h, f)})
				}
			}
			cfg.Hosts = append(cfg.Hosts, spec)
		}
		c.prefix = spec.Prefix()
		w.clusters = append(w.clusters, c)
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	if w.opt.HostileTenant {
		w.declareWild(&cfg)
	}
	return cfg
}

// bootstrap gives every witness the same first entries, as a new installation has.
func (w *world) bootstrap(cfg witness.Config) {
	first := []entry.Command{entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg, By: "anna"}}
	for _, c := range w.clusters { // by which the leader knows when a renewal is late
		settings := fmt.Appendf(nil, `{"loop_wait":%d}`, loopWait/time.Second)
		if c.sites != nil {
			settings = c.sites.config()
		}
		first = append(first, cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(c.prefix + "config"), Value: settings})})
	}
	if w.opt.Leases {
		first = append(first, w.declareOperators()...)
	}
	for _, cmd := range first {
		e := &logEntry{cmd: cmd}
		for _, n := range w.nodes {
			n.log = append(n.log, e)
		}
	}
	for _, n := range w.nodes {
		n.applyTo(len(n.log))
	}
	for _, e := range w.committed {
		if e.res.Err != nil {
			w.violation("the simulated installation is not valid: %s", e.res.Err)
		}
	}
}

func pick[T any](w *world, of ...T) T { return of[w.rng.IntN(len(of))] }

// tool is a client that uses its own lease numbers, and uses them again.
type tool struct {
	w *world
}

const toolLease = 7

func (t *tool) later() { t.w.after(t.w.between(6*time.Second, 14*time.Second), nil, t.act) }

func (t *tool) act() {
	if l := t.w.leader(); l != nil {
		if _, ok := l.st.KV.Lease(toolLease); ok {
			l.propose(cluster.LeaseRevoke{ID: toolLease}, nil)
		}
		l.propose(cluster.LeaseGrant{ID: toolLease, TTL: 6}, nil)
	}
	t.later()
}

// leader returns a witness that leads and can prove it.
func (w *world) leader() *node {
	for _, n := range w.nodes {
		if n.ready && n.runs() && n.hasQuorum() {
			return n
		}
	}
	return nil
}
