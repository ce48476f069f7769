//go:build !kernel

package hw

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

func TestLED(t *testing.T) {
	r := loadBoard(t, "pi4")
	led := must.Get(r.LED(AutoLED))(t)
	shown := map[string]LEDState{}
	for state := range blinkPatterns {
		must.NoError(t, led.Show(state))
		dir := "sys/class/leds/ACT"
		pattern := strings.Join(
			[]string{r.readText(dir, "trigger"), r.readText(dir, "delay_on"), r.readText(dir, "delay_off")}, " ",
		)
		if strings.HasPrefix(pattern, "none") {
			pattern = "steady " + r.readText(dir, "brightness")
		}
		if other, taken := shown[pattern]; taken {
			t.Errorf("%s and %s look alike: %s", state, other, pattern)
		}
		shown[pattern] = state
	}
	if shown["steady 255"] != LEDVoting {
		t.Errorf("%v", shown)
	}
	if err := led.Close(); err != nil || r.readText("sys/class/leds/ACT/trigger") != "mmc0" {
		t.Errorf("the LED was left with the trigger %q (%v), want mmc0", r.readText("sys/class/leds/ACT/trigger"), err)
	}
	// A keyboard LED must not be selected automatically.
	if _, err := loadBoard(t, "pc").LED(AutoLED); !errors.Is(err, ErrNoLED) ||
		!strings.Contains(err.Error(), "input1::capslock") {
		t.Error(err)
	}
}

func TestButton(t *testing.T) {
	r := loadBoard(t, "cm5")
	must.NoError(t, os.MkdirAll(r.path("dev/input"), 0o755))
	must.NoError(t, unix.Mkfifo(r.path("dev/input/event0"), 0o600))
	f := must.Get(os.OpenFile(r.path("dev/input/event0"), os.O_RDWR, 0))(t)
	defer f.Close()
	code := uint16(0)
	send := func(kind uint16, value uint32) {
		t.Helper()
		event := make([]byte, eventSize)
		binary.NativeEndian.PutUint16(event[eventSize-8:], kind)
		binary.NativeEndian.PutUint16(event[eventSize-6:], code)
		binary.NativeEndian.PutUint32(event[eventSize-4:], value)
		must.Get(f.Write(event))(t)
	}
	const long = 50 * time.Millisecond
	send(1, 0) // This is the release of a key that was pressed before the wait began.
	send(1, 1)
	send(0, 0) // Every input report ends with such an event.
	send(1, 2) // The key is held, but not for long enough.
	send(1, 0)
	var seen []bool
	began := time.Now()
	hold := func(ctx context.Context, touched func(bool)) (bool, error) {
		return r.WaitForButton(ctx, r.Buttons()[0], long, touched)
	}
	power, err := hold(t.Context(), func(down bool) {
		switch seen = append(seen, down); len(seen) {
		case 2:
			send(1, 1)
		case 4:
			send(1, 0)
		}
	})
	sawTwoPresses := slices.Equal(seen, []bool{true, false, true, false})
	returnedAfterHold := sawTwoPresses && time.Since(began) >= long
	if err != nil || power || !returnedAfterHold {
		t.Errorf("after %s: %v, %v", time.Since(began), seen, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := hold(ctx, func(bool) {}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v without a button press, want a timeout", err)
	}
	// A stuck button, caused by a bent pin or a cable, must have no effect.
	for _, code = range []uint16{0, 116} {
		send(1, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 4*long)
		defer cancel()
		if power, err := hold(ctx, func(bool) {}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the button %d is stuck: %t, %v", code, power, err)
		}
	}
	send(1, 0)
	send(1, 1)
	send(1, 0)
	if power, err := hold(t.Context(), func(down bool) {
		t.Errorf("the power button counts as another one: %t", down)
	}); err != nil || !power {
		t.Errorf("the power button: %t, %v", power, err)
	}
}

// TestNamedButton checks that a key on a GPIO line is recognized by its driver. An overlay of a
// Raspberry Pi names such a key button@11.
func TestNamedButton(t *testing.T) {
	r := Root(t.TempDir())
	device := r.path("sys/class/input/event3/device/device")
	must.NoError(t, os.MkdirAll(device, 0o755))
	must.NoError(t, os.WriteFile(r.path("sys/class/input/event3/device/name"), []byte("button@11\n"), 0o644))
	if got := r.Buttons(); len(got) > 0 {
		t.Errorf("any key is a button: %s", got)
	}
	must.NoError(t, os.Symlink("../../../bus/platform/drivers/gpio-keys", device+"/driver"))
	if got := r.Buttons(); !slices.Equal(got, []string{"event3"}) {
		t.Errorf("got %v", got)
	}
}
