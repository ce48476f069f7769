package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// MemberReports keeps what the agents report about the members of clusters.
type MemberReports interface {
	// Record stores a report. It returns true if the report must be repeated with its sources.
	Record(cluster string, r *api.MemberConfigReport) (needsSources bool)
	// Drift compares the members of a cluster.
	Drift(*witness.State, *cluster.ClusterSpec) api.ClusterDrift
	// LogicalSlots returns the logical replication slots of a cluster's primary.
	LogicalSlots(*witness.State, *cluster.Cluster) api.LogicalSlots
}

// TrafficMeter measures the replication volume between sites.
type TrafficMeter interface {
	// Report returns the volume of the clusters for which include returns true.
	Report(s *witness.State, now time.Time, include func(cluster string) bool) api.ReplicationTraffic
}

type reportMemberConfigInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Body    api.MemberConfigReport
}

func (in *reportMemberConfigInput) accessTarget(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

// reportMemberConfig stores an agent's report in the memory of this witness.
func (a *API) reportMemberConfig(ctx context.Context, in *reportMemberConfigInput) (api.MemberConfigResponse, error) {
	const impact = "cannot accept the drift report"
	s := a.backend.State()
	if err := checkAgentTask(s, impact, in.Cluster, in.Body.Host); err != nil {
		return api.MemberConfigResponse{}, err
	}
	if s.Cluster(in.Cluster).Spec.MemberOn(in.Body.Host) == nil {
		return api.MemberConfigResponse{}, errorf(entry.CodeNotFound,
			"%s, because cluster %q has no member on host %q. Check the cluster and host names in agent.yaml",
			impact, in.Cluster, in.Body.Host)
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.MemberConfigResponse{}, err
	}
	return api.MemberConfigResponse{NeedsSources: a.opts.MemberReports.Record(in.Cluster, &in.Body)}, nil
}

// clusterDrift returns the differences between the members of one cluster.
func (a *API) clusterDrift(_ context.Context, s *witness.State, in *clusterInput) (api.ClusterDriftBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return api.ClusterDriftBody{}, clusterNotFoundError(s, in.Cluster)
	}
	return api.ClusterDriftBody{ClusterDrift: a.opts.MemberReports.Drift(s, c.Spec)}, nil
}

// listClusterDrift returns the differences in each cluster that the caller may read.
func (a *API) listClusterDrift(ctx context.Context, s *witness.State, _ *ReadInput) (api.ClusterDriftList, error) {
	canRead := a.newReadFilter(ctx, s)
	out := api.ClusterDriftList{Clusters: []api.ClusterDrift{}}
	for name, c := range s.Clusters() {
		if canRead(name, "") {
			out.Clusters = append(out.Clusters, a.opts.MemberReports.Drift(s, c.Spec))
		}
	}
	return out, nil
}

// clusterSlots returns the logical replication slots of one cluster.
func (a *API) clusterSlots(_ context.Context, s *witness.State, in *clusterInput) (api.LogicalSlotsBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return api.LogicalSlotsBody{}, clusterNotFoundError(s, in.Cluster)
	}
	return api.LogicalSlotsBody{LogicalSlots: a.opts.MemberReports.LogicalSlots(s, c)}, nil
}

// getReplicationTraffic returns the replication volume of the clusters that the caller may read.
func (a *API) getReplicationTraffic(
	ctx context.Context, s *witness.State, _ *ReadInput,
) (api.ReplicationTrafficBody, error) {
	canRead := a.newReadFilter(ctx, s)
	report := a.opts.Traffic.Report(s, time.Now(), func(name string) bool { return canRead(name, "") })
	return api.ReplicationTrafficBody{ReplicationTraffic: report}, nil
}
