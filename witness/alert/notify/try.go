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

func (c *Notifier) declared(name string) (*alert.Receiver, error) {
	all := c.Node.State().Config.Receivers
	if i := slices.IndexFunc(all, func(r alert.Receiver) bool { return r.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, entry.Errorf(entry.CodeNotFound, "receiver %q is not configured. Run `witnessctl alert test` without a name to test all receivers", name)
}

// SendTest has every witness send a marked message to a receiver, and returns by witness why it was not taken, or "". Nothing
// enters the log. The error is not-found for a receiver that is not declared.
func (c *Notifier) SendTest(ctx context.Context, receiver string) (map[string]string, error) {
	if _, err := c.declared(receiver); err != nil {
		return nil, err
	}
	voters := c.Node.View().Voters
	errs := atOnce(voters, func(name string) error {
		_, err := c.ask(ctx, name, order{Receiver: receiver, Test: true})
		return err
	})
	out := map[string]string{}
	for i, name := range voters {
		if out[name] = ""; errs[i] != nil {
			out[name] = errs[i].Error()
		}
	}
	return out, nil
}

func (c *Notifier) test(ctx context.Context, name string) error {
	spec, err := c.declared(name)
	if err != nil {
		return err
	}
	m := c.sender(false).test(spec, time.Now())
	return errors.Join(c.each(ctx, spec, func(t target, ctx context.Context) error { return t.send(ctx, m) })...)
}

// probeTime is shorter than the time for which witnessctl waits for a validation.
const probeTime = 15 * time.Second

// Probe finds out from here what it can about a receiver, which need not be declared yet, and tells nobody anything. It
// returns what can only be wrong, and what may be, such as that no answer comes.
func (c *Notifier) Probe(ctx context.Context, spec *alert.Receiver) (faults, doubts []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	for _, err := range c.each(ctx, spec, target.probe) {
		if f, ok := errors.AsType[*webhook.Failure](err); ok && !f.Final {
			doubts = append(doubts, f.Text)
		} else if err != nil {
			faults = append(faults, err.Error())
		}
	}
	return faults, doubts
}

// each does something with all targets of a receiver.
func (c *Notifier) each(ctx context.Context, spec *alert.Receiver, do func(target, context.Context) error) []error {
	r := c.open(*spec)
	if r.err != nil {
		return []error{r.err}
	}
	ctx, cancel := context.WithTimeout(ctx, callTime(spec))
	defer cancel()
	return atOnce(r.targets, func(t target) error { return do(t, ctx) })
}

func atOnce[T any](all []T, do func(T) error) []error {
	errs := make([]error, len(all))
	var wg panics.Group
	for i, one := range all {
		wg.Go(func() { errs[i] = do(one) })
	}
	wg.Wait()
	return errs
}
