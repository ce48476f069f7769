package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// poolRecordName returns the DNS name of a pool within its zone, which defaults to the pool's name.
func poolRecordName(p *pool.Pool) string { return cmp.Or(p.Spec.Record, p.Name) }

// servedTargets returns the targets that the DNS responses for a pool name now. These are the
// chosen targets or, if there are none, the ones that the pool's when-empty policy selects. A
// target on a fenced host is never served.
func servedTargets(s *witness.State, p *pool.Pool) []string {
	out := []string{}
	for i := range p.Spec.Targets {
		t := &p.Spec.Targets[i]
		isServed := slices.Contains(p.Chosen, t.Name)
		if len(p.Chosen) == 0 {
			switch p.Spec.DNSPolicy.WhenEmpty {
			case "all":
				isServed = true
			case "last-good":
				isServed = slices.Contains(p.LastChosen, t.Name)
			}
		}
		if isServed && (t.Host == "" || !s.Host(t.Host).Fenced) {
			out = append(out, t.Name)
		}
	}
	return out
}

type poolOverrideInput struct {
	Pool string `path:"pool" maxLength:"63"`
	Body api.PoolOverrideRequest
}

// listPools returns the DNS pools with their served targets, and the witnesses that are
// unreachable. A pool is a DNS name that follows the health checks of its targets.
func (a *API) listPools(_ context.Context, s *witness.State, _ *ReadInput) (api.PoolsBody, error) {
	clock := apiconv.Clock{UnixMilli: s.Wall, LogTime: s.Now}
	out := api.PoolsBody{Now: clock.Time(a.backend.View().Now), Pools: []api.PoolBody{}}
	for _, m := range a.backend.NodeInfo().Witnesses {
		if !m.Alive {
			out.UnreachableWitnesses = append(out.UnreachableWitnesses, m.Name)
		}
	}
	for _, p := range s.Pools() {
		out.Pools = append(out.Pools, api.PoolBody{
			Pool:   apiconv.Pool(p, clock),
			Zone:   p.Spec.Zone,
			Record: poolRecordName(p),
			Served: servedTargets(s, p),
		})
	}
	return out, nil
}

// overridePool applies an operator's override to a DNS pool. A dry run only returns the targets
// that the pool would choose.
func (a *API) overridePool(ctx context.Context, in *poolOverrideInput) (api.OverrideResponse, error) {
	o := in.Body
	duration, err := parseOverrideDuration(o.Duration)
	if err != nil {
		return api.OverrideResponse{}, err
	}
	cmd := pool.OverrideRequest{
		Pool:     in.Pool,
		Target:   o.Target,
		State:    o.State,
		Duration: duration,
		By:       resolveAuthor(ctx, o.By, o.Reason).by,
		Reason:   o.Reason,
		Force:    o.Force,
	}
	if !o.DryRun {
		res, err := a.propose(ctx, cmd)
		return api.OverrideResponse{ID: res.ID}, err
	}
	// A witness without a quorum would base the preview on its own health checks alone.
	if _, err := a.readState(ctx, true); err != nil {
		return api.OverrideResponse{}, err
	}
	v := a.backend.View()
	next, refused := witness.PreviewPool(v, cmd)
	if refused != nil {
		return api.OverrideResponse{}, refused
	}
	return api.OverrideResponse{Meta: a.metaOf(v.State), Chosen: next.Chosen, DryRunSummary: next.Reason}, nil
}

type prepareInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	Body    api.DNSPrepareRequest
}

func (in *prepareInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

// viewDNSPreparation describes the lowered DNS TTL of a cluster that is prepared for a planned
// change, or returns nil. SecondsLeft is at least 0.001 if the preparation expires, because 0 means
// that it does not.
func viewDNSPreparation(v witness.View, c *cluster.Cluster) *api.DNSPreparation {
	p := c.PreparedChange
	if p == nil {
		return nil
	}
	out := api.DNSPreparation{By: p.By, Reason: p.Reason}
	if p.Expires != 0 {
		out.SecondsLeft = max(roundedSeconds(p.Expires.Sub(v.Now)), 0.001)
	}
	return &out
}

// parseOverrideDuration parses how long an override lasts. For an empty text it returns 0, which
// means that the override does not expire.
func parseOverrideDuration(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, errorf(entry.CodeInvalid, "the parameter `for` must be a positive duration such as 30m, not %q", text)
	}
	return d, nil
}

// prepareCluster lowers the DNS TTL of a cluster before a planned change, or ends that preparation.
func (a *API) prepareCluster(ctx context.Context, in *prepareInput) (api.OverrideResponse, error) {
	o := in.Body
	duration, err := parseOverrideDuration(o.Duration)
	if err != nil {
		return api.OverrideResponse{}, err
	}
	res, err := a.propose(ctx, cluster.PrepareCluster{
		Cluster:  in.Cluster,
		State:    o.State,
		Duration: duration,
		By:       resolveAuthor(ctx, o.By, o.Reason).by,
		Reason:   o.Reason,
	})
	return api.OverrideResponse{ID: res.ID}, err
}
