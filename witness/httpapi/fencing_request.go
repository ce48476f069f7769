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
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

type fenceTestBody struct {
	api.Meta
	Test api.FenceTest `json:"test"`
}

// fenceTestTimeout limits one test of a host's fence devices. It is longer than the timeout of a
// device.
const fenceTestTimeout = 15 * time.Second

type fenceRequestInput struct {
	IdempotencyInput
	Body api.FenceRequest
}

func (in *fenceRequestInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Body.Host, Requester: in.Body.Requester}
}

type fenceTestInput struct {
	Host string `path:"host" maxLength:"63"`
}

func (in *fenceTestInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Host}
}

// testHostFencing tests the fence devices of a host from this witness, without changing its power
// state. The request counts against the limit of waiting requests while it runs.
func (a *API) testHostFencing(ctx context.Context, in *fenceTestInput) (fenceTestBody, error) {
	release, err := a.acquireSlot(ctx)
	if err != nil {
		return fenceTestBody{}, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, fenceTestTimeout)
	defer cancel()
	res, err := a.opts.TestHostFencing(ctx, in.Host)
	return fenceTestBody{Test: res}, err
}

// requestFence submits a request to power a host off or on, or to reboot it. A dry run only
// evaluates the rules on this witness, and returns what would happen.
func (a *API) requestFence(ctx context.Context, in *fenceRequestInput) (*requestOutput, error) {
	r, err := toStoredRequest(&in.Body)
	if err != nil {
		return nil, err
	}
	if err := checkRequester(ctx, a.backend.State(), &r); err != nil {
		return nil, err
	}
	r = resolveAuthor(ctx, r.By, r.Reason).attachTo(r)
	if !in.Body.DryRun {
		return a.submitRequest(ctx, in.IdempotencyInput, in.Body.Wait, r)
	}
	if _, err := parseWait(in.Body.Wait); err != nil {
		return nil, err
	}
	v := a.backend.View()
	verdict, refused := witness.PreviewRequest(v, r)
	if refused != nil {
		return nil, refused
	}
	return &requestOutput{Status: http.StatusOK, Body: adminapi.RequestStatusBody{
		Meta:           a.metaOf(v.State),
		RequestOutcome: api.RequestOutcome{Effect: api.EffectNone},
		Request:        apiconv.Request(&r),
		Preview:        apiconv.Preview(&verdict),
		DryRunSummary:  summarizeDryRun(&v, &verdict, r.AllowStorage) + describeHypervisorRisk(v.State.Config, &r),
	}}, nil
}

type fenceHistoryInput struct {
	Kind  []string `query:"kind" enum:"fence-off,fence-on,fence-unblock" doc:"only power actions of these kinds"`
	State []string `query:"state" enum:"pending,confirmed,refused,unknown" doc:"only power actions with one of these outcomes"`
	ScopeFilter
	TimeFilter
	Pagination
	ReadInput
}

// listFenceHistory returns a page of the stored power actions that match the filters, newest first.
// Each action comes with the request that caused it.
func (a *API) listFenceHistory(
	ctx context.Context, s *witness.State, in *fenceHistoryInput,
) (out api.FenceHistoryBody, _ error) {
	all := []api.FenceRecord{}
	for _, act := range visiblePowerActions(s, a.newReadFilter(ctx, s)) {
		if !matchesFilter(in.Kind, act.Kind) || !matchesFilter(in.State, act.Outcome) {
			continue
		}
		// PlannedAt excludes the periods without a Raft leader. Adding them gives the elapsed time
		// that wallAt expects.
		plannedAt := wallAt(s, act.PlannedAt.Add(act.Leaderless))
		if in.matchesScope(s, act.Cluster, act.Host) && in.matchesTime(plannedAt) {
			request := s.Request(act.Request)
			all = append(all, api.FenceRecord{Action: apiconv.Action(act), Request: apiconv.Request(request)})
		}
	}
	out.Records, out.Pagination = paginate(all, in.Pagination, 100, func(r api.FenceRecord) string {
		return newestFirstKey(r.Action.Index) + r.Action.Host
	})
	return out, nil
}

func fenceNotFoundError(id string) error {
	return errorf(entry.CodeNotFound, "power action or request %q does not exist or is no longer stored. "+
		"For the state of a host, use GET /v1/fences?host=NAME", id)
}

// summarizeDryRun returns one line that says how a previewed request would end.
func summarizeDryRun(v *witness.View, verdict *cluster.Verdict, allowStorage bool) string {
	p := verdict.Decision
	switch {
	case p == nil:
		return verdict.Summary
	case p.Refuse:
		return fmt.Sprintf("the request would be rejected by rule %s. Reason: %s", p.Rule, p.Reason)
	case p.AwaitApproval:
		return "the request would wait for approval from a second user"
	case p.JoinAction != "":
		return "the request would wait for power action " + p.JoinAction + ", which is already in progress"
	}
	if len(p.Actions) > 0 {
		item := p.Actions[0]
		by := item.Executor
		// In its own view, the witness that runs the preview takes the place of the Raft leader.
		if by == "" || len(v.Alive) > 0 && by == v.Alive[0] {
			by = "the Raft leader"
		}
		what := message.ActionName(cluster.FencingKind(item.Kind, allowStorage))
		return fmt.Sprintf("the %s of %s would be executed by %s", what, item.Host, by)
	}
	return verdict.Summary
}

// describeHypervisorRisk returns a sentence for the end of the summary of a dry run if the request
// can power off a hypervisor, and "" otherwise.
func describeHypervisorRisk(cfg *witness.Config, r *cluster.Request) string {
	spec := cfg.Host(r.Host)
	if spec == nil || r.Kind == cluster.RequestFenceOn || r.Kind == cluster.RequestUnblock {
		return ""
	}
	hypervisors := spec.FenceHypervisors(cfg)
	if len(hypervisors) == 0 {
		return ""
	}
	return ". " + host.DescribeHypervisorPowerOff(r.Host, hypervisors)
}

// toStoredRequest converts a fencing request from the API type to the type of the state machine.
func toStoredRequest(o *api.FenceRequest) (r cluster.Request, err error) {
	r = cluster.Request{
		Kind:           "fence-" + o.Op,
		Host:           o.Host,
		By:             o.By,
		Reason:         o.Reason,
		Requester:      o.Requester,
		IdempotencyKey: o.IdempotencyKey,
		Override:       o.Override,
		AllowStorage:   o.AllowStorage,
	}
	if o.Op == "reboot" {
		r.Kind = cluster.RequestReboot
	}
	// With a failover target, the power-off is refused unless the host runs that primary and a
	// replica can be promoted.
	if o.Failover != nil {
		if o.Op != api.OpOff {
			return r, errorf(entry.CodeInvalid, "the field `failover` is allowed only in a power-off request, "+
				"where `op` is `off`")
		}
		r.Failover = &cluster.FailoverTarget{Cluster: o.Failover.Cluster, Epoch: o.Failover.Epoch}
	}
	r.Timeout, err = parseTimeout(o.Timeout)
	return r, err
}
