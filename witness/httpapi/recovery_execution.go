package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

type executionOutput struct {
	Status int
	Body   api.ExecutionBody
}

func (a *API) executionBody(s *witness.State, e *recovery.Execution) api.ExecutionBody {
	return api.ExecutionBody{Meta: a.meta(s), Execution: apiconv.Execution(e), Waiting: a.plans(s).WaitReasons(e)}
}

// execution returns one to somebody who may do something to all of its clusters.
func (a *API) execution(ctx context.Context, s *witness.State, id uint64, may access.Permission) (*recovery.Execution, error) {
	e := s.Execution(id)
	if err := a.permitAll(ctx, s, may, cmp.Or(e, &recovery.Execution{}).Clusters()); err != nil || e != nil {
		return e, err
	}
	return nil, errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored. Older executions appear in `witnessctl events`", id)
}

type executionInput struct {
	ID uint64 `path:"execution" doc:"ID of the execution"`
	ReadInput
}

func (a *API) getExecution(ctx context.Context, s *witness.State, in *executionInput) (api.ExecutionBody, error) {
	e, err := a.execution(ctx, s, in.ID, access.PermissionRead)
	if err != nil {
		return api.ExecutionBody{}, err
	}
	out := a.executionBody(s, e)
	out.CanApprove = only(e.PendingApprovalSteps(), func(id string) bool { return mayAgree(ctx, s, e, e.Step(id)) })
	return out, nil
}

// mayAgree says whether an open gate would take the caller's approval, by the rules that would judge it.
func mayAgree(ctx context.Context, s *witness.State, e *recovery.Execution, gate *recovery.Step) bool {
	who := callerOf(ctx).who
	if who.AuthDisabled {
		return gate.ID != recovery.AlertAckStepID
	}
	c := recovery.SubmitApproval{Roles: s.RolesAllowing(who, access.PermissionApprove, s.ClustersAffectedBy(e))}
	c.Approval.Who = entry.Attribution{Principal: who.Name, By: cmp.Or(who.BreakGlassUser, who.Name), Reason: "any"}
	c.Approval.Who.Accounts = who.Accounts
	return len(c.Roles) > 0 && s.CheckApproval(e, gate, c, s.Elapsed()) == nil
}

type executionsInput struct {
	Plan    string `query:"plan" maxLength:"63" doc:"only executions of this plan"`
	Cluster string `query:"cluster" maxLength:"63" doc:"only executions that include this cluster"`
	TimeFilter
	Pagination
	ReadInput
}

func (a *API) listExecutions(ctx context.Context, s *witness.State, in *executionsInput) (out api.ExecutionsBody, _ error) {
	all, sees := []*recovery.Execution{}, a.sees(ctx, s)
	for _, e := range s.Executions() {
		if cmp.Or(in.Plan, e.Plan) == e.Plan && (in.Cluster == "" || e.Target(in.Cluster) != nil) && in.has(time.UnixMilli(e.Wall)) && seesAll(sees, e.Clusters()) {
			all = append(all, e)
		}
	}
	all, out.Pagination = paged(all, in.Pagination, 20, func(e *recovery.Execution) string { return newestFirst(e.ID) })
	out.Executions = apiconv.Slice(all, apiconv.Execution)
	return out, nil
}

type gateInput struct {
	ID   uint64 `path:"execution" doc:"ID of the execution"`
	Body api.StepApprovalRequest
}

func (a *API) answerGate(deny bool) func(context.Context, *gateInput) (api.ExecutionBody, error) {
	return func(ctx context.Context, in *gateInput) (api.ExecutionBody, error) {
		s, err := a.read(ctx, true) // roles that were taken away count no more
		if err != nil {
			return api.ExecutionBody{}, err
		}
		e, err := a.execution(ctx, s, in.ID, access.PermissionApprove)
		if err != nil {
			return api.ExecutionBody{}, err
		}
		if !deny {
			if err := a.permitAll(ctx, s, access.PermissionApprove, s.ClustersAffectedBy(e)); err != nil {
				return api.ExecutionBody{}, err
			}
		}
		cmd := recovery.SubmitApproval{Execution: e.ID, Step: in.Body.Step, Roles: s.RolesAllowing(callerOf(ctx).who, access.PermissionApprove, s.ClustersAffectedBy(e))}
		if open := e.PendingApprovalSteps(); cmd.Step == "" && len(open) == 1 {
			cmd.Step = open[0]
		} else if cmd.Step == "" {
			return api.ExecutionBody{}, errorf(entry.CodeConflict, "execution %d is %s", e.ID, textutil.Either(len(open) == 0,
				"not waiting for approval (state: "+e.State+")",
				"waiting at several approval steps. Specify one of these steps: "+textutil.JoinFirst(open, 5)))
		}
		cmd.Approval = recovery.Approval{Deny: deny, Credential: callerOf(ctx).credential}
		cmd.Approval.Who, cmd.Approval.OnBehalfOf = attribution(ctx, in.Body.By, in.Body.Reason)
		if _, err := a.propose(ctx, cmd); err != nil {
			return api.ExecutionBody{}, err
		}
		return a.executionNow(e), nil
	}
}

func (a *API) executionNow(e *recovery.Execution) api.ExecutionBody {
	s := a.b.State()
	return a.executionBody(s, cmp.Or(s.Execution(e.ID), e))
}

type abortInput struct {
	ID   uint64 `path:"execution" doc:"ID of the execution"`
	Body api.AbortRequest
}

// abortExecution answers without a leader, too: that is when it is needed most.
func (a *API) abortExecution(ctx context.Context, in *abortInput) (*executionOutput, error) {
	s, err := a.read(ctx, a.b.NodeInfo().HasQuorum)
	if err != nil {
		s = a.b.State()
	}
	e, err := a.execution(ctx, s, in.ID, access.PermissionSwitchover)
	if err == nil && in.Body.Rollback && e.Drill == "" { // whoever may switch may end a drill
		err = a.mayExecute(ctx, s, e)
	}
	if err != nil {
		return nil, err
	}
	who, _ := attribution(ctx, in.Body.By, in.Body.Reason)
	cmd := recovery.Abort{Execution: e.ID, Rollback: in.Body.Rollback, By: textutil.OrUnnamedUser(who.String()), Reason: who.Reason}
	if cmd.Rollback && e.Drill == "" {
		cmd.Operator = &recovery.Operator{Principal: who.Principal, Credential: callerOf(ctx).credential}
	}
	_, err = a.propose(ctx, cmd)
	kept := entry.ErrorCode(err) == entry.CodeNoQuorum && a.opts.Plans != nil && e.IsOpen()
	if kept {
		a.opts.Plans.QueueAbort(cmd, who)
	} else if err != nil {
		return nil, err
	}
	out := &executionOutput{textutil.Either(kept, http.StatusAccepted, http.StatusOK), a.executionNow(e)}
	out.Body.Queued = kept
	return out, nil
}
