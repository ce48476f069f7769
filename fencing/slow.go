package fencing

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// slowOperationTimeout is the default of Timing.OperationTimeout for a host with a slow device. It
// cannot be much longer, because a witness gives each power action 80 s.
//
// A device that needs even more time is confirmed by a later operation. The platform continues the
// power-off in between. The witnesses repeat a power-off for as long as a failover waits for it, and
// they repeat a requested one if Result.SlowOffTimeout is set.
const slowOperationTimeout = 75 * time.Second

// isSlow reports whether a device of the level needs longer for a power-off than t allows for an
// ordinary device. t must have its defaults.
func (l Level) isSlow(t Timing) bool {
	return slices.ContainsFunc(l, func(dev Device) bool {
		return timingFor(dev, t).OffAttemptTimeout > t.OffAttemptTimeout
	})
}

// operationTiming returns t with the defaults for an operation on the host.
func (h Host) operationTiming(t Timing) Timing {
	complete := t.withDefaults()
	hasSlowLevel := slices.ContainsFunc(h.Levels, func(l Level) bool { return l.isSlow(complete) })
	if t.OperationTimeout == 0 && hasSlowLevel {
		complete.OperationTimeout = slowOperationTimeout
	}
	return complete
}

// runOffLevel powers off the first of the remaining levels, which has the given number.
//
// A slow level ends early enough for an ordinary device in a later level. Otherwise a VM that is
// stuck while stopping would use up every operation, and the later levels would never be tried.
func (op *operation) runOffLevel(ctx context.Context, number int, remaining []Level) []*deviceRun {
	canSwitchLater := slices.ContainsFunc(remaining[1:], func(l Level) bool { return len(l.activeDevices()) > 0 })
	if canSwitchLater && remaining[0].isSlow(op.timing) {
		left := op.timing.OperationTimeout - time.Since(op.evidence.Started)
		reserved := op.timing.ContactTimeout + op.timing.OffAttemptTimeout
		limit := max(left-reserved, left/2)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf(
			"the device did not confirm power-off within %v, so the next fencing level is tried",
			limit.Round(time.Second)))
		defer cancel()
	}
	runs := op.runLevel(ctx, number, remaining[0], PowerOff)
	op.recordSlowRuns(ctx, runs)
	return runs
}

// recordSlowRuns sets op.slowOffTimeout if the deadline of ctx has interrupted a device that has
// received the command, and whose own timeout is longer than that of a whole operation.
func (op *operation) recordSlowRuns(ctx context.Context, runs []*deviceRun) {
	if !isPastDeadline(ctx) {
		return
	}
	for _, r := range runs {
		if r.err != nil && r.commandSent && r.limit > op.timing.OperationTimeout {
			op.slowOffTimeout = max(op.slowOffTimeout, r.limit)
		}
	}
}
