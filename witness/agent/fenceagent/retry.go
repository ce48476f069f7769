package fenceagent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
)

// Pacemaker 2.1.5 asks for a power-off ten times, and calls the agent twice each time. Then it gives up, until something else
// makes it look again: after 15 minutes, by default. An agent that fails at once is through in 20 s. So it fails late.
// Tests do not wait.
var (
	// settledTime is how long the agent takes at least to report what only people can change. Twenty calls last over
	// three minutes then, and a second fence level does not wait long.
	settledTime = 10 * time.Second
	// firstPause and lastPause are between two orders of which the first was not carried out.
	firstPause = time.Second
	lastPause  = 8 * time.Second
)

// settled are the rules whose refusal stands until somebody changes a declaration, or for minutes.
var settled = []string{"fence.device", "fence.policy", "fence.rate", ruleDenied}

// ruleDenied refuses what a second person did not agree to.
const ruleDenied = "approval.denied"

// endedError is an order that is over, and was not carried out.
type endedError struct {
	request *api.Request
	explain string // command that shows the whole reason
}

func (e *endedError) Error() string {
	text := e.request.Message
	switch e.request.Status {
	case api.StatusRefused:
		text = fmt.Sprintf("the request was refused by rule %s: %s", e.request.Rule, e.request.Message)
	case api.StatusFailed:
		text = "the power action is unconfirmed: " + e.request.Message
	}
	if e.explain != "" {
		text += " (for details, run `" + e.explain + "`)"
	}
	return text
}

// passing says whether an order that was not carried out may be in a moment: a device was busy, the vote was elsewhere,
// another host was being powered off.
func (e *endedError) passing() bool { return !slices.Contains(settled, e.request.Rule) }

// power carries out off, on and reboot. It goes on trying as long as it has time and that may help.
func (a *agent) power(ctx context.Context, v *view, h *api.Host) error {
	var before error
	for pause := firstPause; ; pause = retry.Backoff(pause, lastPause) {
		err := a.carryOut(ctx, v, h)
		var ended *endedError
		switch {
		case err != nil && !errors.As(err, &ended) && before != nil: // the time was over in the middle of an attempt
			return fmt.Errorf("%w. The previous attempt also failed: %w", err, before)
		// ended is nil after a success, too.
		case a.byHand || ended == nil || !ended.passing():
			return err
		}
		before = err
		// One pause at least. After a refusal, dry runs until the rules would agree: each
		// real order is an entry and an event.
		for wait := true; wait; wait = ended.request.Status == api.StatusRefused && !a.wouldAccept(ctx, v, h) {
			select {
			case <-ctx.Done():
				return err
			case <-time.After(pause):
			}
		}
		// The next attempt judges by the present: the node may be off by now, or the vote
		// have moved.
		now, lost := a.look(ctx)
		if lost != nil { // the time is over
			return err
		}
		if h, lost = a.find(now, h.Name); lost != nil {
			return lost
		}
		v = now
	}
}

// wouldAccept says whether an order that was refused would not be now. It leaves no trace in the history.
func (a *agent) wouldAccept(ctx context.Context, v *view, h *api.Host) bool {
	op := a.action
	if op == "reboot" {
		op = "off"
	}
	order := a.fenceOrder(h, a.requester(v), op)
	order.DryRun = true
	var body api.RequestStatusBody
	err := a.client.post(ctx, "/v1/fences", order, &body)
	// In doubt yes: the real order is judged anyway.
	return err != nil || body.Preview == nil || body.Preview.Decision == nil || !body.Preview.Decision.Refuse
}
