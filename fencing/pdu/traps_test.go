package pdu

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
)

// TestUnitLeavesTheChain: the rows of four PDUs on one port move up when the first one leaves. The outlet is found where it is
// now, and one of the unit that left is not taken for another's.
func TestUnitLeavesTheChain(t *testing.T) {
	for _, name := range []string{"apc-rpdu2/four-on-a-port", "apc-epdu/two-on-a-port", "cyberpower-epdu2/four-on-a-port"} {
		p := product(t, name)
		address := serve(t, &snmppdu.Agent{PDU: p})
		second, first := openDevice(t, address, p.Profile.Model, "2.3"), openDevice(t, address, p.Profile.Model, "3")
		fencetest.ExpectPowerState(t, first, fencing.PowerOn)
		fencetest.ExpectPowerState(t, second, fencing.PowerOn)
		p.RemoveUnit(1)
		fencetest.ExpectPowerState(t, second, fencing.PowerOn) // in its new row
		if r := fencetest.Fence(t, roomy, second); r.Outcome != fencing.Confirmed || slices.Contains(p.PoweredOutlets(), "2.3") {
			t.Errorf("%s: %s: %s", name, r.Outcome, r.Reason)
		}
		written := len(p.SetRequests())
		r := fencetest.Fence(t, brief, first)
		if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, "no outlet 3. Its outlets are 2.1 to 2.") || len(p.SetRequests()) != written {
			t.Errorf("%s: %s: %s", name, r.Outcome, r.Reason)
		}
	}
}

// TestMarkedPlugs: a command would also switch what somebody else has marked on this PDU.
func TestMarkedPlugs(t *testing.T) {
	p := product(t, "wti-power")
	d := openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, "3")
	p.MarkOutlet("5", 2)
	time.AfterFunc(200*time.Millisecond, func() { p.RebootOutlet("3", time.Hour) }) // by somebody else: no effect of an order that was not given
	if r := fencetest.Fence(t, brief, d); r.Outcome != fencing.Refused || !slices.Contains(p.PoweredOutlets(), "5") || len(p.SetRequests()) > 0 {
		t.Errorf("%s, on are %v: %s", r.Outcome, p.PoweredOutlets(), r.Reason)
	}
	ready, err := d.Check(t.Context())
	if err != nil || !strings.Contains(strings.Join(ready.Errors, " "), "outlet 5 has a pending action") {
		t.Errorf("%+v, %v", ready, err)
	}
	p.MarkOutlet("5", 0)
	fencetest.ExpectOutcome(t, roomy, fencing.Confirmed, "", d)
	lawful(t, p)
}

// TestSignsContradict: an iPDU whose firmware says that column 11 is a threshold, and whose column 11 has the type of a state.
func TestSignsContradict(t *testing.T) {
	for firmware, column := range map[string]string{"OPDP_sLEN_v01.3_4": "INTEGER", "OPDP_sIBM_v01.3_3": "INTEGER", "OPDP_sIBM_v01.2_1": "GAUGE", "other": "GAUGE"} {
		profile := snmppdu.Profiles()["ibm-ipdu"]
		profile.ExtraObjects = slices.Clone(profile.ExtraObjects)
		for i := range profile.ExtraObjects {
			switch o := &profile.ExtraObjects[i]; o.Type {
			case "STRING":
				o.Value = firmware
			case "GAUGE":
				o.Type = column
			}
		}
		p := snmppdu.NewFromProfile(profile)
		r := fencetest.Fence(t, brief, openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), profile.Model, "3"))
		if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, firmware) || len(p.SetRequests()) > 0 {
			t.Errorf("%s, %s: %s: %s", firmware, column, r.Outcome, r.Reason)
		}
	}
}

// TestWrittenAndReadBack: an operator's own description names a threshold for the state. What would be written there would be
// read back, and nothing has shown that it is an outlet's.
func TestWrittenAndReadBack(t *testing.T) {
	profile := snmppdu.Profiles()["netio-snmp"]
	column := "47952.1.1.2.1"
	profile.ExtraObjects = []snmppdu.Object{{OID: column + ".3", Type: "INTEGER", Value: "6000", Writable: true}}
	p := snmppdu.NewFromProfile(profile)
	d := openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), customModel, "3", "object_id", ".1.3.6.1.4.1.47952.1",
		"off_oid", ".1.3.6.1.4.1."+column, "status_oid", ".1.3.6.1.4.1."+column, "off_value", "0", "on_value", "1", "status_off", "0", "status_on", "1")
	r := fencetest.Fence(t, brief, d)
	if r.Outcome == fencing.Confirmed || len(p.SetRequests()) > 0 || !strings.Contains(r.Evidence.Devices[0].Steps[1].Error, "Check the setting `model`") {
		t.Errorf("%s: %s; written: %+v; %+v", r.Outcome, r.Reason, p.SetRequests(), r.Evidence.Devices[0].Steps)
	}
}

