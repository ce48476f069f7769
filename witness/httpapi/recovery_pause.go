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

func (a *API) pauseExecution(resume bool) func(context.Context, *pauseInput) (api.ExecutionBody, error) {
	return func(ctx context.Context, in *pauseInput) (api.ExecutionBody, error) {
		s, err := a.read(ctx, true)
		if err != nil {
			return api.ExecutionBody{}, err
		}
		e, err := a.execution(ctx, s, in.ID, access.PermissionSwitchover)
		if err == nil && resume && e.Drill == "" { // it lets steps begin that power hosts off
			err = a.mayExecute(ctx, s, e)
		}
		if err != nil {
			return api.ExecutionBody{}, err
		}
		who, _ := attribution(ctx, in.Body.By, in.Body.Reason)
		if _, err := a.propose(ctx, recovery.PauseCommand{Execution: e.ID, Resume: resume, Who: who}); err != nil {
			return api.ExecutionBody{}, err
		}
		return a.executionNow(e), nil
	}
}
