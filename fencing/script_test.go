package fencing_test

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// scriptedDevice is a device whose readings a test defines as functions of the time since the first
// command. It is used in synctest bubbles, which cannot use real sockets. The real protocol is
// tested in fencing/redfish.
type scriptedDevice struct {
	name         string
	evidenceKind fencing.EvidenceKind
	// state is called with -1 before the first command. If it is nil, the device is off from the
	// first command on.
	state   func(sinceCommand time.Duration) fencing.PowerState
	readErr func(sinceCommand time.Duration) error // readErr may be nil.
	offErr  func(n int) error                      // offErr returns the result of the n-th command, counted from 1.
	stall   bool                                   // stall makes every reading wait until its context ends.
	parts   func(sinceCommand time.Duration) []fencing.PartReading
	started time.Time

	mu       sync.Mutex
	commands []time.Duration // commands and reads hold times since started.
	reads    []time.Duration
	closed   int
	closeErr error // closeErr is the error of the context that Close received.
}

func (m *scriptedDevice) Name() string { return m.name }

func (m *scriptedDevice) markStarted() {
	if m.started.IsZero() {
		m.started = time.Now()
	}
}

// sinceFirstCommand returns the time since the first command, or -1 if there was none.
func (m *scriptedDevice) sinceFirstCommand() time.Duration {
	if len(m.commands) == 0 {
		return -1
	}
	return time.Since(m.started) - m.commands[0]
}

func (m *scriptedDevice) Read(ctx context.Context) (fencing.Reading, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markStarted()
	m.reads = append(m.reads, time.Since(m.started))
	if m.stall {
		<-ctx.Done()
		return fencing.Reading{}, ctx.Err()
	}
	since := m.sinceFirstCommand()
	if m.readErr != nil {
		if err := m.readErr(since); err != nil {
			return fencing.Reading{}, err
		}
	}
	state := offIf(since >= 0)
	if m.state != nil {
		state = m.state(since)
	}
	proves := cmp.Or(m.evidenceKind, fencing.EvidenceObservedOff)
	r := fencing.Reading{
		State:       state,
		Raw:         string(state),
		At:          time.Now(),
		OffEvidence: proves,
		Identity:    "serial " + m.name,
	}
	if m.parts != nil {
		r.Parts = m.parts(since)
	}
	return r, nil
}

func (m *scriptedDevice) Off(context.Context) error { return m.receiveCommand() }
func (m *scriptedDevice) On(context.Context) error  { return m.receiveCommand() }

// receiveCommand records the time of a power command and returns its scripted result.
func (m *scriptedDevice) receiveCommand() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markStarted()
	m.commands = append(m.commands, time.Since(m.started))
	if m.offErr != nil {
		return m.offErr(len(m.commands))
	}
	return nil
}

func (m *scriptedDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	return fencing.NewReadiness(m.Read(ctx))
}

func (m *scriptedDevice) Close(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed++
	m.closeErr = ctx.Err()
	return nil
}

func permanentError(text string) error { return fmt.Errorf("%w: %s", fencing.ErrPermanent, text) }

func newHost(levels ...fencing.Level) fencing.Host { return fencing.Host{Name: "db1", Levels: levels} }

// powerOff powers a host off in virtual time, with the default timing.
func powerOff(t *testing.T, levels ...fencing.Level) (r fencing.Result) {
	synctest.Test(t, func(t *testing.T) { r = fencing.Off(t.Context(), newHost(levels...), fencing.Timing{}) })
	return r
}

// powerOn powers a host on in virtual time, with the default timing.
func powerOn(t *testing.T, levels ...fencing.Level) (r fencing.Result) {
	synctest.Test(t, func(t *testing.T) { r = fencing.On(t.Context(), newHost(levels...), fencing.Timing{}) })
	return r
}

// constantState returns a state function that always returns state.
func constantState(state fencing.PowerState) func(time.Duration) fencing.PowerState {
	return func(time.Duration) fencing.PowerState { return state }
}

func elapsedTime(r fencing.Result) time.Duration { return r.Evidence.Finished.Sub(r.Evidence.Started) }

func offIf(off bool) fencing.PowerState { return powerState(!off) }

func failIf(fails bool, err error) error {
	if fails {
		return err
	}
	return nil
}
