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

// The texts are limited in length because they become part of the evidence in the replicated log.
const (
	maxInstructionsBytes = 160
	maxContactBytes      = 60
)

// Config tells an operator how to power a host off manually and whom to contact.
type Config struct {
	Name string // Name identifies the device in evidence. The default is "manual".
	// Instructions is required, for example "rack 4, left PDU, outlets 3 and 5: pull both".
	Instructions string
	Contact      string // Contact is optional, for example "on-call, +49 30 …".
}

// Open creates a device from textual settings, which README.md lists. The returned error reports
// all invalid settings at once.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("manual", settings, &c, New, options.Fields{
		"name":         &c.Name,
		"instructions": &c.Instructions,
		"contact":      &c.Contact,
	})
}

// New validates the configuration and creates a device. The returned error reports all invalid
// settings at once.
func New(c Config) (*Device, error) {
	problems := options.Errors{Driver: "manual"}
	if strings.TrimSpace(c.Instructions) == "" {
		problems.Add("instructions: this setting is required. " +
			"Describe where the host is and how an operator can power it off")
	}
	for _, text := range []struct {
		setting, value string
		limit          int
	}{{"instructions", c.Instructions, maxInstructionsBytes}, {"contact", c.Contact, maxContactBytes}} {
		if len(text.value) > text.limit {
			problems.Add("%s: the text has %d bytes, but the limit is %d", text.setting, len(text.value), text.limit)
		}
		if strings.ContainsFunc(text.value, unicode.IsControl) {
			problems.Add("%s: must be a single line", text.setting)
		}
	}
	if err := problems.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, "manual")
	return &Device{config: c}, nil
}

// Device represents a fencing level at which an operator must power the host off manually.
type Device struct{ config Config }

var _ fencing.PassiveDevice = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Passive implements [fencing.PassiveDevice], which marks a device that cannot switch anything.
func (d *Device) Passive() {}

// Read always reports PowerUnknown, so it never confirms a power-off. An operator's confirmation is
// recorded in the Raft log under the operator's name instead.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	return fencing.Reading{
		State:       fencing.PowerUnknown,
		Raw:         "waiting for an operator",
		At:          time.Now(),
		Device:      d.config.Name,
		Identity:    d.config.Instructions,
		OffEvidence: fencing.EvidenceUnknown,
	}, ctx.Err()
}

// Off switches nothing. It returns a permanent error with the instructions for the operator.
func (d *Device) Off(context.Context) error {
	return fmt.Errorf("%w. If you have powered off the host, confirm that with `witnessctl fence confirm-off`",
		d.manualActionError("manual power-off"))
}

// On switches nothing. It returns a permanent error with the instructions for the operator.
func (d *Device) On(context.Context) error { return d.manualActionError("manual power-on") }

// manualActionError returns a permanent error that asks an operator to perform the action. The
// error includes the configured instructions and contact.
func (d *Device) manualActionError(action string) error {
	text := fmt.Sprintf("a %s is required. Instructions: %s", action, d.config.Instructions)
	if d.config.Contact != "" {
		text += " (contact: " + d.config.Contact + ")"
	}
	return fmt.Errorf("%w: %s", fencing.ErrPermanent, text)
}

// Check warns that this fencing level requires an operator.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	return fencing.Readiness{Reading: reading, Warnings: []string{
		"this fencing level requires manual action. Instructions for the operator: " + d.config.Instructions,
	}}, err
}

// Close does nothing, because the device has no connection.
func (d *Device) Close(context.Context) error { return nil }
