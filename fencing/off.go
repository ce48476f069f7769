package fencing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// offReadings is how many consecutive Off readings prove it: power states lag and flicker.
const offReadings = 2

var errLevelFailed = errors.New("canceled because another device of the same fencing level failed")

// Off powers the host off and proves it. The order goes out whatever the devices say first: a host that is found off is
// confirmed only if it stays so for Timing.Linger after the order, unless its [History] shortens that.
// Off may be called again, by this process or another one, as often as one likes. It closes the devices that it used.
func Off(ctx context.Context, host Host, t Timing) Result {
	op := newOperation(host, t)
	ctx, cancel := op.deadline(ctx)
	defer cancel()
	if err := host.validate(); err != nil {
		return op.finish(Refused, EvidenceUnknown, 0, err.Error())
	}
	for i, level := range host.Levels {
		if ctx.Err() != nil {
			break
		}
		runs := op.level(ctx, i+1, level, PowerOff)
		if grade, ok := op.proven(runs); ok {
			return op.finish(Confirmed, grade, i+1, fmt.Sprintf(
				"%s is confirmed off. Fencing level %d (%s) reported off %s.", host.Name, i+1, names(level), howOften(runs)))
		}
	}
	if !op.sent {
		return op.finish(Refused, EvidenceUnknown, 0, fmt.Sprintf(
			"%s was not powered off and may still be running, because no device accepted the command. %s.%s",
			host.Name, op.failures(), op.advice()))
	}
	return op.finish(Unknown, EvidenceUnknown, 0, fmt.Sprintf(
		"%s may still be running. %s.%s", host.Name, op.failures(), op.advice()))
}

// operation collects what all levels of one operation did.
type operation struct {
	t        Timing
	begin    func() error
	sent     bool     // some device may have carried out a command
	failed   []string // why devices proved nothing, in the operator's words
	evidence Evidence
	closing  panics.Jobs

	histories []History // of the devices that were not tried yet

	unreachable   bool // a device did not answer, or stopped answering
	misconfigured bool // a device failed with ErrPermanent
}

func newOperation(host Host, t Timing) *operation {
	return &operation{
		t:         t.withDefaults(),
		begin:     host.BeforeCommand,
		histories: host.Histories,
		evidence:  Evidence{Host: clip(host.Name, maxText), Started: time.Now(), Devices: []DeviceEvidence{}},
	}
}

func (op *operation) deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, op.t.OperationTimeout,
		fmt.Errorf("the power operation timed out after %v", op.t.OperationTimeout))
}

func (op *operation) record(r *run) {
	op.sent = op.sent || r.sent
	r.log.since = r.first
	if r.err != nil {
		r.log.Error = clip(errorText(r.err), maxText)
		if r.log.Canceled = errors.Is(r.err, errLevelFailed); !r.log.Canceled { // the device that failed first is the one to name
			op.failed = append(op.failed, fmt.Sprintf("Device %s (fencing level %d) failed: %s", r.log.Device, r.log.Level, r.log.Error))
			op.classifyFailure(r)
		}
	} else {
		r.log.Kind = r.proves
	}
	op.evidence.Devices = append(op.evidence.Devices, *r.log)
}

// classifyFailure records the kind of failure, which decides the advice to the operator.
func (op *operation) classifyFailure(r *run) {
	_, passive := r.dev.(PassiveDevice)
	switch {
	case passive: // Its error already says what to do.
	case errors.Is(r.err, ErrPermanent):
		op.misconfigured = true
	case r.silent:
		op.unreachable = true
	}
}

// advice returns the next step after a power-off that was not confirmed. An unreachable device is
// normal during a site failure, so it is no reason to change the configuration.
func (op *operation) advice() string {
	advice := ""
	if op.unreachable {
		advice += " A fence device is unreachable, so its site may be down or cut off from the network."
	}
	if op.misconfigured {
		advice += " Correct the device settings or the privileges of the device's user, then fence again."
	}
	if !op.unreachable && !op.misconfigured {
		advice += " Check the fence device and the power state of the host, then fence again."
	}
	return advice
}

// close logs out on every way out, also when the operation was cancelled, and without holding up the next level.
func (op *operation) close(ctx context.Context, dev Device) {
	op.closing.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), op.t.CloseTimeout)
		defer cancel()
		_ = dev.Close(ctx) // a session that stays behind times out on the BMC; it changes nothing about the proof
	})
}

// proven gives the weakest grade of a level in which every device proved its state.
func (op *operation) proven(runs []*run) (EvidenceKind, bool) {
	grade := EvidenceObservedOff
	for _, r := range runs {
		switch {
		case r.err != nil:
			return EvidenceUnknown, false
		case r.proves == EvidenceObservedOff:
		case r.proves == EvidenceFeedsOff:
			grade = EvidenceFeedsOff
		default:
			op.failed = append(op.failed, fmt.Sprintf("Device %s (fencing level %d) reports off, which does not count as fencing. "+
				"Its driver did not say whether the host or an outlet is off", r.log.Device, r.log.Level))
			return EvidenceUnknown, false
		}
	}
	return grade, len(runs) > 0
}

// howOften says what was read of a proven level.
func howOften(runs []*run) string {
	var linger time.Duration
	watched := false
	for _, r := range runs {
		if r.effect == lasting && !r.log.SkippedLinger {
			linger = max(linger, r.t.Linger)
			watched = watched || !r.history.OffSince.IsZero()
		}
	}
	if linger == 0 {
		return fmt.Sprintf("%d times in a row", offReadings)
	}
	if watched {
		return fmt.Sprintf("for %v, before and after the command", linger)
	}
	return fmt.Sprintf("for %v after the command", linger)
}

func (op *operation) finish(outcome Outcome, grade EvidenceKind, level int, reason string) Result {
	op.closing.Wait()
	e := &op.evidence
	e.Kind, e.Level = grade, level
	var deviceTime time.Duration
	for _, d := range e.Devices {
		if d.Level == level {
			deviceTime = max(deviceTime, d.deviceTime)
			if d.since.After(e.ConfirmedSince) {
				e.ConfirmedSince = d.since
			}
		}
		if d.Finished.After(e.Finished) {
			e.Finished = d.Finished
		}
	}
	if e.Finished.IsZero() {
		e.Finished = time.Now()
	}
	e.DeviceTimeSeconds = seconds(deviceTime)
	e.OverheadSeconds = seconds(e.Finished.Sub(e.Started) - deviceTime)
	return Result{Outcome: outcome, Reason: clip(reason, maxReason), Evidence: *e}
}

// failures lists why each device proved nothing.
func (op *operation) failures() string {
	if len(op.failed) == 0 {
		return "The operation ended before any device was tried"
	}
	return strings.Join(op.failed, ". ")
}

func (h Host) validate() error {
	if len(h.Levels) == 0 {
		return fmt.Errorf("cannot fence %s because it has no fence device. Configure at least one fence device for the host", h.Name)
	}
	devices := 0
	for i, level := range h.Levels {
		if len(level) == 0 {
			return fmt.Errorf("fencing level %d of %s has no devices. Add a device to the level, or remove the level", i+1, h.Name)
		}
		devices += len(level)
	}
	if len(h.Levels) > MaxLevels || devices > MaxDevices {
		return fmt.Errorf("%s has too many fencing levels or devices (%d levels, %d devices). The limits are %d levels and %d devices",
			h.Name, len(h.Levels), devices, MaxLevels, MaxDevices)
	}
	return nil
}

func names(level Level) string {
	list := make([]string, len(level))
	for i, d := range level {
		list[i] = d.Name()
	}
	return clip(strings.Join(list, ", "), maxText)
}
