// Package traffic measures the replication volume between sites, and computes its egress cost.
//
// It needs no agent and no query: the volume is the progress of the WAL positions that the replicas
// already report to the witnesses. Each witness keeps its own totals in memory, from its start.
// Start reading at [Meter].
package traffic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// sampleInterval is half of Patroni's default loop_wait, the interval at which positions change.
const sampleInterval = 5 * time.Second

// Meter adds up the WAL that replicas receive from other sites. The zero value is ready for use,
// and is safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	clusters map[string]*clusterMeter
}

// clusterMeter has the measurements of one cluster.
type clusterMeter struct {
	// joinedAt holds the time at which each site was first seen to replicate to or from another site.
	joinedAt map[string]time.Time
	replicas map[string]progress // replicas is indexed by member.
	bytes    map[link]int64
}

// link is the direction from one site to another.
type link struct{ from, to string }

// progress is the highest position that a replica has reported on a timeline.
type progress struct{ position, timeline int64 }

// Run samples the state of node until ctx ends.
func (m *Meter) Run(ctx context.Context, node witness.Node) error {
	isCaughtUp := false
	for retry.Sleep(ctx, sampleInterval) {
		if len(node.State().Config.Sites) < 2 {
			continue
		}
		// A starting witness replays old positions, which must not count as new traffic.
		isCaughtUp = isCaughtUp || node.Barrier(ctx) == nil
		if isCaughtUp {
			m.Sample(node.State(), time.Now())
		}
	}
	return nil
}

// Sample adds the progress of each replica since the previous call.
func (m *Meter) Sample(s *witness.State, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clusters == nil {
		m.clusters = map[string]*clusterMeter{}
	}
	maps.DeleteFunc(m.clusters, func(name string, _ *clusterMeter) bool { return s.Cluster(name) == nil })
	for name, c := range s.Clusters() {
		if !c.Traits().WALPositions || c.LacksLivePrimary() {
			continue
		}
		if m.clusters[name] == nil {
			m.clusters[name] = &clusterMeter{
				joinedAt: map[string]time.Time{},
				replicas: map[string]progress{},
				bytes:    map[link]int64{},
			}
		}
		m.clusters[name].sampleCluster(s, c, now)
	}
}

// sampleCluster adds the progress of the replicas of a cluster that has a primary. A replica that
// is down keeps its last position, because it receives the missing WAL when it returns.
func (m *clusterMeter) sampleCluster(s *witness.State, c *cluster.Cluster, now time.Time) {
	maps.DeleteFunc(m.replicas, func(name string, _ progress) bool {
		return name == c.Primary || c.Spec.Member(name) == nil
	})
	for i := range c.Members {
		member := &c.Members[i]
		isReplica := member.Name != c.Primary && !member.ReportsPrimary() && member.Host != ""
		if !isReplica || !member.Healthy() || member.Position == 0 {
			continue
		}
		last, wasSeen := m.replicas[member.Name]
		// A restarted replica replays WAL that it has already received. A lower position on another
		// timeline, however, means that the replica was rewound or rebuilt.
		isReplaying := member.Position < last.position && (member.Timeline == last.timeline || member.Timeline == 0)
		if isReplaying {
			continue
		}
		m.replicas[member.Name] = progress{member.Position, member.Timeline}
		received := int64(0)
		if wasSeen && member.State != "in archive recovery" {
			received = max(0, member.Position-last.position)
		}
		l := link{from: siteOf(s, c, findUpstream(s, c, member.Name)), to: siteOf(s, c, member.Name)}
		if l.from != l.to && l.from != "" && l.to != "" {
			m.bytes[l] += received
			m.joinedAt[l.from] = cmp.Or(m.joinedAt[l.from], now)
			m.joinedAt[l.to] = cmp.Or(m.joinedAt[l.to], now)
		}
	}
}

// measuredSince returns the time since which both sites of a link have taken part in replication.
// Both directions share that time, so that a switchover does not double the projected cost.
func (m *clusterMeter) measuredSince(l link) time.Time {
	if m.joinedAt[l.from].After(m.joinedAt[l.to]) {
		return m.joinedAt[l.from]
	}
	return m.joinedAt[l.to]
}

// findUpstream returns the member from which a replica streams. That is the primary, unless
// Patroni's tag replicatefrom names another member that is present.
func findUpstream(s *witness.State, c *cluster.Cluster, replica string) string {
	key := s.KV.Get(c.Spec.Prefix() + "members/" + replica)
	if key == nil || !bytes.Contains(key.Value, []byte("replicatefrom")) {
		return c.Primary
	}
	var doc struct {
		Tags struct {
			ReplicateFrom string `json:"replicatefrom"`
		} `json:"tags"`
	}
	_ = json.Unmarshal(key.Value, &doc) // An invalid tag names no member.
	if upstream := doc.Tags.ReplicateFrom; upstream != replica && c.MemberNamed(upstream) != nil {
		return upstream
	}
	return c.Primary
}

// siteOf returns the site of a member, or "" if the member or its site is not configured.
func siteOf(s *witness.State, c *cluster.Cluster, member string) string {
	spec := c.Spec.Member(member)
	if spec == nil {
		return ""
	}
	return s.Config.Host(spec.Host).Site
}
