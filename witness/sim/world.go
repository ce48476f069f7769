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

// patroniCluster models one PostgreSQL cluster under Patroni.
type patroniCluster struct {
	name                 string
	prefix               string
	fastFailover         string
	onUnconfirmedFencing string
	// The leader key outlives its lease until the old primary has stopped.
	protectsLeaderKey bool
	sites             *siteSetup // It is nil without Options.Sites.
	members           []*patroniMember
}

// These are Patroni's settings. They must satisfy loop_wait + 2 * retry_timeout <= ttl.
const (
	ttl          = 15 * time.Second
	loopWait     = 5 * time.Second
	retryTimeout = 4 * time.Second
	// A watchdog resets its host this long after the TTL has passed without a renewal.
	watchdogTime      = 3 * time.Second
	selfFencingMargin = watchdogTime + 2*time.Second
)

// newWorld creates three or five witnesses and the clusters of the selected scenario, and schedules
// their first events. It injects no faults yet.
func newWorld(seed uint64, opt Options) *world {
	w := &world{
		opt:              opt,
		rng:              rand.New(rand.NewPCG(seed, 0x51)),
		state:            witness.New(),
		renewedAt:        map[leaseIncarnation]time.Duration{},
		expired:          map[leaseIncarnation]bool{},
		commandedActions: map[uint64]string{},
	}
	w.report.Seed = seed
	w.intents = map[uint64]*intent{}
	nodes := 3
	if w.oneIn(6) {
		nodes = 5
	}
	for i := range nodes {
		n := &witnessNode{w: w, id: i, name: fmt.Sprintf("w%d", i+1), state: witness.New(), knownLeader: -1}
		n.startLoop()
		w.witnesses = append(w.witnesses, n)
	}
	switch {
	case opt.Corosync:
		w.bootstrap(w.setUpCorosync())
	case opt.Sites:
		w.bootstrap(w.setUpSites())
	case opt.Leases:
		w.bootstrap(w.setUpLeases())
	case opt.Failsafe:
		w.bootstrap(w.setUpFailsafe())
	default:
		w.bootstrap(w.setUpPatroni())
	}
	for _, h := range w.hosts {
		h.bmcTarget = &powerTarget{host: h}
	}
	w.miswireDevices()
	for _, n := range w.witnesses {
		n.probeLater()
		n.scheduleLeadershipCheck()
		n.startQnetd()
	}
	for _, c := range w.corosyncClusters {
		c.start()
	}
	for _, h := range w.hosts {
		w.schedule(w.randomDuration(2*time.Second, 6*time.Second), nil, h.startServices)
	}
	w.schedule(time.Second, nil, w.reportTestedDevices)
	if len(w.patroniClusters) > 0 {
		w.leaseReuser = &leaseReuser{w: w}
		w.leaseReuser.scheduleReuse()
	}
	return w
}

// setUpPatroni creates one or two Patroni clusters with random settings, and their hosts. It
// returns their configuration.
func (w *world) setUpPatroni() witness.Config {
	var cfg witness.Config
	clusters := 1
	if w.oneIn(3) {
		clusters = 2
	}
	for i := range clusters {
		c := &patroniCluster{
			name: fmt.Sprintf("c%d", i+1),
			fastFailover: pick(w, cluster.FastFailoverOff, cluster.FastFailoverObserve, cluster.FastFailoverOn,
				cluster.FastFailoverOn),
			onUnconfirmedFencing: pick(w, cluster.UnconfirmedBlock, cluster.UnconfirmedBlock,
				cluster.UnconfirmedLeaseExpiry),
			protectsLeaderKey: !w.oneIn(12),
		}
		spec := cluster.ClusterSpec{Name: c.name, Kind: patroni.Name, FastFailover: c.fastFailover, FenceLimit: 1000}
		usesFencing := c.protectsLeaderKey && !w.opt.Bugs.NoLeaderKeyProtection
		if c.onUnconfirmedFencing == cluster.UnconfirmedLeaseExpiry && usesFencing {
			spec.OnUnconfirmedFencing = c.onUnconfirmedFencing
			spec.SelfFencingMargin = entry.Duration(selfFencingMargin)
		}
		spec.Approval = pick(w, "", "", cluster.ApprovalOverrides, cluster.ApprovalTwoPerson)
		if c.onUnconfirmedFencing == cluster.UnconfirmedBlock && c.protectsLeaderKey {
			spec.AcceptedEvidence = pick(w, nil, nil,
				[]host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff},
				[]host.Evidence{host.EvidenceFeedsOff, host.EvidenceObservedOff, host.EvidenceOperator})
		}
		if !usesFencing {
			spec.AcceptedEvidence = nil
			c.fastFailover = cluster.FastFailoverOff
			spec.FastFailover = cluster.FastFailoverOff
			spec.Fencing = cluster.FencingNone
		}
		for j := range 2 + w.rng.IntN(2) {
			h := &machine{
				w:       w,
				name:    fmt.Sprintf("%sh%d", c.name, j+1),
				place:   len(w.witnesses) + len(w.hosts),
				cluster: c,
				on:      true,
				bmc:     bmcWorks,
			}
			h.member = newMember(h, fmt.Sprintf("%sm%d", c.name, j+1))
			c.members = append(c.members, h.member)
			w.hosts = append(w.hosts, h)
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.member.name, Host: h.name})
			w.configureHost(&cfg, h, fmt.Sprintf("10.0.%d.%d", i, j+1))
		}
		c.prefix = spec.Prefix()
		w.patroniClusters = append(w.patroniClusters, c)
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	if w.opt.HostileTenant {
		w.setUpHostileTenant(&cfg)
	}
	return cfg
}

