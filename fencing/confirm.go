package fencing

import (
	"errors"
	"time"
)

// This file decides when the readings of a device confirm a power-off.
//
// A host that is running or rebooting must never be confirmed off. Otherwise a replica could be
// promoted while the old primary runs. An Off reading alone is not enough: a BMC that is starting
// may report Off while its host runs, and a host is briefly off during a reboot. An Off reading
// therefore counts only after a power-off command. Unless the device read On just before it
// accepted that command, Off must also last for Timing.Linger, which a [History] can shorten.

// commandEffect describes whether, and how soon, Off readings confirm the power-off after the
// commands so far.
type commandEffect int

const (
	// effectNone means that Off readings do not count. No command was accepted, or the device may
	// have forgotten it, or the device read On again after it had been off.
	effectNone commandEffect = iota
	// effectMustLast means that Off must last for Timing.Linger, because it may come from a reboot
	// by someone else or from a BMC that is starting. Either the device did not read On just before
	// it accepted the command or refused it as unnecessary, or it had read On and never confirmed
	// that it accepted the command.
	effectMustLast
	// effectSwitched means that the device read On and then accepted the command, so a following
	// Off is the effect of that command.
	effectSwitched
)

// countReading extends the streak of consecutive readings in the wanted state, or ends it if the
// reading shows any other state. It also invalidates the commands so far if the reading shows that
// they cannot be relied on. A reading that the device did not answer arrives here as PowerUnknown,
// with a.unresponsive set.
func (a *attempt) countReading(r Reading) {
	if r.State == a.want {
		a.streak++
		if a.streak == 1 {
			a.streakAnsweredAt = time.Now()
			a.streakRequestedAt = a.lastReadAt
			a.recordDeviceTime()
		}
		return
	}
	a.discardHistory()
	hadStreak := a.streak > 0
	a.streak = 0
	isOpposite := r.State != PowerTransition && r.State != PowerUnknown
	a.sawOn = a.sawOn || r.State == PowerOn
	// An unanswered command that is followed by an unanswered reading is a stall: the device may
	// still be busy with the command. Each command counts as at most one stall.
	if a.unresponsive && a.lastCheckedCommand < a.commandCount {
		a.lastCheckedCommand = a.commandCount
		a.stallCount++
	}

	// A device that stops responding may be restarting, and may forget the command.
	mayHaveRestarted := a.unresponsive && !a.answersTooSlowly()
	// The state had to last, but the device has answered with another one.
	contradicted := hadStreak || isOpposite
	didNotLast := a.effect == effectMustLast && !a.unresponsive && contradicted
	// The device has switched back, so its next Off is not the effect of the earlier command.
	switchedBack := hadStreak && isOpposite
	if mayHaveRestarted || didNotLast || switchedBack {
		a.invalidateCommands()
	}
}

// answersTooSlowly reports whether the device repeatedly takes longer to answer a command than the
// timeouts allow. That is assumed after maxStalls stalls, each of which is an unanswered command
// followed by an unanswered reading. Another command would only keep the device unresponsive, so
// the attempt relies on readings from then on. An Off state may then have another cause, so it must
// last for Timing.Linger.
func (a *attempt) answersTooSlowly() bool {
	return a.effect == effectMustLast && !a.accepted && a.stallCount >= maxStalls
}

// invalidateCommands makes the commands so far count for nothing, so that no Off reading confirms
// the power-off until another command is sent. It also moves that next command forward.
func (a *attempt) invalidateCommands() {
	a.accepted = false
	if a.effect != effectNone {
		a.effect = effectNone
		due := a.lastCommandAt.Add(a.timing.RetryInterval * time.Duration(a.commandCount))
		if due.Before(a.nextCommandAt) {
			a.nextCommandAt = due
		}
	}
}

// recordCommandResult updates the effect of the commands after one has returned err, which is nil
// if the device accepted the command. ErrAlreadyInState is a refusal of the command as unnecessary,
// and also counts as acceptance. ErrNoResponse means that the command was sent but not answered.
func (a *attempt) recordCommandResult(err error) {
	a.lastCommandAt = time.Now()
	accepted := err == nil || errors.Is(err, ErrAlreadyInState)
	unanswered := errors.Is(err, ErrNoResponse)
	// A device that fails a repeated command may be restarting, and may forget the earlier one.
	if !accepted && a.effect == effectSwitched && a.lastReading.State != PowerTransition {
		a.effect = effectNone
		a.accepted = false
	}
	// This command did not time out. If the device stops responding now, it is restarting and not
	// still busy with the command, so that must not count as a stall.
	if !unanswered {
		a.lastCheckedCommand = a.commandCount
	}
	a.accepted = a.accepted || accepted

	wasOnJustBefore := a.lastReading.State == PowerOn
	// A command that the device did not accept may still have switched a device that was on.
	mayHaveSwitched := wasOnJustBefore || (a.sawOn && unanswered)
	switch {
	case err == nil && wasOnJustBefore:
		a.effect = effectSwitched
	case a.effect == effectNone && (accepted || mayHaveSwitched):
		a.effect = effectMustLast
		a.lingerFrom = a.lastCommandAt
		if a.want == PowerOff && a.streak > 0 {
			a.evidence.recordStep("the device already reported off before the power-off command was sent. To rule "+
				"out a false reading, the device must keep reporting off for "+a.timing.Linger.String(), nil)
		}
	}
}

// timeUntilConfirmed returns how much longer after the time at the device must keep reading Off
// before the power-off is confirmed. A result of zero or less means that enough time has passed.
//
// The streak of Off readings must span Timing.ConfirmDelay. If Off must last, it must also span
// Timing.Linger. That time counts from the command or from the start of the streak, whichever is
// later, or from the start of the Off readings in the caller's History.
func (a *attempt) timeUntilConfirmed(at time.Time) time.Duration {
	remaining := a.timing.ConfirmDelay - at.Sub(a.streakAnsweredAt)
	if a.effect != effectMustLast {
		return remaining
	}
	remaining = max(remaining, a.timing.ConfirmDelay-at.Sub(a.lingerFrom)) // At least one reading follows the command.
	// The wait for Timing.Linger is waived if the host was already off, is unreachable, and its
	// device has not restarted since it last read On (see trySkipLinger).
	if a.evidence.SkippedLinger {
		return remaining
	}
	from := a.lingerFrom
	if a.streakAnsweredAt.After(from) {
		from = a.streakAnsweredAt
	}
	if !a.history.OffSince.IsZero() {
		from = a.history.OffSince
	}
	return max(remaining, a.timing.Linger-at.Sub(from))
}

// isConfirmed reports whether the readings confirm the wanted state. One reading confirms a
// power-on. A power-off needs offReadings consecutive Off readings, a command that still counts,
// and enough time in the Off state.
func (a *attempt) isConfirmed() bool {
	if a.want == PowerOn {
		return a.streak > 0
	}
	return a.streak >= offReadings && a.effect != effectNone && a.timeUntilConfirmed(a.lastReadAt) <= 0
}
