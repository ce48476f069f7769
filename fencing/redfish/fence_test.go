package redfish_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/test/must"
)

const password = fencetest.PasswordPrefix + "-of-the-BMC"

const confirmed, refused, unknown = fencing.Confirmed, fencing.Refused, fencing.Unknown

// virtualTiming returns the timeouts for tests in virtual time. They are short, because every poll
// costs real CPU time.
func virtualTiming() fencing.Timing {
	return fencing.Timing{
		OffAttemptTimeout: 6 * time.Second,
		ContactTimeout:    4 * time.Second,
		CallTimeout:       3 * time.Second,
		FastPollDuration:  time.Second,
		Linger:            2 * time.Second,
	}
}

// runInVirtualTime runs a subtest with an in-memory BMC in virtual time, where waiting is free and
// CPU load cannot cause timeouts.
func runInVirtualTime(
	t *testing.T, name string, c simulated.Config, faults []simulated.Fault, run func(*testing.T, *simulated.BMC),
) {
	c.InMemory = true
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { run(t, startBMC(t, c, faults...)) })
	})
}

func startBMC(t testing.TB, c simulated.Config, faults ...simulated.Fault) *simulated.BMC {
	t.Helper()
	c.Password = password
	return simulated.Start(t, c, faults...)
}

func deviceConfig(bmc *simulated.BMC) redfish.Config {
	return redfish.Config{
		Name:        "bmc",
		URL:         bmc.URL(),
		Username:    "admin",
		Password:    password,
		TLSOptions:  options.TLSOptions{CertSHA256: bmc.Fingerprint()},
		CallTimeout: 30 * time.Second, // The Timing of each test limits the calls.
	}
}

func openDevice(t testing.TB, c redfish.Config) *redfish.Device {
	return fencetest.Open(t, redfish.New, c)
}

