package hw

import (
	"errors"
	"sync"
)

// ErrNoGPIOLine means that the machine has no such GPIO chip or line.
var ErrNoGPIOLine = errors.New("the GPIO line is unavailable")

// GPIOLines accesses GPIO lines through the character device of their chip; see
// Documentation/userspace-api/gpio/chardev.rst. A line stays requested from its first use until the
// program exits. Many drivers turn a line back into an input when its file is closed, which would
// release a relay that is connected to it.
type GPIOLines struct {
	root Root

	mu        sync.Mutex
	requested map[lineID]requestedLine
}

type lineID struct {
	chip   string
	offset int
}

// requestedLine is a GPIO line that this process controls. Only Linux has an implementation.
type requestedLine interface {
	read() (high, driven bool, err error)
	drive(high bool) error
}

// GPIOLines returns the GPIO lines of the machine. It opens nothing.
func (r Root) GPIOLines() *GPIOLines {
	return &GPIOLines{root: r, requested: map[lineID]requestedLine{}}
}

// Read returns the level of a line, and whether the line is an output that this machine drives. It
// does not change the line. chip is the label of a GPIO chip, such as pinctrl-bcm2711, or its name,
// such as gpiochip0. Prefer the label, because names change between kernel versions. The error
// wraps [ErrNoGPIOLine] if the chip or the line does not exist.
func (l *GPIOLines) Read(chip string, offset int) (high, driven bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	requested, err := l.acquireLine(chip, offset)
	if err != nil {
		return false, false, err
	}
	return requested.read()
}

// Drive makes a line an output with the given level, and keeps that level while the program runs.
// chip has the same meaning as in [GPIOLines.Read]. The GPIO fencing driver switches its relay this
// way.
func (l *GPIOLines) Drive(chip string, offset int, high bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	requested, err := l.acquireLine(chip, offset)
	if err != nil {
		return err
	}
	return requested.drive(high)
}

// acquireLine returns a line, and requests it from the kernel on first use. The caller must hold
// l.mu.
func (l *GPIOLines) acquireLine(chip string, offset int) (requestedLine, error) {
	id := lineID{chip, offset}
	if requested, ok := l.requested[id]; ok {
		return requested, nil
	}
	requested, err := l.root.requestLine(chip, offset)
	if err != nil {
		return nil, err
	}
	l.requested[id] = requested
	return requested, nil
}
