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

// HostileTenant is the owner of one declared cluster, who wants to hurt the others with what it may send. It also keeps account
// of what it has achieved, by the figures of docs/reference/limits.md and not by those of the state machine.
type HostileTenant struct {
	Cluster string
	Rand    *rand.Rand
	Since   entry.Time // when it began

	events, answers int
	conns           uint64
}

// NextCommand returns what it tries next. Ending the leases of others is left to whoever models the door that has to refuse it.
func (h *HostileTenant) NextCommand(s *witness.State) entry.Command {
	spec, n := s.Cluster(h.Cluster).Spec, h.Rand.IntN
	member := spec.Members[n(len(spec.Members))]
	if spec.Kind == corosync.Name {
		h.conns++
		return corosync.QnetdCmd{Owner: "w1", Boot: 1 << 40, Ops: []corosync.QnetdOp{{
			Kind: corosync.QnetdInit, Cluster: h.Cluster, Node: member.NodeID, Conn: h.conns, Heartbeat: 1000, Addr: fmt.Sprintf("192.0.2.%d:1", n(2)), Verified: true,
			Algorithm: corosync.QuorumOf(s.Cluster(h.Cluster)).Algorithm, TieBreaker: corosync.QuorumOf(s.Cluster(h.Cluster)).TieBreaker,
		}}}
	}
	lease := int64(1<<40 + n(2))
	put := func(key, value string, lease int64) entry.Command {
		return cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(spec.Prefix() + key), Value: []byte(value), Lease: lease})}
	}
	switch deed := n(100); {
	case deed < 2:
		return put([]string{"a", "b", "c", "initialize"}[n(4)], strings.Repeat("x", n(300<<10)), 0)
	case deed < 3:
		return cluster.LeaseRevoke{ID: lease}
	case deed < 10:
		return cluster.LeaseGrant{ID: lease, TTL: 3600, Owner: h.Cluster}
	case deed < 12:
		return put("leader", strings.Repeat("x", 8<<10), lease)
	case deed < 55:
		return put("leader", member.Name, lease)
	}
	return put("members/"+member.Name, fmt.Sprintf(`{"state":"running","tags":{"n":%d}}`, n(1000)), 0)
}

// Check says what one of its entries has taken from others, or "". Its room for keys is seen by witness.CheckInvariants.
func (h *HostileTenant) Check(prev, next *witness.State, cmd entry.Command) string {
	for name, c := range next.Clusters() {
		if name != h.Cluster && c != prev.Cluster(name) {
			return fmt.Sprintf("%s has changed cluster %s", h.Cluster, name)
		}
	}
	for _, ev := range next.Events(prev.LastEventSeq() + 1) {
		if h.events++; len(ev.Text()) > 2100 {
			return fmt.Sprintf("%s has caused an event of %d bytes", h.Cluster, len(ev.Text()))
		}
	}
	if _, ok := cmd.(cluster.Txn); ok && next.DNSIndex != prev.DNSIndex && len(next.Config.Zones) > 0 {
		h.answers++
	}
	if long := next.Now.Sub(h.Since); h.events > 510+2*int(long/time.Minute) || h.answers > 1002+2*int(long/time.Second) {
		return fmt.Sprintf("%s has caused %d events and %d changes of DNS in %s", h.Cluster, h.events, h.answers, long)
	}
	return ""
}
