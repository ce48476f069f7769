// Package webhook runs the hook and notify steps of recovery plans with a POST in the structured
// mode of CloudEvents 1.0. Alert receivers also use its [Client]. See
// docs/guides/connection-draining.md.
package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drain"
)

const minPause, maxPause = 100 * time.Millisecond, 5 * time.Second

// Driver is the endpoint driver that calls one URL.
type Driver struct {
	url        *url.URL
	confirmURL *url.URL // It is nil if the effect of a call is not checked.
	client     Client
}

// Open returns the driver for an endpoint, and all validation errors of its settings at once. It
// connects to nothing.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{}
	var address, confirmAddress string
	errs := &options.Errors{Driver: recovery.DriverWebhook}
	d.client.Configure(errs, dial, settings, options.Fields{
		"url": &address, "confirm_url": &confirmAddress, "token": &d.client.Token, "secret": &d.client.Secret,
	})
	d.url = ParseURL(errs, "url", address)
	if confirmAddress != "" {
		d.confirmURL = ParseURL(errs, "confirm_url", confirmAddress)
		if d.confirmURL.Scheme != d.url.Scheme || d.confirmURL.Host != d.url.Host {
			errs.Add(
				"confirm_url: use the same scheme, host and port as in `url`. " +
					"Otherwise the webhook's token would be sent to a different server",
			)
		}
	}
	return d, errs.Err()
}

// stepData is the data of the event that a webhook receives.
type stepData struct {
	recovery.StepInput
	Remaining api.Duration `json:"seconds_left"` // The remaining time of the step, in seconds.
}

// RunStep implements [recovery.Driver]. It posts the step as an event, with retries. If confirm_url
// is set, it then polls that URL until the server confirms the effect. The statuses 202 and 404
// mean that the effect is still pending.
func (d *Driver) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	if input.Step.Kind != recovery.StepHook && input.Step.Kind != recovery.StepNotify {
		return recovery.Outcome{Text: "a webhook endpoint does not support steps of kind " + input.Step.Kind}
	}
	data := stepData{StepInput: input, Remaining: api.Duration(input.Remaining)}
	event := NewEventRequest(d.url, input.IdempotencyKey, "/quorate/plans/"+url.PathEscape(input.Plan),
		"quorate.step."+input.Step.Kind, input.Step.ID, data)
	response, err := d.sendWithRetries(ctx, event)
	if err != nil {
		return recovery.Outcome{Text: err.Error()}
	}
	if d.confirmURL == nil {
		return recovery.Outcome{
			OK:   true,
			Text: response + ". The effect of the webhook call was not checked, because confirm_url is not set",
		}
	}
	status := *d.confirmURL
	query := status.Query()
	query.Set("id", input.IdempotencyKey)
	status.RawQuery = query.Encode()
	pending := []int{http.StatusAccepted, http.StatusNotFound}
	confirmation := Request{
		Method:          http.MethodGet,
		URL:             &status,
		IdempotencyKey:  input.IdempotencyKey,
		PendingStatuses: pending,
	}
	if _, err := d.sendWithRetries(ctx, confirmation); err != nil {
		return recovery.Outcome{
			Text: "the webhook accepted the request, but confirm_url has not confirmed its effect. " +
				"Cause: " + err.Error(),
		}
	}
	return recovery.Outcome{OK: true, Text: response + ". The webhook's `confirm_url` has confirmed that the " +
		"action took effect"}
}

// sendWithRetries repeats a request with a growing pause until it succeeds, its failure is final,
// or ctx is done.
func (d *Driver) sendWithRetries(ctx context.Context, request Request) (string, error) {
	var cause error
	for pause := minPause; ; pause = retry.Backoff(pause, maxPause) {
		response, err := d.client.Do(ctx, request)
		f, failed := errors.AsType[*Failure](err)
		if !failed || f.Final {
			return response, err
		}
		// The error before a timeout explains more than the timeout.
		if isTimeout := f.Status == 0 && drain.IsContextDone(ctx); cause == nil || !isTimeout {
			cause = f
		}
		if !retry.Sleep(ctx, max(pause, f.Wait)) {
			return "", fmt.Errorf("%w. The step timed out. "+
				"Check whether the webhook's server has processed the request with the ID %s",
				cause, request.IdempotencyKey)
		}
	}
}
