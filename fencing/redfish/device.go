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
	"github.com/stmcginnis/gofish/schemas"

	"github.com/quorate/quorate/fencing"
)

// Device controls the power of one system through its BMC. It connects at its first call. It is not
// safe for concurrent use.
type Device struct {
	config    Config
	origin    *url.URL
	transport *transport

	client *gofish.APIClient // client is nil while the device is not logged in.
	// session is the URI of the session to delete on Close. It is empty with Basic authentication.
	session string
	// sessionAccepted is true once the BMC has accepted a request with the current login.
	sessionAccepted bool
	observedState
}

// observedState is what the device has learned from the BMC since it connected. Close resets it.
type observedState struct {
	// systemPath is the path of the system resource. It is empty until the system is found.
	systemPath string
	lastSystem system // lastSystem is the latest system resource that could be parsed.
	hasSystem  bool   // hasSystem is true once lastSystem is set.
	// identityVerified is true once the system has reported a configured UUID, serial number or
	// host name.
	identityVerified bool
	// sawPoweredOn is true if the BMC has reported On, and has responded to every read since then.
	// A later Off is then a real change, and not the guess of a BMC that has just restarted.
	sawPoweredOn bool
	// bmcStartedAt is the latest time at which the BMC can have started, by the local clock. It is
	// zero until the BMC has been asked.
	bmcStartedAt time.Time
	// bootTime is the BMC's LastResetTime, which is read together with bmcStartedAt. It is zero if
	// unknown.
	bootTime time.Time
	// uptimeErr is the error of the latest attempt to read bmcStartedAt, or nil.
	uptimeErr error
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in the fencing evidence.
func (d *Device) Name() string { return d.config.Name }

// ensureConnected logs in and finds the system, unless that is already done. It also makes ctx the
// context of the following requests, so every operation must call it first.
func (d *Device) ensureConnected(ctx context.Context) error {
	d.transport.callCtx = ctx
	if err := d.connect(); err != nil {
		return err
	}
	if d.systemPath != "" {
		return nil
	}
	uri, err := d.findSystem()
	if err != nil {
		return err
	}
	d.systemPath = uri
	return nil
}

// Read returns the system's PowerState. An unusable response gives PowerUnknown and no error. An
// error means that the BMC did not respond, or is a [fencing.ErrPermanent].
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	began := time.Now()
	if err := d.ensureConnected(ctx); errors.Is(err, errUnexpectedResponse) {
		d.noteFailedRead(ctx, began)
		return d.unknownReading(err.Error()), nil
	} else if err != nil {
		d.noteFailedRead(ctx, began)
		return fencing.Reading{State: fencing.PowerUnknown}, err
	}
	r, err := d.get(d.systemPath)
	if err != nil {
		// The BMC may be restarting, so its uptime must be checked again before an Off is trusted.
		d.sawPoweredOn = false
		d.bmcStartedAt = time.Time{}
		d.bootTime = time.Time{}
		d.noteFailedRead(ctx, began)
		return fencing.Reading{State: fencing.PowerUnknown}, err
	}
	if r.status >= http.StatusInternalServerError {
		d.noteFailedRead(ctx, began)
	}
	return d.interpretSystemResponse(r)
}

// unknownReading returns a reading with the state PowerUnknown, and raw as the explanation.
func (d *Device) unknownReading(raw string) fencing.Reading {
	return fencing.Reading{
		State:       fencing.PowerUnknown,
		Raw:         raw,
		At:          time.Now(),
		Device:      d.config.Name,
		OffEvidence: fencing.EvidenceObservedOff,
	}
}

// interpretSystemResponse converts the response to a read of the system resource into a reading,
// and updates d.observedState. An unusable response gives PowerUnknown. An Off that may be wrong
// because the BMC or the system is starting gives PowerTransition. The error is permanent, and
// means that access is denied, the system does not exist, or it is the wrong machine.
func (d *Device) interpretSystemResponse(r response) (fencing.Reading, error) {
	reading := d.unknownReading("")
	switch {
	case r.status == http.StatusUnauthorized || r.status == http.StatusForbidden:
		return reading, d.statusError("reading the power state", r)
	case r.status == http.StatusNotFound && !d.hasSystem:
		return reading, d.systemNotFoundError()
	case r.status != http.StatusOK:
		reading.Raw = fmt.Sprintf("HTTP %d", r.status)
		return reading, nil
	}
	sys, err := parseSystem(r.body)
	if err != nil { // BMCs send empty bodies while the power state changes.
		reading.Raw = err.Error()
		return reading, nil
	}
	if err := d.checkIdentityMismatch(sys); err != nil {
		return reading, err
	}
	// A response with neither a power state nor a reset action (sys.target) is treated like an
	// empty body.
	if sys.power == "" && sys.target == "" {
		reading.Raw = "no PowerState"
		return reading, nil
	}
	// A response without a reset action must not replace an earlier, complete one.
	if sys.target != "" || !d.hasSystem {
		d.lastSystem, d.hasSystem = sys, true
	}
	d.lastSystem.power = sys.power
	// The pins are the UUID, serial number and host name in the settings.
	d.identityVerified = d.identityVerified || d.matchesPins(sys)
	reading.State, reading.Raw = powerState(sys.power), sys.power
	reading.Identity = d.formatIdentity(sys)
	if err := d.checkOffIsCredible(sys); err != nil {
		reading.State = fencing.PowerTransition
		reading.Raw = err.Error()
	}
	reading.BootTime = d.bootTime
	d.sawPoweredOn = d.sawPoweredOn || powerState(sys.power) == fencing.PowerOn
	return reading, nil
}

