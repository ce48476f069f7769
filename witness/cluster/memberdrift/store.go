// Package memberdrift compares the configuration of a cluster's members, which their agents report
// to every witness. Package drift, in contrast, compares the witnesses with each other.
//
// The reports are kept in memory and not in the Raft log, and no failover decision depends on them.
// Start reading at [Store]. The user guide is docs/guides/drift.md.
package memberdrift

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/slots"
)

// maxReportAge is the age after which a report is ignored, so that its member is unknown.
const maxReportAge = 3 * api.MemberReportInterval

// Store has the latest report of each member. It is safe for concurrent use.
type Store struct {
	startedAt time.Time

	mu       sync.Mutex
	clusters map[string]*clusterReports
	// config is the configuration for which the reports were last pruned and compared.
	config *witness.Config
}

// clusterReports has the reports of one cluster.
type clusterReports struct {
	byHost map[string]*report
	// comparison is the last result of comparing the reports in compared, or nil.
	comparison *api.ClusterDrift
	compared   []*snapshot
}

// report is the latest report from one host.
type report struct {
	receivedAt time.Time
	snapshot   *snapshot
	postgres   *api.PostgresReport
}

// snapshot is the configuration of one member. It is immutable.
type snapshot struct {
	digest, keyID string
	sources       map[string]source
}

// source is one source of one member.
type source struct {
	err string
	// items is a JSON object with the value of each item. Equal sources share one copy, and are
	// compared without decoding.
	items unique.Handle[string]
}

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{startedAt: time.Now(), clusters: map[string]*clusterReports{}}
}

// Record stores the report of an agent. The caller must have checked that the host runs a member of
// the cluster, which limits the number of reports. If the report omits sources that the store does
// not have, Record ignores the report and returns true.
func (s *Store) Record(clusterName string, r *api.MemberConfigReport) (needsSources bool) {
	var received *snapshot
	if len(r.Sources) > 0 {
		received = newSnapshot(r)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	reports := s.reportsOf(clusterName)
	if received == nil {
		previous := reports.byHost[r.Host]
		if previous == nil || previous.snapshot.digest != r.Digest {
			return true
		}
		received = previous.snapshot
	}
	reports.byHost[r.Host] = &report{receivedAt: time.Now(), snapshot: received, postgres: r.Postgres}
	return false
}

func newSnapshot(r *api.MemberConfigReport) *snapshot {
	out := &snapshot{digest: r.Digest, keyID: r.KeyID, sources: map[string]source{}}
	for _, reported := range r.Sources {
		values := make(map[string]string, len(reported.Items))
		for _, item := range reported.Items {
			values[item.Name] = item.Value
		}
		raw, _ := json.Marshal(values) // Encoding a map of strings cannot fail, and sorts its keys.
		out.sources[reported.Name] = source{err: reported.Error, items: unique.Make(string(raw))}
	}
	return out
}

// reportsOf returns the reports of a cluster, and creates the entry if necessary. The caller must
// hold s.mu.
func (s *Store) reportsOf(clusterName string) *clusterReports {
	if s.clusters[clusterName] == nil {
		s.clusters[clusterName] = &clusterReports{byHost: map[string]*report{}}
	}
	return s.clusters[clusterName]
}

// applyConfig drops the reports of removed clusters and members, and all cached comparisons, if the
// configuration has changed. The caller must hold s.mu.
func (s *Store) applyConfig(config *witness.Config) {
	if s.config == config {
		return
	}
	s.config = config
	for name, reports := range s.clusters {
		spec := config.Cluster(name)
		if spec == nil {
			delete(s.clusters, name)
			continue
		}
		reports.comparison = nil
		maps.DeleteFunc(reports.byHost, func(host string, _ *report) bool { return spec.MemberOn(host) == nil })
	}
}

// findRecent returns the report about a member, or nil if there is no recent one. The agent of a
// host describes only the first member on that host.
func (r *clusterReports) findRecent(spec *cluster.ClusterSpec, member *cluster.MemberSpec, now time.Time) *report {
	found := r.byHost[member.Host]
	if found == nil || now.Sub(found.receivedAt) > maxReportAge || spec.MemberOn(member.Host).Name != member.Name {
		return nil
	}
	return found
}

// Drift compares the members of a configured cluster. It repeats the comparison only if a report or
// the configuration has changed. The caller must not modify the slices in the result.
func (s *Store) Drift(state *witness.State, spec *cluster.ClusterSpec) api.ClusterDrift {
	if !spec.Drift.Enabled {
		return newClusterDrift(spec, api.DriftDisabled)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applyConfig(state.Config)
	reports := s.reportsOf(spec.Name)
	now := time.Now()
	snapshots := make([]*snapshot, len(spec.Members))
	for i := range spec.Members {
		if r := reports.findRecent(spec, &spec.Members[i], now); r != nil {
			snapshots[i] = r.snapshot
		}
	}
	if reports.comparison == nil || !slices.Equal(snapshots, reports.compared) {
		reports.comparison = new(compareMembers(state.Config, spec, snapshots))
		reports.compared = snapshots
	}
	return *reports.comparison
}

// LogicalSlots returns the logical replication slots of a cluster's primary, and tells for each
// slot whether it would survive a failover. It does not require drift.enabled.
func (s *Store) LogicalSlots(state *witness.State, c *cluster.Cluster) api.LogicalSlots {
	return slots.Evaluate(&state.Registry, c, s.listPostgresReports(c.Spec))
}

// listPostgresReports returns the recent reports about PostgreSQL, by member.
func (s *Store) listPostgresReports(spec *cluster.ClusterSpec) map[string]*api.PostgresReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	reports := s.clusters[spec.Name]
	if reports == nil {
		return nil
	}
	out := map[string]*api.PostgresReport{}
	now := time.Now()
	for i := range spec.Members {
		if r := reports.findRecent(spec, &spec.Members[i], now); r != nil && r.postgres != nil {
			out[spec.Members[i].Name] = r.postgres
		}
	}
	return out
}
