package pdu

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
)

// scriptedAgent simulates an APC Rack PDU whose responses a test can change, for misbehavior that
// no available real SNMP agent shows. The tests with real agents are in test/fencing.
type scriptedAgent struct {
	agent *snmppdu.Agent
	onSet setHandler // onSet handles Set requests. If it is nil, each Set is executed.
	// onGet may change the response to a Get request for outlets, after the first Set.
	onGet func(answer *gosnmp.SnmpPacket)

	mu   sync.Mutex
	sets [][]string // sets records the outlets of each Set request.
}

// setHandler handles a Set request and may change the response.
type setHandler func(a *scriptedAgent, req, answer *gosnmp.SnmpPacket)

// newScriptedAgent returns an agent that records all Set requests, and behaves normally until onSet
// or onGet is assigned.
func newScriptedAgent(t *testing.T) *scriptedAgent {
	s := &scriptedAgent{agent: &snmppdu.Agent{PDU: newSimulatedPDU(t, "apc-rpdu")}}
	s.agent.SetHandler = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		s.mu.Lock()
		defer s.mu.Unlock()
		var outlets []string
		for _, v := range req.Variables {
			outlets = append(outlets, v.Name[strings.LastIndex(v.Name, ".")+1:])
		}
		s.sets = append(s.sets, outlets)
		if s.onSet != nil {
			s.onSet(s, req, out)
		} else {
			s.agent.ApplySet(req, out)
		}
		return out
	}
	s.agent.ModifyResponse = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		s.mu.Lock()
		defer s.mu.Unlock()
		isOutletRead := func() bool { return req.PDUType == gosnmp.GetRequest && req.Variables[0].Name != sysObjectID }
		if s.onGet != nil && isOutletRead() && len(s.sets) > 0 {
			s.onGet(out)
		}
		return out
	}
	return s
}

// applyToFirstOutlet executes a Set request for its first outlet only.
func (s *scriptedAgent) applyToFirstOutlet(req *gosnmp.SnmpPacket) {
	one := *req
	one.Variables = req.Variables[:1]
	s.agent.ApplySet(&one, &gosnmp.SnmpPacket{})
}

// rejectMultiOutletSet returns a handler that rejects a Set of several outlets with the given
// error, and executes all others.
func rejectMultiOutletSet(status gosnmp.SNMPError, index uint8) setHandler {
	return func(a *scriptedAgent, req, out *gosnmp.SnmpPacket) {
		if len(req.Variables) > 1 {
			out.Error, out.ErrorIndex = status, index
			return
		}
		a.agent.ApplySet(req, out)
	}
}

// TestScriptedAgents checks that partially executed commands and malformed responses never confirm
// a power-off.
func TestScriptedAgents(t *testing.T) {
	t.Parallel()
	limit := fencing.Timing{OffAttemptTimeout: 6 * time.Second, ContactTimeout: time.Minute, CallTimeout: time.Minute}
	for name, c := range map[string]struct {
		set  setHandler
		get  func(*gosnmp.SnmpPacket)
		want fencing.Outcome
		says string
	}{
		"healthy":                      {want: fencing.Confirmed},
		"takes one outlet per request": {set: rejectMultiOutletSet(gosnmp.TooBig, 0), want: fencing.Confirmed},
		"carries half of it out and refuses": {
			want: fencing.Unknown,
			says: "outlet 5 (NotWritable)",
			set: func(a *scriptedAgent, req, out *gosnmp.SnmpPacket) {
				a.applyToFirstOutlet(req)
				out.Error, out.ErrorIndex = gosnmp.NotWritable, 2
			},
		},
		"answers the Set with a report": {
			want: fencing.Unknown,
			says: "rejects the login",
			set: func(a *scriptedAgent, req, out *gosnmp.SnmpPacket) {
				a.applyToFirstOutlet(req)
				out.PDUType = gosnmp.Report
				out.Variables = []gosnmp.SnmpPDU{{Name: ".1.3.6.1.6.3.15.1.1.5.0", Type: gosnmp.Integer, Value: 1}}
			},
		},
		"answers about other objects": {
			want: fencing.Unknown,
			set:  func(_ *scriptedAgent, _, _ *gosnmp.SnmpPacket) {},
			get: func(out *gosnmp.SnmpPacket) {
				for i := range out.Variables {
					out.Variables[i] = gosnmp.SnmpPDU{
						Name:  ".1.3.6.1.4.1.318.1.1.12.3.5.1.1.4.7",
						Type:  gosnmp.Integer,
						Value: 2,
					}
				}
			},
		},
		"answers with too few values": {
			want: fencing.Unknown,
			get:  func(out *gosnmp.SnmpPacket) { out.Variables = out.Variables[:1] },
		},
		"numbers every answer 0": {want: fencing.Unknown, get: func(out *gosnmp.SnmpPacket) { out.RequestID = 0 }},
		"returns the state as text": {want: fencing.Unknown, says: "OctetString", get: func(out *gosnmp.SnmpPacket) {
			out.Variables[0].Type, out.Variables[0].Value = gosnmp.OctetString, "2"
		}},
		"ends in errors": {
			want: fencing.Unknown,
			says: "GenErr",
			get:  func(out *gosnmp.SnmpPacket) { out.Error, out.ErrorIndex = gosnmp.GenErr, 1 },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newScriptedAgent(t)
			a.onSet, a.onGet = c.set, c.get
			d := openDevice(t, serveAgent(t, a.agent), "apc-rpdu", "3,5", "timeout", "100ms")
			timing := limit
			if c.want == fencing.Confirmed {
				timing.OffAttemptTimeout, timing.OperationTimeout = time.Minute, time.Minute
			}
			r := fencetest.ExpectOutcome(t, timing, c.want, c.says, d)
			a.mu.Lock()
			defer a.mu.Unlock()
			powered := a.agent.PDU.PoweredOutlets()
			hasPower := slices.Contains(powered, "3") || slices.Contains(powered, "5")
			if r.Outcome == fencing.Confirmed && hasPower {
				t.Errorf("a false success: on are %v", powered)
			}
			if len(a.sets) == 0 || len(a.sets[0]) != 2 {
				t.Errorf("the first Set should have both outlets: %v", a.sets)
			}
		})
	}
}

// TestOneOutletPerRequest checks that the driver sends one request per outlet after the agent has
// once rejected a request for two.
func TestOneOutletPerRequest(t *testing.T) {
	a := newScriptedAgent(t)
	a.onSet = rejectMultiOutletSet(gosnmp.GenErr, 1)
	d := openDevice(t, serveAgent(t, a.agent), "apc-rpdu", "3,5")
	must.NoError(t, errors.Join(d.Off(t.Context()), d.On(t.Context()), d.Close(t.Context())))
	a.mu.Lock()
	defer a.mu.Unlock()
	var asked []string
	for _, s := range a.sets {
		asked = append(asked, strings.Join(s, "+"))
	}
	if got := strings.Join(asked, " "); got != "3+5 3 5 3 5" {
		t.Errorf("asked for %s", got)
	}
}
