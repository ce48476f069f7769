package manual

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Limits of the texts: they become evidence in a replicated log.
const (
	maxInstructions = 160
	maxContact      = 60
)

// Config says where the machine is, and who can be asked.
type Config struct {
	Name         string // in evidence; default: manual
	Instructions string // "rack 4, left PDU, outlets 3 and 5: pull both"
	Contact      string // "on-call, +49 30 …"
}

// Open makes a device from textual settings. Its error reports every fault at once; README.md lists the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("manual", settings, &c, New, options.Fields{"name": &c.Name, "instructions": &c.Instructions, "contact": &c.Contact})
}

// New makes a device. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	faults := options.Errors{Driver: "manual"}
	if strings.TrimSpace(c.Instructions) == "" {
		faults.Add("instructions: this setting is required. Describe where the host is and how an operator can power it off")
	}
	for _, text := range []struct {
		setting, value string
		limit          int
	}{{"instructions", c.Instructions, maxInstructions}, {"contact", c.Contact, maxContact}} {
		if len(text.value) > text.limit {
			faults.Add("%s: the text has %d bytes, but the limit is %d", text.setting, len(text.value), text.limit)
		}
		if strings.ContainsFunc(text.value, unicode.IsControl) {
			faults.Add("%s: must be a single line", text.setting)
		}
	}
	if err := faults.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, "manual")
	return &Device{config: c}, nil
}

// Device is a person.
type Device struct{ config Config }

var _ fencing.PassiveDevice = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Passive: nothing is switched from here.
func (d *Device) Passive() {}

// Read never proves anything: what a person has seen is recorded under that person's name, in the log, and not read back.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	return fencing.Reading{
		State: fencing.PowerUnknown, Raw: "waiting for an operator", At: time.Now(), Device: d.config.Name, Identity: d.config.Instructions, OffEvidence: fencing.EvidenceUnknown,
	}, ctx.Err()
}

// Off says what to do by hand. Nothing has been carried out.
func (d *Device) Off(context.Context) error { return d.order("manual power-off") }

// On says what to do by hand. Nothing has been carried out.
func (d *Device) On(context.Context) error { return d.order("manual power-on") }

func (d *Device) order(what string) error {
	text := fmt.Sprintf("a %s is required. Instructions: %s", what, d.config.Instructions)
	if d.config.Contact != "" {
		text += " (contact: " + d.config.Contact + ")"
	}
	return fmt.Errorf("%w: %s. Confirm a power-off with `witnessctl fence confirm-off`", fencing.ErrPermanent, text)
}

// Check warns that this level needs somebody to be there.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	return fencing.Readiness{Reading: reading, Warnings: []string{
		"this fencing level requires manual action. Instructions for the operator: " + d.config.Instructions,
	}}, err
}

// Close has nothing to do.
func (d *Device) Close(context.Context) error { return nil }
