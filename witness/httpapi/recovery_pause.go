package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

type pauseInput struct {
	ID   uint64 `path:"execution" doc:"ID of the execution"`
	Body api.PauseRequest
}

// newPauseHandler returns the handler that pauses or resumes an execution of a recovery plan.
func (a *API) newPauseHandler(resume bool) func(context.Context, *pauseInput) (api.ExecutionBody, error) {
	return func(ctx context.Context, in *pauseInput) (api.ExecutionBody, error) {
		s, err := a.readState(ctx, true)
		if err != nil {
			return api.ExecutionBody{}, err
		}
		e, err := a.findAuthorizedExecution(ctx, s, in.ID, access.PermissionSwitchover)
		// Resuming lets steps start that may power hosts off, so it requires the permissions for
		// all steps.
		if err == nil && resume && e.Drill == "" {
			err = a.checkExecutionPermissions(ctx, s, e)
		}
		if err != nil {
			return api.ExecutionBody{}, err
		}
		who, _ := resolveAttribution(ctx, in.Body.By, in.Body.Reason)
		if _, err := a.propose(ctx, recovery.PauseCommand{Execution: e.ID, Resume: resume, Who: who}); err != nil {
			return api.ExecutionBody{}, err
		}
		return a.latestExecutionBody(e), nil
	}
}