// configureHost adds a host and its BMC to the configuration. Half of the hosts also get two PDU
// outlets as a second fencing level.
func (w *world) configureHost(cfg *witness.Config, h *machine, address string) {
	cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + h.name, Driver: "simulated"})
	spec := host.Host{
		Name:      h.name,
		Addresses: []string{address},
		Fence:     []host.FenceStep{{Level: 1, Device: "bmc-" + h.name}},
	}
	if w.oneIn(2) {
		for i := range 2 {
			h.feeds = append(h.feeds, &feed{on: true, mode: bmcWorks})
			cfg.Devices = append(cfg.Devices, host.Device{Name: pduName(h, i), Driver: "simulated"})
			spec.Fence = append(spec.Fence, host.FenceStep{Level: 2, Device: pduName(h, i)})
		}
	}
	cfg.Hosts = append(cfg.Hosts, spec)
}

// bootstrap gives every witness the same first log entries, as in a new installation, and applies
// them. It reports a violation if the state machine refuses any of them.
func (w *world) bootstrap(cfg witness.Config) {
	addServiceAddresses(&cfg)
	first := []entry.Command{
		entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel},
		witness.Configure{Config: cfg, By: "anna"},
	}
	// The Raft leader needs Patroni's settings to know when a renewal is late.
	for _, c := range w.patroniClusters {
		settings := fmt.Appendf(nil, `{"loop_wait":%d}`, loopWait/time.Second)
		if c.sites != nil {
			settings = c.sites.patroniConfig()
		}
		first = append(first, cluster.Txn{
			Req: kv.PutTxn(kv.PutRequest{Key: []byte(c.prefix + "config"), Value: settings}),
		})
	}
	if w.opt.Leases {
		first = append(first, w.setUpOperators()...)
	}
	for _, cmd := range first {
		e := &logEntry{cmd: cmd}
		for _, n := range w.witnesses {
			n.log = append(n.log, e)
		}
	}
	for _, n := range w.witnesses {
		n.applyTo(len(n.log))
	}
	for _, e := range w.committed {
		if e.res.Err != nil {
			w.reportViolation("the simulated installation is not valid: %s", e.res.Err)
		}
	}
}

// pick returns one of its arguments at random. A value that is listed twice is twice as likely.
func pick[T any](w *world, of ...T) T { return of[w.rng.IntN(len(of))] }

// leaseReuser models an etcd client that chooses its own lease ID and uses it repeatedly. An expiry
// for an earlier grant must not end a later lease with the same ID.
type leaseReuser struct {
	w *world
}

const reusedLeaseID = 7

func (t *leaseReuser) scheduleReuse() {
	t.w.schedule(t.w.randomDuration(6*time.Second, 14*time.Second), nil, t.reuseLease)
}

// reuseLease revokes the client's lease if it exists, requests a new one with the same ID, and
// schedules the next repetition.
func (t *leaseReuser) reuseLease() {
	if raftLeader := t.w.findLeader(); raftLeader != nil {
		if _, ok := raftLeader.state.KV.Lease(reusedLeaseID); ok {
			raftLeader.propose(cluster.LeaseRevoke{ID: reusedLeaseID}, nil)
		}
		raftLeader.propose(cluster.LeaseGrant{ID: reusedLeaseID, TTL: 6}, nil)
	}
	t.scheduleReuse()
}

// findLeader returns a running Raft leader that is ready and has a quorum, or nil. As a side effect
// of hasQuorum, an outdated leader may step down.
func (w *world) findLeader() *witnessNode {
	for _, n := range w.witnesses {
		if n.ready && n.isRunning() && n.hasQuorum() {
			return n
		}
	}
	return nil
}
