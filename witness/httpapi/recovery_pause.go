package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/recovery"
)

// PauseOrder pauses an execution, or lets it go on.
type PauseOrder struct {
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" minLength:"1" doc:"why, for the record"`
}

type pauseInput struct {
	ID   uint64 `path:"execution" doc:"number of the execution"`
	Body PauseOrder
}

func (a *API) pauseExecution(resume bool) func(context.Context, *pauseInput) (ExecutionBody, error) {
	return func(ctx context.Context, in *pauseInput) (ExecutionBody, error) {
		s, err := a.read(ctx, true)
		if err != nil {
			return ExecutionBody{}, err
		}
		e, err := a.execution(ctx, s, in.ID, access.MaySwitch)
		if err == nil && resume && e.Drill == "" { // it lets steps begin that power hosts off
			err = a.mayExecute(ctx, s, e)
		}
		if err != nil {
			return ExecutionBody{}, err
		}
		who, _ := attribution(ctx, in.Body.By, in.Body.Reason)
		if _, err := a.propose(ctx, recovery.PauseCmd{Execution: e.ID, Resume: resume, Who: who}); err != nil {
			return ExecutionBody{}, err
		}
		return a.executionNow(e), nil
	}
}
