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
	// holdTime is longer than it takes to switch a machine off by its power button.
	holdTime = 10 * time.Second
	lookTime = 10 * time.Second // for a button whose driver comes late
)

// lamp shows on the board how the witness does. The witness itself may not touch it.
type lamp struct {
	root hw.Root

	mu    sync.Mutex
	led   *hw.LED // nil = none was found yet
	state hw.LEDState
	held  bool // the button

	missed bool // the one that the configuration names, and that was said
}

// show takes what the witness says of itself.
func (l *lamp) show(s hw.LEDState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s != l.state {
		say("witness state: %s", s)
	}
	l.state = s
	l.light()
}

func (l *lamp) cutOff() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state == hw.LEDNoQuorum
}

func (l *lamp) hold(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = down
	l.light()
}

func (l *lamp) light() {
	if l.led == nil {
		name := wantedLED(configDir)
		led, err := l.root.LED(name)
		if err != nil {
			if name != hw.AutoLED && !l.missed { // most machines have none
				say("cannot open the status LED: %v", err)
				l.missed = true
			}
			return
		}
		l.led = led
	}
	s := l.state
	if l.held {
		s = hw.LEDButtonHeld
	}
	if err := l.led.Show(s); err != nil {
		say("cannot control the status LED %s: %v", l.led.Name, err)
	}
}

// wantedLED is the lamp that the configuration of the witness names, if it does.
func wantedLED(folder string) string {
	var c struct {
		Hardware struct{ LED string }
	}
	raw, err := readOwn(folder, nodeName)
	if err != nil || yaml.Unmarshal(raw, &c) != nil || c.Hardware.LED == "" {
		return hw.AutoLED
	}
	return c.Hardware.LED
}

// watchButtons listens to the buttons of the machine, those whose drivers come late, too.
func (g *guard) watchButtons(ctx context.Context, restart func()) {
	watched := map[string]bool{}
	for again := true; again; again = retry.Sleep(ctx, lookTime) {
		for _, button := range g.lamp.root.Buttons() {
			if !watched[button] {
				watched[button] = true
				go g.watchButton(ctx, button, restart)
			}
		}
	}
}

// watchButton switches the machine off when its power button is pressed. Another button lets
// it forget who it is when it is held for long: it puts the file on the boot partition that
// the owner would, and starts again.
func (g *guard) watchButton(ctx context.Context, button string, restart func()) {
	for {
		var began time.Time
		power, err := g.lamp.root.WaitForButton(ctx, button, holdTime, func(down bool) {
			g.lamp.hold(down)
			switch {
			case down:
				began = time.Now()
				say("the reset button is pressed. Hold it for %s and release it to perform a factory reset", holdTime)
			case time.Since(began) < holdTime:
				say("the reset button was released early, so no factory reset is performed")
			}
		})
		if power {
			say("the power button was pressed, so this machine is powering off")
			g.off.Store(true)
			restart()
			return
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			say("the button %s no longer works because its input device cannot be read: %v", button, err)
			return
		}
		if err = orderReset(); err == nil {
			say("the reset button was held for %s. Rebooting to perform a factory reset", holdTime)
			restart()
			return
		}
		say("cannot start the factory reset that was requested with the reset button: %v", err)
		g.lamp.hold(false)
	}
}

func orderReset() error {
	return writable(bootDir, func() error { return os.WriteFile(filepath.Join(bootDir, resetFile), nil, 0o600) })
}
