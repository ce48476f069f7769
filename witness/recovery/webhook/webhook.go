// Package webhook runs the steps hook and notify with a POST in the structured mode of CloudEvents
// 1.0. Alert receivers use its [Client] too. See docs/guides/connection-draining.md.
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

// Driver calls one URL.
type Driver struct {
	url        *url.URL
	confirmURL *url.URL // This is nil if the effect of a call is not checked.
	client     Client
}

// Open returns all errors in the settings at once, and connects to nothing.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{}
	var address, confirmAddress string
	faults := &options.Errors{Driver: recovery.DriverWebhook}
	d.client.Configure(faults, dial, settings, options.Fields{
		"url": &address, "confirm_url": &confirmAddress, "token": &d.client.Token, "secret": &d.client.Secret,
	})
	d.url = ParseURL(faults, "url", address)
	if confirmAddress != "" {
		d.confirmURL = ParseURL(faults, "confirm_url", confirmAddress)
		if d.confirmURL.Scheme != d.url.Scheme || d.confirmURL.Host != d.url.Host {
			faults.Add("confirm_url: must have the scheme, host and port of url, because the same token is sent to both URLs")
		}
	}
	return d, faults.Err()
}

// stepData is the data of the event that a webhook receives.
type stepData struct {
	recovery.StepInput
	Remaining api.Duration `json:"seconds_left"` // The remaining time of the step, in seconds.
}

// RunStep implements [recovery.Driver].
func (d *Driver) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	if w.Step.Kind != recovery.StepHook && w.Step.Kind != recovery.StepNotify {
		return recovery.Outcome{Text: "a webhook endpoint does not support steps of kind " + w.Step.Kind}
	}
	data := stepData{StepInput: w, Remaining: api.Duration(w.Remaining)}
	event := NewEventRequest(d.url, w.IdempotencyKey, "/quorate/plans/"+url.PathEscape(w.Plan), "quorate.step."+w.Step.Kind, w.Step.ID, data)
	response, err := d.retry(ctx, event)
	if err != nil {
		return recovery.Outcome{Text: err.Error()}
	}
	if d.confirmURL == nil {
		return recovery.Outcome{OK: true, Text: response + ". The effect of the webhook call was not checked, because confirm_url is not set"}
	}
	status := *d.confirmURL
	query := status.Query()
	query.Set("id", w.IdempotencyKey)
	status.RawQuery = query.Encode()
	pending := []int{http.StatusAccepted, http.StatusNotFound}
	if _, err := d.retry(ctx, Request{Method: http.MethodGet, URL: &status, IdempotencyKey: w.IdempotencyKey, PendingStatuses: pending}); err != nil {
		return recovery.Outcome{Text: "the webhook accepted the request, but confirm_url has not confirmed its effect: " + err.Error()}
	}
	return recovery.Outcome{OK: true, Text: response + ", and confirm_url has confirmed the effect"}
}

// retry repeats a request until it succeeds, its failure is final, or the context ends.
func (d *Driver) retry(ctx context.Context, request Request) (string, error) {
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
			return "", fmt.Errorf("%w. The step timed out. Check whether the webhook's server has processed the request with the ID %s", cause, request.IdempotencyKey)
		}
	}
}
