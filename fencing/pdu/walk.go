package pdu

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gosnmp/gosnmp"
)

// These constants limit a walk of the outlet table, in addition to the call's timeout.
const (
	maxListedOutlets  = 256
	maxWalkSteps      = 512 // maxWalkSteps limits the number of objects examined.
	objectsPerRequest = 32
)

// listOutlets walks the status column of a model and returns up to limit outlets that the PDU has.
// Table rows without an outlet are omitted. If the PDU stops responding, listOutlets returns an
// error instead of a partial list, which would make existing outlets look missing.
func (d *Device) listOutlets(ctx context.Context, m *model, limit int) ([]outlet, error) {
	if d.session == nil { // An earlier request of this call has closed a stale session.
		return nil, errStaleSession
	}
	// m.status is an OID template. The part before its first placeholder, such as {outlet}, is the
	// OID of the column.
	columnOID, _, _ := strings.Cut(m.status, ".{")
	var list []outlet
	lastOID := enterprisesPrefix + columnOID
	for steps := 0; steps < maxWalkSteps && len(list) < limit; {
		values, err := d.session.getNext(ctx, lastOID)
		if err != nil {
			return nil, err
		}
		if len(values) == 0 {
			break
		}
		for _, v := range values {
			steps++
			isInColumn := strings.HasPrefix(v.Name, enterprisesPrefix+columnOID+".")
			if !isInColumn || isMissingValue(v) || !isOIDAfter(v.Name, lastOID) {
				return d.resolveOutletNumbers(ctx, m, list)
			}
			lastOID = v.Name
			status, isInteger := integerValue(v)
			o, isOutlet := m.outletForStatusOID(v.Name)
			// The absent values of the status mark a row whose outlet does not exist or cannot be
			// switched.
			exists := isOutlet && isInteger && lookupName(m.states.absent, status) == ""
			if exists && len(list) < limit {
				list = append(list, o)
			}
		}
	}
	return d.resolveOutletNumbers(ctx, m, list)
}

// resolveOutletNumbers reads the outlet and unit numbers that each table row reports, and stores
// them in the outlet's index. It omits rows without an outlet: those with no valid numbers, and
// those that contradict an index that is part of their OID. If the model has no number column, the
// list is returned unchanged.
func (d *Device) resolveOutletNumbers(ctx context.Context, m *model, list []outlet) ([]outlet, error) {
	if m.numberColumn == "" {
		return list, nil
	}
	var found []outlet
	for rows := range slices.Chunk(list, objectsPerRequest/2) {
		var oids []string
		for _, o := range rows {
			oids = append(oids, m.expandOID(m.numberColumn, o))
			if m.unitColumn != "" {
				oids = append(oids, m.expandOID(m.unitColumn, o))
			}
		}
		values, err := d.getOptional(ctx, oids)
		if err != nil {
			return nil, err
		}
		valuesPerRow := len(oids) / len(rows)
		for i, o := range rows {
			number, hasNumber := integerValue(values[i*valuesPerRow])
			// Without a unit column, this reads the outlet number again, and unit is not used.
			unit, hasUnit := integerValue(values[i*valuesPerRow+valuesPerRow-1])
			isValidNumber := hasNumber && number >= 0
			isValidUnit := hasUnit && unit >= 0
			if !isValidNumber || !isValidUnit {
				continue
			}
			last := len(o.index) - 1
			switch {
			case !m.usesRowLookup() && number != int64(o.index[last]):
				continue
			case m.unitColumn != "":
				o.index[0] = uint32(unit)
			}
			o.index[last] = uint32(number)
			found = append(found, o)
		}
	}
	return found, nil
}

// hasOutletsOfModel reports whether the PDU has at least one outlet at the OIDs of a model.
func (d *Device) hasOutletsOfModel(ctx context.Context, m *model) bool {
	// An error can be ignored, because the result is used only for advice.
	list, _ := d.listOutlets(ctx, m, 1)
	return len(list) > 0
}

// usesRowLookup reports whether the model addresses outlets by table row. The row of an outlet must
// then be found from the numbers that the rows report.
func (m *model) usesRowLookup() bool { return strings.Contains(m.status, "{row}") }

