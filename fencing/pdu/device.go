package pdu

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// These OIDs belong to the SNMP system group (RFC 3418).
const (
	sysObjectID = ".1.3.6.1.2.1.1.2.0"
	sysUpTime   = ".1.3.6.1.2.1.1.3.0"
	sysName     = ".1.3.6.1.2.1.1.5.0"
)

// Device controls the outlets of one host on one PDU. It connects on the first call. It is not safe
// for concurrent use.
type Device struct {
	config   Config
	host     string
	port     uint16
	variants []*model // variants lists the firmware variants of the configured model.
	outlets  []outlet

	session  *session        // session is nil while the device is not connected.
	testConn func() net.Conn // testConn, if set, replaces the socket in tests that use virtual time.
	discoveredState
}

// discoveredState holds everything that the device has learned since it connected. Close resets it.
type discoveredState struct {
	// identity describes the PDU in evidence. It is empty until the PDU has been identified.
	identity string
	objectID string
	// candidates lists the variants of the configured model that match the PDU's sysObjectID.
	candidates []*model
	model      *model // model is the variant that the PDU has.
	// columns lists the SNMP table columns that each reading queries: the status, and auxiliary
	// columns (aux is set) such as a meter or a flag for pending commands, and the columns that
	// identify a row.
	columns     []column
	outletsRead bool // outletsRead is true once all configured outlets have been read.
	// hadValidState records for each outlet whether its status has ever been the model's value for
	// on or off.
	hadValidState   []bool
	oneOutletPerSet bool // oneOutletPerSet is true if the PDU rejected a Set request for several outlets.
	// deferredErr is the permanent error of a Set request that may have been executed in part. Read
	// returns it if the outlets are not in wantedState.
	deferredErr error
	wantedState fencing.PowerState // wantedState is the state that the latest command requested.
	uptime      restartDetector
}

var _ fencing.TimingOverrider = (*Device)(nil)

// shortLinger is how long an Off reading must last on a PDU that reports pending commands and its
// own restarts. It only has to cover the difference in age between the PDU's columns.
const shortLinger = 5 * time.Second

// TimingOverrides sets Linger, the time for which an Off reading must last, so that the off phase
// of an outlet reboot is not mistaken for a power-off. A configured value takes precedence.
// Otherwise Linger is shortLinger if the PDU reports such reboots, and zero (no override) if it
// does not.
func (d *Device) TimingOverrides() fencing.Timing {
	linger := d.config.Linger
	if linger == 0 && d.reportsPendingAndRestarts() {
		linger = shortLinger
	}
	return fencing.Timing{Linger: linger}
}

// reportsPendingAndRestarts reports whether the PDU has shown that it reports both pending commands
// and its own restarts. It is false if an outlet belongs to a unit other than unit 1, because
// sysUpTime does not show the restart of another unit behind the same network port.
func (d *Device) reportsPendingAndRestarts() bool {
	if !d.outletsRead || d.uptime.unsupported {
		return false
	}
	isPendingColumn := func(c column) bool { return c.aux != nil && c.aux.reportsPending() }
	isOnOtherUnit := func(o outlet) bool { return len(o.index) > 1 && o.index[0] != 1 }
	return slices.ContainsFunc(d.columns, isPendingColumn) && !slices.ContainsFunc(d.outlets, isOnOtherUnit)
}

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// connectAndIdentify opens a session and verifies the PDU's model and name, unless that has already
// been done. Every reading and command starts with it, so that nothing is sent to the wrong PDU.
func (d *Device) connectAndIdentify(ctx context.Context) error {
	if d.session == nil {
		s, err := d.dialSession(ctx)
		if err != nil {
			return err
		}
		d.session = s
	}
	if d.identity != "" {
		return nil
	}
	resp, err := d.session.get(ctx, []string{sysObjectID, sysName})
	if err != nil {
		return d.handleRequestError(err)
	}
	if resp.status != gosnmp.NoError {
		return d.wrapError(fmt.Errorf("%w: cannot identify the PDU (%s). "+
			"Allow the SNMP user or community to read the SNMP system group",
			fencing.ErrPermanent, resp.status))
	}
	return d.verifyIdentity(ctx, resp.values[0], stringValue(resp.values[1]))
}

// wrapError prefixes err with the address of the PDU.
func (d *Device) wrapError(err error) error {
	return fmt.Errorf("PDU at %s: %w", d.config.Address, err)
}

// handleRequestError prefixes err with the address of the PDU. If the PDU no longer recognizes the
// session, it also closes the session, so that the next call connects and identifies the PDU again.
func (d *Device) handleRequestError(err error) error {
	if errors.Is(err, errStaleSession) && d.session != nil {
		_ = d.session.close() // The socket is connectionless, so an error does not matter.
		d.session = nil
		d.identity = ""
	}
	return d.wrapError(err)
}

// stringValue returns the value of an SNMP octet string, or "" for a value of another type.
func stringValue(v gosnmp.SnmpPDU) string {
	b, _ := v.Value.([]byte)
	return string(b)
}

// Read queries the state of all configured outlets in one request. If the latest command left a
// deferred permanent error and the outlets are not in the wanted state, Read returns that error
// with the reading.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	ctx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	unknown := fencing.Reading{
		State:       fencing.PowerUnknown,
		At:          time.Now(),
		Device:      d.config.Name,
		OffEvidence: fencing.EvidenceFeedsOff,
		Identity:    d.identity,
	}
	if err := d.connectAndIdentify(ctx); err != nil {
		return unknown, err
	}
	unknown.Identity = d.identity
	parts, err := d.readOutlets(ctx)
	if err != nil {
		return unknown, err
	}
	reading := unknown
	reading.At = time.Now()
	reading.Parts = parts
	reading.State = fencing.CombinedState(parts)
	reading.Raw = describeParts(parts)
	if d.deferredErr != nil && reading.State != d.wantedState {
		return reading, d.deferredErr
	}
	return reading, nil
}

// describeParts returns the raw state of a single outlet, or a list such as "3=off(2) 5=on(1)" for
// several.
func describeParts(parts []fencing.PartReading) string {
	if len(parts) == 1 {
		return parts[0].Raw
	}
	var list []string
	for _, p := range parts {
		list = append(list, strings.TrimPrefix(p.Name, "outlet ")+"="+p.Raw)
	}
	return strings.Join(list, " ")
}

// withCallTimeout returns a context that ends after Config.CallTimeout.
func (d *Device) withCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, d.config.CallTimeout, fmt.Errorf("timed out after %v", d.config.CallTimeout))
}

// Close closes the socket and forgets what was learned about the PDU. SNMP needs no logout.
func (d *Device) Close(context.Context) error {
	s := d.session
	d.session = nil
	d.discoveredState = discoveredState{}
	if s == nil {
		return nil
	}
	return s.close()
}
