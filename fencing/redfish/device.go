package redfish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/stmcginnis/gofish"
	gofishsystem "github.com/stmcginnis/gofish/redfish"

	"github.com/quorate/quorate/fencing"
)

// Device is one system behind one BMC. It connects at its first call. It is not safe for concurrent use.
type Device struct {
	config Config
	origin *url.URL
	wire   *wire

	client  *gofish.APIClient // nil: not logged in
	session string            // to delete at the end; empty with Basic
	worked  bool              // the BMC has taken a request with this session
	seen
}

// seen is what was learned since the device was opened.
type seen struct {
	uri       string    // of the system, once it is found
	last      system    // the latest one that could be parsed
	answered  bool      // last is set
	known     bool      // it has shown that it is the configured machine
	ran       bool      // it was not off, and the BMC has answered ever since
	restarted time.Time // the BMC, at the latest; zero: not asked yet
	bootTime  time.Time // LastResetTime of the BMC, read together with restarted; zero if unknown
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// open logs in and finds the system. Every call starts here.
func (d *Device) open(ctx context.Context) error {
	d.wire.call = ctx
	if err := d.connect(); err != nil {
		return err
	}
	if d.uri != "" {
		return nil
	}
	uri, err := d.find()
	if err != nil {
		return err
	}
	d.uri = uri
	return nil
}

// Read asks for the system's PowerState.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	if err := d.open(ctx); errors.Is(err, errOdd) {
		return d.unknown(err.Error()), nil
	} else if err != nil {
		return fencing.Reading{State: fencing.PowerUnknown}, err
	}
	r, err := d.get(d.uri)
	if err != nil {
		d.ran, d.restarted = false, time.Time{} // it may be restarting
		d.bootTime = time.Time{}
		return fencing.Reading{State: fencing.PowerUnknown}, err
	}
	return d.judge(r)
}

func (d *Device) unknown(raw string) fencing.Reading {
	return fencing.Reading{
		State: fencing.PowerUnknown, Raw: raw, At: time.Now(), Device: d.config.Name, OffEvidence: fencing.EvidenceObservedOff,
	}
}

// judge makes a reading of an answer about the system.
func (d *Device) judge(r reply) (fencing.Reading, error) {
	reading := d.unknown("")
	switch {
	case r.status == http.StatusUnauthorized || r.status == http.StatusForbidden:
		return reading, d.failure("reading the power state", r)
	case r.status == http.StatusNotFound && !d.answered:
		return reading, d.absent()
	case r.status != http.StatusOK:
		reading.Raw = fmt.Sprintf("HTTP %d", r.status)
		return reading, nil
	}
	sys, err := parseSystem(r.body)
	if err != nil { // BMCs send empty bodies in mid-transition
		reading.Raw = "cannot parse the response: " + err.Error()
		return reading, nil
	}
	if err := d.contradicts(sys); err != nil {
		return reading, err
	}
	if sys.power == "" && sys.target == "" { // an object, but an empty one: as an empty body
		reading.Raw = "no PowerState"
		return reading, nil
	}
	if sys.target != "" || !d.answered {
		d.last, d.answered = sys, true
	}
	d.last.power = sys.power
	d.known = d.known || d.matches(sys)
	reading.State, reading.Raw = powerState(sys.power), sys.power
	reading.Identity = d.identity(sys)
	if why := d.doubt(sys); why != "" {
		reading.State, reading.Raw = fencing.PowerTransition, why
	}
	reading.BootTime = d.bootTime
	d.ran = d.ran || powerState(sys.power) == fencing.PowerOn
	return reading, nil
}

func (d *Device) identity(sys system) string {
	var b strings.Builder
	b.WriteString(d.origin.Scheme + "://" + d.origin.Host + d.uri)
	for _, f := range [][2]string{{"uuid", sys.uuid}, {"serial", sys.serial}, {"hostname", sys.hostName}} {
		if f[1] != "" {
			fmt.Fprintf(&b, " %s=%s", f[0], f[1])
		}
	}
	if what := sys.what(); what != "" {
		b.WriteString(" " + what)
	}
	return b.String()
}

// Off sends ForceOff. It never sends a graceful shutdown, a button press or a restart.
func (d *Device) Off(ctx context.Context) error {
	return d.reset(ctx, gofishsystem.ForceOffResetType)
}

// On sends On.
func (d *Device) On(ctx context.Context) error {
	return d.reset(ctx, gofishsystem.OnResetType)
}

func (d *Device) reset(ctx context.Context, kind gofishsystem.ResetType) error {
	resource, target, err := d.prepare(ctx, kind)
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	r, err := d.act(string(kind), resource, target, map[string]string{"ResetType": string(kind)})
	if err != nil {
		return err
	}
	if kind == gofishsystem.ForceOffResetType {
		return d.offed(string(kind), r, d.last.power == "Off")
	}
	return d.failure("sending the command "+string(kind), r)
}

// prepare makes sure that the machine is the right one and takes the order, and returns where that goes.
func (d *Device) prepare(ctx context.Context, kind gofishsystem.ResetType) (resource, target string, err error) {
	if err := d.open(ctx); err != nil {
		return "", "", err
	}
	if !d.answered { // nothing is sent to a machine that has not shown who it is
		if err := d.reread(); err != nil {
			return "", "", err
		}
	}
	if err := errors.Join(d.verify(d.last), d.guest()); err != nil {
		return "", "", err
	}
	return d.action(kind)
}

// act sends an action of the resource at uri. An ETag goes along only if the BMC asks for one.
func (d *Device) act(what, uri, target string, payload any) (reply, error) {
	r, err := d.post(target, payload, "")
	if err == nil && (r.status == http.StatusPreconditionFailed || r.status == http.StatusPreconditionRequired) {
		fresh, getErr := d.get(uri)
		if getErr != nil {
			return r, fmt.Errorf("the BMC requires an ETag for %s, but reading the ETag failed: %w", what, getErr)
		}
		r, err = d.post(target, payload, cmp.Or(fresh.etag, "*"))
	}
	if err != nil {
		return r, fmt.Errorf("the BMC did not respond to the command %s: %w", what, err)
	}
	return r, nil
}

func (d *Device) reread() error {
	r, err := d.get(d.uri)
	if err != nil {
		return err
	}
	reading, err := d.judge(r)
	if err == nil && !d.answered {
		err = fmt.Errorf("cannot read the host's system resource from the BMC (%s)", reading.Raw)
	}
	return err
}
