package sim

import (
	"errors"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/zone"
)

// hostileCluster is the name of the cluster that belongs to the hostile tenant.
const hostileCluster = "wild"

// setUpHostileTenant adds the cluster of a hostile tenant to the configuration, and starts the
// tenant's attack.
func (w *world) setUpHostileTenant(cfg *witness.Config) {
	spec := cluster.ClusterSpec{Name: hostileCluster, Kind: patroni.Name, Fencing: cluster.FencingNone, Zone: "db.test"}
	for _, n := range []string{"1", "2"} {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: hostileCluster + n, Addresses: []string{"10.9.0." + n}})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: hostileCluster + n, Host: hostileCluster + n})
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	cfg.Zones = []zone.ZoneSpec{{Name: spec.Zone, NS: []zone.NameServer{{Name: "ns1", Address: "10.9.1.1"}}}}
	w.hostileTenant = &HostileTenant{Cluster: hostileCluster, Rand: w.rng}
	w.schedule(time.Second, nil, w.sendHostileBurst)
}

// sendHostileBurst proposes a burst of the hostile tenant's commands, and tries to revoke the lease
// of another cluster's member. It repeats every few seconds, even after all faults are repaired.
func (w *world) sendHostileBurst() {
	w.schedule(w.randomDuration(time.Second, 5*time.Second), nil, w.sendHostileBurst)
	raftLeader := w.findLeader()
	if raftLeader == nil {
		return
	}
	send := func(cmd entry.Command) {
		if raftLeader.propose(cmd, nil) {
			raftLeader.log[len(raftLeader.log)-1].fromHostileTenant = true
		}
	}
	for range 100 {
		send(w.hostileTenant.NextCommand(raftLeader.state))
	}
	lease, ok := raftLeader.state.KV.Lease(w.pickHost().member.lease)
	// This models the etcd API, which refuses to revoke a lease that has another owner.
	mayRevoke := ok && (lease.Owner == hostileCluster || lease.Owner == "")
	if mayRevoke || ok && w.opt.Bugs.IgnoreLeaseOwners {
		send(cluster.LeaseRevoke{ID: lease.ID})
	}
}

// checkTenantIsolation checks that an entry of the hostile tenant harms no other cluster, and that
// no other entry is refused because a quota or a rate limit is exhausted. The rule "budget.answers"
// is the rate limit for changes of DNS answers.
func (w *world) checkTenantIsolation(prev, next *witness.State, e *logEntry) {
	if e.fromHostileTenant {
		if err := w.hostileTenant.CheckHarm(prev, next, e.cmd); err != nil {
			w.reportViolation("%s", err)
		}
	} else if err := e.res.Err; err != nil && (err.Rule == "budget.answers" || errors.Is(err, kv.ErrNoSpace)) {
		w.reportViolation("a calm cluster is refused: %s", err)
	}
}

// observeRejection appends an observation to items while this witness has recently rejected the
// requests of a host, and once more when that ends, as probe.Reporter does. The report keeps the
// host from being fenced for a missed renewal that the witnesses caused.
func (n *witnessNode) observeRejection(items []host.Observation, h *machine) []host.Observation {
	rejected := n.w.now < h.rejectedUntil && h.on && !n.w.opt.Bugs.HideRejections
	if rejected || n.reportedRejected[h.place] {
		items = append(items, host.Observation{Host: h.name, Kind: host.SignalRejected, Down: rejected})
	}
	n.reportedRejected[h.place] = rejected
	return items
}

// RunOverload simulates overloaded witnesses alongside a hostile tenant, and returns the
// violations.
//
// First, all witnesses reject a healthy primary for longer than its lease lasts. Its host must stay
// on, and the cluster must get a primary again. Then the primary is rejected again and loses power.
// The rejections must not keep a replica from taking over.
func RunOverload(seed uint64, opt Options) []string {
	opt.HostileTenant = true
	w := newWorld(seed, opt)
	w.faultsDisabled = true
	always := func() bool { return true }
	c := w.patroniClusters[0]
	awaitWriter := func(within time.Duration, when string) *patroniMember {
		w.runWhile(within, func() bool { return !w.isSettled() })
		if c.findWriter() == nil {
			w.reportViolation("%s has no writer %s", c.name, when)
			return c.members[0]
		}
		return c.findWriter()
	}
	h := awaitWriter(settleTime, "although nothing is wrong").host
	w.runWhile(ttl, always) // Wait until all members have reported.
	h.rejected = true
	w.runWhile(w.randomDuration(20*time.Second, 40*time.Second), always)
	h.rejected = false
	next := awaitWriter(settleTime, "after the crowd").host
	if !h.on {
		w.reportViolation("%s was powered off for a silence that the witnesses caused", h.name)
	}
	next.rejected = true
	w.runWhile(loopWait, always)
	next.powerOff("power failure")
	awaitWriter(2*ttl, "after its primary died in a crowd")
	return w.report.Violations
}
