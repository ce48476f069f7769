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

// Of the system group (RFC 3418).
const (
	sysObjectID = ".1.3.6.1.2.1.1.2.0"
	sysUpTime   = ".1.3.6.1.2.1.1.3.0"
	sysName     = ".1.3.6.1.2.1.1.5.0"
)

// Device is the outlets of one host on one PDU. It connects at its first call. It is not safe for concurrent use.
type Device struct {
	config  Config
	host    string
	port    uint16
	forms   []*model // of the configured name
	outlets []outlet

	session *session        // nil: not connected
	wire    func() net.Conn // instead of a socket, in tests without a clock; nil: none
	found
}

// found is what a connection has shown.
type found struct {
	identity string // empty: the PDU has not yet shown what it is
	objectID string
	fits     []*model // the forms of the configured model that its sysObjectID allows
	model    *model   // the one that it has
	columns  []column
	seen     bool               // every outlet has been read
	shown    []bool             // for each outlet: it was on or off in the model's own words before anything was written
	single   bool               // the PDU takes one outlet in a Set
	refused  error              // permanent, of a Set of which a part may have been carried out
	wanted   fencing.PowerState // by that Set
	uptime   uptime
}

var _ fencing.TimingOverrider = (*Device)(nil)

// briefly is how long off has to last where the PDU tells that a command waits, and that it has restarted: for as long as its
// columns may differ in age.
const briefly = 5 * time.Second

// TimingOverrides is longer than an outlet of this PDU stays off when somebody reboots it, where the settings say so.
func (d *Device) TimingOverrides() fencing.Timing {
	linger := d.config.Linger
	if linger == 0 && d.tells() {
		linger = briefly
	}
	return fencing.Timing{Linger: linger}
}

// tells reports whether the PDU has shown that it tells of waiting commands and of its own restarts. That of another unit
// behind the same port does not show in the time since the last one.
func (d *Device) tells() bool {
	return d.seen && !d.uptime.mute &&
		slices.ContainsFunc(d.columns, func(c column) bool { return c.beside != nil && c.beside.waits() }) &&
		!slices.ContainsFunc(d.outlets, func(o outlet) bool { return len(o.index) > 1 && o.index[0] != 1 })
}

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// open connects and finds out what is at the address. Every call starts here.
func (d *Device) open(ctx context.Context) error {
	if d.session == nil {
		s, err := d.dial(ctx)
		if err != nil {
			return err
		}
		d.session = s
	}
	if d.identity != "" {
		return nil
	}
	a, err := d.session.get(ctx, []string{sysObjectID, sysName})
	if err != nil {
		return d.failed(err)
	}
	if a.status != gosnmp.NoError {
		return d.named(fmt.Errorf("%w: cannot identify the PDU (%s). Allow the SNMP user or community to read the SNMP system group",
			fencing.ErrPermanent, a.status))
	}
	return d.identify(ctx, a.values[0], text(a.values[1]))
}

// named puts the PDU before what happened.
func (d *Device) named(err error) error { return fmt.Errorf("PDU at %s: %w", d.config.Address, err) }

// failed gives up a session that the PDU no longer knows, so that the next call begins anew, and identifies the PDU again.
func (d *Device) failed(err error) error {
	if errors.Is(err, errStale) {
		_ = d.session.close() // of a socket without a connection
		d.session, d.identity = nil, ""
	}
	return d.named(err)
}

func text(v gosnmp.SnmpPDU) string {
	b, _ := v.Value.([]byte)
	return string(b)
}

// Read asks for the state of every outlet, in one request.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	ctx, cancel := d.limit(ctx)
	defer cancel()
	unknown := fencing.Reading{State: fencing.PowerUnknown, At: time.Now(), Device: d.config.Name, OffEvidence: fencing.EvidenceFeedsOff, Identity: d.identity}
	if err := d.open(ctx); err != nil {
		return unknown, err
	}
	unknown.Identity = d.identity
	parts, err := d.readAll(ctx)
	if err != nil {
		return unknown, err
	}
	r := unknown
	r.At, r.Parts, r.State = time.Now(), parts, fencing.CombinedState(parts)
	r.Raw = raw(parts)
	if d.refused != nil && r.State != d.wanted {
		return r, d.refused
	}
	return r, nil
}

func raw(parts []fencing.PartReading) string {
	if len(parts) == 1 {
		return parts[0].Raw
	}
	var list []string
	for _, p := range parts {
		list = append(list, strings.TrimPrefix(p.Name, "outlet ")+"="+p.Raw)
	}
	return strings.Join(list, " ")
}

func (d *Device) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, d.config.CallTimeout, fmt.Errorf("timed out after %v", d.config.CallTimeout))
}

// Close drops the connection; SNMP has no session to log out of.
func (d *Device) Close(context.Context) error {
	s := d.session
	d.session, d.found = nil, found{}
	if s == nil {
		return nil
	}
	return s.close()
}
