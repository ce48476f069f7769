package pdu

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// column is one column that is read of every outlet: its state, something beside it, or whose row it is.
type column struct {
	template string
	beside   *beside
	is       int // component of the index that it tells; -1: none
}

func (m *model) columnsToRead() []column {
	list := []column{{template: m.status, is: -1}}
	for i := range m.beside {
		list = append(list, column{template: m.beside[i].oid, beside: &m.beside[i], is: -1})
	}
	if m.number != "" {
		list = append(list, column{template: m.number, is: len(m.index) - 1})
	}
	if m.unit != "" {
		list = append(list, column{template: m.unit, is: 0})
	}
	return list
}

// absentError is about an outlet that is not where it should be.
type absentError struct{ at int }

func (absentError) Error() string { return "the outlet does not exist" }

// readAll asks for everything about every outlet in one request. Before the first answer it finds out what the PDU has.
func (d *Device) readAll(ctx context.Context) ([]fencing.PartReading, error) {
	for looked := false; ; looked = true {
		parts, err := d.readOnce(ctx)
		var absent absentError
		if !errors.As(err, &absent) {
			return parts, err
		}
		if !d.model.byRow() || looked {
			return nil, d.noOutlet(ctx, d.outlets[absent.at])
		}
		if err := d.locate(ctx); err != nil {
			return nil, err
		}
	}
}

// locate finds the rows of the outlets in a table over all units that share the network port.
func (d *Device) locate(ctx context.Context) error {
	list, err := d.survey(ctx, d.model, maxSurvey)
	if err != nil {
		return d.failed(err)
	}
	for i := range d.outlets {
		o := &d.outlets[i]
		at := slices.IndexFunc(list, func(other outlet) bool { return slices.Equal(other.index, o.index) })
		if at < 0 {
			return d.noOutlet(ctx, *o)
		}
		o.row = list[at].row
	}
	return nil
}

func (d *Device) readOnce(ctx context.Context) ([]fencing.PartReading, error) {
	var oids []string
	for _, c := range d.columns {
		for _, o := range d.outlets {
			oids = append(oids, d.model.oid(c.template, o))
		}
	}
	objects := len(oids)
	if !d.uptime.mute {
		oids = append(oids, sysUpTime)
	}
	a, err := d.session.get(ctx, oids)
	if err != nil {
		return nil, d.failed(err)
	}
	at := a.index / len(d.outlets) // the column
	switch {
	case a.status == gosnmp.NoError:
		if objects < len(a.values) {
			d.uptime.look(a.values[objects])
		}
		return d.judge(a.values[:objects])
	case a.status == gosnmp.NoSuchName && a.index == objects: // version 1 answers so for the whole request
		d.uptime.mute = true
		return d.readOnce(ctx)
	case a.status == gosnmp.NoSuchName && !d.seen && a.index >= 0 && a.index < objects:
		if d.columns[at].beside == nil {
			return nil, absentError{a.index % len(d.outlets)}
		}
		d.columns = slices.Delete(d.columns, at, at+1)
		return d.readOnce(ctx)
	case a.status == gosnmp.AuthorizationError || a.status == gosnmp.NoAccess:
		return nil, d.named(fmt.Errorf("%w: the SNMP user or community is not allowed to read the outlet states (%s)", fencing.ErrPermanent, a.status))
	default:
		return d.unread(a.status.String()), nil
	}
}

func (d *Device) unread(why string) []fencing.PartReading {
	parts := make([]fencing.PartReading, len(d.outlets))
	for i, o := range d.outlets {
		parts[i] = fencing.PartReading{Name: "outlet " + o.name, State: fencing.PowerUnknown, Raw: why}
	}
	return parts
}

// judge makes parts of the values of all columns, of which each has one for every outlet.
func (d *Device) judge(values []gosnmp.SnmpPDU) ([]fencing.PartReading, error) {
	n := len(d.outlets)
	if !d.seen {
		d.columns, values = present(d.columns, values, n)
	}
	parts := d.unread("")
	shown := make([]bool, n)
	for i := range parts {
		row := make([]gosnmp.SnmpPDU, len(d.columns))
		for j := range row {
			row[j] = values[j*n+i]
		}
		state, raw, err := d.judgeOutlet(i, row)
		if err != nil {
			return nil, err
		}
		parts[i].State, parts[i].Raw = state, raw
		number, ok := integer(row[0])
		shown[i] = ok && (number == d.model.states.off || number == d.model.states.on)
	}
	d.seen = true
	if d.shown == nil {
		d.shown = make([]bool, n)
	}
	for i := range shown {
		d.shown[i] = d.shown[i] || shown[i]
	}
	d.uptime.doubt(parts)
	return parts, nil
}

