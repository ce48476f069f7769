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

// column is an SNMP table column that is read for every outlet. It holds the state, an auxiliary
// value that may contradict "off" (aux is set), or a part of the index of the outlet to which the
// row belongs.
type column struct {
	template string
	aux      *auxColumn
	// indexPosition is the position of the index component that the column reports, or -1 for none.
	indexPosition int
}

// columnsToRead returns the columns that one reading queries. The status column is always first.
func (m *model) columnsToRead() []column {
	list := []column{{template: m.status, indexPosition: -1}}
	for i := range m.auxColumns {
		list = append(list, column{template: m.auxColumns[i].oid, aux: &m.auxColumns[i], indexPosition: -1})
	}
	if m.numberColumn != "" {
		list = append(list, column{template: m.numberColumn, indexPosition: len(m.index) - 1})
	}
	if m.unitColumn != "" {
		list = append(list, column{template: m.unitColumn, indexPosition: 0})
	}
	return list
}

// missingRowError means that a configured outlet was not found at its expected OID. outletPosition
// is its position in Device.outlets.
type missingRowError struct{ outletPosition int }

func (missingRowError) Error() string { return "the outlet does not exist" }

// readOutlets returns the state of every configured outlet. If an outlet is not in its expected row
// of a table that covers several units, readOutlets looks the rows up again, once. An outlet that
// is still missing gives a permanent error.
func (d *Device) readOutlets(ctx context.Context) ([]fencing.PartReading, error) {
	for relocated := false; ; relocated = true {
		parts, err := d.queryOutlets(ctx)
		var absent missingRowError
		if !errors.As(err, &absent) {
			return parts, err
		}
		if !d.model.usesRowLookup() || relocated {
			return nil, d.missingOutletError(ctx, d.outlets[absent.outletPosition])
		}
		if err := d.locateRows(ctx); err != nil {
			return nil, err
		}
	}
}

// locateRows finds and stores the row of each configured outlet in a table that covers all units
// behind the network port.
func (d *Device) locateRows(ctx context.Context) error {
	list, err := d.listOutlets(ctx, d.model, maxListedOutlets)
	if err != nil {
		return d.handleRequestError(err)
	}
	for i := range d.outlets {
		o := &d.outlets[i]
		at := slices.IndexFunc(list, func(other outlet) bool { return slices.Equal(other.index, o.index) })
		if at < 0 {
			return d.missingOutletError(ctx, *o)
		}
		o.row = list[at].row
	}
	return nil
}

// queryOutlets reads all columns of all configured outlets, and the PDU's uptime, in one request.
// If the PDU lacks the uptime or an auxiliary column, queryOutlets repeats the request without it.
// Columns are dropped only before the first successful reading (d.outletsRead), and any other
// column that is missing then gives a missingRowError. An unexpected error status gives unknown
// states and no error.
func (d *Device) queryOutlets(ctx context.Context) ([]fencing.PartReading, error) {
	var oids []string
	for _, c := range d.columns {
		for _, o := range d.outlets {
			oids = append(oids, d.model.expandOID(c.template, o))
		}
	}
	outletOIDCount := len(oids)
	if !d.uptime.unsupported {
		oids = append(oids, sysUpTime)
	}
	resp, err := d.session.get(ctx, oids)
	if err != nil {
		return nil, d.handleRequestError(err)
	}
	// errorIndex is the position in oids of the object that caused an error status, or -1 for none.
	failedColumn := resp.errorIndex / len(d.outlets)
	isOutletError := resp.errorIndex >= 0 && resp.errorIndex < outletOIDCount
	switch {
	case resp.status == gosnmp.NoError:
		if outletOIDCount < len(resp.values) {
			d.uptime.recordUptime(resp.values[outletOIDCount])
		}
		return d.decodeOutlets(resp.values[:outletOIDCount])
	case resp.status == gosnmp.NoSuchName && resp.errorIndex == outletOIDCount:
		// The PDU has no sysUpTime. SNMP version 1 fails the whole request for one missing object.
		d.uptime.unsupported = true
		return d.queryOutlets(ctx)
	case resp.status == gosnmp.NoSuchName && !d.outletsRead && isOutletError:
		if d.columns[failedColumn].aux == nil {
			return nil, missingRowError{resp.errorIndex % len(d.outlets)}
		}
		d.columns = slices.Delete(d.columns, failedColumn, failedColumn+1)
		return d.queryOutlets(ctx)
	case resp.status == gosnmp.AuthorizationError || resp.status == gosnmp.NoAccess:
		return nil, d.wrapError(fmt.Errorf(
			"%w: the SNMP user or community is not allowed to read the outlet states (%s)",
			fencing.ErrPermanent, resp.status,
		))
	default:
		return d.unknownParts(resp.status.String()), nil
	}
}

