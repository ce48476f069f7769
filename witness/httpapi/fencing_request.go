package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

type fenceTestBody struct {
	api.Meta
	Test api.FenceTest `json:"test"`
}

// fenceTestTime bounds one test: it is longer than what a device is given.
const fenceTestTime = 15 * time.Second

type fenceOrderInput struct {
	IdempotencyInput
	Body api.FenceRequest
}

func (in *fenceOrderInput) target(*witness.State) access.Target {
	return access.Target{Host: in.Body.Host, Requester: in.Body.Requester}
}

type testInput struct {
	Host string `path:"host" maxLength:"63"`
}

func (in *testInput) target(*witness.State) access.Target { return access.Target{Host: in.Host} }

// fenceTest asks the devices from this witness.
func (a *API) fenceTest(ctx context.Context, in *testInput) (fenceTestBody, error) {
	release, err := a.slot(ctx)
	if err != nil {
		return fenceTestBody{}, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, fenceTestTime)
	defer cancel()
	res, err := a.opts.TestHostFencing(ctx, in.Host)
	return fenceTestBody{Test: res}, err
}

func (a *API) fence(ctx context.Context, in *fenceOrderInput) (*requestOutput, error) {
	r, err := toStoredRequest(&in.Body)
	if err != nil {
		return nil, err
	}
	if err := checkRequester(ctx, a.b.State(), &r); err != nil {
		return nil, err
	}
	r = sign(ctx, r.By, r.Reason).request(r)
	if !in.Body.DryRun {
		return a.order(ctx, in.IdempotencyInput, in.Body.Wait, r)
	}
	if _, err := parseWait(in.Body.Wait); err != nil {
		return nil, err
	}
	v := a.b.View()
	ver, refused := witness.PreviewRequest(v, r)
	if refused != nil {
		return nil, refused
	}
	return &requestOutput{Status: http.StatusOK, Body: adminapi.RequestStatusBody{Meta: a.meta(v.State), RequestOutcome: api.RequestOutcome{Effect: api.EffectNone}, Request: apiconv.Request(&r), Preview: apiconv.Preview(&ver), DryRunSummary: describe(&v, &ver)}}, nil
}

type fenceHistoryInput struct {
	Kind  []string `query:"kind" enum:"fence-off,fence-on" doc:"only power actions of these kinds"`
	State []string `query:"state" enum:"pending,confirmed,refused,unknown" doc:"only power actions with one of these outcomes"`
	ScopeFilter
	TimeFilter
	Pagination
	ReadInput
}

// fenceHistory joins the kept power actions with the requests behind them.
func (a *API) fenceHistory(ctx context.Context, s *witness.State, in *fenceHistoryInput) (out api.FenceHistoryBody, _ error) {
	all := []api.FenceRecord{}
	for _, act := range actions(s, a.sees(ctx, s)) {
		if among(in.Kind, act.Kind) && among(in.State, act.Outcome) && in.ScopeFilter.has(s, act.Cluster, act.Host) && in.TimeFilter.has(wallAt(s, act.PlannedAt.Add(act.Leaderless))) {
			all = append(all, api.FenceRecord{Action: apiconv.Action(act), Request: apiconv.Request(s.Request(act.Request))})
		}
	}
	out.Records, out.Pagination = paged(all, in.Pagination, 100, func(r api.FenceRecord) string { return newestFirst(r.Action.Index) + r.Action.Host })
	return out, nil
}

func noFence(id string) error {
	return errorf(entry.CodeNotFound, "power action or request %q does not exist or is no longer stored. "+
		"For the state of a host, use GET /v1/fences?host=NAME", id)
}

// describe says in one line how a dry run would end.
func describe(v *witness.View, ver *cluster.Verdict) string {
	p := ver.Decision
	switch {
	case p == nil:
		return ver.Summary
	case p.Refuse:
		return fmt.Sprintf("the request would be rejected by rule %s: %s", p.Rule, p.Reason)
	case p.AwaitApproval:
		return "the request would wait for approval from a second user"
	case p.JoinAction != "":
		return "the request would share the result of power action " + p.JoinAction + ", which is already in progress"
	}
	if len(p.Actions) > 0 {
		item := p.Actions[0]
		by := item.Executor
		if by == "" || len(v.Alive) > 0 && by == v.Alive[0] { // in its own view the one that is asked stands in the leader's place
			by = "the Raft leader"
		}
		return fmt.Sprintf("%s of %s would be executed by %s", item.Kind, item.Host, by)
	}
	return ver.Summary
}

// toStoredRequest returns the order as the state machine takes it.
func toStoredRequest(o *api.FenceRequest) (r cluster.Request, err error) {
	r = cluster.Request{Kind: "fence-" + o.Op, Host: o.Host, By: o.By, Reason: o.Reason, Requester: o.Requester, IdempotencyKey: o.IdempotencyKey, Override: o.Override}
	if o.Op == "reboot" {
		r.Kind = cluster.RequestReboot
	}
	if o.Failover != nil {
		if o.Op != api.OpOff {
			return r, errorf(entry.CodeInvalid, "`failover` is allowed only if `op` is off")
		}
		r.Failover = &cluster.FailoverTarget{Cluster: o.Failover.Cluster, Epoch: o.Failover.Epoch}
	}
	r.Timeout, err = parseTimeout(o.Timeout)
	return r, err
}
