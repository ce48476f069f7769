package fencing_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
)

// simServer is the true state of a simulated machine, against which TestSchedules checks results.
type simServer struct {
	mu     sync.Mutex
	began  time.Time
	system *powerSupply // system is the machine's own power switch, which the BMC controls.
	feeds  []*powerSupply
}

// hasPower reports whether any feed of the machine is on.
func (m *simServer) hasPower() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.feeds, (*powerSupply).isOn)
}

// isRunning reports whether the machine has power and its own switch is on.
func (m *simServer) isRunning() bool {
	powered := m.hasPower()
	m.mu.Lock()
	defer m.mu.Unlock()
	return powered && m.system.isOn()
}

// powerSupply is a simulated outlet, or the machine's own power switch.
type powerSupply struct {
	on        bool
	due       []pendingSwitch // due lists the switches in progress, in order of time.
	incidents []incident      // incidents lists the future external events, in order of time.
	changes   []change
}

// pendingSwitch is a change of a powerSupply that has not taken effect yet. If ignoresCommands is
// set, later commands do not cancel it.
type pendingSwitch struct {
	change
	ignoresCommands bool
}

// incident is a reboot by someone else, or a restart of the device itself. Both cancel the switches
// in progress.
type incident struct {
	at     time.Time
	reboot bool
	// onAfter is the delay after which the supply goes on. With 0, it keeps its state.
	onAfter         time.Duration
	ignoresCommands bool
}

// applyDueChanges applies all incidents and pending switches whose time has come, in order of time.
func (p *powerSupply) applyDueChanges() {
	now := time.Now()
	for {
		incidentDue := len(p.incidents) > 0 && !now.Before(p.incidents[0].at)
		switch {
		case incidentDue && (len(p.due) == 0 || p.incidents[0].at.Before(p.due[0].at)):
			i := p.incidents[0]
			p.incidents = p.incidents[1:]
			if i.reboot && !p.on {
				continue // A supply that is off cannot be rebooted.
			}
			if i.reboot {
				p.setState(false, i.at)
			}
			p.due = nil
			if i.onAfter > 0 {
				p.due = []pendingSwitch{{change{true, i.at.Add(i.onAfter)}, i.ignoresCommands}}
			}
		case len(p.due) > 0 && !now.Before(p.due[0].at):
			p.setState(p.due[0].on, p.due[0].at)
			p.due = p.due[1:]
		default:
			return
		}
	}
}

// setState switches the supply, and records the change with its time if the state differs.
func (p *powerSupply) setState(on bool, at time.Time) {
	if p.on == on {
		return
	}
	p.on = on
	p.changes = append(p.changes, change{on, at})
}

func (p *powerSupply) isOn() bool {
	p.applyDueChanges()
	return p.on
}

// wasOnAt reports whether the supply was on at an earlier time.
func (p *powerSupply) wasOnAt(at time.Time) bool {
	on := p.isOn()
	for _, c := range slices.Backward(p.changes) {
		if !c.at.After(at) {
			return c.on
		}
		on = !c.on
	}
	return on
}

// scheduleSwitch makes the supply switch after a delay. It cancels the switches in progress, except
// for those that ignore commands.
func (p *powerSupply) scheduleSwitch(on bool, delay time.Duration) {
	p.applyDueChanges()
	p.due = slices.DeleteFunc(p.due, func(s pendingSwitch) bool { return !s.ignoresCommands })
	p.due = append(p.due, pendingSwitch{change: change{on, time.Now().Add(delay)}})
	slices.SortStableFunc(p.due, func(a, b pendingSwitch) int { return a.at.Compare(b.at) })
}

// behavior is how a simulated device acts during one phase of a schedule.
type behavior int

const (
	behaviorNormal behavior = iota
	behaviorSlowResponse
	behaviorNoResponse         // The device accepts the connection and never responds.
	behaviorNoRoute            // There is no route to the device.
	behaviorUnauthorized       // The device responds with 401.
	behaviorBusy               // The device responds with 503 to commands and readings.
	behaviorIgnoreCommand      // The device accepts a command and does nothing.
	behaviorSilentAfterCommand // The device executes a command and then stops responding.
	behaviorErrorAfterCommand  // The device executes a command and responds with an error.
	behaviorStuckInTransition  // The device executes a command and then reports a transition forever.
	behaviorUnknownState       // The device executes commands and reports an unrecognized state.
	behaviorFlicker            // The device stays on, but reports Off for single readings.
	behaviorSlowSwitch         // The device executes a command after half a minute.
	behaviorFirstOutletOnly    // The device switches only the first of two outlets.
	behaviorCount
)

// offResponse is how a device responds to a power-off command when it believes that it is off.
type offResponse int

const (
	responseAccept offResponse = iota
	responseAlreadyOff
	responseError
	responseCount
)