// TestRestartInTheMiddle: the PDU takes the order, restarts before it has carried it out, and says off until it has asked its
// relays.
func TestRestartInTheMiddle(t *testing.T) {
	p := product(t, "apc-rpdu")
	a := &snmppdu.Agent{PDU: p}
	restarted := make(chan struct{})
	a.SetHandler = func(_, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket { // the only goroutine that uses a
		if a.Started.IsZero() {
			a.Started = time.Now()
			close(restarted)
		}
		return out
	}
	a.ModifyResponse = func(req, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		if !a.Started.IsZero() && req.PDUType == gosnmp.GetRequest {
			for i := range out.Variables {
				if strings.HasPrefix(out.Variables[i].Name, ".1.3.6.1.4.1.318.1.1.12.3.5.1.1.4.") {
					out.Variables[i].Value = 2
				}
			}
		}
		return out
	}
	fencetest.ExpectOutcome(t, brief, fencing.Unknown, "restarted", openDevice(t, serve(t, a), "apc-rpdu", "3"))
	<-restarted
}

// TestNotAPDU: a BMC that tells the sysObjectID of ATEN, and has none of its objects.
func TestNotAPDU(t *testing.T) {
	p := snmppdu.NewFromProfile(snmppdu.Profile{ObjectID: "21317"})
	for _, model := range []string{"aten-pe", "apc-rpdu"} {
		r := fencetest.Fence(t, brief, openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), model, "3"))
		if r.Outcome != fencing.Refused || len(p.SetRequests()) > 0 {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
		t.Log(r.Reason)
	}
}

// TestCustomOnlyIf: an operator's own description names the column that tells a failed relay.
func TestCustomOnlyIf(t *testing.T) {
	profile := snmppdu.Profiles()["vertiv-geist"]
	profile.ObjectID = "99999.1"
	p := snmppdu.NewFromProfile(profile)
	p.Configure(snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.RelaysWelded}})
	column := ".1.3.6.1.4.1.21239.5.2.3.5.1."
	d := openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), customModel, "3", "object_id", ".1.3.6.1.4.1.99999.1", "off_oid", column+"6", "off_value", "4",
		"on_value", "2", "status_oid", column+"4", "status_off", "2", "status_on", "1", "only_if_oid", column+"5", "only_if_value", "2")
	fencetest.ExpectOutcome(t, brief, fencing.Unknown, "only_if_oid", d)
}

// TestCheckNamesOutlets: a person knows a wrong outlet by the name that its owner has given it.
func TestCheckNamesOutlets(t *testing.T) {
	for name, version := range map[string]string{"apc-rpdu2/four-on-a-port": "2c", "eaton-revelation": "1"} {
		p := product(t, name)
		outlet := p.Profile.Outlets[30%len(p.Profile.Outlets)].Name
		d := openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, outlet, "version", version)
		ready, err := d.Check(t.Context())
		if want := fmt.Sprintf("outlet %s is named %q", outlet, "Outlet "+outlet); err != nil || !strings.Contains(ready.Reading.Identity, want) {
			t.Errorf("%s: %+v, %v", name, ready, err)
		}
		if zero := strings.Contains(strings.Join(ready.Warnings, " "), "from 0"); zero != (name == "eaton-revelation") {
			t.Errorf("%s: %v", name, ready.Warnings)
		}
	}
}

// TestNewSession: after a session that the PDU no longer knows, what it does not have is found out again.
func TestNewSession(t *testing.T) {
	d := openDevice(t, serve(t, &snmppdu.Agent{PDU: product(t, "apc-rpdu/old-firmware")}), "apc-rpdu", "3")
	for range 2 {
		fencetest.ExpectPowerState(t, d, fencing.PowerOn)
		must.NoError(t, d.Off(t.Context()))
		fencetest.ExpectPowerState(t, d, fencing.PowerOff)
		must.NoError(t, d.On(t.Context()))
		_ = d.failed(errStale)
	}
}

// A PDU that falls silent while its table is walked has not said that an outlet is missing: that would end all tries.
func TestBrokenWalkIsNoMissingOutlet(t *testing.T) {
	t.Parallel()
	p := product(t, "cyberpower-epdu2/four-on-a-port")
	address := serve(t, &snmppdu.Agent{PDU: p, ModifyResponse: func(request, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		if request.PDUType == gosnmp.GetBulkRequest {
			return nil
		}
		return answer
	}})
	if _, err := openDevice(t, address, p.Profile.Model, "2.3").Read(t.Context()); err == nil || errors.Is(err, fencing.ErrPermanent) {
		t.Error(err)
	}
}
