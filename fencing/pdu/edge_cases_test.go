package pdu

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
)

// TestDaisyChainedUnitIsRemoved checks chained PDUs whose table rows move up when the first unit is
// removed. An outlet must be found in its new row, and an outlet of the removed unit must not be
// confused with another.
func TestDaisyChainedUnitIsRemoved(t *testing.T) {
	for _, name := range []string{
		"apc-rpdu2/four-on-a-port", "apc-epdu/two-on-a-port", "cyberpower-epdu2/four-on-a-port",
	} {
		p := newSimulatedPDU(t, name)
		address := serveAgent(t, &snmppdu.Agent{PDU: p})
		second, first := openDevice(t, address, p.Profile.Model, "2.3"), openDevice(t, address, p.Profile.Model, "3")
		fencetest.ExpectPowerState(t, first, fencing.PowerOn)
		fencetest.ExpectPowerState(t, second, fencing.PowerOn)
		p.RemoveUnit(1)
		fencetest.ExpectPowerState(t, second, fencing.PowerOn) // The outlet is now in another row.
		if r := fencetest.Fence(t, longTiming, second); r.Outcome != fencing.Confirmed ||
			slices.Contains(p.PoweredOutlets(), "2.3") {
			t.Errorf("%s: %s: %s", name, r.Outcome, r.Reason)
		}
		written := len(p.SetRequests())
		r := fencetest.Fence(t, shortTiming, first)
		if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, "no outlet 3. Its outlets are 2.1 to 2.") ||
			len(p.SetRequests()) != written {
			t.Errorf("%s: %s: %s", name, r.Outcome, r.Reason)
		}
	}
}

// TestPendingActionBlocksCommand checks that no command is sent while another user has marked an
// action, because the command would execute that action too.
func TestPendingActionBlocksCommand(t *testing.T) {
	p := newSimulatedPDU(t, "wti-power")
	d := openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, "3")
	p.MarkOutlet("5", 2)
	// Another user's reboot must not count as the effect of a command that was never sent.
	time.AfterFunc(200*time.Millisecond, func() { p.RebootOutlet("3", time.Hour) })
	r := fencetest.Fence(t, shortTiming, d)
	if r.Outcome != fencing.Refused || !slices.Contains(p.PoweredOutlets(), "5") || len(p.SetRequests()) > 0 {
		t.Errorf("%s, on are %v: %s", r.Outcome, p.PoweredOutlets(), r.Reason)
	}
	ready, err := d.Check(t.Context())
	if err != nil || !strings.Contains(strings.Join(ready.Errors, " "), "outlet 5 has a pending action") {
		t.Errorf("%+v, %v", ready, err)
	}
	p.MarkOutlet("5", 0)
	fencetest.ExpectOutcome(t, longTiming, fencing.Confirmed, "", d)
	expectNoForbiddenWrites(t, p)
}

// TestConflictingVariantChecks checks that no command is sent to an IBM iPDU whose firmware version
// and type of column 11 do not indicate the same variant.
func TestConflictingVariantChecks(t *testing.T) {
	for firmware, column := range map[string]string{
		"OPDP_sLEN_v01.3_4": "INTEGER",
		"OPDP_sIBM_v01.3_3": "INTEGER",
		"OPDP_sIBM_v01.2_1": "GAUGE",
		"other":             "GAUGE",
	} {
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
		r := fencetest.Fence(t, shortTiming, openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), profile.Model, "3"))
		if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, firmware) || len(p.SetRequests()) > 0 {
			t.Errorf("%s, %s: %s: %s", firmware, column, r.Outcome, r.Reason)
		}
	}
}

// TestThresholdIsNotUsedAsOutletState checks a custom model that mistakes a threshold for the
// outlet's state. The driver must not write to it, because reading the value back would falsely
// confirm the power-off.
func TestThresholdIsNotUsedAsOutletState(t *testing.T) {
	profile := snmppdu.Profiles()["netio-snmp"]
	column := "47952.1.1.2.1"
	profile.ExtraObjects = []snmppdu.Object{{OID: column + ".3", Type: "INTEGER", Value: "6000", Writable: true}}
	p := snmppdu.NewFromProfile(profile)
	d := openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), customModel, "3", "object_id", ".1.3.6.1.4.1.47952.1",
		"off_oid", ".1.3.6.1.4.1."+column, "status_oid", ".1.3.6.1.4.1."+column, "off_value", "0", "on_value", "1",
		"status_off", "0", "status_on", "1")
	r := fencetest.Fence(t, shortTiming, d)
	steps := r.Evidence.Devices[0].Steps
	wasWritten := len(p.SetRequests()) > 0
	if r.Outcome == fencing.Confirmed || wasWritten || !strings.Contains(steps[1].Error, "Check the setting `model`") {
		t.Errorf("%s: %s; written: %+v; %+v", r.Outcome, r.Reason, p.SetRequests(), steps)
	}
}

// TestPDURestartsBeforeSwitching checks that nothing is confirmed if the PDU accepts the command,
// restarts before executing it, and reports "off" until it has queried its relays.
func TestPDURestartsBeforeSwitching(t *testing.T) {
	p := newSimulatedPDU(t, "apc-rpdu")
	a := &snmppdu.Agent{PDU: p}
	restarted := make(chan struct{})
	// Only the agent's goroutine accesses the agent's fields, so no lock is needed.
	a.SetHandler = func(_, out *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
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
	fencetest.ExpectOutcome(t, shortTiming, fencing.Unknown, "restarted",
		openDevice(t, serveAgent(t, a), "apc-rpdu", "3"))
	<-restarted
}

// TestNotAPDU checks that nothing is written to a BMC that reports ATEN's sysObjectID but has none
// of its objects.
func TestNotAPDU(t *testing.T) {
	p := snmppdu.NewFromProfile(snmppdu.Profile{ObjectID: "21317"})
	for _, model := range []string{"aten-pe", "apc-rpdu"} {
		r := fencetest.Fence(t, shortTiming, openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), model, "3"))
		if r.Outcome != fencing.Refused || len(p.SetRequests()) > 0 {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
		t.Log(r.Reason)
	}
}

