package hw

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// LEDState is what a lamp shows of a witness.
type LEDState string

// The states, as docs/guides/appliance.md explains them to a technician.
const (
	LEDStarting   LEDState = "starting"
	LEDVoting     LEDState = "voting"    // it follows a leader
	LEDLeading    LEDState = "leading"   // it decides
	LEDNoQuorum   LEDState = "no quorum" // nothing is decided here
	LEDFencing    LEDState = "fencing"   // a machine is being powered off
	LEDFailed     LEDState = "failed"    // this witness cannot do its part
	LEDButtonHeld LEDState = "held"      // the button is: after some seconds, the machine forgets who it is
)

// Where another process has the lamp, it sets NotifyStateEnv for the witness, which then says
// its state with NotifyStatePrefix, as sd_notify(3) has it.
const (
	NotifyStateEnv    = "QUORATE_TELL_STATE"
	NotifyStatePrefix = "X_QUORATE_STATE="
)

// blinks says how long the lamp is on and off. The kernel blinks by itself: that
// costs no wake-up of the program. Without off it is steady.
var blinks = map[LEDState]struct{ on, off time.Duration }{
	LEDStarting:   {500 * time.Millisecond, 500 * time.Millisecond},
	LEDVoting:     {on: time.Second},
	LEDLeading:    {1900 * time.Millisecond, 100 * time.Millisecond},
	LEDNoQuorum:   {100 * time.Millisecond, 900 * time.Millisecond},
	LEDFencing:    {100 * time.Millisecond, 100 * time.Millisecond},
	LEDFailed:     {100 * time.Millisecond, 2900 * time.Millisecond},
	LEDButtonHeld: {250 * time.Millisecond, 250 * time.Millisecond},
}

// LED is a lamp on the board, Documentation/leds/leds-class.rst.
type LED struct {
	Name   string
	root   Root
	before string // trigger that it had
	shows  LEDState
}

// AutoLED lets the board choose.
const AutoLED = "auto"

// ErrNoLED means that the board has no such lamp.
var ErrNoLED = errors.New("no such LED")

// LEDs returns the names of all lamps.
func (r Root) LEDs() []string {
	var out []string
	for _, dir := range r.list("sys/class/leds/*") {
		out = append(out, filepath.Base(dir))
	}
	return out
}

// LED returns a lamp by name. With AutoLED it is the green one of a Raspberry Pi, or
// one that its board calls a status lamp; never that of a key or of a network port.
func (r Root) LED(name string) (*LED, error) {
	for _, have := range r.LEDs() {
		status := have == "ACT" || have == "led0" || strings.HasSuffix(have, ":status") || strings.HasSuffix(have, ":heartbeat")
		if name != have && (name != AutoLED || !status) {
			continue
		}
		l := &LED{Name: have, root: r, before: "none"}
		if _, after, ok := strings.Cut(r.text("sys/class/leds", have, "trigger"), "["); ok {
			l.before, _, _ = strings.Cut(after, "]")
		}
		return l, nil
	}
	return nil, fmt.Errorf("%w: %q (available LEDs: %s)", ErrNoLED, name, cmp.Or(strings.Join(r.LEDs(), ", "), "none"))
}

// Show lets the lamp tell a state. The same state again costs nothing.
func (l *LED) Show(s LEDState) error {
	if s == l.shows {
		return nil
	}
	blink, ok := blinks[s]
	if !ok {
		return fmt.Errorf("no LED pattern is defined for the state %q", s)
	}
	var err error
	if blink.off == 0 {
		full := cmp.Or(l.root.text("sys/class/leds", l.Name, "max_brightness"), "1")
		err = errors.Join(l.write("trigger", "none"), l.write("brightness", full))
	} else {
		err = errors.Join(l.write("trigger", "timer"), // makes the other two
			l.write("delay_on", strconv.FormatInt(blink.on.Milliseconds(), 10)),
			l.write("delay_off", strconv.FormatInt(blink.off.Milliseconds(), 10)))
	}
	if err == nil {
		l.shows = s
	}
	return err
}

// Close gives the lamp back to whatever it showed before.
func (l *LED) Close() error { return l.write("trigger", l.before) }

func (l *LED) write(attribute, value string) error {
	f, err := os.OpenFile(l.root.path("sys/class/leds", l.Name, attribute), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