// TestFaults runs the complete fencing sequence over HTTPS against a BMC with each simulated fault.
func TestFaults(t *testing.T) {
	t.Parallel()
	type want struct {
		outcome fencing.Outcome
		power   string // power is the machine's real state afterward.
		reason  string
	}
	cases := map[string]struct {
		config  simulated.Config
		auth    redfish.Auth
		system  string
		chassis string
		faults  []simulated.Fault
		off     bool // off means that the machine is off at the start.
		want    want
	}{
		"healthy":          {want: want{confirmed, "Off", "2 times in a row"}},
		"healthy, session": {auth: redfish.AuthSession, want: want{confirmed, "Off", ""}},
		"slow off": {
			config: simulated.Config{PowerDelay: 700 * time.Millisecond},
			want:   want{confirmed, "Off", ""},
		},
		"already off": {off: true, want: want{confirmed, "Off", ""}},
		"already off, conflict": {
			off:    true,
			faults: faultList(simulated.ConflictWhenOff),
			want:   want{confirmed, "Off", ""},
		},
		"action info": {
			config: withSystems(simulated.System{ActionInfo: true}),
			want:   want{confirmed, "Off", ""},
		},
		"no values listed":     {faults: faultList(simulated.NoResetTypes), want: want{confirmed, "Off", ""}},
		"412 to If-Match":      {faults: faultList(simulated.RefuseIfMatch), want: want{confirmed, "Off", ""}},
		"412 without If-Match": {faults: faultList(simulated.RequireIfMatch412), want: want{confirmed, "Off", ""}},
		"428 without If-Match": {faults: faultList(simulated.RequireIfMatch), want: want{confirmed, "Off", ""}},
		"500 but acts":         {faults: faultList(simulated.ErrorButActs), want: want{confirmed, "Off", ""}},
		"post never answered":  {faults: faultList(simulated.StallPost), want: want{confirmed, "Off", ""}},
		"empty body in between": {
			config: simulated.Config{PowerDelay: 400 * time.Millisecond},
			faults: faultList(simulated.EmptyBody),
			want:   want{confirmed, "Off", ""},
		},
		"empty body, searching": {
			config: simulated.Config{PowerDelay: 2 * time.Second, Systems: []simulated.System{{SerialNumber: "SN1"}}},
			faults: faultList(simulated.EmptyBody),
			want:   want{confirmed, "Off", ""},
		},
		"sessions full": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.SessionsFull),
			want:   want{confirmed, "Off", ""},
		},
		"no session service": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.NoSessions),
			want:   want{confirmed, "Off", ""},
		},
		"stall connect": {
			faults: faultList(simulated.StallConnect),
			want:   want{refused, "On", "the device did not respond within"},
		},
		"stall after TLS": {
			faults: faultList(simulated.StallTLS),
			want:   want{refused, "On", "the device did not respond within"},
		},
		"unauthorized": {faults: faultList(simulated.Unauthorized), want: want{refused, "On", "401"}},
		"unauthorized, session": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.Unauthorized),
			want:   want{refused, "On", "401"},
		},
		"forbidden": {faults: faultList(simulated.Forbidden), want: want{refused, "On", "403"}},
		"no ForceOff": {
			faults: faultList(simulated.NoForceOff),
			want:   want{refused, "On", "does not support ForceOff"},
		},
		"no ForceOff, ActionInfo": {
			config: withSystems(simulated.System{ActionInfo: true}),
			faults: faultList(simulated.NoForceOff),
			want:   want{refused, "On", "does not support ForceOff"},
		},
		"two systems": {
			config: withSystems(simulated.System{}, simulated.System{}),
			want:   want{refused, "On", "2 systems"},
		},
		"500": {
			faults: faultList(simulated.ServerError),
			want:   want{unknown, "On", "last state: on"},
		},
		"lie": {
			faults: faultList(simulated.IgnoreActions),
			want:   want{unknown, "On", "last state: on"},
		},
		"stuck": {
			faults: faultList(simulated.StuckPoweringOff),
			want:   want{unknown, "On", "PoweringOff"},
		},
		"vanishes after POST": {
			faults: faultList(simulated.VanishAfterPost),
			want:   want{unknown, "Off", "stopped responding"},
		},
		"stalls after POST": {
			faults: faultList(simulated.StallAfterPost),
			want:   want{unknown, "Off", "stopped responding"},
		},
		"empty body for ever": {
			faults: faultList(simulated.EmptyBodyAlways),
			want:   want{refused, "On", "did not confirm power-off within"},
		},
		"paused for ever": {faults: faultList(simulated.StatePaused), want: want{unknown, "Off", "Paused"}},
		"state null": {
			faults: faultList(simulated.StateNull),
			want:   want{unknown, "Off", "last state: unknown"},
		},
		"session lost": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.SessionLost),
			want:   want{confirmed, "Off", ""},
		},
		"session stale, 429": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.SessionStale),
			want:   want{confirmed, "Off", ""},
		},
		"forbidden, session": {
			auth:   redfish.AuthSession,
			faults: faultList(simulated.Forbidden),
			want:   want{refused, "On", "403"},
		},
		"restarted a moment ago": {
			faults: faultList(simulated.JustRestarted, simulated.IgnoreActions),
			want:   want{unknown, "On", "because the BMC restarted"},
		},
		"starting": {
			faults: faultList(simulated.ReportsStarting, simulated.IgnoreActions),
			want:   want{unknown, "On", "may be booting (Status.State is Starting)"},
		},
		"202 with a task": {
			config: simulated.Config{PowerDelay: 400 * time.Millisecond},
			faults: faultList(simulated.AcceptTask),
			want:   want{confirmed, "Off", ""},
		},
		"202, and the task fails": {
			faults: faultList(simulated.TaskFails),
			want:   want{unknown, "On", "last state: on"},
		},
		"503 to everything": {
			faults: faultList(simulated.Unavailable),
			want:   want{refused, "On", "did not confirm power-off within"},
		},
		"10 s for each answer": {
			faults: faultList(simulated.SlowResponses),
			want:   want{refused, "On", "the device did not respond within"},
		},
		"only the chassis": {
			config:  withSystems(simulated.System{ChassisReset: true}),
			chassis: "/redfish/v1/Chassis/1",
			want:    want{confirmed, "Off", ""},
		},
		"only the chassis, no path": {
			config: withSystems(simulated.System{ChassisReset: true}),
			want:   want{refused, "On", "no action ComputerSystem.Reset"},
		},
		"chassis without ForceOff": {
			config:  withSystems(simulated.System{ChassisReset: true}),
			chassis: "/redfish/v1/Chassis/1",
			faults:  faultList(simulated.NoForceOff),
			want:    want{refused, "On", "does not support ForceOff"},
		},
		"chassis of another system": {
			config:  withSystems(simulated.System{ChassisReset: true}, simulated.System{ChassisReset: true}),
			system:  "/redfish/v1/Systems/1",
			chassis: "/redfish/v1/Chassis/2",
			want:    want{refused, "On", "must contain only the system to fence"},
		},
		"chassis of two systems": {
			config:  simulated.Config{SharedChassis: true, Systems: []simulated.System{{ChassisReset: true}, {}}},
			system:  "/redfish/v1/Systems/1",
			chassis: "/redfish/v1/Chassis/1",
			want:    want{refused, "On", "must contain only the system to fence"},
		},
		"chassis is a system": {
			config:  withSystems(simulated.System{ChassisReset: true}),
			chassis: "/redfish/v1/Systems/1",
			want:    want{refused, "On", "is not a chassis"},
		},
		"flickers, and lies": {
			faults: faultList(simulated.FlickersOff, simulated.IgnoreActions),
			want:   want{unknown, "On", ""},
		},
	}
	for name, c := range cases {
		runInVirtualTime(t, name, c.config, c.faults, func(t *testing.T, bmc *simulated.BMC) {
			if c.off {
				must.NoError(t, bmc.SetPower("1", simulated.Off))
			}
			cfg := deviceConfig(bmc)
			cfg.Auth, cfg.System, cfg.Chassis = c.auth, c.system, c.chassis
			// Another client's ForceOff is in progress while the driver looks for the system.
			if name == "empty body, searching" {
				cfg.Serial = "SN1"
				forceOff(t, bmc)
			}
			r := fencetest.ExpectOutcome(t, virtualTiming(), c.want.outcome, c.want.reason, openDevice(t, cfg).Via(bmc))
			if got := bmc.Power("1"); got != c.want.power {
				t.Errorf("the machine is %s, want %s", got, c.want.power)
			}
			if r.Outcome == confirmed {
				checkEvidence(t, r.Evidence)
			}
			if n := bmc.ConnectionCount(); strings.HasPrefix(name, "healthy") && n != 1 {
				t.Errorf("%d connections; a BMC gets one", n)
			}
			if c.off && len(bmc.Commands()) == 0 {
				t.Error("a machine that was off received no command, although it might have been off only briefly")
			}
			if stillThere := bmc.SessionCount(); stillThere > 0 && name != "stalls after POST" {
				t.Errorf("%d sessions are left behind", stillThere)
			}
		})
	}
}

