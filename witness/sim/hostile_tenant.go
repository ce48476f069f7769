package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// HostileTenant models the owner of one configured cluster who tries to harm the other clusters
// with the commands that it is allowed to send. It also counts the load that it has caused. The
// limits for that load come from docs/reference/limits.md, and deliberately not from the constants
// of the state machine.
type HostileTenant struct {
	Cluster string
	Rand    *rand.Rand
	Since   entry.Time // The cluster time at which the attack started.

	events, dnsChanges int
	conns              uint64
}

// NextCommand returns the tenant's next random command. For a corosync cluster, that is a new
// connection. For other clusters, it writes a key, often an oversized one, or grants or revokes a
// lease.
//
// NextCommand never revokes the leases of other clusters. The caller models that attack, together
// with the API that has to refuse it.
func (h *HostileTenant) NextCommand(s *witness.State) entry.Command {
	spec := s.Cluster(h.Cluster).Spec
	randN := h.Rand.IntN
	member := spec.Members[randN(len(spec.Members))]
	if spec.Kind == corosync.Name {
		h.conns++
		quorum := corosync.QuorumOf(s.Cluster(h.Cluster))
		op := corosync.QnetdOp{
			Kind:       corosync.QnetdInit,
			Cluster:    h.Cluster,
			Node:       member.NodeID,
			Conn:       h.conns,
			Heartbeat:  1000,
			Addr:       fmt.Sprintf("192.0.2.%d:1", randN(2)),
			Verified:   true,
			Algorithm:  quorum.Algorithm,
			TieBreaker: quorum.TieBreaker,
		}
		return corosync.QnetdCmd{Owner: "w1", Boot: 1 << 40, Ops: []corosync.QnetdOp{op}}
	}
	lease := int64(1<<40 + randN(2))
	put := func(key, value string, lease int64) entry.Command {
		request := kv.PutRequest{Key: []byte(spec.Prefix() + key), Value: []byte(value), Lease: lease}
		return cluster.Txn{Req: kv.PutTxn(request)}
	}
	switch roll := randN(100); {
	case roll < 2:
		return put([]string{"a", "b", "c", "initialize"}[randN(4)], strings.Repeat("x", randN(300<<10)), 0)
	case roll < 3:
		return cluster.LeaseRevoke{ID: lease}
	case roll < 10:
		return cluster.LeaseGrant{ID: lease, TTL: 3600, Owner: h.Cluster}
	case roll < 12:
		return put("leader", strings.Repeat("x", 8<<10), lease)
	case roll < 55:
		return put("leader", member.Name, lease)
	}
	return put("members/"+member.Name, fmt.Sprintf(`{"state":"running","tags":{"n":%d}}`, randN(1000)), 0)
}

// CheckHarm compares the states before and after one of the tenant's commands. It returns an error
// if the command changed another cluster, caused an oversized event, or exceeded the rate limit for
// events or DNS changes. witness.CheckInvariants checks the tenant's key quota.
func (h *HostileTenant) CheckHarm(prev, next *witness.State, cmd entry.Command) error {
	for name, c := range next.Clusters() {
		if name != h.Cluster && c != prev.Cluster(name) {
			return fmt.Errorf("%s has changed cluster %s", h.Cluster, name)
		}
	}
	for _, ev := range next.Events(prev.LastEventSeq() + 1) {
		h.events++
		if len(ev.Text()) > 2100 {
			return fmt.Errorf("%s has caused a %s event of %d bytes", h.Cluster, ev.Kind, len(ev.Text()))
		}
	}
	if _, ok := cmd.(cluster.Txn); ok && next.DNSIndex != prev.DNSIndex && len(next.Config.Zones) > 0 {
		h.dnsChanges++
	}
	elapsed := next.Now.Sub(h.Since)
	maxEvents := 510 + 2*int(elapsed/time.Minute)
	maxDNSChanges := 1002 + 2*int(elapsed/time.Second)
	if h.events > maxEvents || h.dnsChanges > maxDNSChanges {
		return fmt.Errorf("%s has caused %d events and %d changes of DNS in %s",
			h.Cluster, h.events, h.dnsChanges, elapsed)
	}
	return nil
}
