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

// executionBody converts an execution of a recovery plan to the API type, and adds what the
// execution is waiting for.
func (a *API) executionBody(s *witness.State, e *recovery.Execution) api.ExecutionBody {
	return api.ExecutionBody{
		Meta:      a.metaOf(s),
		Execution: apiconv.Execution(e),
		Waiting:   a.recoveryView(s).WaitReasons(e),
	}
}

// findAuthorizedExecution returns an execution if the caller has the permission for all of its
// clusters. The permission is checked first, so only a caller with unrestricted access learns that
// an ID does not exist.
func (a *API) findAuthorizedExecution(
	ctx context.Context, s *witness.State, id uint64, permission access.Permission,
) (*recovery.Execution, error) {
	e := s.Execution(id)
	clusters := cmp.Or(e, &recovery.Execution{}).Clusters()
	if err := a.checkPermissionForClusters(ctx, s, permission, clusters); err != nil || e != nil {
		return e, err
	}
	return nil, errorf(entry.CodeNotFound,
		"plan execution %d does not exist or is no longer stored. Older executions appear in `witnessctl events`", id)
}

type executionInput struct {
	ID uint64 `path:"execution" doc:"ID of the execution"`
	ReadInput
}

// getExecution returns an execution, and the pending approval steps that the caller could approve.
func (a *API) getExecution(ctx context.Context, s *witness.State, in *executionInput) (api.ExecutionBody, error) {
	e, err := a.findAuthorizedExecution(ctx, s, in.ID, access.PermissionRead)
	if err != nil {
		return api.ExecutionBody{}, err
	}
	out := a.executionBody(s, e)
	canApprove := func(id string) bool { return canApproveStep(ctx, s, e, e.Step(id)) }
	out.CanApprove = filterSlice(e.PendingApprovalSteps(), canApprove)
	return out, nil
}

// canApproveStep reports whether a pending approval step would accept the caller's approval. It
// applies the same rules as the state machine.
func canApproveStep(ctx context.Context, s *witness.State, e *recovery.Execution, step *recovery.Step) bool {
	who := callerOf(ctx).identity
	if who.AuthDisabled {
		// The step AlertAckStepID is approved by acknowledging a test alert instead.
		return step.ID != recovery.AlertAckStepID
	}
	c := recovery.SubmitApproval{Roles: s.RolesAllowing(who, access.PermissionApprove, s.ClustersAffectedBy(e))}
	c.Approval.Who = entry.Attribution{Principal: who.Name, By: cmp.Or(who.BreakGlassUser, who.Name), Reason: "any"}
	c.Approval.Who.Accounts = who.Accounts
	return len(c.Roles) > 0 && s.CheckApproval(e, step, c, s.Elapsed()) == nil
}

type executionsInput struct {
	Plan    string `query:"plan" maxLength:"63" doc:"only executions of this plan"`
	Cluster string `query:"cluster" maxLength:"63" doc:"only executions that include this cluster"`
	TimeFilter
	Pagination
	ReadInput
}

// listExecutions returns a page of the matching executions whose clusters the caller may all read,
// newest first.
func (a *API) listExecutions(
	ctx context.Context, s *witness.State, in *executionsInput,
) (out api.ExecutionsBody, _ error) {
	all, canRead := []*recovery.Execution{}, a.newReadFilter(ctx, s)
	for _, e := range s.Executions() {
		matchesPlan := in.Plan == "" || in.Plan == e.Plan
		matchesCluster := in.Cluster == "" || e.Target(in.Cluster) != nil
		if !matchesPlan || !matchesCluster {
			continue
		}
		if in.matchesTime(time.UnixMilli(e.Wall)) && canReadAllClusters(canRead, e.Clusters()) {
			all = append(all, e)
		}
	}
	all, out.Pagination = paginate(all, in.Pagination, 20, func(e *recovery.Execution) string {
		return newestFirstKey(e.ID)
	})
	out.Executions = apiconv.Slice(all, apiconv.Execution)
	return out, nil
}

type stepApprovalInput struct {
	ID   uint64 `path:"execution" doc:"ID of the execution"`
	Body api.StepApprovalRequest
}

