package pdu

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gosnmp/gosnmp"
)

// Limits on looking for outlets, which also ends with the call.
const (
	maxSurvey = 256 // outlets
	maxSteps  = 512 // objects looked at
	perGet    = 32  // objects in one request
)

// survey lists the outlets of a model that the PDU has, up to a limit. Rows without an outlet are left out.
// The error says that the PDU stopped answering: a part of the list would call outlets missing that are there.
func (d *Device) survey(ctx context.Context, m *model, limit int) ([]outlet, error) {
	fixed, _, _ := strings.Cut(m.status, ".{")
	var list []outlet
	at := enterprises + fixed
	for steps := 0; steps < maxSteps && len(list) < limit; {
		values, err := d.session.next(ctx, at)
		if err != nil {
			return nil, err
		}
		if len(values) == 0 {
			break
		}
		for _, v := range values {
			steps++
			if !strings.HasPrefix(v.Name, enterprises+fixed+".") || missing(v) || !after(v.Name, at) {
				return d.own(ctx, m, list)
			}
			at = v.Name
			n, ok := integer(v)
			if o, is := m.outletAt(v.Name); is && ok && find(m.states.absent, n) == "" && len(list) < limit {
				list = append(list, o)
			}
		}
	}
	return d.own(ctx, m, list)
}

// own asks rows for their numbers, where they tell them, and leaves out those without an outlet.
func (d *Device) own(ctx context.Context, m *model, list []outlet) ([]outlet, error) {
	if m.number == "" {
		return list, nil
	}
	var found []outlet
	for rows := range slices.Chunk(list, perGet/2) {
		var oids []string
		for _, o := range rows {
			oids = append(oids, m.oid(m.number, o))
			if m.unit != "" {
				oids = append(oids, m.oid(m.unit, o))
			}
		}
		values, err := d.peek(ctx, oids)
		if err != nil {
			return nil, err
		}
		each := len(oids) / len(rows)
		for i, o := range rows {
			number, ok := integer(values[i*each])
			unit, too := integer(values[i*each+each-1])
			if !ok || !too || number < 0 || unit < 0 {
				continue
			}
			last := len(o.index) - 1
			switch {
			case !m.byRow() && number != int64(o.index[last]):
				continue
			case m.unit != "":
				o.index[0] = uint32(unit)
			}
			o.index[last] = uint32(number)
			found = append(found, o)
		}
	}
	return found, nil
}

// shows says whether the PDU is seen to have an outlet of a model.
func (d *Device) shows(ctx context.Context, m *model) bool {
	list, _ := d.survey(ctx, m, 1) // it is for an advice only
	return len(list) > 0
}

// byRow reports whether outlets are found by what their rows say of themselves.
func (m *model) byRow() bool { return strings.Contains(m.status, "{row}") }

// after says whether an OID comes after another one: a PDU that goes round in circles is not followed.
func after(oid, before string) bool {
	number := func(text string) []uint64 {
		var list []uint64
		for label := range strings.SplitSeq(strings.Trim(text, "."), ".") {
			n, _ := strconv.ParseUint(label, 10, 32) // what is no number counts as 0, and ends the walk
			list = append(list, n)
		}
		return list
	}
	return slices.Compare(number(oid), number(before)) > 0
}

// outletAt is the outlet whose state an object tells.
func (m *model) outletAt(oid string) (outlet, bool) {
	have, want := strings.Split(strings.TrimPrefix(oid, enterprises), "."), strings.Split(m.status, ".")
	o := outlet{index: make([]uint32, len(m.index))}
	if len(have) != len(want) {
		return o, false
	}
	for i, label := range want {
		to := &o.row
		for j, c := range m.index {
			if strings.HasPrefix(label, "{"+c.name+"}") || strings.HasPrefix(label, "{"+c.name+"+") {
				to = &o.index[j]
			}
		}
		v, err := strconv.ParseUint(have[i], 10, 32)
		if _, slot := m.slot(label, o); !slot || err != nil {
			continue
		}
		for back := range uint32(3) { // a slot counts up to two further
			*to = uint32(v) - min(uint32(v), back)
			if got, _ := m.slot(label, o); got == uint32(v) {
				break
			}
		}
	}
	if !m.byRow() {
		o.row = o.index[len(o.index)-1]
	}
	return o, m.oid(m.status, o) == oid
}

// ranges tells outlets, as they come, in short: 1 to 8, 1.1.1 to 1.1.16. Numbers that have a default are left out where it is that.
func (m *model) ranges(list []outlet) string {
	name := func(o outlet) string {
		var text []string
		for i, c := range m.index {
			if number := fmt.Sprint(o.index[i]); len(text) > 0 || number != c.fallback {
				text = append(text, number)
			}
		}
		return strings.Join(text, ".")
	}
	var runs []string
	for i := 0; i < len(list); {
		last := i
		for last+1 < len(list) && follows(list[last].index, list[last+1].index) {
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

func follows(a, b []uint32) bool {
	last := len(a) - 1
	return slices.Equal(a[:last], b[:last]) && b[last] == a[last]+1
}

// next reads the objects that follow an OID: one in version 1, some in the others.
func (s *session) next(ctx context.Context, oid string) ([]gosnmp.SnmpPDU, error) {
	s.snmp.Retries, s.snmp.ExponentialTimeout = retries, false
	a, err := s.send(ctx, func() (*gosnmp.SnmpPacket, error) {
		if s.snmp.Version == gosnmp.Version1 {
			return s.snmp.GetNext([]string{oid})
		}
		return s.snmp.GetBulk([]string{oid}, 0, perGet)
	})
	if err != nil || a.status != gosnmp.NoError {
		return nil, err
	}
	return a.values, nil
}
