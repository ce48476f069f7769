package watchdog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Config is the configuration of a watchdog device.
type Config struct {
	Name string // Name identifies the device in fencing evidence. The default is "watchdog".
	Contract
}

// Open returns a device for the textual settings, which README.md lists. The error reports all
// invalid settings at once.
func Open(settings map[string]string) (fencing.Device, error) {
	c := Config{Contract: Contract{Kind: Hardware}}
	// Zero is a valid duration for these settings.
	duration := func(to *time.Duration) any { return options.ParseInto(to, time.ParseDuration) }
	return fencing.Open("watchdog", settings, &c, New, options.Fields{
		"name": &c.Name, "kind": (*string)(&c.Kind), "nowayout": &c.Nowayout,
		"timeout": duration(&c.Timeout), "feed_interval": duration(&c.FeedInterval), "margin": duration(&c.Margin),
	})
}

// New returns a device for the configuration. The error reports all invalid fields at once.
func New(c Config) (*Device, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, "watchdog")
	return &Device{config: c}, nil
}

// Device represents the watchdog of a host as a fence device. The witnesses can neither query nor
// control a watchdog, so the device never confirms a power-off.
type Device struct{ config Config }

var _ fencing.PassiveDevice = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Passive marks the device as a [fencing.PassiveDevice], which cannot switch the power.
func (d *Device) Passive() {}

// Read always reports an unknown power state. Whether the watchdog has fired depends on the clock
// of the Raft log, which a driver does not have.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	return fencing.Reading{
		State:  fencing.PowerUnknown,
		Raw:    "cannot be queried",
		At:     time.Now(),
		Device: d.config.Name,
		Identity: fmt.Sprintf("%s watchdog timeout=%v silence=%v",
			d.config.Kind, d.config.Timeout, d.config.ResetDelay()),
		OffEvidence: fencing.EvidenceUnknown,
	}, ctx.Err()
}

// Off does nothing and returns a [fencing.ErrPermanent] error that tells the operator how long the
// host needs to fence itself.
func (d *Device) Off(context.Context) error {
	return fmt.Errorf("%w: the witnesses can neither trigger a watchdog reset nor confirm it. The host should reset "+
		"itself within %v after it stops renewing its lease. To allow failover without confirmation, set "+
		"`on_unconfirmed_fencing: lease-expiry` for the cluster",
		fencing.ErrPermanent, d.config.ResetDelay())
}

// On always returns a [fencing.ErrPermanent] error. A host that was reset restarts automatically.
func (d *Device) On(context.Context) error {
	return fmt.Errorf("%w: a watchdog cannot power on a host", fencing.ErrPermanent)
}

// Check returns warnings and errors about everything that weakens the contract, such as a software
// watchdog. It does not contact the host.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready := fencing.Readiness{Reading: reading, Warnings: []string{fmt.Sprintf(
		"the witnesses cannot check whether this watchdog has reset the host. They can only wait long enough for the "+
			"reset. Set the cluster's `self_fencing_margin` to at least %v",
		d.config.ResetDelay())}}
	if d.config.Kind == Software && d.config.Nowayout {
		ready.Warnings = append(ready.Warnings, "this device is a software watchdog. It does not reset the host if "+
			"the kernel hangs or the VM is paused. Use a hardware watchdog")
	}
	if d.config.Kind == Software && !d.config.Nowayout {
		ready.Errors = append(ready.Errors, "this software watchdog is unsafe for fencing, because a process on the "+
			"host can disarm it. Load softdog with nowayout=1, and set `nowayout` in the device settings")
	}
	return ready, err
}

// Close does nothing, because the device holds no resources.
func (d *Device) Close(context.Context) error { return nil }
