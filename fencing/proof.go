package fencing

import (
	"errors"
	"time"
)

// effect is what an Off reading is worth after the commands so far.
type effect int

const (
	// none: no command counts. None was taken, or the device may have forgotten it, or was read On after it had been off.
	none effect = iota
	// lasting: a command was taken, or refused as needless, by a device that did not read On right before; or one that has
	// read On never said whether it took it. The off that is read may be somebody's reboot, or the word of a BMC that is
	// starting: it has to last.
	lasting
	// switched: On was read, then the command was taken. Off is its effect.
	switched
)

// count takes a reading into the row of those that say what is wanted, and forgets commands that this one voids.
func (a *attempt) count(r Reading) {
	if r.State == a.want {
		if a.row++; a.row == 1 {
			a.since, a.first = time.Now(), a.asked
			a.firstSeen()
		}
		return
	}
	a.discardHistory()
	wasSo := a.row > 0
	a.row = 0
	isOn := r.State != PowerTransition && r.State != PowerUnknown
	a.wasOn = a.wasOn || r.State == PowerOn
	if a.silent && a.hush < a.commands {
		a.hush, a.hushed = a.commands, a.hushed+1
	}
	if a.silent && !a.unheard() || (a.effect == lasting && !a.silent && (wasSo || isOn)) || (wasSo && isOn) {
		a.forget()
	}
}

// unheard reports whether the device needs longer for its answer to an order than anybody waits. One more would only keep it
// silent, so it is read from then on: what is off may be so for another reason, and has to last.
func (a *attempt) unheard() bool { return a.effect == lasting && !a.taken && a.hushed >= maxHushed }

// forget makes the commands so far count for nothing, so that the next one is due soon.
func (a *attempt) forget() {
	a.taken = false
	if a.effect != none {
		a.effect = none
		if due := a.ordered.Add(a.t.RetryInterval * time.Duration(a.commands)); due.Before(a.next) {
			a.next = due
		}
	}
}

// took notes what the device said to a command.
func (a *attempt) took(err error) {
	a.ordered = time.Now()
	taken := err == nil || errors.Is(err, ErrAlreadyInState)
	if !taken && a.effect == switched && a.last.State != PowerTransition { // it may be restarting, and forget the one before
		a.effect, a.taken = none, false
	}
	if !errors.Is(err, ErrNoResponse) { // a silence that follows is a restart, and not the work on this command
		a.hush = a.commands
	}
	a.taken = a.taken || taken
	switch {
	case err == nil && a.last.State == PowerOn:
		a.effect = switched
	case a.effect == none && (taken || a.last.State == PowerOn || a.wasOn && errors.Is(err, ErrNoResponse)):
		a.effect = lasting
		a.counts = a.ordered
		if a.want == PowerOff && a.row > 0 {
			a.log.step("the device already reported off before the command. To confirm the power-off, it must keep reporting off for "+a.t.Linger.String(), nil)
		}
	}
}

// remains is how much longer, from a moment on, the state has to be read before it is proven.
func (a *attempt) remains(at time.Time) time.Duration {
	d := a.t.ConfirmDelay - at.Sub(a.since)
	if a.effect != lasting {
		return d
	}
	d = max(d, a.t.ConfirmDelay-at.Sub(a.counts)) // At least one reading follows the command.
	if a.log.SkippedLinger {
		return d
	}
	from := a.counts
	if a.since.After(from) {
		from = a.since
	}
	if !a.history.OffSince.IsZero() {
		from = a.history.OffSince
	}
	return max(d, a.t.Linger-at.Sub(from))
}

// proven says whether the row of readings proves the state.
func (a *attempt) proven() bool {
	if a.want == PowerOn {
		return a.row > 0
	}
	return a.row >= offReadings && a.effect != none && a.remains(a.asked) <= 0
}
