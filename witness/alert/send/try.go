package send

import (
	"context"
	"slices"
	"strings"
	"sync"

	"quorate/witness/alert"
	"quorate/witness/entry"
)

func (c *Courier) declared(name string) (*alert.Receiver, error) {
	all := c.Node.State().Config.Receivers
	if i := slices.IndexFunc(all, func(r alert.Receiver) bool { return r.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, entry.Errorf(entry.CodeNotFound, "there is no receiver %q: `witnessctl config get` shows those that are declared", name)
}

// Test has every witness send a marked message to a receiver, and returns by witness why it was not taken, or "". Nothing
// enters the log. The error is not-found for a receiver that is not declared.
func (c *Courier) Test(ctx context.Context, receiver string) (map[string]string, error) {
	if _, err := c.declared(receiver); err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, name := range c.Node.View().Voters { // one after the other: receivers limit their rate
		out[name] = ""
		if _, err := c.ask(ctx, name, order{Receiver: receiver, Test: true}); err != nil {
			out[name] = err.Error()
		}
	}
	return out, nil
}

// Probe finds out from here what it can about a receiver without telling anybody anything. It need not be declared yet.
// It returns what was found, and the faults.
func (c *Courier) Probe(ctx context.Context, spec *alert.Receiver) (found string, faults []error) {
	all, faults := c.each(ctx, spec, func(ctx context.Context, t target) (string, error) { return t.probe(ctx) })
	return strings.Join(all, "; "), faults
}

// each does something with all targets of a receiver at once.
func (c *Courier) each(ctx context.Context, spec *alert.Receiver, do func(context.Context, target) (string, error)) (said []string, errs []error) {
	r := c.open(*spec)
	if r.err != nil {
		return nil, []error{r.err}
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	said, errs = make([]string, len(r.targets)), make([]error, len(r.targets))
	var wg sync.WaitGroup
	for i, t := range r.targets {
		wg.Go(func() {
			if said[i], errs[i] = do(ctx, t); errs[i] != nil {
				said[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(said, func(s string) bool { return s == "" }), slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

func joined(errs []error) string {
	var out []string
	for _, err := range errs {
		out = append(out, err.Error())
	}
	return strings.Join(out, "; ")
}
