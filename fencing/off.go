package fencing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// offReadings is the number of consecutive Off readings that confirm a power-off. One is not
// enough, because reported power states lag and flicker.
const offReadings = 2

var errLevelFailed = errors.New("the attempt was canceled because another device of the same fencing level failed. " +
	"All devices of a level must succeed")

// Off powers the host off and confirms it by reading the state back. It tries the fencing levels in
// order until one confirms the power-off, and closes the devices that it used.
//
// The command is sent even to a device that already reads Off. Such a host is confirmed off only if
// it stays off for Timing.Linger after the command, unless its [History] shortens that wait. Off
// may be called again any number of times, by this process or by another one.
func Off(ctx context.Context, host Host, t Timing) Result {
	op := newOperation(host, t)
	ctx, cancel := op.withDeadline(ctx)
	defer cancel()
	if err := host.validate(); err != nil {
		return op.buildResult(Refused, EvidenceUnknown, 0, err.Error())
	}
	for i, level := range host.Levels {
		if ctx.Err() != nil {
			break
		}
		if err := host.checkLevel(ctx, i+1, false); err != nil {
			op.skipLevel(i+1, level, err)
			continue
		}
		runs := op.runOffLevel(ctx, i+1, host.Levels[i:])
		kind, ok := op.confirmLevel(runs)
		if !ok {
			continue
		}
		if err := host.checkLevel(ctx, i+1, true); err != nil {
			op.failureReasons = append(op.failureReasons, fmt.Sprintf(
				"Fencing level %d (%s) reports off, but the host is not confirmed off. Reason: %v",
				i+1, joinDeviceNames(level), err))
			continue
		}
		if kind == EvidenceStorage {
			return op.buildResult(Confirmed, kind, i+1, fmt.Sprintf(
				"%s is fenced from its storage, and may still be running. Fencing level %d (%s) confirmed the "+
					"storage fence %s.",
				host.Name, i+1, joinDeviceNames(level), describeConfirmation(runs)))
		}
		return op.buildResult(Confirmed, kind, i+1, fmt.Sprintf(
			"%s is confirmed off. Fencing level %d (%s) reported off %s.",
			host.Name, i+1, joinDeviceNames(level), describeConfirmation(runs)))
	}
	refused := "no fence device accepted the power-off, so " + host.Name + " may still be running"
	unknown := "may still be running"
	if op.hasOnlyStorageFailures() {
		refused = host.Name + " was not fenced and may still write to its storage"
		unknown = "may still write to its storage"
	}
	if !op.commandSent {
		return op.buildResult(Refused, EvidenceUnknown, 0, fmt.Sprintf(
			"%s. %s.%s", refused, op.describeFailures(), op.operatorAdvice()))
	}
	result := op.buildResult(Unknown, EvidenceUnknown, 0, fmt.Sprintf(
		"%s %s. %s.%s", host.Name, unknown, op.describeFailures(), op.operatorAdvice()))
	result.SlowOffTimeout = op.slowOffTimeout
	return result
}

// checkLevel calls Host.CheckLevel, if it is set.
func (h Host) checkLevel(ctx context.Context, level int, isOff bool) error {
	if h.CheckLevel == nil {
		return nil
	}
	return h.CheckLevel(ctx, level, isOff)
}

// skipLevel records that the devices of a fencing level were not contacted, and why.
func (op *operation) skipLevel(number int, level Level, cause error) {
	histories := make([]History, len(level))
	op.histories = op.histories[copy(histories, op.histories):]
	op.failureReasons = append(op.failureReasons,
		fmt.Sprintf("Fencing level %d (%s) was skipped: %v", number, joinDeviceNames(level), cause))
	now := time.Now()
	for i, dev := range level {
		op.evidence.Devices = append(op.evidence.Devices, DeviceEvidence{
			Device: clipText(dev.Name(), maxText), Level: number, Kind: EvidenceUnknown,
			Steps: []Step{}, Readings: []Reading{}, Started: now, Finished: now,
			Error: clipText(cause.Error(), maxError), Canceled: true,
			UnfinishedStop: histories[i].UnfinishedStop,
		})
	}
}

// operation collects the results of all fencing levels during one call of Off or On.
type operation struct {
	timing        Timing
	beforeCommand func() error
	commandSent   bool // commandSent is true if some device may have executed a command.
	// failureReasons has a sentence for the operator about each device that confirmed nothing.
	failureReasons []string
	evidence       Evidence
	closing        panics.Jobs

	histories []History // histories belongs to the devices that were not tried yet.

	unreachable   string // unreachable names the last device that did not respond or stopped responding.
	misconfigured string // misconfigured names the last device that failed with ErrPermanent.
	// passiveFailures counts the failureReasons that come from a PassiveDevice.
	passiveFailures int
	// storageFailures counts the failureReasons that come from a StorageDevice.
	storageFailures int

	slowOffTimeout time.Duration // slowOffTimeout becomes Result.SlowOffTimeout.
}