// unknownParts returns an unknown state with the given reason for every configured outlet.
func (d *Device) unknownParts(reason string) []fencing.PartReading {
	parts := make([]fencing.PartReading, len(d.outlets))
	for i, o := range d.outlets {
		parts[i] = fencing.PartReading{Name: "outlet " + o.name, State: fencing.PowerUnknown, Raw: reason}
	}
	return parts
}

// decodeOutlets converts the values of a response to one reading per outlet. The values are ordered
// by column, and within a column by outlet. It also records in d that the outlets have been read,
// and which of them had a valid on or off status. On models that read the state from the object
// that a command writes, checkSafeToWrite refuses commands until every outlet has had such a
// status.
func (d *Device) decodeOutlets(values []gosnmp.SnmpPDU) ([]fencing.PartReading, error) {
	outletCount := len(d.outlets)
	if !d.outletsRead {
		d.columns, values = dropUnsupportedColumns(d.columns, values, outletCount)
	}
	parts := d.unknownParts("")
	hasValidState := make([]bool, outletCount)
	for i := range parts {
		row := make([]gosnmp.SnmpPDU, len(d.columns))
		for j := range row {
			row[j] = values[j*outletCount+i]
		}
		state, raw, err := d.decodeOutlet(i, row)
		if err != nil {
			return nil, err
		}
		parts[i].State = state
		parts[i].Raw = raw
		number, ok := integerValue(row[0])
		hasValidState[i] = ok && (number == d.model.states.off || number == d.model.states.on)
	}
	d.outletsRead = true
	if d.hadValidState == nil {
		d.hadValidState = make([]bool, outletCount)
	}
	for i := range hasValidState {
		d.hadValidState[i] = d.hadValidState[i] || hasValidState[i]
	}
	d.uptime.distrustOffAfterRestart(parts)
	return parts, nil
}

// dropUnsupportedColumns removes the auxiliary columns that are missing for all outlets, as with
// older firmware, together with their values.
func dropUnsupportedColumns(columns []column, values []gosnmp.SnmpPDU, outletCount int) ([]column, []gosnmp.SnmpPDU) {
	isPresent := func(v gosnmp.SnmpPDU) bool { return !isMissingValue(v) }
	var keptColumns []column
	var keptValues []gosnmp.SnmpPDU
	for j, c := range columns {
		columnValues := values[j*outletCount : j*outletCount+outletCount]
		if c.aux == nil || slices.ContainsFunc(columnValues, isPresent) {
			keptColumns = append(keptColumns, c)
			keptValues = append(keptValues, columnValues...)
		}
	}
	return keptColumns, keptValues
}

