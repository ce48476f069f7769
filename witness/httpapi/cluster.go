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

func (in *clusterInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

// clusterNotFoundError returns the error for an unknown cluster. If the cluster was removed, the
// message points to its history.
func clusterNotFoundError(s *witness.State, name string) error {
	if s.RemovedCluster(name) != nil {
		return errorf(entry.CodeNotFound,
			"cluster %q is no longer configured. To see its history, run `witnessctl cluster history %s`", name, name)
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

// listClusters returns a page of the clusters that match the filters and that the caller may read.
func (a *API) listClusters(
	ctx context.Context, s *witness.State, in *clustersInput,
) (out adminapi.ClusterList, _ error) {
	v, canRead := a.viewOf(s), a.newReadFilter(ctx, s)
	matchesSpec := func(name string, c *cluster.Cluster) bool {
		if !matchesFilter(in.Cluster, name) || !matchesFilter(in.Kind, c.Spec.Kind) {
			return false
		}
		return in.Host == "" || c.Spec.MemberOn(in.Host) != nil
	}
	matchesHealth := func(c *cluster.Cluster) bool {
		if len(in.Health) == 0 {
			return true
		}
		h := v.Health(c.Name)
		return matchesFilter(in.Health, h.Status)
	}
	var all []*cluster.Cluster
	for name, c := range s.Clusters() {
		if matchesSpec(name, c) && canRead(name, "") && matchesHealth(c) {
			all = append(all, c)
		}
	}
	all, out.Pagination = paginate(all, in.Pagination, 0, func(c *cluster.Cluster) string { return c.Name })
	out.Clusters = make([]adminapi.ClusterView, len(all))
	for i, c := range all {
		out.Clusters[i] = viewCluster(v, c)
	}
	return out, nil
}

func (a *API) getCluster(_ context.Context, s *witness.State, in *clusterInput) (adminapi.ClusterBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return adminapi.ClusterBody{}, clusterNotFoundError(s, in.Cluster)
	}
	return adminapi.ClusterBody{Cluster: viewCluster(a.viewOf(s), c)}, nil
}

// explainCluster evaluates the failover rules for a cluster without changing anything. It returns
// the result of each rule, the decision that the Raft leader would make, and the next steps for an
// operator.
func (a *API) explainCluster(_ context.Context, s *witness.State, in *clusterInput) (api.Explanation, error) {
	if s.Cluster(in.Cluster) == nil {
		return api.Explanation{}, clusterNotFoundError(s, in.Cluster)
	}
	v := a.viewOf(s)
	verdict := witness.Evaluate(v, in.Cluster)
	remediation := witness.Remediation(v, in.Cluster)
	if h := v.Health(in.Cluster); !h.Status.OK() {
		remediation = cluster.Remediation{NextSteps: h.NextSteps}
	}
	out := api.Explanation{
		Meta:         a.metaOf(s),
		Cluster:      in.Cluster,
		Summary:      verdict.Summary,
		DecisiveRule: verdict.DecisiveRule,
		Findings:     apiconv.Slice(verdict.Findings, apiconv.Finding),
		Ineligible:   remediation.IneligibleMembers,
		NextSteps:    remediation.NextSteps,
	}
	out.Summary += describeLastFailover(s.Cluster(in.Cluster))
	if verdict.Decision != nil {
		out.Decision = apiconv.Decision(verdict.Decision)
		out.Decision.Findings = nil // They would duplicate out.Findings.
	}
	if out.ReadOnly {
		out.Summary = "this witness has had no quorum for " + formatAge(a.backend.NodeInfo().ContactAge) +
			", so its information may be outdated. Last known state: " + out.Summary
	}
	return out, nil
}

// describeLastFailover returns sentences to append if the working primary took over without a
// switchover.
func describeLastFailover(c *cluster.Cluster) string {
	if c.LacksLivePrimary() || len(c.Transitions) == 0 {
		return ""
	}
	last := c.Transitions[len(c.Transitions)-1]
	isSamePrimary := last.Kind == cluster.TransitionInterruption
	if isSamePrimary || last.Kind == cluster.TransitionSwitchover || last.NewEpoch != c.Epoch {
		return ""
	}
	how := "in the last " + last.Kind
	if last.Kind == cluster.TransitionHandover {
		how = "after the previous primary stepped down"
	}
	return ". " + c.Primary + " became the primary " + how +
		". For details, run `witnessctl cluster history " + c.Name + " --id last`"
}

// clusterHistory returns the failovers and switchovers of a cluster, even if the cluster has been
// removed from the configuration.
func (a *API) clusterHistory(_ context.Context, s *witness.State, in *clusterInput) (api.ClusterHistory, error) {
	out := api.ClusterHistory{Cluster: in.Cluster}
	switch c, old := s.Cluster(in.Cluster), s.RemovedCluster(in.Cluster); {
	case c != nil:
		out.Transitions = apiconv.Slice(c.Transitions, apiconv.Transition)
	case old != nil:
		out.Transitions, out.Removed = apiconv.Slice(old.Transitions, apiconv.Transition), &api.ClusterRemoval{
			By:    old.By.String(),
			Time:  apiconv.Time(old.Wall),
			Epoch: old.Epoch,
		}
	default:
		return out, clusterNotFoundError(s, in.Cluster)
	}
	return out, nil
}

// viewOf combines s with the current time and with this witness's knowledge of the other witnesses.
// The result is the input from which a decision would be made now.
func (a *API) viewOf(s *witness.State) witness.View {
	v := a.backend.View()
	v.State = s
	v.Now = max(v.Now, s.Now)
	n := a.backend.NodeInfo()
	v.NoQuorumFor = n.TimeWithoutQuorum()
	// A follower's cluster time is that of the last entry, which can be minutes old in a quiet
	// cluster. Without this, its forecast would wait for timers that have long expired.
	if n.HasQuorum && n.Leader != n.Name {
		v.Now = max(v.Now, a.backend.ElapsedAt(time.Now()).Add(-s.Leaderless))
	}
	return v
}

// epochTokenLifetime is how long an epoch token is valid, counted from its request. The token only
// has to cover the moment in which the primary mounts or starts something.
const epochTokenLifetime = 15 * time.Second

type epochInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Member  string `query:"member" required:"true" maxLength:"200" doc:"name of the member to get a token for. The request fails if this member is not the current primary"`
	Nonce   string `query:"nonce" required:"true" minLength:"16" maxLength:"64" doc:"a random string that you generate for each request. It is included in the token to prevent replay attacks"`
}

func (in *epochInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster, Member: in.Member}
}