// TestCustomOnlyIf checks that only_if_oid lets a custom model detect a failed relay.
func TestCustomOnlyIf(t *testing.T) {
	profile := snmppdu.Profiles()["vertiv-geist"]
	profile.ObjectID = "99999.1"
	p := snmppdu.NewFromProfile(profile)
	p.Configure(snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.RelaysWelded}})
	column := ".1.3.6.1.4.1.21239.5.2.3.5.1."
	d := openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), customModel, "3", "object_id", ".1.3.6.1.4.1.99999.1",
		"off_oid", column+"6", "off_value", "4",
		"on_value", "2", "status_oid", column+"4", "status_off", "2", "status_on", "1", "only_if_oid", column+"5",
		"only_if_value", "2")
	fencetest.ExpectOutcome(t, shortTiming, fencing.Unknown, "only_if_oid", d)
}

// TestCheckNamesOutlets checks that Check reports the outlets' labels, and warns if a PDU numbers
// its outlets from 0.
func TestCheckNamesOutlets(t *testing.T) {
	for name, version := range map[string]string{"apc-rpdu2/four-on-a-port": "2c", "eaton-revelation": "1"} {
		p := newSimulatedPDU(t, name)
		outlet := p.Profile.Outlets[30%len(p.Profile.Outlets)].Name
		d := openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, outlet, "version", version)
		ready, err := d.Check(t.Context())
		if want := fmt.Sprintf("outlet %s is named %q", outlet, "Outlet "+outlet); err != nil ||
			!strings.Contains(ready.Reading.Identity, want) {
			t.Errorf("%s: %+v, %v", name, ready, err)
		}
		if zero := strings.Contains(strings.Join(ready.Warnings, " "), "from 0"); zero != (name == "eaton-revelation") {
			t.Errorf("%s: %v", name, ready.Warnings)
		}
	}
}

// TestNewSession checks that the driver detects the unsupported columns again after a stale
// session.
func TestNewSession(t *testing.T) {
	d := openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: newSimulatedPDU(t, "apc-rpdu/old-firmware")}), "apc-rpdu", "3")
	for range 2 {
		fencetest.ExpectPowerState(t, d, fencing.PowerOn)
		must.NoError(t, d.Off(t.Context()))
		fencetest.ExpectPowerState(t, d, fencing.PowerOff)
		must.NoError(t, d.On(t.Context()))
		_ = d.handleRequestError(errStaleSession)
	}
}

// TestInterruptedWalkIsNotAMissingOutlet checks that a PDU that stops responding during a table
// walk does not cause a permanent error, which would end all retries.
func TestInterruptedWalkIsNotAMissingOutlet(t *testing.T) {
	t.Parallel()
	p := newSimulatedPDU(t, "cyberpower-epdu2/four-on-a-port")
	address := serveAgent(t, &snmppdu.Agent{
		PDU: p,
		ModifyResponse: func(request, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
			if request.PDUType == gosnmp.GetBulkRequest {
				return nil
			}
			return answer
		},
	})
	if _, err := openDevice(t, address, p.Profile.Model, "2.3").Read(t.Context()); err == nil ||
		errors.Is(err, fencing.ErrPermanent) {
		t.Error(err)
	}
}

// TestStaleSessionAtEveryRequest lets the session become stale at each request of a check in turn.
// The driver must not use the closed session, and must work again in the next call.
func TestStaleSessionAtEveryRequest(t *testing.T) {
	t.Parallel()
	for _, name := range productNames() {
		p := newSimulatedPDU(t, name)
		var remaining atomic.Int64
		address := serveAgent(t, &snmppdu.Agent{
			PDU: p,
			ModifyResponse: func(_, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
				if remaining.Add(-1) == 0 {
					const unknownEngineIDs = ".1.3.6.1.6.3.15.1.1.4.0"
					answer.PDUType = gosnmp.Report
					answer.Variables = []gosnmp.SnmpPDU{{Name: unknownEngineIDs, Type: gosnmp.Integer, Value: 1}}
				}
				return answer
			},
		})
		// The last two settings lead to the advice about a missing outlet and about a wrong model.
		for _, c := range [][2]string{{p.Profile.Model, "1"}, {p.Profile.Model, "99"}, {"apc-rpdu", "1"}} {
			settings := map[string]string{
				"address": address, "model": c[0], "outlets": c[1], "version": "2c", "community": "private",
			}
			if _, err := Open(settings); err != nil {
				continue // The model has another format for outlets.
			}
			d := openDevice(t, address, c[0], c[1])
			remaining.Store(0)
			_, wantErr := d.Check(t.Context())
			for n := range -remaining.Load() {
				must.NoError(t, d.Close(t.Context()))
				remaining.Store(n + 1)
				_, _ = d.Check(t.Context()) // The result depends on the request that fails.
				if _, err := d.Check(t.Context()); (err == nil) != (wantErr == nil) {
					t.Errorf("%s with %v, after request %d: got %v, want %v", name, c, n+1, err, wantErr)
				}
			}
		}
	}
}
