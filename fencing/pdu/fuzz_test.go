package pdu

import (
	"errors"
	"testing"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// FuzzReport checks that searching any packet for an SNMPv3 report does not panic.
func FuzzReport(f *testing.F) {
	f.Add(append([]byte{0x30, 0x20}, append(usmStatsPrefix, 5, 0)...))
	f.Add(usmStatsPrefix)
	f.Add([]byte{})
	f.Fuzz(func(_ *testing.T, packet []byte) {
		c := cancelableConn{lastPacket: packet}
		_ = c.reportError()
	})
}

// TestReport checks which SNMPv3 error counters reject the user and which mark the session as
// stale.
func TestReport(t *testing.T) {
	for counter, want := range map[byte]struct {
		rejected bool
		stale    bool
	}{
		1: {true, false},
		2: {false, true},
		3: {true, false},
		4: {false, true},
		5: {true, false},
		6: {true, false},
		7: {false, false},
	} {
		c := cancelableConn{
			lastPacket: append(append([]byte{0x30, 0x7f, 0x02}, usmStatsPrefix...), counter, 0, 0x41, 1, 1),
		}
		err := c.reportError()
		stale := errors.Is(err, errStaleSession)
		rejected := err != nil && !stale
		if rejected != want.rejected || stale != want.stale {
			t.Errorf("counter %d: %q, %v", counter, err, stale)
		}
	}
}

// FuzzDecodeOutlets decodes arbitrary values and types for every model. An outlet must read as off
// if and only if its status is the numeric off value, no auxiliary column contradicts it, and the
// row belongs to that outlet.
func FuzzDecodeOutlets(f *testing.F) {
	f.Add(0, 2, 2, uint8(gosnmp.Integer), uint8(gosnmp.Integer), true)
	f.Add(1, 1, 2, uint8(gosnmp.Gauge32), uint8(gosnmp.NoSuchInstance), false)
	f.Add(4, 2, 1, uint8(gosnmp.OctetString), uint8(gosnmp.Integer), true)
	f.Fuzz(func(t *testing.T, row, status, other int, statusType, otherType uint8, seen bool) {
		m := models[uint(row)%uint(len(models))]
		o := outlet{name: "1", index: make([]uint32, len(m.index))}
		d := &Device{
			outlets:         []outlet{o},
			discoveredState: discoveredState{model: m, outletsRead: seen, columns: m.columnsToRead()},
		}
		values := []gosnmp.SnmpPDU{{Type: gosnmp.Asn1BER(statusType), Value: status}}
		number := func(kind uint8) bool {
			return kind == uint8(gosnmp.Integer) || kind == uint8(gosnmp.Gauge32) || kind == uint8(gosnmp.Uinteger32)
		}
		off := number(statusType) && int64(status) == m.states.off
		for _, c := range d.columns[1:] {
			v := gosnmp.SnmpPDU{Type: gosnmp.Asn1BER(otherType), Value: other}
			values = append(values, v)
			isNumber := number(otherType)
			if c.aux == nil {
				off = off && isNumber && other == 0
				continue
			}
			allowsOff := isNumber && !c.aux.contradictsOff(int64(other))
			isUnsupported := !seen && isMissingValue(v)
			isUnreadableMeter := c.aux.maxValue > 0 && !isNumber
			if !allowsOff && !isUnsupported && !isUnreadableMeter {
				off = false
			}
		}
		parts, err := d.decodeOutlets(values)
		if err != nil {
			return
		}
		if (parts[0].State == fencing.PowerOff) != off {
			t.Errorf("%s: status %d (%v), others %d (%v): %+v",
				m.name, status, gosnmp.Asn1BER(statusType), other, gosnmp.Asn1BER(otherType), parts[0])
		}
	})
}
