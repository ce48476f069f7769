package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
)

// PlanRunner provides the parts of running recovery plans that are outside the Raft log.
type PlanRunner interface {
	// View returns the input from which executions of plans are built.
	View(witness.View) recovery.View
	// RunChecks runs check steps against their endpoints, and returns the outcomes in the same
	// order.
	RunChecks(ctx context.Context, checks []recovery.StepInput) []recovery.Outcome
	// QueueAbort stores an abort that cannot be committed now, because there is no Raft leader.
	QueueAbort(recovery.Abort, entry.Attribution)
}

// recoveryView returns the input from which executions of recovery plans are built and evaluated.
// It uses the PlanRunner if there is one, and otherwise only the state.
func (a *API) recoveryView(s *witness.State) recovery.View {
	if a.opts.Plans == nil {
		return a.viewOf(s).Recovery(time.Now())
	}
	return a.opts.Plans.View(a.viewOf(s))
}

// configChecks returns Options.ConfigChecks, extended by a check that the approvers whom the plans
// name exist in s. Validating and changing the configuration both use these checks, so that a plan
// with an unknown approver is rejected.
func (a *API) configChecks(s *witness.State) manifest.Checks {
	out := a.opts.ConfigChecks
	out.Settings = func(cfg *witness.Config) (errs []host.ValidationError) {
		if a.opts.ConfigChecks.Settings != nil {
			errs = a.opts.ConfigChecks.Settings(cfg)
		}
		return append(errs, s.UnknownApprovers(cfg.Plans)...)
	}
	return out
}

// checkPermissionForClusters checks that the caller has a permission for each of the clusters. An
// empty list requires the permission for everything.
func (a *API) checkPermissionForClusters(
	ctx context.Context, s *witness.State, permission access.Permission, clusters []string,
) error {
	if len(clusters) == 0 {
		return a.checkPermission(ctx, s, permission, access.Target{})
	}
	for _, name := range clusters {
		if err := a.checkPermission(ctx, s, permission, access.Target{Cluster: name}); err != nil {
			return err
		}
	}
	return nil
}

type plansInput struct {
	Configured bool `query:"configured" doc:"return only the configured plans, and omit the plan that Quorate generates for each cluster"`
	Pagination
	ReadInput
}

// listPlans returns a page of the configured recovery plans and of the plans that are generated for
// each cluster. It omits a plan unless the caller may read all of its clusters.
func (a *API) listPlans(ctx context.Context, s *witness.State, in *plansInput) (out api.PlansBody, _ error) {
	all := []api.PlanView{}
	canRead := a.newReadFilter(ctx, s)
	last := map[string]uint64{} // This is the ID of the latest execution of each plan.
	for id, e := range s.Executions() {
		last[e.Plan] = id
	}
	for _, p := range s.Config.Plans {
		all = append(all, api.PlanView{
			Name:          p.Name,
			Clusters:      p.Clusters,
			Generated:     len(p.Steps) == 0,
			LastExecution: last[p.Name],
		})
	}
	for name := range s.Clusters() {
		if !in.Configured {
			all = append(all, api.PlanView{
				Name:          name,
				Clusters:      []string{name},
				Generated:     true,
				LastExecution: last[name],
			})
		}
	}
	all = slices.DeleteFunc(all, func(p api.PlanView) bool { return !canReadAllClusters(canRead, p.Clusters) })
	out.Plans, out.Pagination = paginate(all, in.Pagination, 0, func(p api.PlanView) string { return p.Name })
	return out, nil
}

// canReadAllClusters reports whether the caller may read each of the clusters. An empty list
// requires the permission to read everything.
func canReadAllClusters(canRead func(cluster, host string) bool, clusters []string) bool {
	if len(clusters) == 0 {
		return canRead("", "")
	}
	return !slices.ContainsFunc(clusters, func(name string) bool { return !canRead(name, "") })
}

type planInput struct {
	Plan      string `path:"plan" maxLength:"63" doc:"name of a configured plan, or the name of a cluster to use its generated plan"`
	Generated bool   `query:"generated" doc:"return the default steps that Quorate generates for the plan's clusters. Any steps that the plan itself defines are ignored"`
	ReadInput
}

