package fencing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// These constants limit one attempt.
const (
	// contactTries is how often the first contact is tried. A BMC that refuses connections may be
	// restarting, but one that stays unreachable must not delay the next fencing level.
	contactTries = 3
	// maxCommands is the most commands that one attempt sends, spaced by RetryInterval and
	// ResendInterval. A BMC that has just powered off may refuse to power on for several seconds.
	maxCommands = 10
	// maxStalls is how many unanswered commands may each leave the device unresponsive. After that,
	// a device that reads Off gets no further command, and Off must last for Timing.Linger instead.
	maxStalls = 2
)

// attempt brings one device to one power state and confirms that state by reading it back. The
// rules that decide when the readings confirm the state are in confirm.go.
//
// In short, Off readings count only after a power-off command. If the device read On and then
// accepted the command, two Off readings confirm the power-off. Otherwise the Off state may be part
// of a reboot, so it must also last for Timing.Linger.
type attempt struct {
	dev      Device
	timing   Timing
	want     PowerState
	limit    time.Duration // limit bounds the whole attempt, not counting Timing.Linger.
	evidence *DeviceEvidence
	// beforeCommand is Host.BeforeCommand, the caller's last chance to prevent the command. It is
	// set to nil once it has succeeded.
	beforeCommand func() error
	// history contains the caller's observations from before the operation, which can shorten or
	// waive the wait for Timing.Linger. It is valid while every reading is Off.
	history History

	// These fields describe the readings.
	evidenceKind  EvidenceKind // evidenceKind comes from the reading that confirmed the state.
	lastReading   Reading      // lastReading is the latest reading that the device answered.
	lastReadAt    time.Time    // lastReadAt is when the latest reading was requested.
	lastContactAt time.Time    // lastContactAt is the time of the latest response of any kind.
	sawOn         bool         // sawOn is true after an On reading, so a later Off is a change.
	unresponsive  bool         // unresponsive is true if the latest reading was not answered.

	// streak is the number of consecutive readings of the wanted state, up to the latest reading.
	// The first of them was requested at streakRequestedAt and answered at streakAnsweredAt. The
	// state is known to have held from streakAnsweredAt until lastReadAt.
	streak            int
	streakRequestedAt time.Time
	streakAnsweredAt  time.Time

	// These fields describe the commands.
	commandSent    bool      // commandSent is true if a command may have been executed.
	commandCount   int       // commandCount is the number of commands that were sent.
	unsentCount    int       // unsentCount is the number of commands that failed with ErrNotSent.
	firstCommandAt time.Time // firstCommandAt is when the first command returned, with any result.
	lastCommandAt  time.Time // lastCommandAt is when the latest command returned, with any result.
	nextCommandAt  time.Time // nextCommandAt is the earliest time to repeat the command.

	// accepted is true if the device has accepted a command or answered ErrAlreadyInState, and
	// there is no sign that it has forgotten the command since.
	accepted bool
	// effect determines whether an Off reading counts after the commands so far. With effectNone it
	// does not count, with effectMustLast it counts once Off has lasted for Timing.Linger, and with
	// effectSwitched it counts without that wait.
	effect commandEffect
	// lingerFrom is the time of the command that set effect to effectMustLast.
	lingerFrom time.Time

	// stallCount is the number of unanswered commands after which the device also failed to answer
	// a reading. lastCheckedCommand is the number of the latest command that was counted in
	// stallCount or that got an answer, so that no command is counted twice.
	stallCount         int
	lastCheckedCommand int
}

