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

// These durations make the agent fail slowly. Pacemaker 2.1.5 requests a power-off ten times, and
// calls the agent twice each time. It then gives up until something else triggers a new check,
// which by default happens after 15 minutes. An agent that failed at once would use up all attempts
// in 20 s. The durations are variables so that tests can shorten them.
var (
	// minFailureTime is the minimum time that the agent takes to report a failure that only an
	// operator can fix. Twenty calls then last over three minutes, and a second fencing level still
	// does not wait long.
	minFailureTime = 10 * time.Second
	// firstPause and maxPause are the bounds of the backoff after an unsuccessful request.
	firstPause = time.Second
	maxPause   = 8 * time.Second
)

// permanentRules lists the rules whose refusal lasts for minutes, or until an operator changes the
// configuration. The agent does not retry after such a refusal.
var permanentRules = []string{"fence.device", "fence.policy", "fence.rate", ruleDenied}

// ruleDenied is the rule that refuses a request that an approver has denied.
const ruleDenied = "approval.denied"

// unsuccessfulRequestError describes a fencing request that has finished without success.
type unsuccessfulRequestError struct {
	request *api.Request
	explain string // explain is a command that shows the full reason.
}

func (e *unsuccessfulRequestError) Error() string {
	text := e.request.Message
	switch e.request.Status {
	case api.StatusRefused:
		text = fmt.Sprintf("the request was refused by rule %s. Reason: %s", e.request.Rule, e.request.Message)
	case api.StatusFailed:
		text = "the power action failed or is unconfirmed. The host may be on or off. Details: " + e.request.Message
	}
	if e.explain != "" {
		text += ". For more information, run `" + e.explain + "`"
	}
	return text
}

// isTemporary reports whether a new request may succeed soon, for example because a device was
// busy, another partition had the quorum vote, or another host was being powered off.
func (e *unsuccessfulRequestError) isTemporary() bool {
	return !slices.Contains(permanentRules, e.request.Rule)
}

// runPowerAction performs the action off, on or reboot. After a temporary refusal or failure, it
// retries with a backoff until the context ends. An interactive call makes only one attempt.
func (a *agent) runPowerAction(ctx context.Context, hosts *hostList, host *api.Host) error {
	var previousErr error
	for pause := firstPause; ; pause = retry.Backoff(pause, maxPause) {
		err := a.attemptPowerAction(ctx, hosts, host)
		var unsuccessful *unsuccessfulRequestError
		isUnsuccessful := errors.As(err, &unsuccessful)
		if err != nil && !isUnsuccessful && previousErr != nil {
			// The retry has no result, typically because the time ran out in the middle of it.
			return fmt.Errorf("%w. This request was a retry, because an earlier request had ended with "+
				"this error: %w", err, previousErr)
		}
		shouldRetry := !a.interactive && isUnsuccessful && unsuccessful.isTemporary()
		if !shouldRetry {
			return err // The error is nil after a success.
		}
		previousErr = err
		// Pause at least once. After a refusal, use dry runs until the rules would accept the
		// request, because each real request adds a Raft log entry and an event.
		for {
			select {
			case <-ctx.Done():
				return err
			case <-time.After(pause):
			}
			if unsuccessful.request.Status != api.StatusRefused || a.wouldAccept(ctx, hosts, host) {
				break
			}
		}
		// The next attempt needs the current state, because the node may be off by now, or the
		// quorum vote may have moved.
		current, readErr := a.readHosts(ctx)
		if readErr != nil { // Typically the time has run out, so report the failure of the last attempt.
			return err
		}
		if host, readErr = a.findHost(current, host.Name); readErr != nil {
			return readErr
		}
		hosts = current
	}
}

// wouldAccept uses a dry run to find out whether the witnesses would now accept a request that they
// refused earlier. A dry run leaves no trace in the history.
func (a *agent) wouldAccept(ctx context.Context, v *hostList, h *api.Host) bool {
	op := a.action
	if op == "reboot" {
		op = "off"
	}
	request := a.newFenceRequest(h, a.requesterName(v), op)
	request.DryRun = true
	var body api.RequestStatusBody
	err := a.client.post(ctx, "/v1/fences", request, &body)
	// If in doubt, return true. The witnesses check the real request anyway.
	if err != nil || body.Preview == nil || body.Preview.Decision == nil {
		return true
	}
	return !body.Preview.Decision.Refuse
}