// newStepApprovalHandler returns the handler that approves or denies an approval step of an
// execution. An approval also requires the permission for all clusters that the execution affects
// indirectly. The request may omit the step if exactly one is pending.
func (a *API) newStepApprovalHandler(deny bool) func(context.Context, *stepApprovalInput) (api.ExecutionBody, error) {
	return func(ctx context.Context, in *stepApprovalInput) (api.ExecutionBody, error) {
		s, err := a.readState(ctx, true) // Roles that were revoked must no longer count.
		if err != nil {
			return api.ExecutionBody{}, err
		}
		e, err := a.findAuthorizedExecution(ctx, s, in.ID, access.PermissionApprove)
		if err != nil {
			return api.ExecutionBody{}, err
		}
		if !deny {
			affected := s.ClustersAffectedBy(e)
			if err := a.checkPermissionForClusters(ctx, s, access.PermissionApprove, affected); err != nil {
				return api.ExecutionBody{}, err
			}
		}
		cmd := recovery.SubmitApproval{
			Execution: e.ID,
			Step:      in.Body.Step,
			Roles:     s.RolesAllowing(callerOf(ctx).identity, access.PermissionApprove, s.ClustersAffectedBy(e)),
		}
		if cmd.Step == "" {
			if cmd.Step, err = onlyPendingApprovalStep(e); err != nil {
				return api.ExecutionBody{}, err
			}
		}
		cmd.Approval = recovery.Approval{Deny: deny, Credential: callerOf(ctx).credential}
		cmd.Approval.Who, cmd.Approval.OnBehalfOf = resolveAttribution(ctx, in.Body.By, in.Body.Reason)
		if _, err := a.propose(ctx, cmd); err != nil {
			return api.ExecutionBody{}, err
		}
		return a.latestExecutionBody(e), nil
	}
}

// onlyPendingApprovalStep returns the ID of the step at which an execution waits for approval. It
// returns a conflict error if there is no such step, or more than one.
func onlyPendingApprovalStep(e *recovery.Execution) (string, error) {
	pending := e.PendingApprovalSteps()
	if len(pending) == 1 {
		return pending[0], nil
	}
	situation := "not waiting for approval. Its state is `" + e.State + "`"
	if e.State == recovery.Undoing {
		situation = "not waiting for approval. It is undoing its changes"
	}
	if len(pending) > 1 {
		situation = "waiting at several approval steps. Specify one of these steps: " + textutil.JoinFirst(pending, 5)
	}
	return "", errorf(entry.CodeConflict, "execution %d is %s", e.ID, situation)
}

// latestExecutionBody returns an execution as it is in the newest state, or e itself if it is no
// longer stored.
func (a *API) latestExecutionBody(e *recovery.Execution) api.ExecutionBody {
	s := a.backend.State()
	return a.executionBody(s, cmp.Or(s.Execution(e.ID), e))
}

type abortInput struct {
	ID   uint64 `path:"execution" doc:"ID of the execution"`
	Body api.AbortRequest
}

// abortExecution aborts an execution, and optionally rolls it back. It also works without a Raft
// leader, because an abort is needed most in that situation. The abort is then queued on this
// witness, and the status is 202.
func (a *API) abortExecution(ctx context.Context, in *abortInput) (*executionOutput, error) {
	s, err := a.readState(ctx, a.backend.NodeInfo().HasQuorum)
	if err != nil {
		s = a.backend.State()
	}
	e, err := a.findAuthorizedExecution(ctx, s, in.ID, access.PermissionSwitchover)
	// A rollback requires the permissions for all steps. For a drill, the switchover permission is
	// enough.
	if err == nil && in.Body.Rollback && e.Drill == "" {
		err = a.checkExecutionPermissions(ctx, s, e)
	}
	if err != nil {
		return nil, err
	}
	who, _ := resolveAttribution(ctx, in.Body.By, in.Body.Reason)
	cmd := recovery.Abort{
		Execution: e.ID,
		Rollback:  in.Body.Rollback,
		By:        textutil.OrUnnamedUser(who.String()),
		Reason:    who.Reason,
	}
	if cmd.Rollback && e.Drill == "" {
		cmd.Operator = &recovery.Operator{Principal: who.Principal, Credential: callerOf(ctx).credential}
	}
	_, err = a.propose(ctx, cmd)
	isQueued := entry.ErrorCode(err) == entry.CodeNoQuorum && a.opts.Plans != nil && e.IsOpen()
	status := http.StatusOK
	if isQueued {
		a.opts.Plans.QueueAbort(cmd, who)
		status = http.StatusAccepted
	} else if err != nil {
		return nil, err
	}
	out := &executionOutput{status, a.latestExecutionBody(e)}
	out.Body.Queued = isQueued
	return out, nil
}
