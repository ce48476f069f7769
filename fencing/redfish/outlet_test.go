package redfish_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
)

func withPDU(p simulated.PDU) simulated.Config { return simulated.Config{PDUs: []simulated.PDU{p}} }

// openOutlets returns a device for the outlets A1 and A3. If change is not nil, it adjusts the
// configuration first.
func openOutlets(t *testing.T, bmc *simulated.BMC, change func(*redfish.OutletConfig)) *redfish.OutletDevice {
	t.Helper()
	c := redfish.OutletConfig{Config: deviceConfig(bmc), Outlets: "A1, A3"}
	if change != nil {
		change(&c)
	}
	return fencetest.Open(t, redfish.NewOutlets, c)
}

// TestOutlets fences outlets and groups over HTTPS with each PDU fault, and checks that a power-off
// is confirmed only if it really happened.
func TestOutlets(t *testing.T) {
	t.Parallel()
	pair := map[string][]string{"db1": {"A1", "A3"}}
	group := func(c *redfish.OutletConfig) { c.Outlets, c.Group = "", "db1" }
	cases := map[string]struct {
		pdu    simulated.PDU
		change func(*redfish.OutletConfig)
		faults []simulated.Fault
		delay  time.Duration
		want   fencing.Outcome
		says   string
	}{
		"outlets": {want: confirmed},
		"slow":    {delay: 700 * time.Millisecond, want: confirmed},
		"by paths": {
			change: func(c *redfish.OutletConfig) { c.Outlets = pduPath + "/Outlets/A1," + pduPath + "/Outlets/A3" },
			want:   confirmed,
		},
		"pinned": {
			pdu:    simulated.PDU{SerialNumber: "PDU77"},
			change: func(c *redfish.OutletConfig) { c.Serial, c.PDU = "PDU77", "1" },
			want:   confirmed,
		},
		"group": {pdu: simulated.PDU{Groups: pair}, change: group, want: confirmed},
		"group, slow": {
			pdu:    simulated.PDU{Groups: pair},
			change: group,
			delay:  700 * time.Millisecond,
			want:   confirmed,
		},
		"session": {
			change: func(c *redfish.OutletConfig) { c.Auth = redfish.AuthSession },
			want:   confirmed,
		},
		"no /Actions/": {pdu: simulated.PDU{BareTargets: true}, want: confirmed},
		"no /Actions/, group": {
			pdu:    simulated.PDU{BareTargets: true, Groups: pair},
			change: group,
			want:   confirmed,
		},
		"the published target": {faults: faultList(simulated.SwappedTarget), want: confirmed},
		"412 to If-Match":      {faults: faultList(simulated.RefuseIfMatch), want: confirmed},
		"428 without it":       {faults: faultList(simulated.RequireIfMatch), want: confirmed},
		"500, acts":            {faults: faultList(simulated.ErrorButActs), want: confirmed},
		"nothing listed":       {faults: faultList(simulated.NoResetTypes), want: confirmed},
		"a foreign target": {
			faults: faultList(simulated.ForeignTarget),
			want:   refused,
			says:   "points to a different scheme",
		},
		"a foreign target, group": {
			pdu:    simulated.PDU{Groups: pair},
			change: group,
			faults: faultList(simulated.ForeignTarget),
			want:   refused,
			says:   "points to a different scheme",
		},
		"no Off offered": {
			faults: faultList(simulated.NoForceOff),
			want:   refused,
			says:   "does not support Off (supported: On, PowerCycle",
		},
		"locked": {faults: faultList(simulated.OutletLocked), want: unknown, says: "On locked"},
		"welded": {
			faults: faultList(simulated.OutletWelded, simulated.IgnoreActions),
			want:   unknown,
			says:   "A1=Off, but drawing 181.5 W",
		},
		"lies": {
			faults: faultList(simulated.IgnoreActions),
			want:   unknown,
			says:   "did not confirm power-off within",
		},
		"one of two lies": {
			pdu:    simulated.PDU{Outlets: []string{"A1", "A2", "A3"}},
			faults: faultList(simulated.LastOutletStaysOn),
			want:   unknown,
			says:   "A1=Off A3=On",
		},
		"one of a group": {
			pdu:    simulated.PDU{Groups: pair},
			change: group,
			faults: faultList(simulated.LastOutletStaysOn),
			want:   unknown,
			says:   "A1=Off A3=On group db1=On",
		},
		"the group lies": {
			pdu:    simulated.PDU{Groups: pair},
			change: group,
			faults: faultList(simulated.LastOutletStaysOn, simulated.GroupReportsOff),
			want:   unknown,
			says:   "A1=Off A3=On group db1=Off",
		},
		"powering off": {faults: faultList(simulated.StuckPoweringOff), want: unknown, says: "PoweringOff"},
		"null":         {faults: faultList(simulated.StateNull), want: unknown},
		"empty bodies": {faults: faultList(simulated.EmptyBodyAlways), want: refused},
		"401":          {faults: faultList(simulated.Unauthorized), want: refused, says: "401"},
		"403":          {faults: faultList(simulated.Forbidden), want: refused, says: "403"},
		"vanishes":     {faults: faultList(simulated.VanishAfterPost), want: unknown},
		"stalls": {
			faults: faultList(simulated.StallTLS),
			want:   refused,
			says:   "did not respond within",
		},
		"wrong serial": {
			pdu:    simulated.PDU{SerialNumber: "PDU77"},
			change: func(c *redfish.OutletConfig) { c.Serial = "PDU78" },
			want:   refused,
			says:   "wrong PDU",
		},
		"no such outlet": {
			change: func(c *redfish.OutletConfig) { c.Outlets = "A1,B9" },
			want:   refused,
			says:   `outlet "B9"`,
		},
		"no such path": {
			change: func(c *redfish.OutletConfig) { c.Outlets = pduPath + "/Outlets/B9" },
			want:   refused,
			says:   "A1, A2, A3, A4",
		},
		"no such group": {
			change: func(c *redfish.OutletConfig) { c.Outlets, c.Group = "", "db9" },
			want:   refused,
			says:   "db9",
		},
		"no such PDU": {
			change: func(c *redfish.OutletConfig) { c.PDU = "9" },
			want:   refused,
			says:   `PDU "9"`,
		},
	}
	for name, c := range cases {
		cfg := withPDU(c.pdu)
		cfg.PowerDelay = c.delay
		runInVirtualTime(t, name, cfg, c.faults, func(t *testing.T, bmc *simulated.BMC) {
			r := fencetest.ExpectOutcome(t, virtualTiming(), c.want, c.says, openOutlets(t, bmc, c.change).Via(bmc))
			if r.Outcome == confirmed {
				bothOff := bmc.Power("1/A1") == "Off" && bmc.Power("1/A3") == "Off"
				if !bothOff || r.Evidence.Kind != fencing.EvidenceFeedsOff || len(r.Evidence.Devices[0].Parts) < 2 {
					t.Errorf("a false success, or no evidence: A1 %s, A3 %s, %+v",
						bmc.Power("1/A1"), bmc.Power("1/A3"), r.Evidence)
				}
			}
			if bmc.Power("1/A2") != "On" {
				t.Error("an outlet that is not ours was switched")
			}
			if bmc.SessionCount() > 0 {
				t.Error("a session was left behind")
			}
		})
	}
}

