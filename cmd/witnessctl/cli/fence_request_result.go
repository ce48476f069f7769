package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// promptResultWait is how long a command waits for a result that is normally available at once,
// such as a refusal by the Raft leader.
const promptResultWait = 2 * time.Second

// fetchEndedRequest handles postErr, the error of a call that submits or approves a request. A
// witness responds with an error if the request was refused or has failed before the response, and
// with the request's status otherwise. The output must not depend on that timing, so
// fetchEndedRequest stores the status of such a request in body and returns nil.
//
// It returns postErr if that error names no stored request, or if the status cannot be read within
// the timeout. In the second case, body has only the ID of the request.
func (a *app) fetchEndedRequest(
	ctx context.Context, postErr error, timeout time.Duration, body *adminapi.RequestStatusBody,
) error {
	ended, ok := errors.AsType[*api.Error](postErr)
	if !ok || ended.Request == 0 {
		return postErr
	}
	// The request is marked as pending, which makes awaitRequest fetch it.
	body.Request = &api.Request{ID: ended.Request, Status: api.StatusPending}
	if err := a.awaitRequest(ctx, timeout, body); err != nil || body.Request.IsOpen() {
		return postErr
	}
	return nil
}

// reportRequest waits for a request that was just submitted or approved, prints its result, and
// returns the error that determines the exit code.
//
// With `--wait=false`, it still waits for up to promptResultWait. Otherwise the exit code of a
// refused request would depend on whether the Raft leader had decided before the witness responded.
// If the request is still in progress after that time, the table format prints progressFormat with
// the ID of the request.
func (a *app) reportRequest(
	ctx context.Context, options *requestOptions, body *adminapi.RequestStatusBody, progressFormat string,
) error {
	timeout := options.timeout
	if !options.wait {
		timeout = min(timeout, promptResultWait)
	}
	if err := a.awaitRequest(ctx, timeout, body); err != nil {
		return err
	}
	r := body.Request
	if !options.wait && r.IsOpen() && r.Status != api.StatusAwaitingApproval {
		return a.print(body, func(out io.Writer) { fmt.Fprintf(out, progressFormat, r.ID) })
	}
	if err := a.print(body, func(out io.Writer) {
		if r.Status == api.StatusDone {
			fmt.Fprintf(out, "done: %s\n", r.Message)
		}
	}); err != nil {
		return err
	}
	return requestOutcomeError(body, timeout)
}