// formatIdentity returns the system's URL, identifiers and product name, which record in the
// fencing evidence which machine was read.
func (d *Device) formatIdentity(sys system) string {
	var b strings.Builder
	b.WriteString(d.origin.Scheme + "://" + d.origin.Host + d.systemPath)
	for _, attribute := range [][2]string{{"uuid", sys.uuid}, {"serial", sys.serial}, {"hostname", sys.hostName}} {
		if attribute[1] != "" {
			fmt.Fprintf(&b, " %s=%s", attribute[0], attribute[1])
		}
	}
	if product := sys.productName(); product != "" {
		b.WriteString(" " + product)
	}
	return b.String()
}

// Off sends the reset type ForceOff. It never sends a graceful shutdown, a button press or a
// restart. [fencing.Device] describes the errors.
func (d *Device) Off(ctx context.Context) error {
	return d.sendReset(ctx, schemas.ForceOffResetType)
}

// On sends the reset type On.
func (d *Device) On(ctx context.Context) error {
	return d.sendReset(ctx, schemas.OnResetType)
}

// sendReset verifies the machine and posts a reset action. It returns nil if the BMC accepted the
// command, which does not mean that the power state has changed. An error from before the command
// is marked as not sent.
func (d *Device) sendReset(ctx context.Context, resetType schemas.ResetType) error {
	resource, target, err := d.prepareReset(ctx, resetType)
	if err != nil {
		return fencing.WrapNotSent(err)
	}
	r, err := d.postAction(string(resetType), resource, target, map[string]string{"ResetType": string(resetType)})
	if err != nil {
		return err
	}
	if resetType == schemas.ForceOffResetType {
		return d.powerOffError(string(resetType), r, d.lastSystem.power == "Off")
	}
	return d.statusError("sending the command "+string(resetType), r)
}

// prepareReset verifies that the system is the configured machine and that it supports resetType.
// It returns the resource that has the reset action, and the path to which the action is posted.
func (d *Device) prepareReset(
	ctx context.Context, resetType schemas.ResetType,
) (resource, target string, err error) {
	if err := d.ensureConnected(ctx); err != nil {
		return "", "", err
	}
	if !d.hasSystem { // No command is sent before the system's identity has been read.
		if err := d.loadSystem(); err != nil {
			return "", "", err
		}
	}
	if err := errors.Join(d.verifyIdentity(d.lastSystem), d.checkNotAmbiguousVM()); err != nil {
		return "", "", err
	}
	return d.findResetAction(resetType)
}

// postAction posts an action of the resource at uri to target. The first attempt has no ETag. If
// the BMC requires one (412 or 428), postAction reads the resource's current ETag and tries once
// more. The command names the action in error messages. The caller must check the status of the
// response.
func (d *Device) postAction(command, uri, target string, payload any) (response, error) {
	r, err := d.post(target, payload, "")
	if err == nil && (r.status == http.StatusPreconditionFailed || r.status == http.StatusPreconditionRequired) {
		fresh, getErr := d.get(uri)
		if getErr != nil {
			return r, fmt.Errorf("the BMC rejected the command %s. The BMC requires a current ETag (version tag), "+
				"which Quorate could not read. Cause: %w", command, getErr)
		}
		r, err = d.post(target, payload, cmp.Or(fresh.etag, "*"))
	}
	if err != nil {
		return r, fmt.Errorf("the BMC did not respond to the command %s. Details: %w", command, err)
	}
	return r, nil
}

// loadSystem reads the system resource into d.lastSystem. It returns an error if no usable resource
// has been received so far.
func (d *Device) loadSystem() error {
	r, err := d.get(d.systemPath)
	if err != nil {
		return err
	}
	reading, err := d.interpretSystemResponse(r)
	if err == nil && !d.hasSystem {
		err = fmt.Errorf("cannot read the state of the host from the BMC (%s)", reading.Raw)
	}
	return err
}
