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

// server is what is really the case.
type server struct {
	mu     sync.Mutex
	began  time.Time
	system *supply // the BMC lets it run
	feeds  []*supply
}

func (m *server) powered() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.feeds, (*supply).isOn)
}

func (m *server) running() bool {
	powered := m.powered()
	m.mu.Lock()
	defer m.mu.Unlock()
	return powered && m.system.isOn()
}

// supply is an outlet, or the machine's own switch.
type supply struct {
	on       bool
	due      []switching // what is under way, in order
	comes    []incident  // what others will do to it, in order
	happened []change
}

// switching is under way. One that is stubborn goes on in spite of later orders.
type switching struct {
	change
	stubborn bool
}

// incident is a reboot by somebody else, or a restart of the device itself, which forgets what was under way.
type incident struct {
	at       time.Time
	reboot   bool
	back     time.Duration // after this it is on; 0: it stays as it is
	stubborn bool
}

// settle carries out all that is due, in the order of time.
func (p *supply) settle() {
	now := time.Now()
	for {
		switch {
		case len(p.comes) > 0 && !now.Before(p.comes[0].at) && (len(p.due) == 0 || p.comes[0].at.Before(p.due[0].at)):
			i := p.comes[0]
			p.comes = p.comes[1:]
			if i.reboot && !p.on {
				continue // nobody can restart what is off
			}
			if i.reboot {
				p.turn(false, i.at)
			}
			if p.due = nil; i.back > 0 {
				p.due = []switching{{change{true, i.at.Add(i.back)}, i.stubborn}}
			}
		case len(p.due) > 0 && !now.Before(p.due[0].at):
			p.turn(p.due[0].on, p.due[0].at)
			p.due = p.due[1:]
		default:
			return
		}
	}
}

func (p *supply) turn(on bool, at time.Time) {
	if p.on == on {
		return
	}
	p.on = on
	p.happened = append(p.happened, change{on, at})
}

func (p *supply) isOn() bool {
	p.settle()
	return p.on
}

// was is its state at an earlier time.
func (p *supply) was(at time.Time) bool {
	on := p.isOn()
	for _, c := range slices.Backward(p.happened) {
		if !c.at.After(at) {
			return c.on
		}
		on = !c.on
	}
	return on
}

// order takes effect after a delay. It replaces what is under way, unless that is stubborn.
func (p *supply) order(on bool, delay time.Duration) {
	p.settle()
	p.due = slices.DeleteFunc(p.due, func(s switching) bool { return !s.stubborn })
	p.due = append(p.due, switching{change: change{on, time.Now().Add(delay)}})
	slices.SortStableFunc(p.due, func(a, b switching) int { return a.at.Compare(b.at) })
}

// mood is how a device behaves for a while.
type mood int

const (
	works mood = iota
	slowAnswers
	silent     // takes the connection and never answers
	gone       // no route
	denies     // 401
	busy       // 503: takes no command, answers no reading
	deaf       // takes the command and does nothing
	vanishes   // does it, and answers nothing from then on
	complains  // does it, and answers with an error
	between    // does it, and shows a state on the way for ever
	babbles    // does it, and answers readings with something unheard-of
	flickers   // shows off for a single reading now and then, while it is on
	slowSwitch // does it after half a minute
	half       // of two outlets switches one
	moods
)

// answer is what a device says to "off" when it believes to be off.
type answer int

const (
	takesIt answer = iota
	saysAlready
	saysError
	answers
)

// unit is one device as it is: a BMC, or a PDU with one or two outlets.
type unit struct {
	supplies []*supply
	bmc      bool
	phases   []phase
	whenOff  answer
	obeys    bool // also while it is blind
	refresh  time.Duration
	restarts []restart
	comes    []incident
}

type phase struct {
	until time.Duration // since the beginning
	mood  mood
}

// restart of a device: silent for a while, then a BMC is blind, and says that its machine is off.
type restart struct {
	at            time.Time
	silent, blind time.Duration
}

func (u *unit) silent(now time.Time) bool {
	return slices.ContainsFunc(u.restarts, func(r restart) bool { return !now.Before(r.at) && now.Before(r.at.Add(r.silent)) })
}

func (u *unit) blind(now time.Time) bool {
	return slices.ContainsFunc(u.restarts, func(r restart) bool {
		return !now.Before(r.at.Add(r.silent)) && now.Before(r.at.Add(r.silent+r.blind))
	})
}

// gadget is one opening of a device.
type gadget struct {
	*unit
	m     *server
	rng   *rand.Rand
	name  string
	delay time.Duration
	taken *int // commands that were carried out, by all devices of the machine
	own   *int // those of this operation
	ons   *int // those of them that switch on
	lost  bool
	flick bool

	told    []telling
	ordered time.Time // the latest order to switch off that it took, or the latest of all if it took none
	took    bool
}

// telling is a reading, and the moment of which it tells the state.
type telling struct{ at, of time.Time }

var _ fencing.TimingOverrider = (*gadget)(nil)

// TimingOverrides is what its driver would know of a device that refreshes its states now and then.
func (g *gadget) TimingOverrides() fencing.Timing {
	if g.refresh == 0 {
		return fencing.Timing{}
	}
	return fencing.Timing{ConfirmDelay: g.refresh + 100*time.Millisecond, Linger: 20*time.Second + g.refresh}
}

