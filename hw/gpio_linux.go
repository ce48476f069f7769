package hw

import (
	"errors"
	"fmt"

	"github.com/warthog618/go-gpiocdev"
	"golang.org/x/sys/unix"
)

// gpioLine is a GPIO line that this process has requested. It stays requested until the process
// exits.
type gpioLine struct {
	chip *gpiocdev.Chip
	line *gpiocdev.Line
}

// openChip finds a GPIO chip by its label or its device name.
func (r Root) openChip(want string) (*gpiocdev.Chip, error) {
	var last error
	for _, path := range r.listPaths("dev/gpiochip*") {
		chip, err := gpiocdev.NewChip(r.path(path), gpiocdev.WithConsumer("quorate"))
		if err != nil {
			last = fmt.Errorf("cannot open %s to look for GPIO chip %q: %w", path, want, err)
			continue
		}
		if want == chip.Label || want == chip.Name {
			return chip, nil
		}
		if err := chip.Close(); err != nil {
			return nil, err
		}
	}
	if last != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoGPIOLine, last)
	}
	return nil, fmt.Errorf("%w: this machine has no GPIO chip %q", ErrNoGPIOLine, want)
}

// requestLine requests a line of the named chip without changing its direction or its level,
// because either change could switch a relay.
func (r Root) requestLine(name string, offset int) (requestedLine, error) {
	chip, err := r.openChip(name)
	if err != nil {
		return nil, err
	}
	requested, err := chip.RequestLine(offset, gpiocdev.AsIs)
	if err == nil {
		return &gpioLine{chip: chip, line: requested}, nil
	}
	defer chip.Close()
	switch {
	case errors.Is(err, gpiocdev.ErrInvalidOffset):
		return nil, fmt.Errorf("%w: chip %s has no line %d", ErrNoGPIOLine, name, offset)
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("GPIO line %d of chip %s is in use by another program or driver", offset, name)
	}
	return nil, fmt.Errorf("cannot request GPIO line %d of chip %s: %w", offset, name, err)
}

// read returns the level of the line, and whether the line is an output.
func (l *gpioLine) read() (high, driven bool, err error) {
	info, err := l.chip.LineInfo(l.line.Offset()) // Unlike Line.Info, this is never cached.
	if err != nil {
		return false, false, fmt.Errorf("cannot read the direction of a GPIO line: %w", err)
	}
	value, err := l.line.Value()
	if err != nil {
		return false, false, fmt.Errorf("cannot read a GPIO line: %w", err)
	}
	return value != 0, info.Config.Direction == gpiocdev.LineDirectionOutput, nil
}

// drive sets the direction and the level in one call, so that the line never has a wrong level.
func (l *gpioLine) drive(high bool) error {
	value := 0
	if high {
		value = 1
	}
	if err := l.line.Reconfigure(gpiocdev.AsOutput(value)); err != nil {
		return fmt.Errorf("cannot set a GPIO line: %w", err)
	}
	return nil
}
