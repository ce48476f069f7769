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

// scripted is an APC Rack PDU whose answers a test changes, for what no real agent at hand does: real ones are in test/fencing.
type scripted struct {
	agent *snmppdu.Agent
	set   setter // nil carries each Set out
	// get may change the answer to a Get of outlets, once there was a Set.
	get func(answer *gosnmp.SnmpPacket)

	mu   sync.Mutex
	sets [][]string // the outlets of each Set
}

// setter does what it likes with a Set, and may change the answer.
type setter func(a *scripted, req, answer *gosnmp.SnmpPacket)

func script(t *testing.T) *scripted {
	s := &scripted{agent: &snmppdu.Agent{PDU: product(t, "apc-rpdu")}}
	s.agent.SetHandler = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		s.mu.Lock()
		defer s.mu.Unlock()
		var outlets []string
		for _, v := range req.Variables {
			outlets = append(outlets, v.Name[strings.LastIndex(v.Name, ".")+1:])
		}
		s.sets = append(s.sets, outlets)
		if s.set != nil {
			s.set(s, req, out)
		} else {
			s.agent.ApplySet(req, out)
		}
		return out
	}
	s.agent.ModifyResponse = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.get != nil && req.PDUType == gosnmp.GetRequest && req.Variables[0].Name != sysObjectID && len(s.sets) > 0 {
			s.get(out)
		}
		return out
	}
	return s
}

// half carries a Set out for its first outlet.
func (s *scripted) half(req *gosnmp.SnmpPacket) {
	one := *req
	one.Variables = req.Variables[:1]
	s.agent.ApplySet(&one, &gosnmp.SnmpPacket{})
}

// singly refuses a Set of several outlets.
func singly(status gosnmp.SNMPError, index uint8) setter {
	return func(a *scripted, req, out *gosnmp.SnmpPacket) {
		if len(req.Variables) > 1 {
			out.Error, out.ErrorIndex = status, index
			return
		}
		a.agent.ApplySet(req, out)
	}
}

func TestScriptedAgents(t *testing.T) {
	t.Parallel()
	limit := fencing.Timing{OffAttemptTimeout: 6 * time.Second, ContactTimeout: time.Minute, CallTimeout: time.Minute}
	for name, c := range map[string]struct {
		set  setter
		get  func(*gosnmp.SnmpPacket)
		want fencing.Outcome
		says string
	}{
		"healthy":                      {want: fencing.Confirmed},
		"takes one outlet per request": {set: singly(gosnmp.TooBig, 0), want: fencing.Confirmed},
		"carries half of it out and refuses": {want: fencing.Unknown, says: "outlet 5 (NotWritable)", set: func(a *scripted, req, out *gosnmp.SnmpPacket) {
			a.half(req)
			out.Error, out.ErrorIndex = gosnmp.NotWritable, 2
		}},
		"answers the Set with a report": {want: fencing.Unknown, says: "rejects the login", set: func(a *scripted, req, out *gosnmp.SnmpPacket) {
			a.half(req)
			out.PDUType = gosnmp.Report
			out.Variables = []gosnmp.SnmpPDU{{Name: ".1.3.6.1.6.3.15.1.1.5.0", Type: gosnmp.Integer, Value: 1}}
		}},
		"answers about other objects": {want: fencing.Unknown, set: func(_ *scripted, _, _ *gosnmp.SnmpPacket) {}, get: func(out *gosnmp.SnmpPacket) {
			for i := range out.Variables {
				out.Variables[i] = gosnmp.SnmpPDU{Name: ".1.3.6.1.4.1.318.1.1.12.3.5.1.1.4.7", Type: gosnmp.Integer, Value: 2}
			}
		}},
		"answers with too few values": {want: fencing.Unknown, get: func(out *gosnmp.SnmpPacket) { out.Variables = out.Variables[:1] }},
		"numbers every answer 0":      {want: fencing.Unknown, get: func(out *gosnmp.SnmpPacket) { out.RequestID = 0 }},
		"tells the state as a text": {want: fencing.Unknown, says: "OctetString", get: func(out *gosnmp.SnmpPacket) {
			out.Variables[0].Type, out.Variables[0].Value = gosnmp.OctetString, "2"
		}},
		"ends in errors": {want: fencing.Unknown, says: "GenErr", get: func(out *gosnmp.SnmpPacket) { out.Error, out.ErrorIndex = gosnmp.GenErr, 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := script(t)
			a.set, a.get = c.set, c.get
			d := openDevice(t, serve(t, a.agent), "apc-rpdu", "3,5", "timeout", "100ms")
			timing := limit
			if c.want == fencing.Confirmed {
				timing.OffAttemptTimeout, timing.OperationTimeout = time.Minute, time.Minute
			}
			r := fencetest.ExpectOutcome(t, timing, c.want, c.says, d)
			a.mu.Lock()
			defer a.mu.Unlock()
			if r.Outcome == fencing.Confirmed && (slices.Contains(a.agent.PDU.PoweredOutlets(), "3") || slices.Contains(a.agent.PDU.PoweredOutlets(), "5")) {
				t.Errorf("a false success: on are %v", a.agent.PDU.PoweredOutlets())
			}
			if len(a.sets) == 0 || len(a.sets[0]) != 2 {
				t.Errorf("the first Set should have both outlets: %v", a.sets)
			}
		})
	}
}

// TestOneOutletPerRequest: the agent that refuses two is asked so once, and then for each on its own.
func TestOneOutletPerRequest(t *testing.T) {
	a := script(t)
	a.set = singly(gosnmp.GenErr, 1)
	d := openDevice(t, serve(t, a.agent), "apc-rpdu", "3,5")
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
