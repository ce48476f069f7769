package pdu

import (
	"testing"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// FuzzReport: whatever packet comes, looking for a report in it does not panic.
func FuzzReport(f *testing.F) {
	f.Add(append([]byte{0x30, 0x20}, append(usmStats, 5, 0)...))
	f.Add(usmStats)
	f.Add([]byte{})
	f.Fuzz(func(_ *testing.T, packet []byte) {
		c := conn{latest: packet}
		_, _ = c.report()
	})
}

func TestReport(t *testing.T) {
	for counter, want := range map[byte]struct {
		says  bool
		stale bool
	}{1: {true, false}, 2: {false, true}, 3: {true, false}, 4: {false, true}, 5: {true, false}, 6: {true, false}, 7: {false, false}} {
		c := conn{latest: append(append([]byte{0x30, 0x7f, 0x02}, usmStats...), counter, 0, 0x41, 1, 1)}
		if why, stale := c.report(); (why != "") != want.says || stale != want.stale {
			t.Errorf("counter %d: %q, %v", counter, why, stale)
		}
	}
}

// FuzzJudge gives the columns of every row values of every type and number. An outlet is off by the off number alone, as a number,
// beside nothing that speaks against it, in a row that is its own.
func FuzzJudge(f *testing.F) {
	f.Add(0, 2, 2, uint8(gosnmp.Integer), uint8(gosnmp.Integer), true)
	f.Add(1, 1, 2, uint8(gosnmp.Gauge32), uint8(gosnmp.NoSuchInstance), false)
	f.Add(4, 2, 1, uint8(gosnmp.OctetString), uint8(gosnmp.Integer), true)
	f.Fuzz(func(t *testing.T, row, status, other int, statusType, otherType uint8, seen bool) {
		m := models[uint(row)%uint(len(models))]
		o := outlet{name: "1", index: make([]uint32, len(m.index))}
		d := &Device{outlets: []outlet{o}, found: found{model: m, seen: seen, columns: m.columnsToRead()}}
		values := []gosnmp.SnmpPDU{{Type: gosnmp.Asn1BER(statusType), Value: status}}
		number := func(kind uint8) bool {
			return kind == uint8(gosnmp.Integer) || kind == uint8(gosnmp.Gauge32) || kind == uint8(gosnmp.Uinteger32)
		}
		off := number(statusType) && int64(status) == m.states.off
		for _, c := range d.columns[1:] {
			v := gosnmp.SnmpPDU{Type: gosnmp.Asn1BER(otherType), Value: other}
			values = append(values, v)
			fine := number(otherType) && (c.beside == nil && other == 0 || c.beside != nil && !c.beside.speaksAgainst(int64(other)))
			off = off && (fine || c.beside != nil && (!seen && missing(v) || c.beside.most > 0 && !number(otherType)))
		}
		parts, err := d.judge(values)
		if err != nil {
			return
		}
		if (parts[0].State == fencing.PowerOff) != off {
			t.Errorf("%s: status %d (%v), others %d (%v): %+v", m.name, status, gosnmp.Asn1BER(statusType), other, gosnmp.Asn1BER(otherType), parts[0])
		}
	})
}
