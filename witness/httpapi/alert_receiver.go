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

// ReceiverTester tests the receivers of alert notifications.
type ReceiverTester interface {
	// SendTest makes every witness send a notification that is marked as a test. The result maps
	// each witness to the reason why its notification was not accepted, or to "". The error has the
	// code [entry.CodeNotFound].
	SendTest(ctx context.Context, receiver string) (map[string]string, error)
	// Probe tests a receiver from this witness without notifying anyone. It returns the definite
	// errors and the possible problems.
	Probe(ctx context.Context, r *alert.Receiver) (faults, doubts []string)
}

type receiverInput struct {
	Name string `path:"name" maxLength:"63"`
}

// testReceiver sends a test notification from every witness, and returns the result for each one.
// The request counts against the limit of waiting requests while it runs.
func (a *API) testReceiver(ctx context.Context, in *receiverInput) (api.ReceiverTestBody, error) {
	out := api.ReceiverTestBody{Receiver: in.Name, Messages: []api.ReceiverTestResult{}}
	release, err := a.acquireSlot(ctx)
	if err != nil {
		return out, err
	}
	defer release()
	errs, err := a.opts.Receivers.SendTest(ctx, in.Name)
	for _, name := range textutil.SortedKeys(errs) {
		out.Messages = append(out.Messages, api.ReceiverTestResult{
			Witness:  name,
			Accepted: errs[name] == "",
			Error:    errs[name],
		})
	}
	return out, err
}

// probeReceivers tests the alert receivers that the manifest defines, concurrently and without
// sending a notification. cfg is the configuration that results from applying the manifest to base.
// Definite problems are returned as errors, and possible ones as warnings. passed reports for each
// tested receiver whether it had no problem.
func (a *API) probeReceivers(
	ctx context.Context, doc *manifest.Manifest, cfg, base *witness.Config,
) (errs, warnings api.ConfigErrors, passed map[string]bool) {
	passed = map[string]bool{}
	var mu sync.Mutex
	var all panics.Group
	errorsByName, warningsByName := map[string][]string{}, map[string][]string{}
	for _, r := range cfg.Receivers {
		if slices.ContainsFunc(doc.Config.Receivers, func(o alert.Receiver) bool { return o.Name == r.Name }) {
			all.Go(func() {
				errs, doubts := a.opts.Receivers.Probe(ctx, &r)
				mu.Lock()
				defer mu.Unlock()
				errorsByName[r.Name], warningsByName[r.Name] = errs, doubts
				passed[r.Name] = len(errs) == 0 && len(doubts) == 0
			})
		}
	}
	all.Wait()
	// locate attaches each message to its receiver's position in the manifest.
	locate := func(texts map[string][]string) api.ConfigErrors {
		return doc.Warnings(base, func(view *witness.Config) (out []host.ValidationError) {
			for i, r := range view.Receivers {
				for _, text := range texts[r.Name] {
					msg := fmt.Sprintf("receiver %q may not work from witness %s. Details: %s",
						r.Name, a.backend.NodeInfo().Name, text)
					out = append(out, host.ValidationError{Path: fmt.Sprintf("receivers[%d].settings", i), Msg: msg})
				}
			}
			return out
		})
	}
	return locate(errorsByName), locate(warningsByName), passed
}
