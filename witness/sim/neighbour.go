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

const wild = "wild"

// declareWild adds the cluster of an owner who wants harm, and lets it begin.
func (w *world) declareWild(cfg *witness.Config) {
	spec := cluster.ClusterSpec{Name: wild, Kind: patroni.Name, Fencing: cluster.FencingNone, Zone: "db.test"}
	for _, n := range []string{"1", "2"} {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: wild + n, Addresses: []string{"10.9.0." + n}})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: wild + n, Host: wild + n})
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	cfg.Zones = []zone.ZoneSpec{{Name: spec.Zone, NS: []zone.NameServer{{Name: "ns1", Address: "10.9.1.1"}}}}
	w.harm = &HostileTenant{Cluster: wild, Rand: w.rng}
	w.after(time.Second, nil, w.doHarm)
}

// doHarm sends a burst, and tries to end a lease whose number it has seen. Healing does not stop it.
func (w *world) doHarm() {
	w.after(w.between(time.Second, 5*time.Second), nil, w.doHarm)
	l := w.leader()
	if l == nil {
		return
	}
	send := func(cmd entry.Command) {
		if l.propose(cmd, nil) {
			l.log[len(l.log)-1].harm = true
		}
	}
	for range 100 {
		send(w.harm.NextCommand(l.st))
	}
	if lease, ok := l.st.KV.Lease(w.someHost().member.lease); ok && (lease.Owner == wild || lease.Owner == "" || w.opt.Bugs.IgnoreLeaseOwners) {
		send(cluster.LeaseRevoke{ID: lease.ID})
	}
}

// checkNeighbours: the wild one takes nothing from others, and nobody else is refused for want of room.
func (w *world) checkNeighbours(prev, next *witness.State, e *logEntry) {
	if e.harm {
		if fault := w.harm.Check(prev, next, e.cmd); fault != "" {
			w.violation("%s", fault)
		}
	} else if err := e.res.Err; err != nil && (err.Rule == "budget.answers" || errors.Is(err, kv.ErrNoSpace)) {
		w.violation("a calm cluster is refused: %s", err)
	}
}

// excuse adds what a witness says of a host that it turns away, as probe.Reporter does.
func (n *node) excuse(items []host.Observation, h *machine) []host.Observation {
	down := n.w.now < h.excused && h.on && !n.w.opt.Bugs.HideRejections
	if down || n.excusing[h.place] {
		items = append(items, host.Observation{Host: h.name, Kind: host.SignalRejected, Down: down})
	}
	n.excusing[h.place] = down
	return items
}

// RunOverload has all witnesses turn a healthy primary away for longer than its lease lasts, beside a wild neighbour. It must
// stay on and lead again. Then it is turned away once more and dies: that must not keep its cluster from a new writer.
func RunOverload(seed uint64, opt Options) []string {
	opt.HostileTenant = true
	w := newWorld(seed, opt)
	w.calm = true
	always, c := func() bool { return true }, w.clusters[0]
	writer := func(within time.Duration, when string) *member {
		if w.runWhile(within, func() bool { return !w.settled() }); c.writer() == nil {
			w.violation("%s has no writer %s", c.name, when)
			return c.members[0]
		}
		return c.writer()
	}
	h := writer(settleTime, "although nothing is wrong").host
	w.runWhile(ttl, always) // all members have reported
	h.crowded = true
	w.runWhile(w.between(20*time.Second, 40*time.Second), always)
	h.crowded = false
	next := writer(settleTime, "after the crowd").host
	if !h.on {
		w.violation("%s was powered off for a silence that the witnesses caused", h.name)
	}
	next.crowded = true
	w.runWhile(loopWait, always)
	next.powerOff("power failure")
	writer(2*ttl, "after its primary died in a crowd")
	return w.report.Violations
}
