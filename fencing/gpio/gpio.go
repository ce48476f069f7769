package gpio

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Lines gives access to the GPIO lines of the local machine. hw.GPIOLines implements it.
type Lines interface {
	// Read returns the level of a line, and whether the local machine drives the line as an output.
	Read(chip string, line int) (high, driven bool, err error)
	// Drive makes a line an output with the given level. The line keeps that level after Drive
	// returns.
	Drive(chip string, line int, high bool) error
}

// Config describes one relay and the sense line that shows whether the relay has switched.
type Config struct {
	// Name identifies the device in evidence. The default consists of the witness, chip and line.
	Name     string
	Witness  string // Witness is the name of the witness that the relay is wired to.
	Chip     string // Chip is the label or name of the GPIO chip.
	Line     int    // Line is the number of the line that drives the relay.
	OffLevel bool   // OffLevel is the level of Line that cuts the power. The default is high (true).

	// SenseLine is the number of the input line that detects power on the load side of the relay.
	// It is required because the level written to Line does not show that the relay has switched.
	SenseLine     int
	SenseOffLevel bool // SenseOffLevel is the level of SenseLine without power. The default is low (false).
}

// Open creates a device from textual settings, which README.md lists. localWitness is the name of
// the calling witness, and lines are its GPIO lines. Open does no I/O. The returned error reports
// all invalid settings at once.
func Open(settings map[string]string, localWitness string, lines Lines) (fencing.Device, error) {
	c := Config{Line: -1, OffLevel: true, SenseLine: -1}
	build := func(c Config) (*Device, error) {
		if c.Name == "" {
			c.Name = fmt.Sprintf("%s %s:%d", c.Witness, c.Chip, c.Line)
		}
		return &Device{config: c, localWitness: localWitness, lines: lines}, c.validate(settings)
	}
	return fencing.Open("gpio", settings, &c, build, options.Fields{
		"name":            &c.Name,
		"witness":         &c.Witness,
		"chip":            &c.Chip,
		"line":            options.ParseInto(&c.Line, parseLine),
		"off_level":       options.ParseInto(&c.OffLevel, parseLevel),
		"sense_line":      options.ParseInto(&c.SenseLine, parseLine),
		"sense_off_level": options.ParseInto(&c.SenseOffLevel, parseLevel),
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
		err = fmt.Errorf("the value must be `high` or `low`, not %q", value)
	}
	return value == "high", err
}

// validate returns an error that lists all missing required settings. It also rejects a sense line
// that equals the relay line, which would only read back the command.
func (c Config) validate(settings map[string]string) error {
	problems := options.Errors{Driver: "gpio"}
	if c.Witness == "" {
		problems.Add("witness: this setting is required. Set it to the witness that the relay is wired to")
	}
	if c.Chip == "" {
		problems.Add("chip: this setting is required. Set it to the label of the GPIO chip, as shown by `gpiodetect`")
	}
	if settings["line"] == "" {
		problems.Add("line: this setting is required. Set it to the GPIO line that drives the relay")
	}
	if settings["sense_line"] == "" {
		problems.Add("sense_line: this setting is required to confirm a power-off. " +
			"Set it to the GPIO line that detects power on the load side of the relay")
	} else if c.Line == c.SenseLine {
		problems.Add("sense_line: this setting must differ from `line`. " +
			"One GPIO line drives the relay, and another must detect whether power is present")
	}
	return problems.Err()
}

// Device controls the power of one host through one relay.
type Device struct {
	config       Config
	localWitness string // localWitness is the name of the witness on which this code runs.
	lines        Lines
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// checkLocalWitness returns a permanent error unless the relay is wired to the local witness. On
// any other witness, the same line numbers do not lead to this relay and must not be touched.
func (d *Device) checkLocalWitness() error {
	if d.localWitness == d.config.Witness {
		return nil
	}
	return fmt.Errorf("%w: the relay is wired to witness %s, so witness %s cannot control it. No command was sent",
		fencing.ErrPermanent, d.config.Witness, d.localWitness)
}

// Read reports two parts: the level that drives the relay, and whether the sense line detects
// power. The host reads as off only if both parts are off.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{
		State: fencing.PowerUnknown, Device: d.config.Name, OffEvidence: fencing.EvidenceFeedsOff,
		Identity: fmt.Sprintf("witness %s %s line %d", d.config.Witness, d.config.Chip, d.config.Line),
	}
	if err := errors.Join(ctx.Err(), d.checkLocalWitness()); err != nil {
		return reading, err
	}
	high, driven, err := d.lines.Read(d.config.Chip, d.config.Line)
	if err != nil {
		return reading, err
	}
	relay := fencing.PartReading{Name: "relay", State: fencing.PowerOn, Raw: formatLevel(high)}
	switch {
	case !driven: // An input line may float to any level and does not switch the relay.
		relay.Raw = "not driven"
	case high == d.config.OffLevel:
		relay.State = fencing.PowerOff
	}
	high, driven, err = d.lines.Read(d.config.Chip, d.config.SenseLine)
	if err != nil {
		return reading, err
	}
	sense := fencing.PartReading{Name: "sense", State: fencing.PowerOn, Raw: formatLevel(high)}
	switch {
	case driven:
		sense.State, sense.Raw = fencing.PowerUnknown, "configured as an output, but must be an input"
	case high == d.config.SenseOffLevel:
		sense.State = fencing.PowerOff
	}
	reading.Parts = []fencing.PartReading{relay, sense}
	reading.At = time.Now()
	reading.State = fencing.CombinedState(reading.Parts)
	reading.Raw = string(reading.State)
	return reading, nil
}

func formatLevel(high bool) string {
	if high {
		return "high"
	}
	return "low"
}

// Off switches the relay to cut the power.
func (d *Device) Off(ctx context.Context) error { return d.driveRelay(ctx, d.config.OffLevel) }

// On switches the relay to restore the power.
func (d *Device) On(ctx context.Context) error { return d.driveRelay(ctx, !d.config.OffLevel) }

// driveRelay sets the level of the relay line, unless ctx has ended or the relay belongs to another
// witness.
func (d *Device) driveRelay(ctx context.Context, high bool) error {
	if err := errors.Join(ctx.Err(), d.checkLocalWitness()); err != nil {
		return err
	}
	return d.lines.Drive(d.config.Chip, d.config.Line, high)
}

// Check reads both lines, and reports a readiness error if the sense line is configured as an
// output.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready := fencing.Readiness{Reading: reading}
	for _, p := range reading.Parts {
		if p.Name == "sense" && p.State == fencing.PowerUnknown {
			ready.Errors = append(ready.Errors, "the sense line cannot detect power because it is configured as an "+
				"output. Set `sense_line` to a GPIO input")
		}
	}
	return ready, err
}

// Close does nothing. The relay keeps its state, because the owner of the [Lines] keeps them open.
func (d *Device) Close(context.Context) error { return nil }