// isOIDAfter reports whether oid sorts numerically after previous. A walk uses it to stop if the
// PDU's responses go in a loop.
func isOIDAfter(oid, previous string) bool {
	parseLabels := func(text string) []uint64 {
		var list []uint64
		for label := range strings.SplitSeq(strings.Trim(text, "."), ".") {
			// A label that is not a number counts as 0, which ends the walk.
			n, _ := strconv.ParseUint(label, 10, 32)
			list = append(list, n)
		}
		return list
	}
	return slices.Compare(parseLabels(oid), parseLabels(previous)) > 0
}

// outletForStatusOID is the inverse of expandOID for the status column. It returns the outlet whose
// state is at oid, or false if oid is not a status object of the model.
//
// It compares oid label by label with the template m.status, such as
// 534.6.6.7.6.6.1.2.{unit}.{outlet}. Each placeholder yields the index component that it names, or
// the table row for {row}.
func (m *model) outletForStatusOID(oid string) (outlet, bool) {
	oidLabels, templateLabels := strings.Split(strings.TrimPrefix(oid, enterprisesPrefix), "."), strings.Split(m.status,
		".")
	o := outlet{index: make([]uint32, len(m.index))}
	if len(oidLabels) != len(templateLabels) {
		return o, false
	}
	for i, label := range templateLabels {
		target := &o.row
		for j, c := range m.index {
			if strings.HasPrefix(label, "{"+c.name+"}") || strings.HasPrefix(label, "{"+c.name+"+") {
				target = &o.index[j]
			}
		}
		v, err := strconv.ParseUint(oidLabels[i], 10, 32)
		if _, isPlaceholder := m.expandPlaceholder(label, o); !isPlaceholder || err != nil {
			continue
		}
		// A placeholder may add to the number: {outlet+1} adds one, and {outlet+1!10} also skips
		// the result 10 and thus adds up to two. Each possible offset is therefore tried.
		for offset := range uint32(3) {
			*target = uint32(v) - min(uint32(v), offset)
			if got, _ := m.expandPlaceholder(label, o); got == uint32(v) {
				break
			}
		}
	}
	if !m.usesRowLookup() {
		o.row = o.index[len(o.index)-1]
	}
	return o, m.expandOID(m.status, o) == oid
}

// formatOutletRanges formats outlets in the given order as ranges, such as "1 to 8, 1.1.1 to
// 1.1.16". Leading components that have their default value are omitted. At most six ranges are
// listed. The error for a missing outlet uses this text to show which outlets the PDU has.
func (m *model) formatOutletRanges(list []outlet) string {
	name := func(o outlet) string {
		var text []string
		for i, c := range m.index {
			if number := fmt.Sprint(o.index[i]); len(text) > 0 || number != c.defaultValue {
				text = append(text, number)
			}
		}
		return strings.Join(text, ".")
	}
	var runs []string
	for i := 0; i < len(list); {
		last := i
		for last+1 < len(list) && isNextIndex(list[last].index, list[last+1].index) {
			last++
		}
		run := name(list[i])
		if last > i {
			run += " to " + name(list[last])
		}
		runs = append(runs, run)
		i = last + 1
	}
	if len(runs) > 6 {
		runs = append(runs[:6], "more")
	}
	return strings.Join(runs, ", ")
}

// isNextIndex reports whether b directly follows a, that is, whether only its last component
// differs and is greater by one.
func isNextIndex(a, b []uint32) bool {
	last := len(a) - 1
	return slices.Equal(a[:last], b[:last]) && b[last] == a[last]+1
}

// getNext reads the objects that follow an OID: one with GetNext in SNMP version 1, and several
// with GetBulk otherwise. It returns no values and no error if the response has an error status.
func (s *session) getNext(ctx context.Context, oid string) ([]gosnmp.SnmpPDU, error) {
	s.snmp.Retries = readRetries
	s.snmp.ExponentialTimeout = false
	resp, err := s.sendRequest(ctx, func() (*gosnmp.SnmpPacket, error) {
		if s.snmp.Version == gosnmp.Version1 {
			return s.snmp.GetNext([]string{oid})
		}
		return s.snmp.GetBulk([]string{oid}, 0, objectsPerRequest)
	})
	if err != nil || resp.status != gosnmp.NoError {
		return nil, err
	}
	return resp.values, nil
}
