package fencing_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// startingBMC is a BMC that has just restarted. It is blind for a while, which means that it
// reports Off although its machine is running.
type startingBMC struct {
	scriptedDevice
	blindFor time.Duration // blindFor is how long the BMC is blind.
	blindErr error         // blindErr is the response to a command that the blind BMC ignores.
	obeys    bool          // obeys is true if the BMC executes commands while it is blind.
	runs     bool
}

func (b *startingBMC) isBlind() bool { return time.Since(b.started) < b.blindFor }

// Off stops the machine, unless the BMC is blind and ignores commands.
func (b *startingBMC) Off(ctx context.Context) error {
	_ = b.scriptedDevice.Off(ctx)
	if b.isBlind() && !b.obeys {
		return b.blindErr
	}
	b.runs = false
	return nil
}

// An Off state from before the command is not the effect of that command. Whatever a blind BMC does
// with a command, the machine must really be off when the power-off is confirmed.
func TestBMCThatJustRestarted(t *testing.T) {
	for name, c := range map[string]struct {
		obeys  bool
		says   error
		orders int
	}{
		"carries it out":                    {obeys: true, orders: 1},
		"takes it and forgets it":           {orders: 2},
		"refuses it, as the machine is off": {says: fencing.ErrAlreadyInState, orders: 2},
		"answers with an error":             {says: errors.New("503"), orders: 8},
	} {
		t.Run(name, func(t *testing.T) {
			b := &startingBMC{blindFor: 15 * time.Second, obeys: c.obeys, blindErr: c.says, runs: true}
			b.scriptedDevice.state = func(time.Duration) fencing.PowerState { return offIf(b.isBlind() || !b.runs) }
			r := powerOff(t, fencing.Level{b})
			if r.Outcome != fencing.Confirmed || b.runs || len(b.commands) != c.orders {
				t.Errorf("unexpected result %s with commands at %v and running=%v: %s",
					r.Outcome, b.commands, b.runs, r.Reason)
			}
		})
	}
}

// A machine that is already off still gets the command, and its Off state must last.
func TestHostAlreadyOff(t *testing.T) {
	for name, answer := range map[string]error{"takes the order": nil, "is off already": fencing.ErrAlreadyInState} {
		t.Run(name, func(t *testing.T) {
			m := &scriptedDevice{state: constantState(fencing.PowerOff), offErr: func(int) error { return answer }}
			r := powerOff(t, fencing.Level{m})
			if r.Outcome != fencing.Confirmed || len(m.commands) != 1 || elapsedTime(r) != 20*time.Second {
				t.Errorf("unexpected result %s after %v with commands at %v: %s",
					r.Outcome, elapsedTime(r), m.commands, r.Reason)
			}
			if !r.Evidence.ConfirmedSince.Equal(r.Evidence.Started) ||
				!strings.Contains(r.Reason, "for 20s after the command") {
				t.Errorf("off since %v: %s", r.Evidence.ConfirmedSince, r.Reason)
			}
		})
	}
}

// A device that reports Off but accepts no command does not confirm the power-off.
func TestCommandNeverAccepted(t *testing.T) {
	m := &scriptedDevice{state: constantState(fencing.PowerOff), offErr: func(int) error { return errors.New("503") }}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Unknown || !strings.Contains(r.Reason, "whether its power-off command caused that") {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// A machine that is in the off phase of a reboot by someone else is confirmed off only once it
// stays off.
func TestOffPhaseOfAReboot(t *testing.T) {
	for name, cancels := range map[string]bool{
		"the order ends the reboot":        true,
		"it goes on in spite of the order": false,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFeed("outlet 1", 0)
				f.on = false
				f.want = true
				f.due = time.Now().Add(8 * time.Second)
				f.ignores = !cancels
				r := fencing.Off(t.Context(), newHost(fencing.Level{f}), fencing.Timing{})
				time.Sleep(time.Minute)
				if f.applyDueChanges(); r.Outcome != fencing.Confirmed || f.on {
					t.Errorf("got %s and on=%v, want a confirmed power-off; commands: %v", r.Outcome, f.on, f.commands)
				}
			})
		})
	}
}

// A BMC that stops responding after it has accepted the command may have restarted and forgotten
// the command.
func TestBMCUnresponsiveAfterCommand(t *testing.T) {
	runs := true
	m := &scriptedDevice{}
	m.state = func(since time.Duration) fencing.PowerState {
		return offIf(!runs || (since >= 0 && since < 12*time.Second))
	}
	m.readErr = func(since time.Duration) error {
		return failIf(since >= 0 && since < 3*time.Second, errors.New("connection refused"))
	}
	m.offErr = func(int) error {
		runs = runs && m.sinceFirstCommand() < 12*time.Second
		return nil
	}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || runs || len(m.commands) != 3 {
		t.Errorf("unexpected result %s with commands at %v and running=%v: %s", r.Outcome, m.commands, runs, r.Reason)
	}
}

// A BMC that accepted a command, did nothing, and then fails the next command may be restarting. An
// Off that it reports afterwards is not the effect of the first command.
func TestOffAfterFailedRetryIsNotTrusted(t *testing.T) {
	m := &scriptedDevice{}
	runs := func() bool { return m.commands[len(m.commands)-1]-m.commands[0] < 15*time.Second }
	m.offErr = func(n int) error { return failIf(n == 2, errors.New("connection reset")) }
	m.state = func(since time.Duration) fencing.PowerState {
		staysOff := since >= 0 && !runs()
		isTemporarilyOff := since > 5050*ms && since < 15*time.Second
		return offIf(staysOff || isTemporarilyOff)
	}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || runs() {
		t.Errorf("got %s with commands at %v, want a confirmed power-off and a stopped machine: %s",
			r.Outcome, m.commands, r.Reason)
	}
}

// Once a machine that was off is on again, its next Off is not the effect of the earlier command.
func TestCommandExplainsOnlyOneOffPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &scriptedDevice{}
		// Someone powers the machine on at once and then reboots it. The reboot takes 8 s, and no
		// command cancels it.
		runs := func(since time.Duration) bool {
			latest := m.commands[len(m.commands)-1] - m.commands[0]
			poweredOnAgain := since >= 50*ms && since < 200*ms
			rebooted := since >= 8*time.Second && latest < 8*time.Second
			return poweredOnAgain || rebooted
		}
		m.state = func(since time.Duration) fencing.PowerState { return powerState(since < 0 || runs(since)) }
		r := fencing.Off(t.Context(), newHost(fencing.Level{m}), fencing.Timing{})
		if time.Sleep(time.Minute); r.Outcome != fencing.Confirmed || runs(m.sinceFirstCommand()) {
			t.Errorf("got %s with commands at %v, want a confirmed power-off and a stopped machine: %s",
				r.Outcome, m.commands, r.Reason)
		}
	})
}
