package httpapi

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// ReceiverTester tries those who are told of alerts.
type ReceiverTester interface {
	// SendTest has every witness send a marked message, and returns by witness why it was not taken, or "". The error is not-found.
	SendTest(ctx context.Context, receiver string) (map[string]string, error)
	// Probe tries a receiver from this witness and tells nobody anything. It returns what can only be wrong, and what may be.
	Probe(ctx context.Context, r *alert.Receiver) (faults, doubts []string)
}

type receiverInput struct {
	Name string `path:"name" maxLength:"63"`
}

func (a *API) testReceiver(ctx context.Context, in *receiverInput) (api.ReceiverTestBody, error) {
	out := api.ReceiverTestBody{Receiver: in.Name, Messages: []api.ReceiverTestResult{}}
	release, err := a.slot(ctx)
	if err != nil {
		return out, err
	}
	defer release()
	faults, err := a.opts.Receivers.SendTest(ctx, in.Name)
	for _, name := range textutil.SortedKeys(faults) {
		out.Messages = append(out.Messages, api.ReceiverTestResult{Witness: name, Accepted: faults[name] == "", Error: faults[name]})
	}
	return out, err
}

// askReceivers is [API.askDevices] for the receivers that are declared.
func (a *API) askReceivers(ctx context.Context, d *manifest.Manifest, cfg, beside *witness.Config) (faults, warnings api.ConfigErrors) {
	var mu sync.Mutex
	var all panics.Group
	wrong, doubtful := map[string][]string{}, map[string][]string{}
	for _, r := range cfg.Receivers {
		if slices.ContainsFunc(d.Config.Receivers, func(o alert.Receiver) bool { return o.Name == r.Name }) {
			all.Go(func() {
				faults, doubts := a.opts.Receivers.Probe(ctx, &r)
				mu.Lock()
				defer mu.Unlock()
				wrong[r.Name], doubtful[r.Name] = faults, doubts
			})
		}
	}
	all.Wait()
	tell := func(texts map[string][]string) api.ConfigErrors {
		return d.Warnings(beside, func(view *witness.Config) (out []host.ValidationError) {
			for i, r := range view.Receivers {
				for _, text := range texts[r.Name] {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("receivers[%d].settings", i), Msg: fmt.Sprintf("receiver %q, tested from witness %s: %s", r.Name, a.b.NodeInfo().Name, text)})
				}
			}
			return out
		})
	}
	return tell(wrong), tell(doubtful)
}
