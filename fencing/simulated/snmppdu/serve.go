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

// Agent serves a simulated PDU through SNMP versions 1 and 2c, for tests and test environments. For
// version 3, run a [Handler] behind Debian's snmpd.
type Agent struct {
	PDU       *PDU
	Community string // The default is "private".
	SysName   string // The default is "pdu-a".
	// ModifyResponse, if set, returns the response to send, or nil to send none. The PDU has
	// already executed the request. ModifyResponse is not called for requests that SetHandler
	// handles.
	ModifyResponse func(request, response *gosnmp.SnmpPacket) *gosnmp.SnmpPacket
	// SetHandler, if set, handles Set requests instead of the PDU. It returns the response to send,
	// or nil to send none.
	SetHandler func(request, response *gosnmp.SnmpPacket) *gosnmp.SnmpPacket
	// Started is the start time from which sysUpTime is computed. If it is zero, the PDU's own
	// uptime is used.
	Started time.Time
}

// Serve responds to SNMP requests until conn is closed, and then returns nil.
func (a *Agent) Serve(conn net.PacketConn) error {
	if a.Community == "" {
		a.Community = "private"
	}
	buf := make([]byte, 1<<13)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			return err
		}
		codec := &gosnmp.GoSNMP{Version: gosnmp.Version2c, Community: a.Community}
		request, err := codec.SnmpDecodePacket(buf[:n])
		_, isRunning := a.PDU.uptime()
		if err != nil || request.Community != a.Community || !isRunning {
			continue // Real PDUs also drop these requests silently.
		}
		response := a.handleRequest(request)
		if response == nil {
			continue
		}
		raw, err := response.MarshalMsg()
		if err != nil {
			return err
		}
		if _, err := conn.WriteTo(raw, from); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
	}
}

// handleRequest executes a Set, GetBulk, Get or GetNext request. It returns the response, or nil if
// none is to be sent.
func (a *Agent) handleRequest(request *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
	response := &gosnmp.SnmpPacket{
		Version:   request.Version,
		Community: request.Community,
		PDUType:   gosnmp.GetResponse,
		RequestID: request.RequestID,
		Variables: slices.Clone(request.Variables),
	}
	switch {
	case request.PDUType == gosnmp.SetRequest && a.SetHandler != nil:
		return a.SetHandler(request, response)
	case request.PDUType == gosnmp.SetRequest:
		a.ApplySet(request, response)
	case request.PDUType == gosnmp.GetBulkRequest:
		response.Variables = nil
		for at := request.Variables[0].Name; len(response.Variables) < int(request.MaxRepetitions); {
			v := a.readVariable(at, true)
			response.Variables = append(response.Variables, v)
			if at = v.Name; v.Type == gosnmp.EndOfMibView {
				break
			}
		}
	default:
		for i, v := range request.Variables {
			response.Variables[i] = a.readVariable(v.Name, request.PDUType == gosnmp.GetNextRequest)
			valueType := response.Variables[i].Type
			missing := valueType == gosnmp.NoSuchInstance || valueType == gosnmp.EndOfMibView
			if missing && request.Version == gosnmp.Version1 {
				// Version 1 cannot mark a single variable as missing, so the whole request fails.
				response.Variables = request.Variables
				response.Error = gosnmp.NoSuchName
				response.ErrorIndex = uint8(i + 1)
				break
			}
		}
	}
	if a.ModifyResponse != nil {
		return a.ModifyResponse(request, response)
	}
	return response
}

// snmpErrors maps the PDU's refusals of a write to SNMP error statuses.
var snmpErrors = map[string]gosnmp.SNMPError{
	resultNotWritable:  gosnmp.NotWritable,
	resultWrongType:    gosnmp.WrongType,
	resultWrongValue:   gosnmp.WrongValue,
	resultInconsistent: gosnmp.InconsistentValue,
}

// ApplySet writes the variables of a Set request to the PDU in order. It stops at the first
// refusal, and records that error in response.
func (a *Agent) ApplySet(request, response *gosnmp.SnmpPacket) {
	for i, v := range request.Variables {
		kind := "INTEGER"
		if v.Type != gosnmp.Integer {
			kind = v.Type.String()
		}
		n := int(gosnmp.ToBigInt(v.Value).Int64())
		result, responseDelay := a.PDU.set(parseOID(v.Name), kind, n)
		time.Sleep(responseDelay)
		if status, refused := snmpErrors[result]; refused {
			response.Error, response.ErrorIndex = status, uint8(i+1)
			return
		}
	}
}

// These OIDs belong to the system group (RFC 3418).
const (
	sysObjectID = ".1.3.6.1.2.1.1.2.0"
	sysUpTime   = ".1.3.6.1.2.1.1.3.0"
	sysName     = ".1.3.6.1.2.1.1.5.0"
)

// readVariable returns the variable at oid, or the following one if next is true. A missing
// variable has the type NoSuchInstance, or EndOfMibView if next is true. The system group can be
// read only by its exact OIDs.
func (a *Agent) readVariable(oid string, next bool) gosnmp.SnmpPDU {
	if !next {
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
			uptime, _ := a.PDU.uptime()
			if !a.Started.IsZero() {
				uptime = time.Since(a.Started)
			}
			ticks := uint32(uptime / (10 * time.Millisecond))
			return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.TimeTicks, Value: ticks}
		case sysName:
			return gosnmp.SnmpPDU{Name: oid, Type: gosnmp.OctetString, Value: cmp.Or(a.SysName, "pdu-a")}
		}
	}
	at, kind, value := a.PDU.get(parseOID(oid), next)
	v := gosnmp.SnmpPDU{Name: formatOID(at)}
	number, _ := strconv.Atoi(value) // The number is unused for a STRING.
	switch {
	case at == nil && next:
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