func newOperation(host Host, t Timing) *operation {
	return &operation{
		timing:        host.operationTiming(t),
		beforeCommand: host.BeforeCommand,
		histories:     host.Histories,
		evidence:      Evidence{Host: clipText(host.Name, maxText), Started: time.Now(), Devices: []DeviceEvidence{}},
	}
}

// withDeadline returns a context that ends after Timing.OperationTimeout.
func (op *operation) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, op.timing.OperationTimeout,
		fmt.Errorf("the fencing operation timed out after %v", op.timing.OperationTimeout))
}

// recordRun adds the evidence of a finished attempt on one device to the operation, and notes the
// reason if the attempt failed.
func (op *operation) recordRun(r *deviceRun) {
	op.commandSent = op.commandSent || r.commandSent
	// The device counts as off from the request of the first of its consecutive Off readings.
	r.evidence.confirmedSince = r.streakRequestedAt
	if tracker, ok := r.dev.(StopTracker); ok {
		r.evidence.UnfinishedStop = tracker.UnfinishedStop()
	}
	if r.err != nil {
		r.evidence.Error = clipText(errorText(r.err), maxError)
		r.evidence.Canceled = errors.Is(r.err, errLevelFailed)
		// The operator is told only about the device that failed, not about those that it canceled.
		if !r.evidence.Canceled {
			outcome := "failed. Error"
			if _, passive := r.dev.(PassiveDevice); passive {
				outcome = "cannot switch the power"
			}
			op.failureReasons = append(op.failureReasons, fmt.Sprintf("Device %s (fencing level %d) %s: %s",
				r.evidence.Device, r.evidence.Level, outcome, r.evidence.Error))
			op.classifyFailure(r)
		}
	} else {
		r.evidence.Kind = r.evidenceKind
	}
	op.evidence.Devices = append(op.evidence.Devices, *r.evidence)
}

// classifyFailure records the kind of failure, which decides the advice to the operator.
func (op *operation) classifyFailure(r *deviceRun) {
	if r.fencesStorage() {
		op.storageFailures++
	}
	_, passive := r.dev.(PassiveDevice)
	switch {
	case passive: // The error of a passive device already tells the operator what to do.
		op.passiveFailures++
	case errors.Is(r.err, ErrPermanent):
		op.misconfigured = r.evidence.Device
	case r.unresponsive:
		op.unreachable = r.evidence.Device
	}
}

// hasOnlyStorageFailures reports whether a storage fence has failed and no power-off was tried.
func (op *operation) hasOnlyStorageFailures() bool {
	return op.storageFailures > 0 && op.storageFailures+op.passiveFailures == len(op.failureReasons)
}

// operatorAdvice returns the next step after a power-off that was not confirmed. An unreachable
// device is normal during a site failure, so it is no reason to change the configuration.
func (op *operation) operatorAdvice() string {
	advice := ""
	if op.unreachable != "" {
		advice += " Check why device " + op.unreachable + " is unreachable: its site may be down or cut off " +
			"from the network."
	}
	if op.misconfigured != "" {
		advice += " Resolve the problem with device " + op.misconfigured + ", then fence again."
	}
	onlyPassive := op.passiveFailures > 0 && op.passiveFailures == len(op.failureReasons)
	switch {
	case advice != "" || onlyPassive:
		return advice
	case len(op.failureReasons) == 0:
		return " Check the power state of the host, then fence again."
	case op.hasOnlyStorageFailures():
		return " Check the health of the storage cluster, then fence again."
	}
	return " Check the fence device and the power state of the host, then fence again."
}

// closeDevice logs out of a device in the background, so that the next level is not delayed. It
// does so even if the operation was canceled.
func (op *operation) closeDevice(ctx context.Context, dev Device) {
	op.closing.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), op.timing.CloseTimeout)
		defer cancel()
		_ = dev.Close(ctx) // A session that stays open times out on the BMC, and does not affect the result.
	})
}

