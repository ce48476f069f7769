package gpio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Lines are the GPIO lines of this machine. hw.GPIOLines in this module is one such.
type Lines interface {
	// Read returns the level of a line, and whether this machine drives it.
	Read(chip string, line int) (high, driven bool, err error)
	// Drive makes a line an output of this level, and keeps it so after it returns.
	Drive(chip string, line int, high bool) error
}

// Config is one relay, and what tells that it has switched.
type Config struct {
	Name     string // in evidence; default: witness, chip and line
	Witness  string // on whose board the relay is
	Chip     string // label or name of the GPIO chip
	Line     int    // that drives the relay
	OffLevel bool   // level of the line that takes the power away; default high

	SenseLine     int  // line that tells whether there is power behind the relay: what we wrote to the other one proves nothing
	SenseOffLevel bool // its level without power; default low
}

// Open makes a device from textual settings, on the witness that is named here. It does no I/O. Its error reports every
// fault at once; README.md lists the settings.
func Open(settings map[string]string, here string, lines Lines) (fencing.Device, error) {
	c := Config{Line: -1, OffLevel: true, SenseLine: -1}
	build := func(c Config) (*Device, error) {
		c.Name = cmp.Or(c.Name, fmt.Sprintf("%s %s:%d", c.Witness, c.Chip, c.Line))
		return &Device{config: c, here: here, lines: lines}, c.validate(settings)
	}
	return fencing.Open("gpio", settings, &c, build, options.Fields{
		"name": &c.Name, "witness": &c.Witness, "chip": &c.Chip,
		"line": options.ParseInto(&c.Line, parseLine), "off_level": options.ParseInto(&c.OffLevel, parseLevel),
		"sense_line": options.ParseInto(&c.SenseLine, parseLine), "sense_off_level": options.ParseInto(&c.SenseOffLevel, parseLevel),
	})
}

func parseLine(value string) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil {
		err = fmt.Errorf("%q is not a GPIO line number", value)
	} else if n < 0 || n > 1023 {
		err = fmt.Errorf("%d is not a valid GPIO line number (0 to 1023)", n)
	}
	return n, err
}

func parseLevel(value string) (high bool, err error) {
	if value != "high" && value != "low" {
		err = fmt.Errorf("must be high or low, not %q", value)
	}
	return value == "high", err
}

func (c Config) validate(settings map[string]string) error {
	faults := options.Errors{Driver: "gpio"}
	if c.Witness == "" {
		faults.Add("witness: this setting is required. Set it to the witness that the relay is wired to")
	}
	if c.Chip == "" {
		faults.Add("chip: this setting is required. Set it to the label of the GPIO chip, as shown by `gpiodetect`")
	}
	if settings["line"] == "" {
		faults.Add("line: this setting is required. Set it to the GPIO line that drives the relay")
	}
	if settings["sense_line"] == "" {
		faults.Add("sense_line: this setting is required to confirm a power-off. " +
			"Set it to the GPIO line that detects power on the load side of the relay")
	} else if c.Line == c.SenseLine {
		faults.Add("sense_line: must differ from `line`. One GPIO line drives the relay, and another must detect whether power is present")
	}
	return faults.Err()
}

// Device is the power of one machine behind one relay.
type Device struct {
	config Config
	here   string // the witness that runs this
	lines  Lines
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// elsewhere refuses to touch the lines of another board.
func (d *Device) elsewhere() error {
	if d.here == d.config.Witness {
		return nil
	}
	return fmt.Errorf("%w: the relay is wired to witness %s, so witness %s cannot control it. No command was sent", fencing.ErrPermanent, d.config.Witness, d.here)
}

// Read tells what the relay was told, and whether there is power behind it. Both must say off.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{
		State: fencing.PowerUnknown, Device: d.config.Name, OffEvidence: fencing.EvidenceFeedsOff,
		Identity: fmt.Sprintf("witness %s %s line %d", d.config.Witness, d.config.Chip, d.config.Line),
	}
	if err := errors.Join(ctx.Err(), d.elsewhere()); err != nil {
		return reading, err
	}
	high, driven, err := d.lines.Read(d.config.Chip, d.config.Line)
	if err != nil {
		return reading, err
	}
	relay := fencing.PartReading{Name: "relay", State: fencing.PowerOn, Raw: word(high)}
	switch {
	case !driven: // an input may float to any level, and moves no relay
		relay.Raw = "not driven"
	case high == d.config.OffLevel:
		relay.State = fencing.PowerOff
	}
	high, driven, err = d.lines.Read(d.config.Chip, d.config.SenseLine)
	if err != nil {
		return reading, err
	}
	sense := fencing.PartReading{Name: "sense", State: fencing.PowerOn, Raw: word(high)}
	switch {
	case driven:
		sense.State, sense.Raw = fencing.PowerUnknown, "configured as an output"
	case high == d.config.SenseOffLevel:
		sense.State = fencing.PowerOff
	}
	reading.Parts = []fencing.PartReading{relay, sense}
	reading.At, reading.State = time.Now(), fencing.CombinedState(reading.Parts)
	reading.Raw = string(reading.State)
	return reading, nil
}

func word(high bool) string {
	if high {
		return "high"
	}
	return "low"
}

// Off takes the power away.
func (d *Device) Off(ctx context.Context) error { return d.drive(ctx, d.config.OffLevel) }

// On gives it back.
func (d *Device) On(ctx context.Context) error { return d.drive(ctx, !d.config.OffLevel) }

func (d *Device) drive(ctx context.Context, high bool) error {
	if err := errors.Join(ctx.Err(), d.elsewhere()); err != nil {
		return err
	}
	return d.lines.Drive(d.config.Chip, d.config.Line, high)
}

// Check reads both lines.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready := fencing.Readiness{Reading: reading}
	for _, p := range reading.Parts {
		if p.Name == "sense" && p.State == fencing.PowerUnknown {
			ready.Errors = append(ready.Errors, "the sense line cannot detect power because it is configured as an output. Set `sense_line` to a GPIO input")
		}
	}
	return ready, err
}

// Close lets the relay as it is: whoever holds the lines keeps them.
func (d *Device) Close(context.Context) error { return nil }