// findAuthorizedPlan returns a plan if the caller has the permission for all of its clusters. The
// permission is checked first, so only a caller with unrestricted access learns that a plan does
// not exist.
func (a *API) findAuthorizedPlan(
	ctx context.Context, s *witness.State, name string, permission access.Permission,
) (*recovery.PlanSpec, error) {
	p := recovery.ResolvePlan(s.Config, name)
	clusters := cmp.Or(p, &recovery.PlanSpec{}).Clusters
	if err := a.checkPermissionForClusters(ctx, s, permission, clusters); err != nil || p != nil {
		return p, err
	}
	return nil, errorf(entry.CodeNotFound, "there is no plan or cluster %q. List the plans with `witnessctl plan list`",
		name)
}

// getPlan returns a recovery plan, and whether its steps are generated rather than configured.
func (a *API) getPlan(ctx context.Context, s *witness.State, in *planInput) (adminapi.PlanBody, error) {
	p, err := a.findAuthorizedPlan(ctx, s, in.Plan, access.PermissionRead)
	if err != nil {
		return adminapi.PlanBody{}, err
	}
	configured := s.Config.RecoveryConfig().Plan(in.Plan)
	if in.Generated {
		p.Steps = recovery.GenerateSteps(s.Config, p.Clusters)
	}
	return adminapi.PlanBody{Plan: *p, Generated: in.Generated || configured == nil || len(configured.Steps) == 0}, nil
}

type startInput struct {
	Plan string `path:"plan" maxLength:"63" doc:"name of a configured plan, or the name of a cluster to use its generated plan"`
	IdempotencyInput
	Body api.StartExecutionRequest
}

// startPlan starts an execution of a recovery plan, or previews it.
func (a *API) startPlan(ctx context.Context, in *startInput) (*executionOutput, error) {
	if _, err := a.findAuthorizedPlan(ctx, a.backend.State(), in.Plan, access.PermissionSwitchover); err != nil {
		return nil, err
	}
	return a.startExecution(ctx, recovery.StartRequest{Plan: in.Plan}, in.IdempotencyInput, in.Body)
}

type failbackInput struct {
	ID uint64 `path:"execution" doc:"ID of the execution"`
	IdempotencyInput
	Body api.StartExecutionRequest
}

// startFailback starts an execution that returns the clusters of an earlier execution to their
// previous primaries.
func (a *API) startFailback(ctx context.Context, in *failbackInput) (*executionOutput, error) {
	e, err := a.findAuthorizedExecution(ctx, a.backend.State(), in.ID, access.PermissionSwitchover)
	if err != nil {
		return nil, err
	}
	if in.Body.To != "" {
		return nil, errorf(entry.CodeInvalid,
			"a failback does not accept the field `to`, because each cluster returns to its previous primary. "+
				"Omit the field")
	}
	return a.startExecution(ctx, recovery.StartRequest{Plan: e.Plan, FailbackOf: in.ID}, in.IdempotencyInput, in.Body)
}

// resolveAttribution returns the attribution to store with a command. The second result is the
// person on whose behalf a service account or break-glass session acts, or "".
func resolveAttribution(ctx context.Context, by, reason string) (entry.Attribution, string) {
	sig := resolveAuthor(ctx, by, reason)
	who := *cmp.Or(entry.AttributionFromContext(ctx), &entry.Attribution{By: sig.by, Reason: reason})
	who.Principal, who.By = sig.principal, cmp.Or(who.By, sig.principal)
	return who, sig.onBehalfOf
}