// run contacts the device and brings it to the wanted state. It returns nil once readings confirm
// that state, and otherwise an error that explains why they did not. The attempt ends after
// a.limit, or Timing.Linger later if the Off state has to last.
func (a *attempt) run(ctx context.Context) error {
	lingerDeadline := a.deadline().Add(a.timing.Linger)
	lingerCtx, stop := context.WithDeadlineCause(ctx, lingerDeadline, a.timeoutError(a.limit+a.timing.Linger))
	defer stop()
	ctx, cancel := context.WithDeadlineCause(lingerCtx, a.deadline(), a.timeoutError(a.limit))
	defer cancel()
	r, err := a.makeFirstContact(ctx)
	if err != nil {
		return err
	}
	a.adoptHistory(r)
	// The first response may have shown the driver that a shorter Linger is enough.
	if overrider, ok := a.dev.(TimingOverrider); ok {
		a.timing.Linger = min(a.timing.Linger, cmp.Or(overrider.TimingOverrides().Linger, a.timing.Linger))
	}
	return a.driveUntilConfirmed(ctx, lingerCtx, r)
}

// reconfirm reads a state that was confirmed earlier once more, and restores and confirms it again
// if it has changed. It gives up at the time until. The second reading detects an outlet that was
// switched on again while a slower device of the same level was still switching off.
func (a *attempt) reconfirm(ctx context.Context, until time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, until, a.timeoutError(until.Sub(a.evidence.Started)))
	defer cancel()
	r, err := a.read(ctx)
	if err != nil {
		return err
	}
	return a.driveUntilConfirmed(ctx, ctx, r)
}

// deadline returns when the attempt ends, not counting the extra time for an Off state that has to
// last for Timing.Linger.
func (a *attempt) deadline() time.Time { return a.evidence.Started.Add(a.limit) }

func (a *attempt) fencesStorage() bool {
	_, ok := a.dev.(StorageDevice)
	return ok
}

func (a *attempt) timeoutError(limit time.Duration) error {
	change := "power-" + string(a.want)
	switch {
	case a.fencesStorage() && a.want == PowerOff:
		change = "the storage fence"
	case a.fencesStorage():
		change = "the removal of the storage fence"
	}
	return fmt.Errorf("the device did not confirm %s within %v", change, limit)
}

// driveUntilConfirmed reads the device repeatedly, starting from the given reading, and sends
// commands as needed until the wanted state is confirmed. It gives up when ctx ends. Once it only
// waits for an Off state to last, it uses lingerCtx, which has a later deadline.
func (a *attempt) driveUntilConfirmed(ctx, lingerCtx context.Context, reading Reading) error {
	for {
		// Update a.streak, and reset a.effect if the reading shows that the commands so far cannot
		// be relied on.
		a.countReading(reading)
		if a.isConfirmed() {
			a.evidenceKind = reading.OffEvidence
			return nil
		}
		wait := a.timing.ConfirmDelay
		var err error
		// A device that already shows the wanted state still gets a command until it accepts one,
		// unless it never answers commands in time.
		awaitsAcceptance := !a.accepted && !a.answersTooSlowly()
		if reading.State != a.want || awaitsAcceptance {
			if wait, err = a.sendCommandIfDue(ctx); err != nil {
				return err
			}
		}
		if a.effect == effectMustLast && a.streak > 0 {
			ctx = lingerCtx
		}
		// The device reads Off after a command that counts, so only time is missing for the
		// confirmation. The readings until then check that the device still responds.
		if a.effect != effectNone && a.streak > 0 {
			wait = min(a.timing.SlowPollInterval, a.timeUntilConfirmed(time.Now()))
		}
		if !retry.Sleep(ctx, a.delayBeforeNextRead(wait)) {
			return a.failureError(context.Cause(ctx))
		}
		if reading, err = a.read(ctx); err != nil {
			return err
		}
	}
}

// noContactError returns the error for a device that does not respond to the first contact.
func noContactError(t Timing) error {
	return fmt.Errorf("the device did not respond within %v", t.ContactTimeout)
}

