// Package webhook does the steps hook and notify by a POST in the structured mode of CloudEvents 1.0. docs/draining.md is the page.
// The receivers of alerts use its [Client] too.
package webhook

import (
	"context"
	"errors"
	"net/url"
	"time"

	"quorate/fencing"
	"quorate/witness/agenda"
	"quorate/witness/recovery"
	"quorate/witness/recovery/drain"
)

// Driver calls one URL.
type Driver struct {
	url    *url.URL
	client Client
}

// Open reads the settings url, token, secret, ca_file, cert_sha256 and spki_sha256, and connects to nothing. Its error has all their faults.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{}
	var address string
	faults := &fencing.Faults{Driver: recovery.DriverWebhook}
	d.client.Read(faults, dial, settings, fencing.Fields{"url": &address, "token": &d.client.Token, "secret": &d.client.Secret})
	d.url = Address(faults, "url", address)
	return d, faults.Err()
}

// Do implements [recovery.Driver]. It tries again after 5xx, 429, 408 and where no answer comes.
func (d *Driver) Do(ctx context.Context, w recovery.Work) recovery.Outcome {
	if w.Step.Kind != recovery.StepHook && w.Step.Kind != recovery.StepNotify {
		return recovery.Outcome{Text: "a webhook does no step of the kind " + w.Step.Kind}
	}
	event := Event(d.url, w.Key, "/quorate/plans/"+url.PathEscape(w.Plan), "quorate.step."+w.Step.Kind, w.Step.ID, w)
	what := ""
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		answer, err := d.client.Do(ctx, event)
		f, failed := errors.AsType[*Failure](err)
		switch {
		case !failed:
			return recovery.Outcome{OK: true, Text: answer}
		case f.Final:
			return recovery.Outcome{Text: f.Text}
		case f.Status != 0 || ctx.Err() == nil || what == "": // else what came before says more
			what = f.Text
		}
		if !agenda.Sleep(ctx, max(pause, f.Wait)) {
			return recovery.Outcome{Text: what + "; the time is up: look there whether it acted on the key " + w.Key}
		}
	}
}
