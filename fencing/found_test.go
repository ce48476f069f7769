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

// starting is a BMC that has just restarted: for a while it says Off, although its machine runs.
type starting struct {
	machine
	blind time.Duration // how long it does
	says  error         // to an order meanwhile
	obeys bool          // meanwhile too
	runs  bool
}

func (b *starting) isBlind() bool { return time.Since(b.started) < b.blind }

func (b *starting) Off(ctx context.Context) error {
	_ = b.machine.Off(ctx)
	if b.isBlind() && !b.obeys {
		return b.says
	}
	b.runs = false
	return nil
}

// TestBMCThatJustRestarted: "off" that was there before the order is no effect of it. Whatever the BMC does with an order
// while it knows nothing of its machine, the machine is really off when that is confirmed.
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
			b := &starting{blind: 15 * time.Second, obeys: c.obeys, says: c.says, runs: true}
			b.machine.state = func(time.Duration) fencing.PowerState { return offIf(b.isBlind() || !b.runs) }
			r := fence(t, fencing.Level{b})
			if r.Outcome != fencing.Confirmed || b.runs || len(b.commands) != c.orders {
				t.Errorf("%s, orders at %v, the machine runs: %v: %s", r.Outcome, b.commands, b.runs, r.Reason)
			}
		})
	}
}

// TestFoundOff: a machine that is off already gets the order all the same, and its state has to last.
func TestFoundOff(t *testing.T) {
	for name, answer := range map[string]error{"takes the order": nil, "is off already": fencing.ErrAlreadyInState} {
		t.Run(name, func(t *testing.T) {
			m := &machine{state: always(fencing.PowerOff), offErr: func(int) error { return answer }}
			r := fence(t, fencing.Level{m})
			if r.Outcome != fencing.Confirmed || len(m.commands) != 1 || took(r) != 20*time.Second {
				t.Errorf("%s after %v, orders at %v: %s", r.Outcome, took(r), m.commands, r.Reason)
			}
			if !r.Evidence.ConfirmedSince.Equal(r.Evidence.Started) || !strings.Contains(r.Reason, "for 20s after the command") {
				t.Errorf("off since %v: %s", r.Evidence.ConfirmedSince, r.Reason)
			}
		})
	}
}

// TestOrderNeverTaken: a device that says off and takes no order has proved nothing.
func TestOrderNeverTaken(t *testing.T) {
	m := &machine{state: always(fencing.PowerOff), offErr: func(int) error { return errors.New("503") }}
	r := fence(t, fencing.Level{m})
	if r.Outcome != fencing.Unknown || !strings.Contains(r.Reason, "accepted no power-off command") {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestOffPhaseOfAReboot: somebody reboots the machine, and it is off at this moment. It is only proven off once it stays so.
func TestOffPhaseOfAReboot(t *testing.T) {
	for name, cancels := range map[string]bool{"the order ends the reboot": true, "it goes on in spite of the order": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFeed("outlet 1", 0)
				f.on, f.want, f.due = false, true, time.Now().Add(8*time.Second)
				f.ignores = !cancels
				r := fencing.Off(t.Context(), host(fencing.Level{f}), fencing.Timing{})
				time.Sleep(time.Minute)
				if f.settle(); r.Outcome != fencing.Confirmed || f.on {
					t.Errorf("%s, and it is on: %v; orders %v", r.Outcome, f.on, f.orders)
				}
			})
		})
	}
}

// TestSilenceAfterTheOrder: a BMC that does not answer for a while after it took the order may have restarted and forgotten it.
func TestSilenceAfterTheOrder(t *testing.T) {
	runs := true
	m := &machine{}
	m.state = func(since time.Duration) fencing.PowerState {
		return offIf(!runs || (since >= 0 && since < 12*time.Second))
	}
	m.readErr = func(since time.Duration) error {
		return failIf(since >= 0 && since < 3*time.Second, errors.New("connection refused"))
	}
	m.offErr = func(int) error {
		runs = runs && m.since() < 12*time.Second
		return nil
	}
	r := fence(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || runs || len(m.commands) != 3 {
		t.Errorf("%s, orders at %v, the machine runs: %v: %s", r.Outcome, m.commands, runs, r.Reason)
	}
}

// TestARepeatedOrderFails: a BMC that took an order, did nothing, and does not answer the next one may be restarting. What it
// says afterwards is no effect of the first.
func TestARepeatedOrderFails(t *testing.T) {
	m := &machine{}
	runs := func() bool { return m.commands[len(m.commands)-1]-m.commands[0] < 15*time.Second }
	m.offErr = func(n int) error { return failIf(n == 2, errors.New("connection reset")) }
	m.state = func(since time.Duration) fencing.PowerState {
		return offIf(since >= 0 && !runs() || since > 5050*ms && since < 15*time.Second)
	}
	r := fence(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || runs() {
		t.Errorf("%s, orders at %v: %s", r.Outcome, m.commands, r.Reason)
	}
}

// TestAnOrderWorksOnce: once a machine that was off is on again, its next off is not the effect of the order before.
func TestAnOrderWorksOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{}
		runs := func(since time.Duration) bool { // somebody switches it on at once, then reboots it, which takes 8 s and no order ends
			latest := m.commands[len(m.commands)-1] - m.commands[0]
			return since >= 50*ms && since < 200*ms || since >= 8*time.Second && latest < 8*time.Second
		}
		m.state = func(since time.Duration) fencing.PowerState { return state(since < 0 || runs(since)) }
		r := fencing.Off(t.Context(), host(fencing.Level{m}), fencing.Timing{})
		if time.Sleep(time.Minute); r.Outcome != fencing.Confirmed || runs(m.since()) {
			t.Errorf("%s, orders at %v: %s", r.Outcome, m.commands, r.Reason)
		}
	})
}
