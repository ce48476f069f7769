package pdu

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// Off switches all configured outlets off immediately, in one request if the PDU accepts that. It
// never sends a delayed command or a power cycle.
func (d *Device) Off(ctx context.Context) error { return d.switchOutlets(ctx, fencing.PowerOff) }

// On switches all configured outlets on.
func (d *Device) On(ctx context.Context) error { return d.switchOutlets(ctx, fencing.PowerOn) }

// switchOutlets commands all configured outlets into the wanted state with one SNMP Set request. If
// the PDU rejects that request with a non-permanent error, switchOutlets sends one request per
// outlet, and keeps doing so until the device is closed.
func (d *Device) switchOutlets(ctx context.Context, want fencing.PowerState) error {
	ctx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	if err := d.prepareToSwitch(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	cmd := d.model.off
	if want == fencing.PowerOn {
		cmd = d.model.on
	}
	// Read returns d.deferredErr if the outlets are not in d.wantedState. The error of an earlier
	// command no longer applies.
	d.deferredErr = nil
	d.wantedState = want
	if !d.oneOutletPerSet {
		err := d.sendSet(ctx, want, cmd, d.outlets)
		var rejection *rejectionError
		if !errors.As(err, &rejection) || len(d.outlets) == 1 || rejection.isPermanent() {
			return d.deferPermanentError(err)
		}
		d.oneOutletPerSet = true // Some SNMP agents accept only one outlet per request.
	}
	var errs []error
	for _, o := range d.outlets {
		if d.session == nil { // The previous request found the session to be stale and closed it.
			break
		}
		errs = append(errs, d.sendSet(ctx, want, cmd, []outlet{o}))
	}
	return d.deferPermanentError(errors.Join(errs...))
}

// prepareToSwitch connects, reads the outlets unless they have already been read, and checks that a
// command is safe to send. It writes nothing to the PDU.
func (d *Device) prepareToSwitch(ctx context.Context) error {
	if err := d.connectAndIdentify(ctx); err != nil {
		return err
	}
	if !d.outletsRead {
		if _, err := d.readOutlets(ctx); err != nil {
			return err
		}
		if !d.outletsRead {
			return d.wrapError(errors.New("cannot read the state of the outlets"))
		}
	}
	return d.checkSafeToWrite(ctx)
}

// checkSafeToWrite returns an error if a command could have an unintended effect. There are two
// cases:
//
//   - The model reads the state from the object that it writes, and an outlet has not yet read as
//     on or off. The object might not be an outlet, and reading the written value back would
//     falsely confirm the power-off.
//   - The PDU executes all marked actions with the next command, and an outlet has such an action.
//     The command would then switch that outlet too.
func (d *Device) checkSafeToWrite(ctx context.Context) error {
	if i := slices.Index(d.hadValidState, false); i >= 0 && d.model.statusIsCommandOID() {
		return d.wrapError(fmt.Errorf("outlet %s reports neither on nor off. The configured model (%s) may be wrong, "+
			"so no command was sent. Check the setting `model`",
			d.outlets[i].name, d.model.name))
	}
	if !d.model.runsMarkedActions {
		return nil
	}
	all, err := d.listOutlets(ctx, d.model, maxListedOutlets)
	if err != nil {
		return d.handleRequestError(err)
	}
	for _, o := range all {
		values, err := d.getOptional(ctx, []string{d.model.expandOID(d.model.off.oid, o)})
		if err != nil {
			return err
		}
		if n, ok := integerValue(values[0]); ok && n >= 1 && n <= maxMarkValue {
			return d.wrapError(fmt.Errorf("outlet %d has a pending action (value %d). Any command to this PDU would "+
				"also run that action, so no command was sent. Run or cancel the action on the PDU first",
				o.row, n))
		}
	}
	return nil
}

// maxMarkValue is the highest command value that only marks an action on a WTI outlet. The PDU
// executes marked actions with the next command that is not a mark.
const maxMarkValue = 4

// deferPermanentError keeps the guarantee that a permanent error from a command means that nothing
// was switched. A Set of several outlets should be atomic (RFC 3416, section 4.2.5), but some SNMP
// agents execute a part of it. With several outlets, a permanent error is therefore returned as an
// ordinary one and stored. Read returns the stored error if the outlets are not in the wanted
// state.
func (d *Device) deferPermanentError(err error) error {
	if !errors.Is(err, fencing.ErrPermanent) || len(d.outlets) == 1 {
		return err
	}
	d.deferredErr = err
	return stripPermanent(err)
}

// stripPermanent returns an error with the text of err that neither wraps nor mentions
// [fencing.ErrPermanent].
func stripPermanent(err error) error {
	return errors.New(strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""))
}