// decodeOutlet returns the state and its description for d.outlets[i], given one value per column.
// The only possible error is a missingRowError.
//
// An outlet is off only if its status is the off value, the row belongs to that outlet, and no
// auxiliary column contradicts the status. Otherwise a host could count as fenced although it has
// power or is about to regain it.
func (d *Device) decodeOutlet(i int, row []gosnmp.SnmpPDU) (fencing.PowerState, string, error) {
	number, ok := integerValue(row[0])
	if !ok {
		// A missing status means a wrong OID in the first reading, or a row that has moved.
		mayBeWrongRow := !d.outletsRead || d.model.usesRowLookup()
		if isMissingValue(row[0]) && mayBeWrongRow {
			return "", "", missingRowError{i}
		}
		return fencing.PowerUnknown, row[0].Type.String(), nil
	}
	for j, col := range d.columns {
		if col.indexPosition < 0 {
			continue
		}
		reported, ok := integerValue(row[j])
		expected := int64(d.outlets[i].index[col.indexPosition])
		if !ok || reported != expected { // The row belongs to another outlet, or to none.
			return "", "", missingRowError{i}
		}
	}
	// The absent values are those with which a model marks an outlet that does not exist or cannot
	// be switched.
	if !d.outletsRead && lookupName(d.model.states.absent, number) != "" {
		return "", "", missingRowError{i}
	}
	state, raw := d.model.states.decodeStatus(number)
	for j, col := range d.columns {
		if col.aux == nil || state != fencing.PowerOff {
			continue
		}
		switch number, ok := integerValue(row[j]); {
		// An unreadable auxiliary column makes the state unknown, unless the column is a meter.
		// Only meters have a maxValue.
		case !ok && col.aux.maxValue == 0:
			return fencing.PowerUnknown, raw + ", but a second status value is unreadable", nil
		case ok && col.aux.contradictsOff(number):
			return col.aux.state, raw + " " +
				strings.Replace(col.aux.description, "%d", strconv.FormatInt(number, 10), 1), nil
		}
	}
	return state, raw, nil
}

// isMissingValue reports whether an SNMP value stands for an object that does not exist.
func isMissingValue(v gosnmp.SnmpPDU) bool {
	switch v.Type {
	case gosnmp.NoSuchInstance, gosnmp.NoSuchObject, gosnmp.EndOfMibView, gosnmp.Null:
		return true
	default:
		return false
	}
}

// integerValue returns an SNMP value as a number. Vendors use INTEGER and the unsigned types for
// enumerations. For any other type, the second result is false.
func integerValue(v gosnmp.SnmpPDU) (int64, bool) {
	switch v.Type {
	case gosnmp.Integer, gosnmp.Gauge32, gosnmp.Uinteger32:
		n := gosnmp.ToBigInt(v.Value)
		return n.Int64(), n.IsInt64()
	default:
		return 0, false
	}
}

// restartSettleTicks is the time after a restart, in hundredths of a second, during which a PDU's
// "off" is not trusted. The PDU may not have queried its relays yet, or may be switching its
// outlets on one after another.
const restartSettleTicks = 20 * 100

// restartDetector uses sysUpTime to detect a PDU that restarts during an operation or has just
// restarted.
type restartDetector struct {
	unsupported bool  // unsupported is true if the PDU does not report its uptime.
	lastUptime  int64 // lastUptime is in hundredths of a second, or 0 before the first report.
	restarted   bool
}

// recordUptime processes a value of sysUpTime. A restart is assumed if the uptime has decreased or
// is reported for the first time, and is assumed only while the uptime is below restartSettleTicks.
func (r *restartDetector) recordUptime(v gosnmp.SnmpPDU) {
	if v.Type != gosnmp.TimeTicks {
		r.unsupported = true
		return
	}
	now := gosnmp.ToBigInt(v.Value).Int64()
	mayHaveRestarted := r.restarted || now < r.lastUptime || r.lastUptime == 0
	r.restarted = mayHaveRestarted && now < restartSettleTicks
	r.lastUptime = now
}

// distrustOffAfterRestart changes the state of outlets from off to in transition shortly after a
// restart of the PDU, when "off" may be false. The distrust ends early if the outlets read as on,
// which shows that the PDU has queried its relays.
func (r *restartDetector) distrustOffAfterRestart(parts []fencing.PartReading) {
	if !r.restarted {
		return
	}
	if fencing.CombinedState(parts) == fencing.PowerOn {
		r.restarted = false
		return
	}
	for i, p := range parts {
		if p.State == fencing.PowerOff {
			parts[i].State = fencing.PowerTransition
			parts[i].Raw = p.Raw + " (PDU restarted)"
		}
	}
}
