package hw

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// gpioKeys is the name of the driver for keys on GPIO lines, and the default name of its devices.
const gpioKeys = "gpio-keys"

// buttonNames lists the names of input devices that are buttons and not keyboards: keys on GPIO
// lines, the ACPI power button of a PC, and the power button of a Raspberry Pi 5.
var buttonNames = []string{gpioKeys, "Power Button", "pwr_button"}

// Buttons returns the input devices of the buttons, such as event0. A PC may list its power button
// twice, and one of the two devices never reports an event. An appliance therefore watches all of
// them for a request to shut down.
func (r Root) Buttons() []string {
	var out []string
	for _, dir := range r.listPaths("sys/class/input/event*") {
		name := r.readText(dir, "device/name")
		// The owner of a board can give GPIO keys any name, so they are also recognized by their
		// driver.
		driver, err := os.Readlink(r.path(dir, "device/device/driver"))
		isGPIOKey := err == nil && filepath.Base(driver) == gpioKeys
		hasButtonName := slices.ContainsFunc(buttonNames, func(known string) bool {
			return strings.Contains(name, known)
		})
		if isGPIOKey || hasButtonName {
			out = append(out, filepath.Base(dir))
		}
	}
	return out
}

// WaitForButton reads the input device button until one of these things happens:
//
//   - The power key is pressed and released. The result is true.
//   - Another key is held down for holdTime and then released. The result is false.
//   - ctx ends, or the device cannot be read. The error is not nil.
//
// Both results require a release, so a stuck button has no effect. For keys other than the power
// key, onChange is called with true when the key is pressed, and with false when the key is
// released early or has been held for holdTime.
func (r Root) WaitForButton(
	ctx context.Context, button string, holdTime time.Duration, onChange func(down bool),
) (power bool, err error) {
	f, err := os.Open(r.path("dev/input", button))
	if err != nil {
		return false, err
	}
	defer f.Close()
	// A read deadline in the past interrupts the blocked read when ctx ends.
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })()
	var wasDown, heldLongEnough, powerDown bool
	for {
		down, power, err := readKey(f)
		// While a key is down, the read deadline is the end of holdTime.
		holdTimeElapsed := wasDown && !heldLongEnough && errors.Is(err, os.ErrDeadlineExceeded)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case err != nil && !holdTimeElapsed:
			return false, err
		case power && powerDown && !down:
			return true, nil
		case power:
			powerDown = down
			continue
		case heldLongEnough && !down:
			return false, nil
		case down == wasDown: // The state is unchanged, as for a key that was pressed before this call.
			continue
		}
		wasDown = down || holdTimeElapsed
		heldLongEnough = holdTimeElapsed
		onChange(down)
		var deadline time.Time // The zero time means no deadline.
		if down {
			deadline = time.Now().Add(holdTime)
		}
		if err := f.SetReadDeadline(deadline); err != nil || ctx.Err() != nil {
			return false, errors.Join(err, ctx.Err())
		}
	}
}

// readKey waits until a key is pressed or released. It reports whether the key is down, and whether
// it is the power key. Each event is a struct input_event of linux/input.h: a timestamp, followed
// by the type, the code and the value.
func readKey(f *os.File) (down, power bool, err error) {
	const (
		eventTypeKey = 1   // EV_KEY
		powerKey     = 116 // KEY_POWER
		released     = 0
		pressed      = 1
	)
	event := make([]byte, eventSize)
	for {
		if _, err := f.Read(event); err != nil {
			return false, false, err
		}
		fields := event[eventSize-8:]
		eventType := binary.NativeEndian.Uint16(fields)
		code := binary.NativeEndian.Uint16(fields[2:])
		value := binary.NativeEndian.Uint32(fields[4:])
		if eventType == eventTypeKey && (value == released || value == pressed) {
			return value == pressed, code == powerKey, nil
		}
	}
}

// eventSize is the size of struct input_event in bytes: two machine words for the timestamp, and 8
// bytes for the other fields.
const eventSize = 2*wordSize + 8

// wordSize is the size of a machine word in bytes, which is 4 or 8.
const wordSize = 4 << (^uintptr(0) >> 63)
