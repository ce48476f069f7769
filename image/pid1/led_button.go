//go:build linux

package pid1

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// resetHoldTime is how long a button must be held for a factory reset. It is longer than it
	// takes to force a machine off with its power button.
	resetHoldTime = 10 * time.Second
	// buttonScanInterval is the time between two scans for buttons whose driver was loaded late.
	buttonScanInterval = 10 * time.Second
)

// statusLED shows the state of the witness on an LED of the board. The witness itself has no access
// to the LED.
type statusLED struct {
	root hw.Root

	mu         sync.Mutex
	led        *hw.LED // led is nil until an LED has been found.
	state      hw.LEDState
	buttonHeld bool // The reset button is being held.

	openErrorLogged bool // The failure to open the configured LED has been logged.
}

// setState shows a new state of the witness, and logs it if it has changed.
func (l *statusLED) setState(s hw.LEDState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s != l.state {
		logf("witness state: %s", s)
	}
	l.state = s
	l.refreshLocked()
}

// hasNoQuorum reports whether the witness last reported that it cannot reach a quorum.
func (l *statusLED) hasNoQuorum() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state == hw.LEDNoQuorum
}

// setButtonHeld records whether the reset button is held. While it is, the LED shows that instead
// of the state of the witness.
func (l *statusLED) setButtonHeld(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buttonHeld = down
	l.refreshLocked()
}

// refreshLocked opens the LED if necessary, and shows the current state on it. The caller must hold
// l.mu.
func (l *statusLED) refreshLocked() {
	if l.led == nil {
		name := configuredLED(configDir)
		led, err := l.root.LED(name)
		if err != nil {
			// Most machines have no LED, so only the failure of an explicitly configured LED is
			// logged.
			if name != hw.AutoLED && !l.openErrorLogged {
				logf("cannot open the status LED: %v", err)
				l.openErrorLogged = true
			}
			return
		}
		l.led = led
	}
	s := l.state
	if l.buttonHeld {
		s = hw.LEDButtonHeld
	}
	if err := l.led.Show(s); err != nil {
		logf("cannot control the status LED %s: %v", l.led.Name, err)
	}
}

// configuredLED returns the name of the LED in the witnessd configuration in dir, or hw.AutoLED if
// there is none.
func configuredLED(dir string) string {
	var c struct {
		Hardware struct{ LED string }
	}
	raw, err := readWitnessFile(dir, witnessConfigName)
	if err != nil || yaml.Unmarshal(raw, &c) != nil || c.Hardware.LED == "" {
		return hw.AutoLED
	}
	return c.Hardware.LED
}

// watchButtons starts watchButton for each button of the machine. It keeps scanning until ctx is
// canceled, because some drivers are loaded late.
func (sup *supervisor) watchButtons(ctx context.Context, shutDown func()) {
	watched := map[string]bool{}
	for again := true; again; again = retry.Sleep(ctx, buttonScanInterval) {
		for _, button := range sup.led.root.Buttons() {
			if !watched[button] {
				watched[button] = true
				go sup.watchButton(ctx, button, shutDown)
			}
		}
	}
}

// watchButton handles one input device. The power button powers the machine off. Any other button
// starts a factory reset when it is held for resetHoldTime: the function puts the reset file on the
// boot partition, as an operator would, and reboots.
func (sup *supervisor) watchButton(ctx context.Context, button string, shutDown func()) {
	for {
		var began time.Time
		power, err := sup.led.root.WaitForButton(ctx, button, resetHoldTime, func(down bool) {
			sup.led.setButtonHeld(down)
			switch {
			case down:
				began = time.Now()
				logf("the reset button is pressed. To perform a factory reset, hold the button for %s and then "+
					"release it",
					resetHoldTime)
			case time.Since(began) < resetHoldTime:
				logf("the reset button was released early, so no factory reset is performed")
			}
		})
		if power {
			logf("the power button was pressed, so this machine is powering off")
			sup.powerOff.Store(true)
			shutDown()
			return
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			logf("the button %s no longer works. Cause: %v", button, err)
			return
		}
		if err = requestFactoryReset(); err == nil {
			logf("the reset button was held for %s. Rebooting to perform a factory reset", resetHoldTime)
			shutDown()
			return
		}
		logIfError("cannot start the factory reset that was requested with the reset button", err)
		sup.led.setButtonHeld(false)
	}
}

// requestFactoryReset creates the file on the boot partition that makes the next boot erase this
// witness.
func requestFactoryReset() error {
	return withWritableMount(bootDir, func() error {
		return os.WriteFile(filepath.Join(bootDir, resetFile), nil, 0o600)
	})
}