// hidden says whether no reader could have seen an incident: a reboot that began after our order, or after all that was
// read before an order that was taken; a restart after the last reading.
func (g *gadget) hidden(i incident) bool {
	switch {
	case !i.reboot:
		return len(g.told) == 0 || i.at.After(g.told[len(g.told)-1].at)
	case i.at.After(g.ordered):
		return true
	default:
		return g.took && !slices.ContainsFunc(g.told, func(t telling) bool { return !t.of.Before(i.at) && t.at.Before(g.ordered) })
	}
}

func (g *gadget) mood() mood {
	since := time.Since(g.m.began)
	for _, p := range g.phases {
		if since < p.until {
			return p.mood
		}
	}
	return works
}

// reach is what every call has to get through.
func (g *gadget) reach(ctx context.Context) error {
	mood := g.mood()
	if g.bmc && !g.m.powered() {
		mood = gone // a BMC lives on the machine's own feeds
	}
	if g.lost && mood == vanishes {
		mood = silent
	}
	wait := time.Duration(g.rng.IntN(60)) * time.Millisecond
	switch mood {
	case slowAnswers:
		wait = time.Duration(g.rng.IntN(9000)) * time.Millisecond
	case silent:
		<-ctx.Done()
		return ctx.Err()
	case gone:
		return errors.New("no route to host")
	case denies:
		return fmt.Errorf("%w: 401", fencing.ErrPermanent)
	}
	asked := time.Now()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait):
	}
	if g.silent(time.Now()) || slices.ContainsFunc(g.restarts, func(r restart) bool { return r.at.After(asked) && !r.at.After(time.Now()) }) {
		return errors.New("connection reset: it restarts")
	}
	return nil
}

func (g *gadget) Name() string { return g.name }

func (g *gadget) proves() fencing.EvidenceKind {
	if g.bmc {
		return fencing.EvidenceObservedOff
	}
	return fencing.EvidenceFeedsOff
}

func state(on bool) fencing.PowerState {
	if on {
		return fencing.PowerOn
	}
	return fencing.PowerOff
}

func (g *gadget) Read(ctx context.Context) (fencing.Reading, error) {
	if err := g.reach(ctx); err != nil {
		return fencing.Reading{}, err
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	at := time.Now()
	if g.refresh > 0 {
		at = g.m.began.Add(at.Sub(g.m.began).Truncate(g.refresh))
	}
	r := fencing.Reading{At: time.Now(), OffEvidence: g.proves()}
	if g.bmc {
		r.State = state(g.supplies[0].was(at) && !g.blind(time.Now()))
	} else {
		for i, o := range g.supplies {
			r.Parts = append(r.Parts, fencing.PartReading{Name: fmt.Sprint("outlet ", i+1), State: state(o.was(at))})
		}
		r.State = r.Parts[0].State // as agents do that look at the first one: it is not to be believed
		if len(r.Parts) == 1 {
			r.Parts = nil
		}
	}
	switch mood := g.mood(); {
	case mood == busy:
		return fencing.Reading{State: fencing.PowerUnknown, Raw: "503", At: r.At, OffEvidence: g.proves()}, nil
	case mood == between && *g.taken > 0:
		return fencing.Reading{State: fencing.PowerTransition, Raw: "PoweringOff", At: r.At, OffEvidence: g.proves()}, nil
	case mood == babbles:
		return fencing.Reading{State: fencing.PowerUnknown, Raw: "Quiescent", At: r.At, OffEvidence: g.proves()}, nil
	case mood == flickers:
		if g.flick = !g.flick && g.rng.IntN(3) == 0; g.flick {
			return fencing.Reading{State: fencing.PowerOff, Raw: "Off", At: r.At, OffEvidence: g.proves()}, nil
		}
	}
	g.told = append(g.told, telling{time.Now(), at})
	return r, nil
}

func (g *gadget) switchTo(ctx context.Context, on bool) error {
	if err := g.reach(ctx); err != nil {
		return err
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	mood, blind := g.mood(), g.bmc && g.blind(time.Now())
	switch mood {
	case busy:
		return errors.New("503: no session left")
	case deaf, flickers:
		return nil
	}
	if !on && (blind || !slices.ContainsFunc(g.supplies, (*supply).isOn)) {
		switch g.whenOff {
		case saysAlready:
			return fmt.Errorf("409: %w", fencing.ErrAlreadyInState)
		case saysError:
			return errors.New("500: cannot be done now")
		}
	}
	*g.taken++
	*g.own++
	if on {
		*g.ons++
	}
	if blind && !g.obeys {
		return nil
	}
	delay := g.delay
	if mood == slowSwitch {
		delay = 30 * time.Second
	}
	for i, o := range g.supplies {
		if mood == half && i > 0 {
			break
		}
		o.order(on, delay)
	}
	switch mood {
	case vanishes:
		g.lost = true
		return errors.New("connection reset")
	case complains:
		return errors.New("400: the state is what it is")
	}
	return nil
}

func (g *gadget) Off(ctx context.Context) error {
	err := g.switchTo(ctx, false)
	if err == nil || !g.took {
		g.ordered, g.took = time.Now(), err == nil
	}
	return err
}

func (g *gadget) On(ctx context.Context) error    { return g.switchTo(ctx, true) }
func (g *gadget) Close(ctx context.Context) error { return g.reach(ctx) }

func (g *gadget) Check(ctx context.Context) (fencing.Readiness, error) {
	return fencing.NewReadiness(g.Read(ctx))
}