const pduPath = "/redfish/v1/PowerEquipment/RackPDUs/1"

// TestTwoPDUs checks that the settings must select a PDU if the service has several.
func TestTwoPDUs(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, simulated.Config{PDUs: []simulated.PDU{{ID: "left"}, {ID: "right"}}})
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Refused, "2 PDUs", openOutlets(t, bmc, nil))
	r := fencetest.Fence(t, fencetest.LongTiming, openOutlets(t, bmc, func(c *redfish.OutletConfig) {
		c.PDU = "right"
	}))
	if r.Outcome != fencing.Confirmed || bmc.Power("right/A1") != "Off" || bmc.Power("left/A1") != "On" {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
	on := fencing.On(t.Context(),
		fencetest.NewHost(openOutlets(t, bmc, func(c *redfish.OutletConfig) { c.PDU = "right" })), fencetest.LongTiming)
	if on.Outcome != fencing.Confirmed || bmc.Power("right/A3") != "On" {
		t.Errorf("%s: %s", on.Outcome, on.Reason)
	}
}

func TestGroupIsOneCommand(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, withPDU(simulated.PDU{Groups: map[string][]string{"db1": {"A1", "A3"}}}))
	d := openOutlets(t, bmc, func(c *redfish.OutletConfig) { c.Outlets, c.Group = "", "db1" })
	connections := bmc.ConnectionCount()
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", d)
	for _, c := range bmc.Commands() {
		if c.ResetType != "Off" || c.Status != 204 {
			t.Errorf("%+v", c)
		}
	}
	if n := bmc.ConnectionCount() - connections; n != 1 {
		t.Errorf("%d connections", n)
	}
}

func TestOutletCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		faults   []simulated.Fault
		ready    bool
		warnings string
	}{
		"healthy": {ready: true, warnings: "Set `serial` to \"PDU77\""},
		"locked":  {faultList(simulated.OutletLocked), true, "A1 is locked"},
		"foreign": {faultList(simulated.ForeignTarget), false, ""},
		"no Off":  {faultList(simulated.NoForceOff), false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bmc := startBMC(t, withPDU(simulated.PDU{SerialNumber: "PDU77"}), c.faults...)
			d := openOutlets(t, bmc, nil)
			r, err := d.Check(t.Context())
			err = errors.Join(err, d.Close(t.Context()))
			warnings := strings.Join(r.Warnings, "\n")
			if err != nil || r.Ready() != c.ready || !strings.Contains(warnings, c.warnings) {
				t.Errorf("%+v, %v", r, err)
			}
			if len(bmc.Commands()) > 0 {
				t.Errorf("%+v", bmc.Commands())
			}
		})
	}
}

func TestOpenOutletsReportsEveryError(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, redfish.OpenOutlets, map[string]string{
		"url":     "ftp://pdu",
		"user":    "admin",
		"outlets": "A1,A1,Outlets/B",
		"group":   "db1",
		"system":  "/redfish/v1/Systems/1",
		"colour":  "blue",
	}, "", "url", "password", "A1 is listed twice", "cannot both be set", "neither an ID", "system: no such setting",
		"colour: no such setting")
	fencetest.ExpectInvalidSettings(t, redfish.OpenOutlets,
		map[string]string{"url": "https://pdu", "user": "u", "password": "p"}, "", "`outlets` or `group`")
	d, err := redfish.OpenOutlets(map[string]string{
		"url":      "https://pdu",
		"user":     "u",
		"password": "p",
		"outlets":  "A1, A3",
	})
	if err != nil || d.Name() != "pdu outlet A1, A3" {
		t.Errorf("%v, %v", d, err)
	}
}