// issueEpochToken returns a signed, short-lived token which states that a member is the primary of
// its cluster in the current epoch. The epoch is a counter that increases with every promotion. The
// call fails if the member is not the active primary, or if it comes from another member's host.
func (a *API) issueEpochToken(ctx context.Context, in *epochInput) (out api.EpochTokenBody, err error) {
	// The member must be the primary at the time of the request, so a stale state is not enough.
	s, err := a.readState(ctx, true)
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
		Cluster:     in.Cluster,
		Epoch:       s.Cluster(in.Cluster).Epoch,
		Primary:     in.Member,
		Host:        host,
		Issued:      time.Now().UnixMilli(),
		ValidMillis: epochTokenLifetime.Milliseconds(),
		Nonce:       in.Nonce,
		Witness:     a.backend.NodeInfo().Name,
	}
	var payload []byte
	_, sig := a.opts.Sign(func(key string) []byte {
		payload, err = t.Payload(key)
		return payload
	})
	signature, decodeErr := base64.StdEncoding.DecodeString(sig)
	out = api.EpochTokenBody{
		Meta:     a.metaOf(s),
		Token:    epoch.AppendSignature(payload, signature),
		Epoch:    t.Epoch,
		ValidFor: api.Duration(t.Lifetime()),
	}
	return out, cmp.Or(err, decodeErr)
}
