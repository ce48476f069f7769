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

// LEDState is a state of the witness that the status LED can show.
type LEDState string

// These are the LED states. docs/guides/appliance.md explains them to technicians.
const (
	LEDStarting LEDState = "starting"
	LEDVoting   LEDState = "voting"    // The witness follows a leader.
	LEDLeading  LEDState = "leading"   // The witness is the leader.
	LEDNoQuorum LEDState = "no quorum" // The witness has no quorum, so it makes no decisions.
	LEDFencing  LEDState = "fencing"   // A host is being powered off.
	LEDFailed   LEDState = "failed"    // The witness is not working.
	// The button is held down. After a few seconds, the machine erases its identity.
	LEDButtonHeld LEDState = "held"
)

// If another process controls the LED, that process sets the environment variable NotifyStateEnv
// for the witness. The witness then reports its state through sd_notify(3), in messages that start
// with NotifyStatePrefix.
const (
	NotifyStateEnv    = "QUORATE_TELL_STATE"
	NotifyStatePrefix = "X_QUORATE_STATE="
)

// blinkPatterns specifies how long the LED is on and off in each state. An off time of 0 means
// steady light. The kernel does the blinking, so the program does not have to wake up for it.
var blinkPatterns = map[LEDState]struct{ on, off time.Duration }{
	LEDStarting:   {500 * time.Millisecond, 500 * time.Millisecond},
	LEDVoting:     {on: time.Second},
	LEDLeading:    {1900 * time.Millisecond, 100 * time.Millisecond},
	LEDNoQuorum:   {100 * time.Millisecond, 900 * time.Millisecond},
	LEDFencing:    {100 * time.Millisecond, 100 * time.Millisecond},
	LEDFailed:     {100 * time.Millisecond, 2900 * time.Millisecond},
	LEDButtonHeld: {250 * time.Millisecond, 250 * time.Millisecond},
}

// LED is an LED on the board; see Documentation/leds/leds-class.rst.
type LED struct {
	Name            string
	root            Root
	originalTrigger string // Close restores this kernel trigger.
	// state is the state that the LED currently shows.
	state LEDState
}

// AutoLED is the name that makes [Root.LED] select the status LED of the board.
const AutoLED = "auto"

// ErrNoLED means that the board has no such LED.
var ErrNoLED = errors.New("no such LED")

// LEDs returns the names of all LEDs.
func (r Root) LEDs() []string {
	var out []string
	for _, dir := range r.listPaths("sys/class/leds/*") {
		out = append(out, filepath.Base(dir))
	}
	return out
}

// LED returns the LED with the given name, or an error that wraps [ErrNoLED]. For [AutoLED], it
// returns the first status LED, and never the LED of a keyboard or a network port.
func (r Root) LED(name string) (*LED, error) {
	for _, candidate := range r.LEDs() {
		isAutoMatch := name == AutoLED && isStatusLED(candidate)
		if name != candidate && !isAutoMatch {
			continue
		}
		l := &LED{Name: candidate, root: r, originalTrigger: "none"}
		// The file lists all triggers, with the active one in brackets.
		if _, after, ok := strings.Cut(r.readText("sys/class/leds", candidate, "trigger"), "["); ok {
			l.originalTrigger, _, _ = strings.Cut(after, "]")
		}
		return l, nil
	}
	return nil, fmt.Errorf("%w: %q (available LEDs: %s)", ErrNoLED, name, cmp.Or(strings.Join(r.LEDs(), ", "), "none"))
}

// isStatusLED reports whether name is the green activity LED of a Raspberry Pi, or an LED that its
// board labels as a status or heartbeat LED.
func isStatusLED(name string) bool {
	isPiActivityLED := name == "ACT" || name == "led0"
	return isPiActivityLED || strings.HasSuffix(name, ":status") || strings.HasSuffix(name, ":heartbeat")
}

// Show sets the blink pattern for a state. It does nothing if the LED already shows that state.
func (l *LED) Show(s LEDState) error {
	if s == l.state {
		return nil
	}
	blink, ok := blinkPatterns[s]
	if !ok {
		return fmt.Errorf("no LED pattern is defined for the state %q", s)
	}
	var err error
	if blink.off == 0 {
		full := cmp.Or(l.root.readText("sys/class/leds", l.Name, "max_brightness"), "1")
		err = errors.Join(l.write("trigger", "none"), l.write("brightness", full))
	} else {
		err = errors.Join(l.write("trigger", "timer"), // The timer trigger creates the two delay attributes.
			l.write("delay_on", strconv.FormatInt(blink.on.Milliseconds(), 10)),
			l.write("delay_off", strconv.FormatInt(blink.off.Milliseconds(), 10)))
	}
	if err == nil {
		l.state = s
	}
	return err
}

// Close restores the trigger that the LED had when it was opened.
func (l *LED) Close() error { return l.write("trigger", l.originalTrigger) }

// write sets a sysfs attribute of the LED.
func (l *LED) write(attribute, value string) error {
	f, err := os.OpenFile(l.root.path("sys/class/leds", l.Name, attribute), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
