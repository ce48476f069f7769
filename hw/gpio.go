package hw

import (
	"errors"
	"sync"
)

// ErrNoGPIOLine means that the machine has no such GPIO chip or line.
var ErrNoGPIOLine = errors.New("no such GPIO line")

// GPIOLines are GPIO lines by the character device of their chip,
// Documentation/userspace-api/gpio/chardev.rst. A line that was used once is held
// until the program ends: many drivers let a line go back to an input when its file
// is closed, and the relay on it would fall back.
type GPIOLines struct {
	root Root

	mu   sync.Mutex
	held map[lineID]line
}

type lineID struct {
	chip   string
	offset int
}

// line is the part that only Linux has.
type line interface {
	read() (high, driven bool, err error)
	drive(high bool) error
}

// GPIOLines returns the GPIO lines of the machine. It opens nothing.
func (r Root) GPIOLines() *GPIOLines { return &GPIOLines{root: r, held: map[lineID]line{}} }

// Read returns the level of a line, and whether this machine drives it; if not, the
// line only listens. chip is the label of a GPIO chip, such as
// pinctrl-bcm2711, or its name, such as gpiochip0; the label is better, since names
// change with the kernel. It changes nothing.
func (l *GPIOLines) Read(chip string, offset int) (high, driven bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	one, err := l.hold(chip, offset)
	if err != nil {
		return false, false, err
	}
	return one.read()
}

// Drive makes a line an output of this level, and keeps it so while the program runs.
func (l *GPIOLines) Drive(chip string, offset int, high bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	one, err := l.hold(chip, offset)
	if err != nil {
		return err
	}
	return one.drive(high)
}

func (l *GPIOLines) hold(chip string, offset int) (line, error) {
	id := lineID{chip, offset}
	if one, ok := l.held[id]; ok {
		return one, nil
	}
	one, err := l.root.request(chip, offset)
	if err != nil {
		return nil, err
	}
	l.held[id] = one
	return one, nil
}