// forceOff sends ForceOff through a separate device, and does not wait for its effect.
func forceOff(t *testing.T, bmc *simulated.BMC) {
	t.Helper()
	d := openDevice(t, deviceConfig(bmc)).Via(bmc)
	must.NoError(t, errors.Join(d.Off(t.Context()), d.Close(t.Context())))
}

func faultList(f ...simulated.Fault) []simulated.Fault   { return f }
func withSystems(s ...simulated.System) simulated.Config { return simulated.Config{Systems: s} }

// checkEvidence checks that the evidence ends with two readings of Off, and identifies the system.
func checkEvidence(t *testing.T, e fencing.Evidence) {
	t.Helper()
	d := e.Devices[len(e.Devices)-1]
	n := len(d.Readings)
	lastTwoOff := d.Readings[n-1].Raw == "Off" && d.Readings[n-2].Raw == "Off"
	identifiesSystem := strings.Contains(d.Identity, "/redfish/v1/Systems/1 uuid=")
	if e.Kind != fencing.EvidenceObservedOff || !lastTwoOff || !identifiesSystem {
		t.Errorf("%+v", e)
	}
}

// TestRunningMachineIsNeverConfirmedOff checks that no fault makes the driver confirm a running
// machine as off. It iterates over all faults, so that a new one is covered automatically.
func TestRunningMachineIsNeverConfirmedOff(t *testing.T) {
	t.Parallel()
	for _, fault := range simulated.AllFaults() {
		if fault == simulated.ReportsOff {
			continue // Redfish alone cannot detect this fault. See "Evidence" in README.md.
		}
		// In addition to the fault, the BMC ignores every command.
		runInVirtualTime(t, string(fault), simulated.Config{}, faultList(fault, simulated.IgnoreActions),
			func(t *testing.T, bmc *simulated.BMC) {
				r := fencetest.Fence(t, virtualTiming(), openDevice(t, deviceConfig(bmc)).Via(bmc))
				if r.Outcome == fencing.Confirmed {
					t.Fatalf("a running machine was confirmed off: %+v", r)
				}
			})
	}
}

