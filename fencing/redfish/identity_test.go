package redfish_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// TestIdentity checks that, of several blades behind one BMC, either exactly the configured one is
// switched or none is.
func TestIdentity(t *testing.T) {
	blades := withSystems(
		simulated.System{ID: "A", UUID: "AAAAAAAA-0000-4000-8000-000000000001", SerialNumber: "SN1", HostName: "db1"},
		simulated.System{ID: "B", UUID: "bbbbbbbb-0000-4000-8000-000000000002", SerialNumber: "SN2", HostName: "db2"},
		simulated.System{ID: "C", UUID: "cccccccc-0000-4000-8000-000000000003", SerialNumber: "SN2", HostName: "db3"},
	)
	const path = "/redfish/v1/Systems/"
	cases := map[string]struct {
		pin  redfish.Config
		want string // want is the blade that is powered off, or empty for none.
	}{
		"path":                 {redfish.Config{System: path + "A"}, "A"},
		"uuid, other case":     {redfish.Config{UUID: "aaaaaaaa-0000-4000-8000-000000000001"}, "A"},
		"host name":            {redfish.Config{HostName: "db2"}, "B"},
		"serial and host name": {redfish.Config{Serial: "SN2", HostName: "db3"}, "C"},
		"path and uuid": {
			redfish.Config{System: path + "B", UUID: "bbbbbbbb-0000-4000-8000-000000000002"},
			"B",
		},
		"nothing":                {redfish.Config{}, ""},
		"serial of two":          {redfish.Config{Serial: "SN2"}, ""},
		"serial in another case": {redfish.Config{Serial: "sn1"}, ""},
		"unknown uuid":           {redfish.Config{UUID: "dddddddd-0000-4000-8000-000000000004"}, ""},
		"path and another's uuid": {
			redfish.Config{System: path + "A", UUID: "bbbbbbbb-0000-4000-8000-000000000002"},
			"",
		},
		"path and another's serial": {redfish.Config{System: path + "A", Serial: "SN2"}, ""},
		"uuid and another's name": {
			redfish.Config{UUID: "aaaaaaaa-0000-4000-8000-000000000001", HostName: "db2"},
			"",
		},
		"unknown path": {redfish.Config{System: path + "D"}, ""},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			bmc := startBMC(t, blades)
			cfg := deviceConfig(bmc)
			cfg.System = c.pin.System
			cfg.UUID = c.pin.UUID
			cfg.Serial = c.pin.Serial
			cfg.HostName = c.pin.HostName
			want := fencing.Confirmed
			if c.want == "" {
				want = fencing.Refused
			}
			fencetest.ExpectOutcome(t, fencetest.LongTiming, want, "", openDevice(t, cfg))
			for _, id := range []string{"A", "B", "C"} {
				if off := bmc.Power(id) == simulated.Off; off != (id == c.want) {
					t.Errorf("blade %s off: %v", id, off)
				}
			}
		})
	}
}

// TestIdentityBlankedWhenOff covers BMCs that do not know the identifiers of a machine that is off.
// Such a machine still gets the command, without which Off does not count. A running machine
// without identifiers gets no command.
func TestIdentityBlankedWhenOff(t *testing.T) {
	bmc := startBMC(t, withSystems(simulated.System{Power: simulated.Off}))
	cfg := deviceConfig(bmc)
	cfg.System, cfg.Serial = "/redfish/v1/Systems/1", "SN1"
	d := openDevice(t, cfg)
	fencetest.ExpectPowerState(t, d, fencing.PowerOff)
	if err := errors.Join(d.Off(t.Context()), d.Close(t.Context())); err != nil || len(bmc.Commands()) != 1 {
		t.Errorf("%v, commands %v", err, bmc.Commands())
	}
	must.NoError(t, bmc.SetPower("1", simulated.On))
	if err := d.Off(t.Context()); !errors.Is(err, fencing.ErrPermanent) || len(bmc.Commands()) != 1 {
		t.Errorf("%v, commands %v", err, bmc.Commands())
	}
	_ = d.Close(t.Context())
}

func TestCheck(t *testing.T) {
	cases := map[string]struct {
		config  simulated.Config
		faults  []simulated.Fault
		change  func(*redfish.Config)
		ready   bool
		mention string // mention must appear in the errors or warnings.
	}{
		"good":         {ready: true},
		"read-only":    {config: simulated.Config{Role: "ReadOnly"}, ready: true, mention: "ConfigureComponents"},
		"no accounts":  {faults: faultList(simulated.NoAccounts), ready: true, mention: "cannot determine whether"},
		"no ForceOff":  {faults: faultList(simulated.NoForceOff), mention: "does not support ForceOff"},
		"no values":    {faults: faultList(simulated.NoResetTypes), ready: true, mention: "lists no reset types"},
		"unauthorized": {faults: faultList(simulated.Unauthorized), mention: "401"},
		"empty body":   {faults: faultList(simulated.EmptyBodyAlways), mention: "no usable data about the host"},
		"insecure": {
			change:  func(c *redfish.Config) { c.CertSHA256, c.Insecure = "", true },
			ready:   true,
			mention: "not verified",
		},
		"not pinned":   {change: func(c *redfish.Config) { c.Serial = "" }, ready: true, mention: "the right machine"},
		"wrong serial": {change: func(c *redfish.Config) { c.Serial = "SN9" }, mention: "wrong machine"},
		"pins are unknown": {
			config:  withSystems(simulated.System{SerialNumber: "", HostName: "x"}),
			change:  func(c *redfish.Config) { c.System = "/redfish/v1/Systems/1" },
			mention: "cannot verify the identity of the machine",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if len(c.config.Systems) == 0 {
				c.config.Systems = []simulated.System{{SerialNumber: "SN1"}}
			}
			bmc := startBMC(t, c.config, c.faults...)
			cfg := deviceConfig(bmc)
			cfg.Serial = "SN1"
			if c.change != nil {
				c.change(&cfg)
			}
			state := fencing.Check(t.Context(), fencetest.NewHost(openDevice(t, cfg)), fencetest.LongTiming)
			r := state.Devices[0].Readiness
			text := strings.Join(append(r.Errors, r.Warnings...), "; ")
			hasUnwantedText := c.mention == "" && text != ""
			if r.Ready() != c.ready || !strings.Contains(text, c.mention) || hasUnwantedText {
				t.Errorf("ready %v: %s", r.Ready(), text)
			}
			if len(bmc.Commands()) > 0 {
				t.Errorf("a check sent %v", bmc.Commands())
			}
			if name == "insecure" && !strings.Contains(text, bmc.Fingerprint()) {
				t.Errorf("the warning does not name the fingerprint to pin: %s", text)
			}
		})
	}
}