// startExecution builds an execution of a recovery plan from the current state, checks the caller's
// permissions for all of its steps, and proposes it.
//
// A dry run only returns a preview. A request that repeats an idempotency key returns the earlier
// execution. If the request has the hash from a dry run, the execution starts only if it is still
// the same.
func (a *API) startExecution(
	ctx context.Context, start recovery.StartRequest, in IdempotencyInput, req api.StartExecutionRequest,
) (*executionOutput, error) {
	// A linearizable read lets a retry find the first attempt, and prevents an execution that is
	// built from a stale state.
	s, err := a.readState(ctx, true)
	if err != nil {
		return nil, err
	}
	start.Who, start.OnBehalfOf = resolveAttribution(ctx, req.By, req.Reason)
	start.Credential = callerOf(ctx).credential
	start.To = req.To
	start.Mode = cmp.Or(req.Mode, recovery.ModePlanned)
	start.Override = req.Override
	start.IdempotencyKey = strings.Trim(in.IdempotencyKey, `"`)
	if req.DryRun {
		start.Who.By, start.Who.Reason = cmp.Or(start.Who.By, "an operator"), cmp.Or(start.Who.Reason, "a dry run")
	} else if old := s.ExecutionByKey(start.Who.Principal, start.IdempotencyKey); old != nil {
		isSamePlan := old.Plan == start.Plan && old.FailbackOf == start.FailbackOf
		if !isSamePlan || old.To != start.To || old.Mode != start.Mode {
			return nil, errorf(entry.CodeConflict, "the idempotency key was already used for execution %d of plan "+
				"%s. Use a new key for a different request", old.ID, old.Plan)
		}
		callerOf(ctx).responseHeader.Set(HeaderReplayed, "true")
		return a.acceptedExecutionOutput(ctx, old.ID), nil
	}
	view := a.recoveryView(s)
	// If a precondition fails, BuildExecution returns both the execution and the refusal, so that a
	// dry run can still show the execution.
	e, refused := view.BuildExecution(start)
	if e == nil {
		return nil, refused
	}
	switch err := a.checkExecutionPermissions(ctx, s, e); {
	case err != nil:
		return nil, err
	case req.DryRun:
		return &executionOutput{http.StatusOK, a.previewExecution(ctx, s, view, e)}, nil
	case refused != nil:
		return nil, refused
	case req.Hash != "" && req.Hash != e.Hash:
		return nil, errorf(entry.CodeConflict, "nothing was started, because the dry run is out of date. Either the "+
			"plan has changed, or a cluster now has a different primary or failover target. Repeat the dry run")
	}
	// The state machine rejects the command if it reaches the Raft log much later than this time.
	// The value is at least 1, because 0 would disable that check.
	arrivedAt := max(a.backend.ElapsedAt(callerOf(ctx).arrived), 1)
	res, err := a.propose(ctx, recovery.StartCommand{Execution: *e, BuiltAt: arrivedAt})
	// HTTP libraries retry a 503 automatically, which could start a second execution if there is no
	// key.
	mayHaveStarted := entry.ErrorCode(err) == entry.CodeNoQuorum && !wasNotProposed(err)
	if mayHaveStarted && start.IdempotencyKey == "" {
		return nil, errorf(entry.CodeInDoubt,
			"the recovery plan may have started, but no quorum of witnesses confirmed it. "+
				"Do not repeat the request. Check GET /v1/executions?consistent=1 to see whether the plan started. "+
				"To make future requests safe to retry, send an %s header",
			api.HeaderIdempotencyKey)
	}
	if err != nil {
		return nil, err
	}
	return a.acceptedExecutionOutput(ctx, res.ID), nil
}

// checkExecutionPermissions checks that the caller has the permissions for every step of an
// execution.
func (a *API) checkExecutionPermissions(ctx context.Context, s *witness.State, e *recovery.Execution) error {
	return a.checkRequiredPermissions(ctx, s, s.State.ExecutionPermissions(e))
}

// acceptedExecutionOutput returns status 202 with the execution, and sets the Location header to
// its URL.
func (a *API) acceptedExecutionOutput(ctx context.Context, id uint64) *executionOutput {
	callerOf(ctx).responseHeader.Set("Location", fmt.Sprint("/v1/executions/", id))
	s := a.backend.State()
	return &executionOutput{http.StatusAccepted, a.executionBody(s, s.Execution(id))}
}

// dryRunCheckTimeout is how long a dry run waits for the endpoints of its check steps.
const dryRunCheckTimeout = 8 * time.Second

// previewExecution returns the result of a dry run. It runs the initial check steps and stores
// their outcomes in e, describes each step with its expected target, and adds forecasts and the
// durations of earlier executions.
func (a *API) previewExecution(
	ctx context.Context, s *witness.State, view recovery.View, e *recovery.Execution,
) api.ExecutionBody {
	if checks := view.InitialChecks(e); a.opts.Plans != nil {
		ctx, cancel := context.WithTimeout(ctx, dryRunCheckTimeout)
		defer cancel()
		for i, o := range a.opts.Plans.RunChecks(ctx, checks) {
			step := e.Step(checks[i].Step.ID)
			step.Outcome = o
			step.State = recovery.Failed
			if o.OK {
				step.State = recovery.Done
			}
		}
	}
	out := a.executionBody(s, e)
	for i, step := range e.Steps {
		if target := e.Target(step.Cluster); step.To == "" && target != nil {
			expected := recovery.Step{StepSpec: step.StepSpec, Target: target.To}
			out.Execution.Steps[i].Description = expected.Describe().String()
		}
	}
	forecasts, durations := view.Forecasts(e)
	out.Forecasts = apiconv.Slice(forecasts, apiconv.PlanForecast)
	out.PreviousDurations = apiconv.Durations(durations)
	return out
}