// confirmLevel reports whether every device of a level has confirmed the power-off, and returns the
// weakest kind of evidence among them. EvidenceObservedOff (the machine's own state was read) is
// stronger than EvidenceFeedsOff (its outlets were read), and EvidenceStorage is the weakest. A
// device whose driver does not state what its Off reading means does not count, and is added to
// op.failureReasons.
func (op *operation) confirmLevel(runs []*deviceRun) (EvidenceKind, bool) {
	kind := EvidenceObservedOff
	for _, r := range runs {
		switch {
		case r.err != nil:
			return EvidenceUnknown, false
		case r.evidenceKind == EvidenceObservedOff:
		case r.evidenceKind == EvidenceFeedsOff:
			if kind != EvidenceStorage {
				kind = EvidenceFeedsOff
			}
		case r.evidenceKind == EvidenceStorage:
			kind = EvidenceStorage
		default:
			op.failureReasons = append(op.failureReasons,
				fmt.Sprintf("Device %s (fencing level %d) reports off. Quorate cannot accept that result because of "+
					"an internal error. Please report this bug and quote \"missing evidence kind\"",
					r.evidence.Device, r.evidence.Level))
			return EvidenceUnknown, false
		}
	}
	return kind, len(runs) > 0
}

// describeConfirmation returns the phrase that describes how a level's readings confirmed the
// power-off: either how many there were in a row, or for how long Off has lasted.
//
// The duration is given if a device had to stay off for Timing.Linger (effectMustLast), because its
// Off could not be attributed to the command, and that wait was not waived. If the caller had
// already been watching the device read Off (history.OffSince), the time before the command counted
// too.
func describeConfirmation(runs []*deviceRun) string {
	var linger time.Duration
	watched := false
	for _, r := range runs {
		if r.effect == effectMustLast && !r.evidence.SkippedLinger {
			linger = max(linger, r.timing.Linger)
			watched = watched || !r.history.OffSince.IsZero()
		}
	}
	if linger == 0 {
		return fmt.Sprintf("%d times in a row", offReadings)
	}
	if watched {
		return fmt.Sprintf("for the required %v, including time before the power-off command was sent", linger)
	}
	return fmt.Sprintf("continuously for %v after the command", linger)
}

// buildResult waits until all devices are closed, completes the evidence with its times, and
// returns the Result. level is the fencing level that confirmed the outcome, or 0.
//
// The device time is the time from the first command until a device read the wanted state. The
// result has that of the level's slowest device, and counts the rest of the operation as overhead.
func (op *operation) buildResult(outcome Outcome, kind EvidenceKind, level int, reason string) Result {
	op.closing.Wait()
	e := &op.evidence
	e.Kind = kind
	e.Level = level
	var deviceTime time.Duration
	for _, d := range e.Devices {
		if d.Level == level {
			deviceTime = max(deviceTime, d.deviceTime)
			if d.confirmedSince.After(e.ConfirmedSince) {
				e.ConfirmedSince = d.confirmedSince
			}
		}
		if d.Finished.After(e.Finished) {
			e.Finished = d.Finished
		}
	}
	if e.Finished.IsZero() {
		e.Finished = time.Now()
	}
	e.DeviceTimeSeconds = toSeconds(deviceTime)
	e.OverheadSeconds = toSeconds(e.Finished.Sub(e.Started) - deviceTime)
	return Result{Outcome: outcome, Reason: clipText(reason, maxReason), Evidence: *e}
}

// describeFailures returns the reasons why the devices confirmed nothing, as text for the operator.
func (op *operation) describeFailures() string {
	if len(op.failureReasons) == 0 {
		return "The operation timed out or was canceled before Quorate tried any fence device"
	}
	return strings.Join(op.failureReasons, ". ")
}

// validate returns an error if the host has no fencing level, an empty level, or more levels or
// devices than the limits allow.
func (h Host) validate() error {
	if len(h.Levels) == 0 {
		return fmt.Errorf("cannot fence %s because it has no fence device. "+
			"Configure at least one fence device for the host", h.Name)
	}
	devices := 0
	for i, level := range h.Levels {
		if len(level) == 0 {
			return fmt.Errorf("fencing level %d of %s has no devices. Add a device to the level, or remove the level",
				i+1, h.Name)
		}
		devices += len(level)
	}
	if len(h.Levels) > MaxLevels || devices > MaxDevices {
		return fmt.Errorf("%s has too many fencing levels or devices (%d levels, %d devices). "+
			"The limits are %d levels and %d devices",
			h.Name, len(h.Levels), devices, MaxLevels, MaxDevices)
	}
	return nil
}

func joinDeviceNames(level Level) string {
	list := make([]string, len(level))
	for i, d := range level {
		list[i] = d.Name()
	}
	return clipText(strings.Join(list, ", "), maxText)
}