// sendSet writes the command's value for the given outlets in one SNMP Set request. If the PDU
// rejects the request, the error wraps a *rejectionError. If there is no usable response, it wraps
// [fencing.ErrNoResponse].
func (d *Device) sendSet(ctx context.Context, want fencing.PowerState, cmd command, outlets []outlet) error {
	var oids []string
	for _, o := range outlets {
		oids = append(oids, d.model.expandOID(cmd.oid, o))
	}
	resp, err := d.session.set(ctx, oids, cmd.value)
	switch {
	case errors.Is(err, errStaleSession):
		return d.handleRequestError(err)
	case errors.Is(err, fencing.ErrPermanent):
		// This error comes from an SNMP report, which is not authenticated and may be false. The
		// command may have been executed, so the permanent error is left for Read to return.
		d.deferredErr = d.wrapError(err)
		return stripPermanent(d.deferredErr)
	case err != nil:
		return d.wrapError(fmt.Errorf("%w to the %s command for outlet %s. The PDU may have executed it. Details: %w",
			fencing.ErrNoResponse, want, joinOutletNames(outlets), err))
	}
	if resp.status == gosnmp.NoError {
		return nil
	}
	rejection := &rejectionError{status: resp.status, action: string(want), outlets: joinOutletNames(outlets)}
	if resp.errorIndex >= 0 && resp.errorIndex < len(outlets) {
		rejection.outlets = outlets[resp.errorIndex].name
	}
	if rejection.isPermanent() {
		return d.wrapError(fmt.Errorf("%w: %w", fencing.ErrPermanent, rejection))
	}
	return d.wrapError(rejection)
}

// rejectionError describes a Set request that the PDU answered with an error status.
type rejectionError struct {
	status          gosnmp.SNMPError
	action, outlets string
}

// These SNMP error statuses do not change on a retry (RFC 3416, section 4.2.5, and for version 1
// RFC 1157, section 4.1.5).
var (
	accessDeniedStatuses = []gosnmp.SNMPError{
		gosnmp.NoAccess, gosnmp.NotWritable, gosnmp.ReadOnly, gosnmp.AuthorizationError, gosnmp.NoSuchName,
	}
	unsupportedStatuses = []gosnmp.SNMPError{
		gosnmp.BadValue, gosnmp.WrongType, gosnmp.WrongLength, gosnmp.WrongEncoding, gosnmp.WrongValue,
		gosnmp.NoCreation, gosnmp.InconsistentName,
	}
)

// isPermanent reports whether repeating the request would be rejected again, because access is
// denied or the command is unsupported.
func (r *rejectionError) isPermanent() bool {
	return slices.Contains(accessDeniedStatuses, r.status) || slices.Contains(unsupportedStatuses, r.status)
}

// Error describes the rejection and adds its likely cause for permanent statuses.
func (r *rejectionError) Error() string {
	advice := ""
	switch {
	case slices.Contains(accessDeniedStatuses, r.status):
		advice = ". The SNMP user or community is read-only, or the outlet is locked or not switchable"
	case slices.Contains(unsupportedStatuses, r.status):
		advice = ". The PDU does not support this command at this OID. Check the setting `model`"
	}
	return fmt.Sprintf("the PDU rejected the %s command for outlet %s (%s)%s", r.action, r.outlets, r.status, advice)
}