// present leaves out what an older firmware does not tell beside the state.
func present(columns []column, values []gosnmp.SnmpPDU, n int) ([]column, []gosnmp.SnmpPDU) {
	var keep []column
	var kept []gosnmp.SnmpPDU
	for j, c := range columns {
		mine := values[j*n : j*n+n]
		if c.beside == nil || slices.ContainsFunc(mine, func(v gosnmp.SnmpPDU) bool { return !missing(v) }) {
			keep, kept = append(keep, c), append(kept, mine...)
		}
	}
	return keep, kept
}

// judgeOutlet judges one outlet by its row. An error is an absentError.
func (d *Device) judgeOutlet(i int, row []gosnmp.SnmpPDU) (fencing.PowerState, string, error) {
	number, ok := integer(row[0])
	switch {
	case !ok && missing(row[0]) && (!d.seen || d.model.byRow()):
		return "", "", absentError{i}
	case !ok:
		return fencing.PowerUnknown, row[0].Type.String(), nil
	}
	for j, c := range d.columns {
		if c.is < 0 {
			continue
		}
		if whose, ok := integer(row[j]); !ok || whose != int64(d.outlets[i].index[c.is]) { // another outlet's row, or nobody's
			return "", "", absentError{i}
		}
	}
	if !d.seen && find(d.model.states.absent, number) != "" {
		return "", "", absentError{i}
	}
	state, raw := d.model.states.judge(number)
	for j, c := range d.columns {
		if c.beside == nil || state != fencing.PowerOff {
			continue
		}
		switch number, ok := integer(row[j]); {
		case !ok && c.beside.most == 0:
			return fencing.PowerUnknown, raw + " " + c.beside.says + "?", nil
		case ok && c.beside.speaksAgainst(number):
			return c.beside.state, raw + " " + strings.Replace(c.beside.says, "%d", strconv.FormatInt(number, 10), 1), nil
		}
	}
	return state, raw, nil
}

func missing(v gosnmp.SnmpPDU) bool {
	return v.Type == gosnmp.NoSuchInstance || v.Type == gosnmp.NoSuchObject || v.Type == gosnmp.EndOfMibView || v.Type == gosnmp.Null
}

// integer reads a number. Vendors use INTEGER and the unsigned types for enumerations; anything else is none.
func integer(v gosnmp.SnmpPDU) (int64, bool) {
	switch v.Type {
	case gosnmp.Integer, gosnmp.Gauge32, gosnmp.Uinteger32:
		n := gosnmp.ToBigInt(v.Value)
		return n.Int64(), n.IsInt64()
	default:
		return 0, false
	}
}

// settled is how long after a restart a PDU's "off" proves nothing, in hundredths of a second: it may not have asked its
// relays yet, or switches its outlets on one after the other.
const settled = 20 * 100

// uptime notices a PDU that restarts while it is being used, or has just done so.
type uptime struct {
	mute      bool  // it does not tell
	last      int64 // hundredths of a second; 0: not told yet
	restarted bool
}

func (u *uptime) look(v gosnmp.SnmpPDU) {
	if v.Type != gosnmp.TimeTicks {
		u.mute = true
		return
	}
	now := gosnmp.ToBigInt(v.Value).Int64()
	u.restarted = (u.restarted || now < u.last || u.last == 0) && now < settled
	u.last = now
}

// doubt takes "off" back that is said soon after a restart. An outlet that is on again shows that the PDU has asked.
func (u *uptime) doubt(parts []fencing.PartReading) {
	if !u.restarted {
		return
	}
	if fencing.CombinedState(parts) == fencing.PowerOn {
		u.restarted = false
		return
	}
	for i, p := range parts {
		if p.State == fencing.PowerOff {
			parts[i].State, parts[i].Raw = fencing.PowerTransition, p.Raw+" (PDU restarted)"
		}
	}
}