// TestNextLevel checks that the second fencing level is tried and confirms the power-off, however
// the first BMC fails.
func TestNextLevel(t *testing.T) {
	t.Parallel()
	for _, fault := range []simulated.Fault{
		simulated.StallTLS, simulated.Unauthorized, simulated.VanishAfterPost, simulated.NoForceOff,
		simulated.IgnoreActions,
	} {
		runInVirtualTime(t, string(fault), simulated.Config{}, faultList(fault),
			func(t *testing.T, bad *simulated.BMC) {
				good := startBMC(t, simulated.Config{InMemory: true})
				first := openDevice(t, deviceConfig(bad)).Via(bad)
				second := openDevice(t, deviceConfig(good)).Via(good)
				r := fencetest.Fence(t, virtualTiming(), first, second)
				if r.Outcome != fencing.Confirmed || r.Evidence.Level != 2 {
					t.Fatalf("%s by level %d: %s", r.Outcome, r.Evidence.Level, r.Reason)
				}
				if r.Evidence.Devices[0].Error == "" || good.Power("1") != simulated.Off {
					t.Errorf("first: %+v; second is %s", r.Evidence.Devices[0], good.Power("1"))
				}
				if fault == simulated.Unauthorized && len(bad.Commands()) > 0 {
					t.Error("it went on after 401")
				}
				t.Logf("second level proved it after %v", r.Evidence.Finished.Sub(r.Evidence.Started))
			})
	}
}

// TestLevelInParallel checks that the devices of one level are switched concurrently. Each BMC
// powers off only after the other has received its command.
func TestLevelInParallel(t *testing.T) {
	t.Parallel()
	a, b := make(chan struct{}), make(chan struct{})
	meet := func(mine, other chan struct{}) func(context.Context, string) error {
		return func(ctx context.Context, _ string) error {
			close(mine)
			select {
			case <-other:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	first, second := startBMC(t, simulated.Config{OnPowerOff: meet(a, b)}), startBMC(t,
		simulated.Config{OnPowerOff: meet(b, a)})
	h := fencing.Host{
		Name:   "db1",
		Levels: []fencing.Level{{openDevice(t, deviceConfig(first)), openDevice(t, deviceConfig(second))}},
	}
	if r := fencing.Off(t.Context(), h, fencetest.LongTiming); r.Outcome != fencing.Confirmed {
		t.Fatalf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestReboot checks that a power cycle confirms the power-off, and repeats On while the BMC
// responds with a conflict.
func TestReboot(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, simulated.Config{}, simulated.ConflictOnPowerOn)
	h := fencetest.NewHost(openDevice(t, deviceConfig(bmc)))
	fencetest.PowerCycle(t, h, fencetest.LongTiming)
	var order []string
	for _, c := range bmc.Commands() {
		order = append(order, c.ResetType)
	}
	if got := strings.Join(order, " "); got != "ForceOff On On On" || bmc.Power("1") != simulated.On {
		t.Errorf("commands %q, the machine is %s", got, bmc.Power("1"))
	}
	if s := fencing.Check(t.Context(), h, fencetest.LongTiming); s.State != fencing.PowerOn {
		t.Errorf("state %+v", s)
	}
}

// TestFenceDuringExternalReboot checks that the off phase of a reboot by another client does not
// count as fenced. No BMC distinguishes that phase from a lasting power-off.
func TestFenceDuringExternalReboot(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, withPDU(simulated.PDU{Outlets: []string{"A1", "A3"}}))
	tm := fencetest.LongTiming
	tm.Linger = 3 * time.Second
	for name, dev := range map[string]fencing.Device{
		"1":    openDevice(t, deviceConfig(bmc)),
		"1/A1": openOutlets(t, bmc, func(c *redfish.OutletConfig) { c.Outlets = "A1" }),
	} {
		must.NoError(t, bmc.PowerCycle(name, time.Second))
		if r := fencetest.Fence(t, tm, dev); r.Outcome != fencing.Confirmed || bmc.Power(name) != simulated.Off {
			t.Errorf("%s is %s: %s: %s", name, bmc.Power(name), r.Outcome, r.Reason)
		}
	}
}
