package fencing_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// slowPDU carries orders out at once, and says nothing for a while after each: one more makes it longer.
type slowPDU struct {
	takes time.Duration // an order
	hears time.Duration // so long its driver waits for the answer to a reading
	lost  bool          // orders do not arrive
	on    bool
	comes []change // by others
	until time.Time
}

// answered waits until the PDU is free again, for at most a time.
func (p *slowPDU) answered(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-time.After(time.Until(p.until)):
		return nil
	case <-ctx.Done():
		return fencing.ErrNoResponse
	}
}

func (p *slowPDU) Off(ctx context.Context) error {
	if p.until.Before(time.Now()) {
		p.until = time.Now()
	}
	p.until = p.until.Add(p.takes)
	if !p.lost {
		p.on, p.comes = false, nil
	}
	return p.answered(ctx, 3*time.Second)
}

func (p *slowPDU) Read(ctx context.Context) (fencing.Reading, error) {
	if err := p.answered(ctx, p.hears); err != nil {
		return fencing.Reading{}, err
	}
	for len(p.comes) > 0 && !time.Now().Before(p.comes[0].at) {
		p.on, p.comes = p.comes[0].on, p.comes[1:]
	}
	return fencing.Reading{State: state(p.on), At: time.Now(), OffEvidence: fencing.EvidenceFeedsOff}, nil
}

func (p *slowPDU) Name() string                                     { return "slow" }
func (p *slowPDU) On(context.Context) error                         { return errors.New("not asked for") }
func (p *slowPDU) Close(context.Context) error                      { return nil }
func (p *slowPDU) Check(context.Context) (fencing.Readiness, error) { return fencing.Readiness{}, nil }

// TestOrdersThatAreNeverAnswered: a PDU that needs longer for its answer than anybody waits was on before the order. Off is proven once
// it has lasted, also where the PDU was silent in between.
func TestOrdersThatAreNeverAnswered(t *testing.T) {
	for _, takes := range []time.Duration{3200 * time.Millisecond, 5 * time.Second, 7500 * time.Millisecond} {
		for _, hears := range []time.Duration{400 * time.Millisecond, 5 * time.Second} {
			t.Run(fmt.Sprintf("%s, read for %s", takes, hears), func(t *testing.T) {
				r := fence(t, fencing.Level{&slowPDU{on: true, takes: takes, hears: hears}})
				if r.Outcome != fencing.Confirmed {
					t.Errorf("%s after %s: %s", r.Outcome, r.Evidence.Finished.Sub(r.Evidence.Started), r.Reason)
				}
			})
		}
	}
}

// TestLostOrdersAndSomebodysReboot: no order arrives, and the outlet is off for a while because somebody else restarts it.
func TestLostOrdersAndSomebodysReboot(t *testing.T) {
	for _, off := range []time.Duration{5 * time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			at := time.Now().Add(time.Second)
			p := &slowPDU{on: true, lost: true, takes: 4 * time.Second, hears: 400 * time.Millisecond, comes: []change{{false, at}, {true, at.Add(off)}}}
			if r := fencing.Off(t.Context(), host(fencing.Level{p}), fencing.Timing{}); r.Outcome != fencing.Unknown {
				t.Errorf("off for %s: %s: %s", off, r.Outcome, r.Reason)
			}
		})
	}
}

// restartingBMC refuses every order, is silent for a moment, and then says off for half a minute of a machine that runs.
type restartingBMC struct {
	slowPDU
	began time.Time
}

func (b *restartingBMC) Off(context.Context) error { return errors.New("503 service unavailable") }

func (b *restartingBMC) Read(context.Context) (fencing.Reading, error) {
	age := time.Since(b.began)
	if age > 50*time.Millisecond && age < 2*time.Second {
		return fencing.Reading{}, errors.New("connection refused")
	}
	return fencing.Reading{State: state(age < time.Second || age > 32*time.Second), At: time.Now(), OffEvidence: fencing.EvidenceFeedsOff}, nil
}

func TestRefusedIsNotUnanswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if r := fencing.Off(t.Context(), host(fencing.Level{&restartingBMC{began: time.Now()}}), fencing.Timing{}); r.Outcome == fencing.Confirmed {
			t.Error("confirmed, though no order was taken")
		}
	})
}

// TestNoCommandIntoSilence: a command that was not answered may have been carried out. Nothing more is sent before the
// device has told its state.
func TestNoCommandIntoSilence(t *testing.T) {
	m := &machine{state: offAfter(0), offErr: func(n int) error { return failIf(n == 1, errors.New("not answered")) }}
	m.readErr = func(since time.Duration) error {
		return failIf(since >= 0 && since < 4*time.Second, errors.New("not answered"))
	}
	r := fence(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || len(m.commands) != 2 || m.commands[1] < 4*time.Second {
		t.Errorf("%s, commands at %v: %s", r.Outcome, m.commands, r.Reason)
	}
}
