package notify

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// findReceiver returns the configuration of the named receiver, or a not-found error.
func (c *Notifier) findReceiver(name string) (*alert.Receiver, error) {
	all := c.Node.State().Config.Receivers
	if i := slices.IndexFunc(all, func(r alert.Receiver) bool { return r.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, entry.Errorf(entry.CodeNotFound,
		"receiver %q is not configured. Run `witnessctl alert test` without a name to test all receivers", name)
}

// SendTest makes every voting witness send a test message to a receiver. The result maps each
// witness to the reason why its delivery failed, or to "" if it succeeded. Nothing is written to
// the Raft log. SendTest returns a not-found error if the receiver is not configured.
func (c *Notifier) SendTest(ctx context.Context, receiver string) (map[string]string, error) {
	if _, err := c.findReceiver(receiver); err != nil {
		return nil, err
	}
	voters := c.Node.View().Voters
	errs := runInParallel(voters, func(name string) error {
		_, err := c.delegateRequest(ctx, name, deliveryRequest{Receiver: receiver, Test: true})
		return err
	})
	out := map[string]string{}
	for i, name := range voters {
		out[name] = ""
		if errs[i] != nil {
			out[name] = errs[i].Error()
		}
	}
	return out, nil
}

// sendTestLocally sends a test message from this witness to all targets of the named receiver.
func (c *Notifier) sendTestLocally(ctx context.Context, name string) error {
	spec, err := c.findReceiver(name)
	if err != nil {
		return err
	}
	m := c.newSender(false).buildTestMessage(spec, time.Now())
	return errors.Join(c.forEachTarget(ctx, spec, func(t target, ctx context.Context) error {
		return t.send(ctx, m)
	})...)
}

// probeTimeout is shorter than the time for which witnessctl waits for a validation.
const probeTimeout = 15 * time.Second

// Probe tests a receiver from this witness as far as possible without notifying anyone. The
// receiver need not be configured yet. problems lists definite errors, and warnings lists failures
// that may be temporary, such as a missing response.
func (c *Notifier) Probe(ctx context.Context, spec *alert.Receiver) (problems, warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, err := range c.forEachTarget(ctx, spec, target.probe) {
		if f, ok := errors.AsType[*webhook.Failure](err); ok && !f.Final {
			warnings = append(warnings, f.Text)
		} else if err != nil {
			problems = append(problems, err.Error())
		}
	}
	return problems, warnings
}

// forEachTarget opens a receiver, calls do for all of its targets in parallel, and returns their
// results. If the receiver cannot be opened, it returns only that error.
func (c *Notifier) forEachTarget(
	ctx context.Context, spec *alert.Receiver, do func(target, context.Context) error,
) []error {
	r := c.openReceiver(*spec)
	if r.err != nil {
		return []error{r.err}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout(spec))
	defer cancel()
	return runInParallel(r.targets, func(t target) error { return do(t, ctx) })
}

// runInParallel calls do for all elements concurrently, and returns the results in the same order.
func runInParallel[T any](all []T, do func(T) error) []error {
	errs := make([]error, len(all))
	var wg panics.Group
	for i, one := range all {
		wg.Go(func() { errs[i] = do(one) })
	}
	wg.Wait()
	return errs
}
