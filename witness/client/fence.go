package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
)

// requestPollWait is how long a witness waits for a fence request to finish before it responds.
const requestPollWait = 5 * time.Second

// Fence powers a host off or on, or reboots it, and waits for the result. That includes the wait
// for approval by a second user, if the cluster requires one. It ignores the field Wait, and
// rejects DryRun and IdempotencyKey.
//
// A nil error means that the request is done: for [api.OpOff] and [api.OpReboot], the host was
// confirmed off. After any error, treat the host as running. The code of an [*api.Error] is
// [api.CodeRefused] if a rule forbids the request, and [api.CodeUnconfirmed] if the result could
// not be confirmed.
//
// Fence moves to another witness after a failure. An idempotency key ensures that the request runs
// only once. Canceling ctx ends the wait, but does not cancel the request.
func (c *Client) Fence(ctx context.Context, request api.FenceRequest) (*api.RequestStatusBody, error) {
	// A dry run, or the replay of an old request with the same key, would look like a confirmed
	// power-off.
	if request.DryRun || request.IdempotencyKey != "" {
		return nil, errors.New("the request was not sent, " +
			"because Client.Fence does not support DryRun and IdempotencyKey. " +
			"Leave these fields empty, or send the request directly to the HTTP API (POST /v1/fences)")
	}
	request.Wait = ""
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	post := Request{Method: http.MethodPost, Path: "/v1/fences", Body: body}
	post.Header = http.Header{api.HeaderIdempotencyKey: {rand.Text()}}
	result, err := c.callForRequest(ctx, post, 0)
	for err == nil && result.Request.IsOpen() {
		if result.Request.Status == api.StatusAwaitingApproval { // A witness responds at once in this state.
			retry.Sleep(ctx, time.Second)
		}
		id := result.Request.ID
		poll := Request{
			Method: http.MethodGet,
			Path:   fmt.Sprintf("/v1/requests/%d?consistent=1&wait=%s", id, requestPollWait),
		}
		if result, err = c.callForRequest(ctx, poll, requestPollWait); err != nil {
			err = fmt.Errorf("the result of request %d is unknown. The request may still be carried out. Cause: %w",
				id, err)
		}
	}
	if err != nil {
		return nil, err
	}
	if result.Request.Status != api.StatusDone {
		return nil, newFailureError(result)
	}
	return result, nil
}

// callForRequest calls an operation that returns the status of a fence request. On success, the
// Request field of the result is not nil. For a long poll, wait is the time that the path tells a
// witness to wait.
func (c *Client) callForRequest(ctx context.Context, r Request, wait time.Duration) (*api.RequestStatusBody, error) {
	var result api.RequestStatusBody
	if err := c.callWithRetry(ctx, r, wait, &result); err != nil {
		return nil, err
	}
	if result.Request == nil {
		return nil, errors.New("the response is not from a witness. Check the URL")
	}
	return &result, nil
}

// newFailureError returns the error for a fence request that was refused or has failed.
func newFailureError(result *api.RequestStatusBody) *api.Error {
	code := api.CodeUnconfirmed
	if result.Request.Status == api.StatusRefused {
		code = api.CodeRefused
	}
	return &api.Error{
		Meta:           result.Meta,
		RequestOutcome: result.RequestOutcome,
		Code:           code,
		Rule:           result.Request.Rule,
		Message:        result.Request.Message,
		Explain:        result.Explain,
		Request:        result.Request.ID,
	}
}
