package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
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

// PlanRunner is what this witness knows and does of plans beside the log.
type PlanRunner interface {
	// View returns what executions are composed from.
	View(witness.View) recovery.View
	// RunChecks has endpoints do checks, and returns their outcomes in the same order.
	RunChecks(ctx context.Context, checks []recovery.StepInput) []recovery.Outcome
	// QueueAbort keeps an abort for which there is no leader.
	QueueAbort(recovery.Abort, entry.Attribution)
}

func (a *API) plans(s *witness.State) recovery.View {
	if a.opts.Plans == nil {
		return a.view(s).Recovery(time.Now())
	}
	return a.opts.Plans.View(a.view(s))
}

// checks are those of a configuration, and whether the people are there that its gates name.
func (a *API) checks(s *witness.State) manifest.Checks {
	out := a.opts.ConfigChecks
	out.Settings = func(cfg *witness.Config) (faults []host.ValidationError) {
		if a.opts.ConfigChecks.Settings != nil {
			faults = a.opts.ConfigChecks.Settings(cfg)
		}
		return append(faults, s.UnknownApprovers(cfg.Plans)...)
	}
	return out
}

// permitAll is permit for each of some clusters; for none, it is for everything.
func (a *API) permitAll(ctx context.Context, s *witness.State, may access.Permission, clusters []string) error {
	for _, name := range textutil.Either(len(clusters) == 0, []string{""}, clusters) {
		if err := a.permit(ctx, s, may, access.Target{Cluster: name}); err != nil {
			return err
		}
	}
	return nil
}

type plansInput struct {
	Configured bool `query:"configured" doc:"only configured plans, without the generated plan of each cluster"`
	Pagination
	ReadInput
}

func (a *API) listPlans(ctx context.Context, s *witness.State, in *plansInput) (out api.PlansBody, _ error) {
	all, sees, last := []api.PlanView{}, a.sees(ctx, s), map[string]uint64{}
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
	all = slices.DeleteFunc(all, func(p api.PlanView) bool { return !seesAll(sees, p.Clusters) })
	out.Plans, out.Pagination = paged(all, in.Pagination, 0, func(p api.PlanView) string { return p.Name })
	return out, nil
}

func seesAll(sees func(cluster, host string) bool, clusters []string) bool {
	return !slices.ContainsFunc(clusters, func(name string) bool { return !sees(name, "") }) && (len(clusters) > 0 || sees("", ""))
}

type planInput struct {
	Plan      string `path:"plan" maxLength:"63" doc:"name of a configured plan or of a cluster"`
	Generated bool   `query:"generated" doc:"return the generated steps for the plan's clusters, even if the plan defines its own steps"`
	ReadInput
}

// plan returns a plan to somebody who may do something to all of its clusters.
func (a *API) plan(ctx context.Context, s *witness.State, name string, may access.Permission) (*recovery.PlanSpec, error) {
	p := recovery.ResolvePlan(s.Config, name)
	if err := a.permitAll(ctx, s, may, cmp.Or(p, &recovery.PlanSpec{}).Clusters); err != nil || p != nil {
		return p, err
	}
	return nil, errorf(entry.CodeNotFound, "there is no plan or cluster %q. List the plans with `witnessctl plan list`", name)
}

func (a *API) getPlan(ctx context.Context, s *witness.State, in *planInput) (adminapi.PlanBody, error) {
	p, err := a.plan(ctx, s, in.Plan, access.PermissionRead)
	if err != nil {
		return adminapi.PlanBody{}, err
	}
	declared := s.Config.RecoveryConfig().Plan(in.Plan)
	if in.Generated {
		p.Steps = recovery.GenerateSteps(s.Config, p.Clusters)
	}
	return adminapi.PlanBody{Plan: *p, Generated: in.Generated || declared == nil || len(declared.Steps) == 0}, nil
}

type startInput struct {
	Plan string `path:"plan" maxLength:"63" doc:"name of a configured plan or of a cluster"`
	IdempotencyInput
	Body api.StartExecutionRequest
}

func (a *API) startPlan(ctx context.Context, in *startInput) (*executionOutput, error) {
	if _, err := a.plan(ctx, a.b.State(), in.Plan, access.PermissionSwitchover); err != nil {
		return nil, err
	}
	return a.start(ctx, recovery.StartRequest{Plan: in.Plan}, in.IdempotencyInput, in.Body)
}

type backInput struct {
	ID uint64 `path:"execution" doc:"ID of the execution"`
	IdempotencyInput
	Body api.StartExecutionRequest
}

func (a *API) startBack(ctx context.Context, in *backInput) (*executionOutput, error) {
	e, err := a.execution(ctx, a.b.State(), in.ID, access.PermissionSwitchover)
	if err != nil {
		return nil, err
	}
	if in.Body.To != "" {
		return nil, errorf(entry.CodeInvalid, "to: a failback accepts no target, because each cluster returns to its previous primary. Omit `to`")
	}
	return a.start(ctx, recovery.StartRequest{Plan: e.Plan, FailbackOf: in.ID}, in.IdempotencyInput, in.Body)
}