// simHardware is a simulated BMC, or a simulated PDU with one or two outlets. It outlives the
// simDevice values through which operations use it.
type simHardware struct {
	supplies  []*powerSupply
	bmc       bool
	phases    []phase
	whenOff   offResponse
	obeys     bool // obeys is true if the device executes commands even while it is blind.
	refresh   time.Duration
	restarts  []restart
	incidents []incident
}

type phase struct {
	until    time.Duration // until counts from the start of the schedule.
	behavior behavior
}

// restart is a restart of a device. The device is silent at first. A BMC is then blind for a while,
// which means that it reports its machine as off.
type restart struct {
	at            time.Time
	silent, blind time.Duration
}

// isSilent reports whether the device is restarting and does not respond.
func (u *simHardware) isSilent(now time.Time) bool {
	return slices.ContainsFunc(u.restarts, func(r restart) bool {
		return !now.Before(r.at) && now.Before(r.at.Add(r.silent))
	})
}

// isBlind reports whether the device has just restarted and reports Off whatever the true state is.
func (u *simHardware) isBlind(now time.Time) bool {
	return slices.ContainsFunc(u.restarts, func(r restart) bool {
		return !now.Before(r.at.Add(r.silent)) && now.Before(r.at.Add(r.silent+r.blind))
	})
}

// simDevice implements fencing.Device on top of a simHardware. Each operation opens its own.
type simDevice struct {
	*simHardware
	server            *simServer
	rng               *rand.Rand
	name              string
	delay             time.Duration
	totalCommands     *int // totalCommands counts the commands that all devices of the machine executed.
	operationCommands *int // operationCommands counts those of this operation.
	onCommands        *int // onCommands counts the power-on commands among all executed commands.
	wentSilent        bool
	flickered         bool

	readings []servedReading
	// lastOffAt is the time of the latest accepted power-off command, or of the latest one if none
	// was accepted.
	lastOffAt   time.Time
	acceptedOff bool
}

// servedReading records when a reading was served, and the moment whose state it showed.
type servedReading struct{ at, stateAt time.Time }

var _ fencing.TimingOverrider = (*simDevice)(nil)

// TimingOverrides returns the longer times that a driver would use for a device that refreshes its
// states only periodically.
func (g *simDevice) TimingOverrides() fencing.Timing {
	if g.refresh == 0 {
		return fencing.Timing{}
	}
	return fencing.Timing{ConfirmDelay: g.refresh + 100*time.Millisecond, Linger: 20*time.Second + g.refresh}
}

// isUndetectable reports whether no reading could have revealed an incident. That is true for a
// device restart after the last reading. It is also true for a reboot that began after the
// power-off command, or after the state shown by every reading before an accepted command.
func (g *simDevice) isUndetectable(i incident) bool {
	switch {
	case !i.reboot:
		return len(g.readings) == 0 || i.at.After(g.readings[len(g.readings)-1].at)
	case i.at.After(g.lastOffAt):
		return true
	default:
		couldShowReboot := func(r servedReading) bool { return !r.stateAt.Before(i.at) && r.at.Before(g.lastOffAt) }
		return g.acceptedOff && !slices.ContainsFunc(g.readings, couldShowReboot)
	}
}

// currentBehavior returns the behavior of the current phase, or the normal behavior after the last
// phase.
func (g *simDevice) currentBehavior() behavior {
	since := time.Since(g.server.began)
	for _, p := range g.phases {
		if since < p.until {
			return p.behavior
		}
	}
	return behaviorNormal
}

// simulateConnection simulates the latency and the failures that every call to the device goes
// through. It returns nil if the call reaches the device.
func (g *simDevice) simulateConnection(ctx context.Context) error {
	current := g.currentBehavior()
	if g.bmc && !g.server.hasPower() {
		current = behaviorNoRoute // A BMC is powered by the machine's own feeds.
	}
	if g.wentSilent && current == behaviorSilentAfterCommand {
		current = behaviorNoResponse
	}
	wait := time.Duration(g.rng.IntN(60)) * time.Millisecond
	switch current {
	case behaviorSlowResponse:
		wait = time.Duration(g.rng.IntN(9000)) * time.Millisecond
	case behaviorNoResponse:
		<-ctx.Done()
		return ctx.Err()
	case behaviorNoRoute:
		return errors.New("no route to host")
	case behaviorUnauthorized:
		return fmt.Errorf("%w: 401", fencing.ErrPermanent)
	}
	asked := time.Now()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait):
	}
	restartedDuringCall := func(r restart) bool { return r.at.After(asked) && !r.at.After(time.Now()) }
	if g.isSilent(time.Now()) || slices.ContainsFunc(g.restarts, restartedDuringCall) {
		return errors.New("connection reset: it restarts")
	}
	return nil
}

