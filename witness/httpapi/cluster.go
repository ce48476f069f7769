package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/epoch"
)

type clusterInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	ReadInput
}

func (in *clusterInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func noCluster(s *witness.State, name string) error {
	if s.RemovedCluster(name) != nil {
		return errorf(entry.CodeNotFound, "cluster %q is no longer configured. To see its history, run `witnessctl cluster history %s`", name, name)
	}
	return errorf(entry.CodeNotFound, "there is no cluster %q. List the clusters with `witnessctl cluster list`", name)
}

type clustersInput struct {
	Host    string   `query:"host" maxLength:"63" doc:"only clusters that have a member on this host"`
	Cluster []string `query:"cluster" doc:"only clusters with these names"`
	Kind    []string `query:"kind" doc:"only clusters of these kinds, such as patroni or corosync"`
	Health  []string `query:"health" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"only clusters with one of these health statuses"`
	Pagination
	ReadInput
}

// listClusters leaves out those that the caller may not see.
func (a *API) listClusters(ctx context.Context, s *witness.State, in *clustersInput) (out adminapi.ClusterList, _ error) {
	v, sees := a.view(s), a.sees(ctx, s)
	fares := func(c *cluster.Cluster) bool {
		if len(in.Health) == 0 {
			return true
		}
		h := v.Health(c.Name)
		return among(in.Health, h.Status)
	}
	var all []*cluster.Cluster
	for name, c := range s.Clusters() {
		if among(in.Cluster, name) && among(in.Kind, c.Spec.Kind) && (in.Host == "" || c.Spec.MemberOn(in.Host) != nil) && sees(name, "") && fares(c) {
			all = append(all, c)
		}
	}
	all, out.Pagination = paged(all, in.Pagination, 0, func(c *cluster.Cluster) string { return c.Name })
	out.Clusters = make([]adminapi.ClusterView, len(all))
	for i, c := range all {
		out.Clusters[i] = viewCluster(v, c)
	}
	return out, nil
}

func (a *API) getCluster(_ context.Context, s *witness.State, in *clusterInput) (adminapi.ClusterBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return adminapi.ClusterBody{}, noCluster(s, in.Cluster)
	}
	return adminapi.ClusterBody{Cluster: viewCluster(a.view(s), c)}, nil
}

func (a *API) explainCluster(_ context.Context, s *witness.State, in *clusterInput) (api.Explanation, error) {
	if s.Cluster(in.Cluster) == nil {
		return api.Explanation{}, noCluster(s, in.Cluster)
	}
	v := a.view(s)
	ver, way, h := witness.Evaluate(v, in.Cluster), witness.Remediation(v, in.Cluster), v.Health(in.Cluster)
	if !h.Status.OK() {
		way = cluster.Remediation{NextSteps: h.NextSteps}
	}
	out := api.Explanation{Meta: a.meta(s), Cluster: in.Cluster, Summary: ver.Summary, DecisiveRule: ver.DecisiveRule, Findings: apiconv.Slice(ver.Findings, apiconv.Finding), Ineligible: way.IneligibleMembers, NextSteps: way.NextSteps}
	out.Summary += describeLastFailover(s.Cluster(in.Cluster))
	if ver.Decision != nil {
		out.Decision = apiconv.Decision(ver.Decision)
		out.Decision.Findings = nil // they are the findings
	}
	if out.ReadOnly {
		out.Summary = "this witness has had no quorum for " + ago(a.b.NodeInfo().ContactAge) + ", so its information may be outdated. Last known state: " + out.Summary
	}
	return out, nil
}

// describeLastFailover returns sentences to append if the working primary took over without a switchover.
func describeLastFailover(c *cluster.Cluster) string {
	if c.LacksLivePrimary() || len(c.Transitions) == 0 {
		return ""
	}
	run := c.Transitions[len(c.Transitions)-1]
	if run.Kind == cluster.TransitionSwitchover || run.NewEpoch != c.Epoch {
		return ""
	}
	return ". " + c.Primary + " became the primary in the last " + run.Kind +
		". For details, run `witnessctl cluster history " + c.Name + " --id last`"
}

func (a *API) clusterHistory(_ context.Context, s *witness.State, in *clusterInput) (api.ClusterHistory, error) {
	out := api.ClusterHistory{Cluster: in.Cluster}
	switch c, old := s.Cluster(in.Cluster), s.RemovedCluster(in.Cluster); {
	case c != nil:
		out.Transitions = apiconv.Slice(c.Transitions, apiconv.Transition)
	case old != nil:
		out.Transitions, out.Removed = apiconv.Slice(old.Transitions, apiconv.Transition), &api.ClusterRemoval{By: old.By.String(), Time: apiconv.Time(old.Wall), Epoch: old.Epoch}
	default:
		return out, noCluster(s, in.Cluster)
	}
	return out, nil
}

// view returns what a decision on s would be made from now.
func (a *API) view(s *witness.State) witness.View {
	v := a.b.View()
	v.State = s
	v.Now = max(v.Now, s.Now)
	n := a.b.NodeInfo()
	v.NoQuorumFor = n.TimeWithoutQuorum()
	// A follower's cluster time is that of the last entry, which can be minutes old in a quiet
	// cluster. Without this, its forecast would wait for timers that have long expired.
	if n.HasQuorum && n.Leader != n.Name {
		v.Now = max(v.Now, a.b.ElapsedAt(time.Now()).Add(-s.Leaderless))
	}
	return v
}

// epochTime is for how long an epoch token is good, from when it was asked for.
// It is for the moment in which something is mounted or started.
const epochTime = 15 * time.Second

type epochInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Member  string `query:"member" required:"true" maxLength:"200" doc:"member that requests the token, which must be the primary"`
	Nonce   string `query:"nonce" required:"true" minLength:"16" maxLength:"64" doc:"new random string, which is included in the token to prevent replay"`
}

func (in *epochInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster, Member: in.Member}
}

func (a *API) epochToken(ctx context.Context, in *epochInput) (out api.EpochTokenBody, err error) {
	s, err := a.read(ctx, true) // it held when it asked, not some time before
	if err != nil {
		return out, err
	}
	host, err := s.ActivePrimaryHost(in.Cluster, in.Member)
	if err != nil {
		return out, err
	}
	if err := checkNotOtherMember(ctx, s, host); err != nil {
		return out, err
	}
	t := epoch.Token{
		Cluster: in.Cluster, Epoch: s.Cluster(in.Cluster).Epoch, Primary: in.Member, Host: host,
		Issued: time.Now().UnixMilli(), ValidMillis: epochTime.Milliseconds(), Nonce: in.Nonce, Witness: a.b.NodeInfo().Name,
	}
	var payload []byte
	_, sig := a.opts.Sign(func(key string) []byte {
		payload, err = t.Payload(key)
		return payload
	})
	signature, undecoded := base64.StdEncoding.DecodeString(sig)
	return api.EpochTokenBody{Meta: a.meta(s), Token: epoch.AppendSignature(payload, signature), Epoch: t.Epoch, ValidFor: api.Duration(t.Lifetime())}, cmp.Or(err, undecoded)
}