// makeFirstContact returns the first reading of the device. Connecting, logging in and reading
// share one Timing.ContactTimeout, within which the call is tried up to contactTries times.
func (a *attempt) makeFirstContact(ctx context.Context) (Reading, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, a.timing.ContactTimeout, noContactError(a.timing))
	defer cancel()
	for try := 1; ; try++ {
		a.lastReadAt = time.Now()
		r, err := a.dev.Read(ctx)
		a.lastContactAt = time.Now()
		a.unresponsive = err != nil
		if err == nil {
			r = r.reconciledWithParts()
			a.lastReading = r
			a.evidence.recordStep("first contact", nil)
			a.evidence.recordReading(r)
			return r, nil
		}
		a.evidence.recordStep("first contact", err)
		// The failed reading interrupts the caller's series of Off readings, so the full
		// Timing.Linger applies.
		a.discardHistory()
		if errors.Is(err, ErrPermanent) || try == contactTries || ctx.Err() != nil {
			return r, withCause(ctx, err)
		}
		if !retry.Sleep(ctx, a.timing.RetryInterval) {
			return r, context.Cause(ctx)
		}
	}
}

// read takes one reading and records it. A failed call gives a PowerUnknown reading and no error,
// so that the attempt continues. read returns an error only for a permanent failure, when ctx has
// ended, or when the device has not responded for Timing.ContactTimeout.
func (a *attempt) read(ctx context.Context) (Reading, error) {
	budget := min(a.timing.CallTimeout, a.timing.ContactTimeout-time.Since(a.lastContactAt))
	call, cancel := context.WithTimeout(ctx, max(budget, a.timing.FastPollInterval))
	defer cancel()
	a.lastReadAt = time.Now()
	r, err := a.dev.Read(call)
	if err == nil {
		r = r.reconciledWithParts()
		a.lastContactAt = time.Now()
		a.lastReading = r
		a.unresponsive = false
		a.evidence.recordReading(r)
		return r, nil
	}
	a.evidence.recordStep("read", err)
	a.unresponsive = true
	if errors.Is(err, ErrPermanent) {
		return r, err
	}
	if ctx.Err() != nil {
		return r, a.failureError(context.Cause(ctx))
	}
	if silence := time.Since(a.lastContactAt); silence >= a.timing.ContactTimeout {
		return r, fmt.Errorf("the device stopped responding for at least %v: %w", a.timing.ContactTimeout, err)
	}
	return Reading{State: PowerUnknown}, nil
}

// delayBeforeNextRead returns how long to sleep so that readings are requested once per interval.
// The time that the last response took counts toward the interval, but the device always gets a
// pause of at least half of it. A reading that is to confirm the previous one waits for the whole
// interval.
func (a *attempt) delayBeforeNextRead(interval time.Duration) time.Duration {
	if a.streak > 0 {
		return interval
	}
	return max(interval/2, interval-time.Since(a.lastReadAt))
}

// sendCommandIfDue sends the power command if it is due, and returns how long to wait before the
// next reading. It calls Host.BeforeCommand before the first command.
//
// An unresponsive device gets no command until it answers a reading. The previous command may have
// been executed, and another one would keep a slow device from responding.
func (a *attempt) sendCommandIfDue(ctx context.Context) (time.Duration, error) {
	if a.beforeCommand != nil {
		calledAt := time.Now()
		if err := a.beforeCommand(); err != nil {
			return 0, err
		}
		a.beforeCommand = nil
		a.lastContactAt = time.Now()
		// The confirmation relies on the reading just before the command. If the hook was slow,
		// take a new reading first.
		if time.Since(calledAt) > a.timing.FastPollInterval {
			return 0, nil
		}
	}
	if a.commandCount < maxCommands && !a.unresponsive && !time.Now().Before(a.nextCommandAt) {
		return 0, a.sendCommand(ctx)
	}
	if !a.firstCommandAt.IsZero() && time.Since(a.firstCommandAt) > a.timing.FastPollDuration {
		return a.timing.SlowPollInterval, nil
	}
	return a.timing.FastPollInterval, nil
}