// attribution returns who stands below a command, and the person for whom a program asks.
func attribution(ctx context.Context, by, reason string) (entry.Attribution, string) {
	sig := sign(ctx, by, reason)
	who := *cmp.Or(entry.AttributionFromContext(ctx), &entry.Attribution{By: sig.by, Reason: reason})
	who.Principal, who.By = sig.principal, cmp.Or(who.By, sig.principal)
	return who, sig.person
}

func (a *API) start(ctx context.Context, w recovery.StartRequest, in IdempotencyInput, o api.StartExecutionRequest) (*executionOutput, error) {
	s, err := a.read(ctx, true) // a repetition finds the first, and nothing is composed from an old state
	if err != nil {
		return nil, err
	}
	w.Who, w.OnBehalfOf = attribution(ctx, o.By, o.Reason)
	w.Credential = callerOf(ctx).credential
	w.To, w.Mode, w.Override, w.IdempotencyKey = o.To, cmp.Or(o.Mode, recovery.ModePlanned), o.Override, strings.Trim(in.IdempotencyKey, `"`)
	if o.DryRun {
		w.Who.By, w.Who.Reason = cmp.Or(w.Who.By, "an operator"), cmp.Or(w.Who.Reason, "a dry run")
	} else if old := s.ExecutionByKey(w.Who.Principal, w.IdempotencyKey); old != nil {
		if old.Plan != w.Plan || old.To != w.To || old.Mode != w.Mode || old.FailbackOf != w.FailbackOf {
			return nil, errorf(entry.CodeConflict, "the idempotency key was already used for execution %d of plan %s. Use a new key for a different request", old.ID, old.Plan)
		}
		callerOf(ctx).header.Set(HeaderReplayed, "true")
		return a.started(ctx, old.ID), nil
	}
	view := a.plans(s)
	e, refused := view.BuildExecution(w)
	if e == nil {
		return nil, refused
	}
	switch err := a.mayExecute(ctx, s, e); {
	case err != nil:
		return nil, err
	case o.DryRun:
		return &executionOutput{http.StatusOK, a.dryRun(ctx, s, view, e)}, nil
	case refused != nil:
		return nil, refused
	case o.Hash != "" && o.Hash != e.Hash:
		return nil, errorf(entry.CodeConflict, "nothing was started, because the dry run is out of date. "+
			"The plan, a current primary or a member to be promoted has changed since the dry run. Repeat the dry run")
	}
	res, err := a.propose(ctx, recovery.StartCommand{Execution: *e, ComposedAt: max(a.b.ElapsedAt(callerOf(ctx).arrived), 1)})
	if entry.ErrorCode(err) == entry.CodeNoQuorum && !notProposed(err) && w.IdempotencyKey == "" { // libraries repeat a 503 by themselves
		return nil, errorf(entry.CodeInDoubt, "the execution may have started, but no quorum of witnesses confirmed it. Do not repeat the request. "+
			"Check GET /v1/executions?consistent=1. To make future requests safe to retry, send an %s header", api.HeaderIdempotencyKey)
	} else if err != nil {
		return nil, err
	}
	return a.started(ctx, res.ID), nil
}

// mayExecute checks that the caller has the permissions for every step of an execution.
func (a *API) mayExecute(ctx context.Context, s *witness.State, e *recovery.Execution) error {
	return a.permitNeeds(ctx, s, s.State.ExecutionPermissions(e))
}

func (a *API) started(ctx context.Context, id uint64) *executionOutput {
	callerOf(ctx).header.Set("Location", fmt.Sprint("/v1/executions/", id))
	s := a.b.State()
	return &executionOutput{http.StatusAccepted, a.executionBody(s, s.Execution(id))}
}

// tryTime is how long a dry run waits for endpoints.
const tryTime = 8 * time.Second

func (a *API) dryRun(ctx context.Context, s *witness.State, view recovery.View, e *recovery.Execution) api.ExecutionBody {
	if checks := view.InitialChecks(e); a.opts.Plans != nil {
		ctx, cancel := context.WithTimeout(ctx, tryTime)
		defer cancel()
		for i, o := range a.opts.Plans.RunChecks(ctx, checks) {
			s := e.Step(checks[i].Step.ID)
			s.Outcome, s.State = o, textutil.Either(o.OK, recovery.Done, recovery.Failed)
		}
	}
	out := a.executionBody(s, e)
	for i, step := range e.Steps {
		if aim := e.Target(step.Cluster); step.To == "" && aim != nil {
			expected := recovery.Step{StepSpec: step.StepSpec, Target: aim.To}
			out.Execution.Steps[i].Description = expected.Describe().String()
		}
	}
	forecasts, durations := view.Forecasts(e)
	out.Forecasts = apiconv.Slice(forecasts, apiconv.PlanForecast)
	out.PreviousDurations = apiconv.Durations(durations)
	return out
}
