package pdu

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"

	"quorate/fencing"
	"quorate/fencing/fencetest"
	"quorate/fencing/simulated/snmppdu"
	"quorate/test/must"
)

// scripted is an APC Rack PDU whose answers a test changes, for what no real agent at hand does: real ones are in test/fencing.
type scripted struct {
	agent *snmppdu.Agent
	// set answers a Set; nil carries it out. It may change the answer, or return nil for none.
	set func(req, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket
	// get may change the answer to a Get of outlets, once there was a Set.
	get func(answer *gosnmp.SnmpPacket)

	mu   sync.Mutex
	sets [][]string // the outlets of each Set
}

func script(t *testing.T) *scripted {
	s := &scripted{agent: &snmppdu.Agent{PDU: product(t, "apc-rpdu")}}
	s.agent.Instead = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		s.mu.Lock()
		defer s.mu.Unlock()
		var outlets []string
		for _, v := range req.Variables {
			outlets = append(outlets, v.Name[strings.LastIndex(v.Name, ".")+1:])
		}
		s.sets = append(s.sets, outlets)
		if s.set != nil {
			return s.set(req, out)
		}
		s.agent.Set(req, out)
		return out
	}
	s.agent.Change = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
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
	s.agent.Set(&one, &gosnmp.SnmpPacket{})
}

func refuse(status gosnmp.SNMPError, index uint8) func(_, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
	return func(_, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		out.Error, out.ErrorIndex = status, index
		return out
	}
}

func TestScriptedAgents(t *testing.T) {
	t.Parallel()
	limit := fencing.Timing{Attempt: 6 * time.Second, Contact: time.Minute, Call: time.Minute}
	for name, c := range map[string]struct {
		script func(a *scripted)
		want   fencing.Outcome
		says   string
	}{
		"healthy": {func(*scripted) {}, fencing.Confirmed, ""},
		"takes one outlet per request": {func(a *scripted) {
			a.set = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
				if len(req.Variables) > 1 {
					return refuse(gosnmp.TooBig, 0)(req, out)
				}
				a.agent.Set(req, out)
				return out
			}
		}, fencing.Confirmed, ""},
		"carries half of it out and refuses": {func(a *scripted) {
			a.set = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
				a.half(req)
				return refuse(gosnmp.NotWritable, 2)(req, out)
			}
		}, fencing.Unknown, "outlet 5 (NotWritable)"},
		"answers the Set with a report": {func(a *scripted) {
			a.set = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
				a.half(req)
				out.PDUType = gosnmp.Report
				out.Variables = []gosnmp.SnmpPDU{{Name: ".1.3.6.1.6.3.15.1.1.5.0", Type: gosnmp.Integer, Value: 1}}
				return out
			}
		}, fencing.Unknown, "rejects the login"},
		"answers about other objects": {func(a *scripted) {
			a.get = func(out *gosnmp.SnmpPacket) {
				for i := range out.Variables {
					out.Variables[i].Name = ".1.3.6.1.4.1.318.1.1.12.3.5.1.1.4.7"
					out.Variables[i].Value = 2
					out.Variables[i].Type = gosnmp.Integer
				}
			}
			a.set = func(_, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket { return out }
		}, fencing.Unknown, ""},
		"answers with too few values": {func(a *scripted) {
			a.get = func(out *gosnmp.SnmpPacket) {
				out.Variables = out.Variables[:1]
			}
		}, fencing.Unknown, ""},
		"numbers every answer 0": {func(a *scripted) {
			a.get = func(out *gosnmp.SnmpPacket) {
				out.RequestID = 0
			}
		}, fencing.Unknown, ""},
		"tells the state as a text": {func(a *scripted) {
			a.get = func(out *gosnmp.SnmpPacket) {
				out.Variables[0].Type, out.Variables[0].Value = gosnmp.OctetString, "2"
			}
		}, fencing.Unknown, "OctetString"},
		"ends in errors": {func(a *scripted) {
			a.get = func(out *gosnmp.SnmpPacket) {
				out.Error, out.ErrorIndex = gosnmp.GenErr, 1
			}
		}, fencing.Unknown, "GenErr"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := script(t)
			c.script(a)
			d := fencetest.Open(t, Open, map[string]string{
				"address": serve(t, a.agent), "model": "apc-rpdu", "outlets": "3,5", "version": "2c", "community": "private", "timeout": "100ms",
			})
			timing := limit
			if c.want == fencing.Confirmed {
				timing.Attempt, timing.Operation = time.Minute, time.Minute
			}
			r := fencetest.Try(t, timing, d)
			a.mu.Lock()
			defer a.mu.Unlock()
			if r.Outcome != c.want || !strings.Contains(r.Reason, c.says) {
				t.Errorf("%s: %s", r.Outcome, r.Reason)
			}
			if r.Outcome == fencing.Confirmed && (slices.Contains(a.agent.PDU.On(), "3") || slices.Contains(a.agent.PDU.On(), "5")) {
				t.Errorf("a false success: on are %v", a.agent.PDU.On())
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
	a.set = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		if len(req.Variables) > 1 {
			return refuse(gosnmp.GenErr, 1)(req, out)
		}
		a.agent.Set(req, out)
		return out
	}
	d := fencetest.Open(t, Open, map[string]string{"address": serve(t, a.agent), "model": "apc-rpdu", "outlets": "3,5", "version": "2c", "community": "private"})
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
