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

func poolRecord(p *pool.Pool) string { return cmp.Or(p.Spec.Record, p.Name) }

// answered returns the targets of a pool that are named now.
func answered(s *witness.State, p *pool.Pool) []string {
	out := []string{}
	for i := range p.Spec.Targets {
		t := &p.Spec.Targets[i]
		in := slices.Contains(p.Chosen, t.Name)
		if len(p.Chosen) == 0 {
			in = p.Spec.DNSPolicy.WhenEmpty == "all" || p.Spec.DNSPolicy.WhenEmpty == "last-good" && slices.Contains(p.LastChosen, t.Name)
		}
		if in && (t.Host == "" || !s.Host(t.Host).Fenced) {
			out = append(out, t.Name)
		}
	}
	return out
}

type poolOrderInput struct {
	Pool string `path:"pool" maxLength:"63"`
	Body api.PoolOverrideRequest
}

func (a *API) listPools(_ context.Context, s *witness.State, _ *ReadInput) (api.PoolsBody, error) {
	clock := apiconv.Clock{UnixMilli: s.Wall, LogTime: s.Now}
	out := api.PoolsBody{Now: clock.Time(a.b.View().Now), Pools: []api.PoolBody{}}
	for _, m := range a.b.NodeInfo().Witnesses {
		if !m.Alive {
			out.UnreachableWitnesses = append(out.UnreachableWitnesses, m.Name)
		}
	}
	for _, p := range s.Pools() {
		out.Pools = append(out.Pools, api.PoolBody{
			Pool:   apiconv.Pool(p, clock),
			Zone:   p.Spec.Zone,
			Record: poolRecord(p),
			Served: answered(s, p),
		})
	}
	return out, nil
}

func (a *API) orderPool(ctx context.Context, in *poolOrderInput) (api.OverrideResponse, error) {
	o := in.Body
	span, err := parseFor(o.Duration)
	if err != nil {
		return api.OverrideResponse{}, err
	}
	order := pool.OverrideRequest{Pool: in.Pool, Target: o.Target, State: o.State, Duration: span, By: sign(ctx, o.By, o.Reason).by, Reason: o.Reason, Force: o.Force}
	if !o.DryRun {
		res, err := a.propose(ctx, order)
		return api.OverrideResponse{ID: res.ID}, err
	}
	if _, err := a.read(ctx, true); err != nil { // who is cut off would judge by its own checks alone
		return api.OverrideResponse{}, err
	}
	v := a.b.View()
	next, refused := witness.PreviewPool(v, order)
	if refused != nil {
		return api.OverrideResponse{}, refused
	}
	return api.OverrideResponse{Meta: a.meta(v.State), Chosen: next.Chosen, DryRunSummary: next.Reason}, nil
}

type prepareInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	Body    api.DNSPrepareRequest
}

func (in *prepareInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func preparation(v witness.View, c *cluster.Cluster) *api.DNSPreparation {
	p := c.PreparedChange
	if p == nil {
		return nil
	}
	out := api.DNSPreparation{By: p.By, Reason: p.Reason}
	if p.Expires != 0 {
		out.SecondsLeft = max(seconds(p.Expires.Sub(v.Now)), 0.001)
	}
	return &out
}

// parseFor reads how long an order holds; nothing means that it has no end.
func parseFor(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, errorf(entry.CodeInvalid, "the parameter `for` must be a positive duration such as 30m, not %q", text)
	}
	return d, nil
}

func (a *API) prepareCluster(ctx context.Context, in *prepareInput) (api.OverrideResponse, error) {
	o := in.Body
	span, err := parseFor(o.Duration)
	if err != nil {
		return api.OverrideResponse{}, err
	}
	res, err := a.propose(ctx, cluster.PrepareCluster{Cluster: in.Cluster, State: o.State, Duration: span, By: sign(ctx, o.By, o.Reason).by, Reason: o.Reason})
	return api.OverrideResponse{ID: res.ID}, err
}
