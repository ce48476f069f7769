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

// PoolBody is a pool of DNS targets as the witnesses see it.
type PoolBody struct {
	*api.Pool
	Zone   string `json:"zone"`
	Record string `json:"record" doc:"its name in the zone"`
	// Answered is Chosen, or what when_empty makes of none.
	Answered []string `json:"answered" doc:"targets that are answered now, be it because no other one is healthy"`
}

func poolRecord(p *pool.Pool) string { return cmp.Or(p.Spec.Record, p.Name) }

// answered returns the targets of a pool that are named now.
func answered(s *witness.State, p *pool.Pool) []string {
	out := []string{}
	for i := range p.Spec.Targets {
		t := &p.Spec.Targets[i]
		in := slices.Contains(p.Chosen, t.Name)
		if len(p.Chosen) == 0 {
			in = p.Spec.Answers.WhenEmpty == "all" || p.Spec.Answers.WhenEmpty == "last-good" && slices.Contains(p.Last, t.Name)
		}
		if in && (t.Host == "" || !s.Host(t.Host).Fenced) {
			out = append(out, t.Name)
		}
	}
	return out
}

// PoolsBody are all pools.
type PoolsBody struct {
	api.Meta
	Now   time.Time  `json:"now" doc:"the current time, for comparison with since and expires; time without a Raft leader does not count"`
	Pools []PoolBody `json:"pools"`
	// Silent witnesses have no say: what they saw last is old.
	Silent []string `json:"silent,omitempty" doc:"witnesses that are not heard from, and whose probe results do not count"`
}

// PoolOrderBody is what somebody says about a pool.
type PoolOrderBody struct {
	State  string `json:"state" enum:"up,down,primary,prepare,hold,release,clear" doc:"prepare lowers the TTL ahead of a change, hold keeps what is answered until release, clear takes back what was said"`
	Target string `json:"target,omitempty" maxLength:"63" doc:"of the pool; none for prepare, hold and release, and to clear everything"`
	For    string `json:"for,omitempty" doc:"how long it holds, such as 30m; without it, until it is taken back"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
	Anyway bool   `json:"anyway,omitempty" doc:"fewer healthy targets than min_up may be left"`
	DryRun bool   `json:"dry_run,omitempty" doc:"say what would be answered, and change nothing"`
}

type poolOrderInput struct {
	Pool string `path:"pool" maxLength:"63"`
	Body PoolOrderBody
}

// PoolOrdered answers an order for a pool, or for the names of a cluster.
type PoolOrdered struct {
	api.Meta
	ID     uint64   `json:"id,omitempty" doc:"log index of the order"`
	Chosen []string `json:"chosen,omitempty" doc:"of a dry run: the targets that would be answered"`
	Would  string   `json:"would,omitempty" doc:"of a dry run: what would be answered, and why"`
}

func (a *API) listPools(_ context.Context, s *witness.State, _ *ReadInput) (PoolsBody, error) {
	clock := apiconv.Clock{UnixMilli: s.Wall, LogTime: s.Now}
	out := PoolsBody{Now: clock.Time(a.b.View().Now), Pools: []PoolBody{}}
	for _, m := range a.b.Node().Members {
		if !m.Alive {
			out.Silent = append(out.Silent, m.Name)
		}
	}
	for _, p := range s.Pools() {
		out.Pools = append(out.Pools, PoolBody{apiconv.Pool(p, clock), p.Spec.Zone, poolRecord(p), answered(s, p)})
	}
	return out, nil
}

func (a *API) orderPool(ctx context.Context, in *poolOrderInput) (PoolOrdered, error) {
	o := in.Body
	span, err := parseFor(o.For)
	if err != nil {
		return PoolOrdered{}, err
	}
	order := pool.PoolOrder{Pool: in.Pool, Target: o.Target, State: o.State, For: span, By: sign(ctx, o.By, o.Reason).by, Reason: o.Reason, Anyway: o.Anyway}
	if !o.DryRun {
		res, err := a.propose(ctx, order)
		return PoolOrdered{ID: res.ID}, err
	}
	if _, err := a.read(ctx, true); err != nil { // who is cut off would judge by its own checks alone
		return PoolOrdered{}, err
	}
	v := a.b.View()
	next, refused := witness.PreviewPool(v, order)
	if refused != nil {
		return PoolOrdered{}, refused
	}
	return PoolOrdered{Meta: a.meta(v.State), Chosen: next.Chosen, Would: next.Why}, nil
}

// Preparation is the word of somebody that a cluster will change hands.
type Preparation struct {
	Left   float64 `json:"left,omitempty" doc:"seconds that it holds; none = until it is taken back"`
	By     string  `json:"by"`
	Reason string  `json:"reason"`
}

// PrepareBody is what somebody says about a coming change of a cluster.
type PrepareBody struct {
	State  string `json:"state" enum:"prepare,clear" doc:"prepare lowers the TTL of its names ahead of a change, clear takes that back"`
	For    string `json:"for,omitempty" doc:"how long it holds, such as 30m; without it, until it is taken back"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
}

type prepareInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	Body    PrepareBody
}

func (in *prepareInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func preparation(v witness.View, c *cluster.Cluster) *Preparation {
	p := c.Prepared
	if p == nil {
		return nil
	}
	out := Preparation{By: p.By, Reason: p.Reason}
	if p.Expires != 0 {
		out.Left = max(seconds(p.Expires.Sub(v.Now)), 0.001)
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
		return 0, errorf(entry.CodeInvalid, "for: %q is not a time such as 30m", text)
	}
	return d, nil
}

func (a *API) prepareCluster(ctx context.Context, in *prepareInput) (PoolOrdered, error) {
	o := in.Body
	span, err := parseFor(o.For)
	if err != nil {
		return PoolOrdered{}, err
	}
	res, err := a.propose(ctx, cluster.PrepareCluster{Cluster: in.Cluster, State: o.State, For: span, By: sign(ctx, o.By, o.Reason).by, Reason: o.Reason})
	return PoolOrdered{ID: res.ID}, err
}