// sendCommand sends the power command once and schedules the next repetition. It returns an error
// only if the failure is permanent or the deadline has passed.
//
// The response never decides the outcome, and only later readings do. BMCs respond with an error
// when the machine is already off, and with success when they do nothing.
func (a *attempt) sendCommand(ctx context.Context) error {
	if isPastDeadline(ctx) {
		return a.failureError(errSuspended)
	}
	call, cancel := context.WithTimeout(ctx, a.timing.CallTimeout)
	defer cancel()
	switchPower := a.dev.Off
	if a.want == PowerOn {
		switchPower = a.dev.On
	}
	err := switchPower(call)
	// The driver failed before it sent anything, so this try does not count as a command.
	if errors.Is(err, ErrNotSent) {
		a.unsentCount++
		a.evidence.recordStep("prepare the command", err)
		a.nextCommandAt = time.Now().Add(a.timing.RetryInterval * time.Duration(a.unsentCount))
		return nil
	}
	a.commandCount++
	a.evidence.recordStep("command "+string(a.want), err)
	if errors.Is(err, ErrPermanent) {
		return err
	}
	// Update a.accepted, a.effect and a.lastCommandAt.
	a.recordCommandResult(err)
	if err == nil {
		// If the host was already off, a.history may allow the confirmation without waiting for
		// Timing.Linger.
		a.trySkipLinger(ctx)
	}
	now := a.lastCommandAt
	// The command may have been executed, so the device gets a full ContactTimeout from now.
	a.lastContactAt = now
	a.commandSent = a.commandSent || !errors.Is(err, ErrAlreadyInState)
	if a.firstCommandAt.IsZero() {
		a.firstCommandAt = now
	}
	a.nextCommandAt = now.Add(a.timing.ResendInterval)
	if err != nil {
		a.nextCommandAt = now.Add(a.timing.RetryInterval * time.Duration(a.commandCount))
	}
	return nil
}

// recordDeviceTime records how long the device took from the first command to the wanted state,
// which was just read. The time is zero if no command was sent. The evidence uses this time to
// separate the delay of the device from the overhead of fencing.
func (a *attempt) recordDeviceTime() {
	a.evidence.deviceTime = 0
	if !a.firstCommandAt.IsZero() {
		a.evidence.deviceTime = time.Since(a.firstCommandAt)
	}
	a.evidence.DeviceTimeSeconds = toSeconds(a.evidence.deviceTime)
}

// failureError returns the error of an attempt that gives up. It adds the last reading and the
// number of commands to cause, and explains an Off reading that does not count.
func (a *attempt) failureError(cause error) error {
	if a.fencesStorage() {
		return fmt.Errorf("%w. Last storage status: %q (commands sent: %d)",
			cause, cmp.Or(clipText(a.lastReading.Raw, maxText), "unknown"), a.commandCount)
	}
	if a.want == PowerOff && a.lastReading.State == PowerOff && a.effect == effectNone {
		cause = fmt.Errorf("%w. The device reports off, but Quorate cannot tell whether its power-off command caused "+
			"that. The host may just be rebooting and could start again", cause)
	}
	state := string(a.lastReading.State)
	if a.lastReading.State == PowerTransition {
		state = "neither on nor off, and may still change"
	}
	details := ""
	if raw := a.lastReading.Raw; raw != "" && !strings.EqualFold(raw, state) {
		details = fmt.Sprintf(". Device status: %q", clipText(raw, maxText))
	}
	return fmt.Errorf("%w. Power commands sent: %d, last state: %s%s", cause, a.commandCount, state, details)
}

// withCause prefixes err with the reason why ctx has ended. It returns err unchanged if ctx has not
// ended or if err already contains that reason.
func withCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w. Last error: %w", cause, err)
	}
	return err
}

// errSuspended ends an operation whose process was suspended until after its deadline.
var errSuspended = errors.New(
	"the power command was not sent. The witness process was suspended and missed the command's deadline",
)

// isPastDeadline reports whether the deadline of ctx has passed, even if ctx is not canceled yet. A
// process that was suspended wakes up with all of its timers due at once. A command that it sent
// then could arrive after, and undo, a newer command from the process that took over.
func isPastDeadline(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}