func (g *simDevice) Name() string { return g.name }

func (g *simDevice) evidenceKind() fencing.EvidenceKind {
	if g.bmc {
		return fencing.EvidenceObservedOff
	}
	return fencing.EvidenceFeedsOff
}

func powerState(on bool) fencing.PowerState {
	if on {
		return fencing.PowerOn
	}
	return fencing.PowerOff
}

// Read returns the state at the device's last refresh, distorted by its current behavior.
func (g *simDevice) Read(ctx context.Context) (fencing.Reading, error) {
	if err := g.simulateConnection(ctx); err != nil {
		return fencing.Reading{}, err
	}
	g.server.mu.Lock()
	defer g.server.mu.Unlock()
	at := time.Now()
	if g.refresh > 0 {
		at = g.server.began.Add(at.Sub(g.server.began).Truncate(g.refresh))
	}
	r := fencing.Reading{At: time.Now(), OffEvidence: g.evidenceKind()}
	if g.bmc {
		r.State = powerState(g.supplies[0].wasOnAt(at) && !g.isBlind(time.Now()))
	} else {
		for i, o := range g.supplies {
			r.Parts = append(r.Parts, fencing.PartReading{
				Name:  fmt.Sprint("outlet ", i+1),
				State: powerState(o.wasOnAt(at)),
			})
		}
		// Some agents report only the first outlet. The sequence must not trust this state.
		r.State = r.Parts[0].State
		if len(r.Parts) == 1 {
			r.Parts = nil
		}
	}
	switch current := g.currentBehavior(); {
	case current == behaviorBusy:
		return fencing.Reading{State: fencing.PowerUnknown, Raw: "503", At: r.At, OffEvidence: g.evidenceKind()}, nil
	case current == behaviorStuckInTransition && *g.totalCommands > 0:
		return fencing.Reading{
			State:       fencing.PowerTransition,
			Raw:         "PoweringOff",
			At:          r.At,
			OffEvidence: g.evidenceKind(),
		}, nil
	case current == behaviorUnknownState:
		return fencing.Reading{
			State:       fencing.PowerUnknown,
			Raw:         "Quiescent",
			At:          r.At,
			OffEvidence: g.evidenceKind(),
		}, nil
	case current == behaviorFlicker:
		g.flickered = !g.flickered && g.rng.IntN(3) == 0
		if g.flickered {
			return fencing.Reading{State: fencing.PowerOff, Raw: "Off", At: r.At, OffEvidence: g.evidenceKind()}, nil
		}
	}
	g.readings = append(g.readings, servedReading{time.Now(), at})
	return r, nil
}

// switchTo simulates a power command. Depending on the device's current behavior, the command is
// refused, ignored, delayed or executed only in part, and its response may be an error although it
// was executed.
func (g *simDevice) switchTo(ctx context.Context, on bool) error {
	if err := g.simulateConnection(ctx); err != nil {
		return err
	}
	g.server.mu.Lock()
	defer g.server.mu.Unlock()
	current, blind := g.currentBehavior(), g.bmc && g.isBlind(time.Now())
	switch current {
	case behaviorBusy:
		return errors.New("503: no session left")
	case behaviorIgnoreCommand, behaviorFlicker:
		return nil
	}
	if !on && (blind || !slices.ContainsFunc(g.supplies, (*powerSupply).isOn)) {
		switch g.whenOff {
		case responseAlreadyOff:
			return fmt.Errorf("409: %w", fencing.ErrAlreadyInState)
		case responseError:
			return errors.New("500: cannot be done now")
		}
	}
	*g.totalCommands++
	*g.operationCommands++
	if on {
		*g.onCommands++
	}
	if blind && !g.obeys {
		return nil
	}
	delay := g.delay
	if current == behaviorSlowSwitch {
		delay = 30 * time.Second
	}
	for i, o := range g.supplies {
		if current == behaviorFirstOutletOnly && i > 0 {
			break
		}
		o.scheduleSwitch(on, delay)
	}
	switch current {
	case behaviorSilentAfterCommand:
		g.wentSilent = true
		return errors.New("connection reset")
	case behaviorErrorAfterCommand:
		return errors.New("400: the state is what it is")
	}
	return nil
}

// Off sends a power-off command, and records its time for isUndetectable.
func (g *simDevice) Off(ctx context.Context) error {
	err := g.switchTo(ctx, false)
	if err == nil || !g.acceptedOff {
		g.lastOffAt, g.acceptedOff = time.Now(), err == nil
	}
	return err
}

func (g *simDevice) On(ctx context.Context) error    { return g.switchTo(ctx, true) }
func (g *simDevice) Close(ctx context.Context) error { return g.simulateConnection(ctx) }

func (g *simDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	return fencing.NewReadiness(g.Read(ctx))
}
