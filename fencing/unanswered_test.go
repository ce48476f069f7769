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

// slowPDU executes commands at once, but does not respond for a while after each. Every further
// command extends that time.
type slowPDU struct {
	commandTime     time.Duration // commandTime is how long each command keeps the PDU busy.
	readTimeout     time.Duration // readTimeout is how long the driver waits for a reading.
	dropsCommands   bool          // dropsCommands is true if commands have no effect.
	on              bool
	externalChanges []change // externalChanges lists the future switches by someone else.
	busyUntil       time.Time
}

// waitUntilIdle waits until the PDU is no longer busy. It returns ErrNoResponse if that takes
// longer than limit.
func (p *slowPDU) waitUntilIdle(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-time.After(time.Until(p.busyUntil)):
		return nil
	case <-ctx.Done():
		return fencing.ErrNoResponse
	}
}

func (p *slowPDU) Off(ctx context.Context) error {
	if p.busyUntil.Before(time.Now()) {
		p.busyUntil = time.Now()
	}
	p.busyUntil = p.busyUntil.Add(p.commandTime)
	if !p.dropsCommands {
		p.on, p.externalChanges = false, nil
	}
	return p.waitUntilIdle(ctx, 3*time.Second)
}

func (p *slowPDU) Read(ctx context.Context) (fencing.Reading, error) {
	if err := p.waitUntilIdle(ctx, p.readTimeout); err != nil {
		return fencing.Reading{}, err
	}
	for len(p.externalChanges) > 0 && !time.Now().Before(p.externalChanges[0].at) {
		p.on, p.externalChanges = p.externalChanges[0].on, p.externalChanges[1:]
	}
	return fencing.Reading{State: powerState(p.on), At: time.Now(), OffEvidence: fencing.EvidenceFeedsOff}, nil
}

func (p *slowPDU) Name() string                                     { return "slow" }
func (p *slowPDU) On(context.Context) error                         { return errors.New("not asked for") }
func (p *slowPDU) Close(context.Context) error                      { return nil }
func (p *slowPDU) Check(context.Context) (fencing.Readiness, error) { return fencing.Readiness{}, nil }

// A PDU that was on answers every command later than the timeouts allow. The power-off is confirmed
// once Off has lasted, even if the PDU was unresponsive in between.
func TestCommandsThatAlwaysTimeOut(t *testing.T) {
	for _, takes := range []time.Duration{3200 * time.Millisecond, 5 * time.Second, 7500 * time.Millisecond} {
		for _, hears := range []time.Duration{400 * time.Millisecond, 5 * time.Second} {
			t.Run(fmt.Sprintf("%s, read for %s", takes, hears), func(t *testing.T) {
				r := powerOff(t, fencing.Level{&slowPDU{on: true, commandTime: takes, readTimeout: hears}})
				if r.Outcome != fencing.Confirmed {
					t.Errorf("%s after %s: %s", r.Outcome, r.Evidence.Finished.Sub(r.Evidence.Started), r.Reason)
				}
			})
		}
	}
}

// No command arrives, and the outlet is off for a while because someone else restarts it. That must
// not confirm the power-off.
func TestLostCommandsDuringExternalReboot(t *testing.T) {
	for _, off := range []time.Duration{5 * time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			at := time.Now().Add(time.Second)
			p := &slowPDU{
				on:              true,
				dropsCommands:   true,
				commandTime:     4 * time.Second,
				readTimeout:     400 * time.Millisecond,
				externalChanges: []change{{false, at}, {true, at.Add(off)}},
			}
			if r := fencing.Off(t.Context(), newHost(fencing.Level{p}), fencing.Timing{}); r.Outcome !=
				fencing.Unknown {
				t.Errorf("off for %s: %s: %s", off, r.Outcome, r.Reason)
			}
		})
	}
}

// restartingBMC refuses every command. It stops responding for a moment, and then reports Off for
// half a minute while its machine is running.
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
	return fencing.Reading{
		State:       powerState(age < time.Second || age > 32*time.Second),
		At:          time.Now(),
		OffEvidence: fencing.EvidenceFeedsOff,
	}, nil
}

// A refused command must not be treated like an unanswered one, which may have been executed.
func TestRefusedIsNotUnanswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := &restartingBMC{began: time.Now()}
		if r := fencing.Off(t.Context(), newHost(fencing.Level{bmc}), fencing.Timing{}); r.Outcome ==
			fencing.Confirmed {
			t.Error("the power-off was confirmed although no command was accepted")
		}
	})
}

// A command that was not answered may have been executed. No further command is sent until the
// device has reported its state.
func TestNoRetryUntilDeviceReportsState(t *testing.T) {
	m := &scriptedDevice{
		state:  offAfter(0),
		offErr: func(n int) error { return failIf(n == 1, errors.New("not answered")) },
	}
	m.readErr = func(since time.Duration) error {
		return failIf(since >= 0 && since < 4*time.Second, errors.New("not answered"))
	}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || len(m.commands) != 2 || m.commands[1] < 4*time.Second {
		t.Errorf("%s, commands at %v: %s", r.Outcome, m.commands, r.Reason)
	}
}
