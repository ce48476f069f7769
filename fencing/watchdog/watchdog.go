package watchdog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Config is a contract with a name.
type Config struct {
	Name string // in evidence; default: watchdog
	Contract
}

// Open makes a device from textual settings. Its error reports every fault at once; README.md lists the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	c := Config{Contract: Contract{Kind: Hardware}}
	duration := func(to *time.Duration) any { return options.ParseInto(to, time.ParseDuration) } // zero is allowed
	return fencing.Open("watchdog", settings, &c, New, options.Fields{
		"name": &c.Name, "kind": (*string)(&c.Kind), "nowayout": &c.Nowayout,
		"timeout": duration(&c.Timeout), "feed_interval": duration(&c.FeedInterval), "margin": duration(&c.Margin),
	})
}

// New makes a device. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, "watchdog")
	return &Device{config: c}, nil
}

// Device is the watchdog in a machine, as seen from outside: it cannot be asked, and cannot be told.
type Device struct{ config Config }

var _ fencing.PassiveDevice = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Passive: nothing is switched from here.
func (d *Device) Passive() {}

// Read never proves anything: silence is judged on the log's clock, which a driver does not have.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	return fencing.Reading{
		State: fencing.PowerUnknown, Raw: "cannot be queried", At: time.Now(), Device: d.config.Name,
		Identity: fmt.Sprintf("%s watchdog timeout=%v silence=%v", d.config.Kind, d.config.Timeout, d.config.ResetDelay()), OffEvidence: fencing.EvidenceUnknown,
	}, ctx.Err()
}

// Off says when the machine will have fenced itself. Nothing has been carried out.
func (d *Device) Off(context.Context) error {
	return fmt.Errorf("%w: the witnesses cannot confirm that the watchdog reset the host. "+
		"With `on_unconfirmed_fencing: lease-expiry`, a cluster can still fail over once the host has not renewed its lease for %v",
		fencing.ErrPermanent, d.config.ResetDelay())
}

// On: a machine that was reset starts by itself.
func (d *Device) On(context.Context) error {
	return fmt.Errorf("%w: a watchdog cannot power on a host", fencing.ErrPermanent)
}

// Check names what weakens the promise.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready := fencing.Readiness{Reading: reading, Warnings: []string{fmt.Sprintf(
		"the witnesses cannot check whether this watchdog has reset the host. They can only wait until the "+
			"reset is due. To wait long enough, set the cluster's `self_fencing_margin` to at least %v", d.config.ResetDelay())}}
	if d.config.Kind == Software && d.config.Nowayout {
		ready.Warnings = append(ready.Warnings, "a software watchdog does not reset the host if the kernel hangs or the VM is paused. Use a hardware watchdog")
	}
	if d.config.Kind == Software && !d.config.Nowayout {
		ready.Errors = append(ready.Errors, "this software watchdog is unsafe for fencing because it can be disarmed. "+
			"Load softdog with nowayout=1, and set `nowayout` in the device settings")
	}
	return ready, err
}

// Close has nothing to do.
func (d *Device) Close(context.Context) error { return nil }
