package snmppdu

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/gosnmp/gosnmp"
)

// Agent answers for a PDU in versions 1 and 2c, as a test or a lab wants it. Version 3 has Debian's snmpd, with a Handler.
type Agent struct {
	PDU       *PDU
	Community string // default private
	SysName   string // default pdu-a
	// ModifyResponse may change an answer before it is sent; nil: there is none. The PDU has carried the request out, unless Instead did.
	ModifyResponse func(request, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket
	// SetHandler answers a Set in place of the PDU.
	SetHandler func(request, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket
	// Started is when it was switched on, for its sysUpTime; default: long ago.
	Started time.Time
}

// Serve answers until l is closed.
func (a *Agent) Serve(l net.PacketConn) error {
	if a.Community == "" {
		a.Community = "private"
	}
	buf := make([]byte, 1<<13)
	for {
		n, from, err := l.ReadFrom(buf)
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			return err
		}
		codec := &gosnmp.GoSNMP{Version: gosnmp.Version2c, Community: a.Community}
		request, err := codec.SnmpDecodePacket(buf[:n])
		if _, runs := a.PDU.uptime(); err != nil || request.Community != a.Community || !runs {
			continue // as real ones do
		}
		answer := a.answer(request)
		if answer == nil {
			continue
		}
		raw, err := answer.MarshalMsg()
		if err != nil {
			return err
		}
		if _, err := l.WriteTo(raw, from); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
	}
}

func (a *Agent) answer(request *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
	out := &gosnmp.SnmpPacket{
		Version: request.Version, Community: request.Community, PDUType: gosnmp.GetResponse, RequestID: request.RequestID,
		Variables: slices.Clone(request.Variables),
	}
	switch {
	case request.PDUType == gosnmp.SetRequest && a.SetHandler != nil:
		return a.SetHandler(request, out)
	case request.PDUType == gosnmp.SetRequest:
		a.ApplySet(request, out)
	case request.PDUType == gosnmp.GetBulkRequest:
		out.Variables = nil
		for at := request.Variables[0].Name; len(out.Variables) < int(request.MaxRepetitions); {
			v := a.value(at, true)
			out.Variables = append(out.Variables, v)
			if at = v.Name; v.Type == gosnmp.EndOfMibView {
				break
			}
		}
	default:
		for i, v := range request.Variables {
			out.Variables[i] = a.value(v.Name, request.PDUType == gosnmp.GetNextRequest)
			missing := out.Variables[i].Type == gosnmp.NoSuchInstance || out.Variables[i].Type == gosnmp.EndOfMibView
			if missing && request.Version == gosnmp.Version1 {
				out.Variables, out.Error, out.ErrorIndex = request.Variables, gosnmp.NoSuchName, uint8(i+1)
				break
			}
		}
	}
	if a.ModifyResponse != nil {
		return a.ModifyResponse(request, out)
	}
	return out
}

var refusals = map[string]gosnmp.SNMPError{
	notWritable: gosnmp.NotWritable, wrongType: gosnmp.WrongType, wrongValue: gosnmp.WrongValue, inconsistent: gosnmp.InconsistentValue,
}

// ApplySet carries a Set out, variable by variable until one is refused.
func (a *Agent) ApplySet(request, answer *gosnmp.SnmpPacket) {
	for i, v := range request.Variables {
		kind := "INTEGER"
		if v.Type != gosnmp.Integer {
			kind = v.Type.String()
		}
		n := int(gosnmp.ToBigInt(v.Value).Int64())
		said, slow := a.PDU.set(parse(v.Name), kind, n)
		time.Sleep(slow)
		if status, refused := refusals[said]; refused {
			answer.Error, answer.ErrorIndex = status, uint8(i+1)
			return
		}
	}
}

// The system group (RFC 3418).
const (
	sysObjectID = ".1.3.6.1.2.1.1.2.0"
	sysUpTime   = ".1.3.6.1.2.1.1.3.0"
	sysName     = ".1.3.6.1.2.1.1.5.0"
)

func (a *Agent) value(oid string, after bool) gosnmp.SnmpPDU {
	if !after {
		switch oid {
		case sysObjectID:
			id := a.PDU.Profile.ObjectID
			if id[0] != '.' {
				id = enterprises + id
			}
			if a.PDU.Profile.IDAsText {
				return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.OctetString, Value: id}
			}
			return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.ObjectIdentifier, Value: id}
		case sysUpTime:
			runs, _ := a.PDU.uptime()
			if !a.Started.IsZero() {
				runs = time.Since(a.Started)
			}
			ticks := uint32(runs / (10 * time.Millisecond))
			return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.TimeTicks, Value: ticks}
		case sysName:
			return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.OctetString, Value: cmp.Or(a.SysName, "pdu-a")}
		}
	}
	at, kind, value := a.PDU.get(parse(oid), after)
	v := gosnmp.SnmpPDU{Name: format(at)}
	number, _ := strconv.Atoi(value) // of a STRING it is not used
	switch {
	case at == nil && after:
		return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.EndOfMibView}
	case at == nil:
		return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.NoSuchInstance}
	case kind == "STRING":
		v.Type, v.Value = gosnmp.OctetString, value
	case kind == "GAUGE":
		v.Type, v.Value = gosnmp.Gauge32, uint32(number)
	default:
		v.Type, v.Value = gosnmp.Integer, number
	}
	return v
}
