package hw

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const gpioKeys = "gpio-keys" // the driver, and what it calls them by itself

// buttons are names of input devices that are a button and no keyboard: keys on GPIO
// lines, the ACPI power button of a PC, and the one of a Raspberry Pi 5.
var buttons = []string{gpioKeys, "Power Button", "pwr_button"}

// Buttons returns the input devices of the buttons, such as event0. A PC may have its power
// button twice, of which one never speaks.
func (r Root) Buttons() []string {
	var out []string
	for _, dir := range r.list("sys/class/input/event*") {
		name := r.text(dir, "device/name")
		// The owner of a board names its keys; their driver tells what they are.
		driver, err := os.Readlink(r.path(dir, "device/device/driver"))
		if err == nil && filepath.Base(driver) == gpioKeys || slices.ContainsFunc(buttons, func(b string) bool { return strings.Contains(name, b) }) {
			out = append(out, filepath.Base(dir))
		}
	}
	return out
}

// WaitForButton listens to a button until it was held down for that long and let go, or is one that
// switches the machine off and was pressed; or until ctx ends. One that is stuck does
// nothing. touched hears each time that another one goes down, and when it is let go or was
// held for long enough.
func (r Root) WaitForButton(ctx context.Context, button string, enough time.Duration, touched func(down bool)) (power bool, err error) {
	f, err := os.Open(r.path("dev/input", button))
	if err != nil {
		return false, fmt.Errorf("cannot open the input device of the button: %w", err)
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })()
	var was, held, on bool
	for {
		down, power, err := readKey(f)
		long := was && !held && errors.Is(err, os.ErrDeadlineExceeded)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case err != nil && !long:
			return false, err
		case power && on && !down:
			return true, nil
		case power:
			on = down
			continue
		case held && !down:
			return false, nil
		case down == was: // let go before we listened
			continue
		}
		was, held = down || long, long
		touched(down)
		var until time.Time // for ever
		if down {
			until = time.Now().Add(enough)
		}
		if err := f.SetReadDeadline(until); err != nil || ctx.Err() != nil {
			return false, errors.Join(err, ctx.Err())
		}
	}
}

// readKey waits for the next time that a key goes down or up, and says whether it is the
// one for the power. An event is a struct input_event: a time, then type, code and value;
// linux/input.h.
func readKey(f *os.File) (down, power bool, err error) {
	const key, powerKey, up, pressed = 1, 116, 0, 1
	event := make([]byte, eventSize)
	for {
		if _, err := f.Read(event); err != nil {
			return false, false, err
		}
		rest := event[eventSize-8:]
		value := binary.NativeEndian.Uint32(rest[4:])
		if binary.NativeEndian.Uint16(rest) == key && (value == up || value == pressed) {
			return value == pressed, binary.NativeEndian.Uint16(rest[2:]) == powerKey, nil
		}
	}
}

// eventSize is that of struct input_event: two machine words of time, and 8 bytes.
const eventSize = 2*wordSize + 8

// wordSize is 4 or 8.
const wordSize = 4 << (^uintptr(0) >> 63)
