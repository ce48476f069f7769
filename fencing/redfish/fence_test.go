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

// timing is for tests in virtual time. Each reading costs the processor, so they give up early.
func timing() fencing.Timing {
	return fencing.Timing{OffAttemptTimeout: 6 * time.Second, ContactTimeout: 4 * time.Second, CallTimeout: 3 * time.Second, FastPollDuration: time.Second, Linger: 2 * time.Second}
}

// virtual runs a case with a BMC in virtual time, where waiting is free and no load makes it late.
func virtual(t *testing.T, name string, c simulated.Config, faults []simulated.Fault, run func(*testing.T, *simulated.BMC)) {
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

func config(bmc *simulated.BMC) redfish.Config {
	return redfish.Config{
		Name: "bmc", URL: bmc.URL(), Username: "admin", Password: password, TLSOptions: options.TLSOptions{CertSHA256: bmc.Fingerprint()},
		CallTimeout: 30 * time.Second, // the tests' Timing bounds the calls
	}
}

func open(t testing.TB, c redfish.Config) *redfish.Device { return fencetest.Open(t, redfish.New, c) }

// TestFaults drives the whole way, over HTTPS, against a BMC with each of its faults.
func TestFaults(t *testing.T) {
	t.Parallel()
	type want struct {
		outcome fencing.Outcome
		power   string // what the machine really does afterwards
		reason  string
	}
	cases := map[string]struct {
		config  simulated.Config
		auth    redfish.Auth
		system  string
		chassis string
		faults  []simulated.Fault
		off     bool // the machine is off at the start
		want    want
	}{
		"healthy":                   {want: want{confirmed, "Off", "2 times in a row"}},
		"healthy, session":          {auth: redfish.AuthSession, want: want{confirmed, "Off", ""}},
		"slow off":                  {config: simulated.Config{PowerDelay: 700 * time.Millisecond}, want: want{confirmed, "Off", ""}},
		"already off":               {off: true, want: want{confirmed, "Off", ""}},
		"already off, conflict":     {off: true, faults: faults(simulated.ConflictWhenOff), want: want{confirmed, "Off", ""}},
		"action info":               {config: systems(simulated.System{ActionInfo: true}), want: want{confirmed, "Off", ""}},
		"no values listed":          {faults: faults(simulated.NoResetTypes), want: want{confirmed, "Off", ""}},
		"412 to If-Match":           {faults: faults(simulated.RefuseIfMatch), want: want{confirmed, "Off", ""}},
		"412 without If-Match":      {faults: faults(simulated.RequireIfMatch412), want: want{confirmed, "Off", ""}},
		"428 without If-Match":      {faults: faults(simulated.RequireIfMatch), want: want{confirmed, "Off", ""}},
		"500 but acts":              {faults: faults(simulated.ErrorButActs), want: want{confirmed, "Off", ""}},
		"post never answered":       {faults: faults(simulated.StallPost), want: want{confirmed, "Off", ""}},
		"empty body in between":     {config: simulated.Config{PowerDelay: 400 * time.Millisecond}, faults: faults(simulated.EmptyBody), want: want{confirmed, "Off", ""}},
		"empty body, searching":     {config: simulated.Config{PowerDelay: 2 * time.Second, Systems: []simulated.System{{SerialNumber: "SN1"}}}, faults: faults(simulated.EmptyBody), want: want{confirmed, "Off", ""}},
		"sessions full":             {auth: redfish.AuthSession, faults: faults(simulated.SessionsFull), want: want{confirmed, "Off", ""}},
		"no session service":        {auth: redfish.AuthSession, faults: faults(simulated.NoSessions), want: want{confirmed, "Off", ""}},
		"stall connect":             {faults: faults(simulated.StallConnect), want: want{refused, "On", "first contact"}},
		"stall after TLS":           {faults: faults(simulated.StallTLS), want: want{refused, "On", "first contact"}},
		"unauthorized":              {faults: faults(simulated.Unauthorized), want: want{refused, "On", "401"}},
		"unauthorized, session":     {auth: redfish.AuthSession, faults: faults(simulated.Unauthorized), want: want{refused, "On", "401"}},
		"forbidden":                 {faults: faults(simulated.Forbidden), want: want{refused, "On", "403"}},
		"no ForceOff":               {faults: faults(simulated.NoForceOff), want: want{refused, "On", "does not support ForceOff"}},
		"no ForceOff, ActionInfo":   {config: systems(simulated.System{ActionInfo: true}), faults: faults(simulated.NoForceOff), want: want{refused, "On", "does not support ForceOff"}},
		"two systems":               {config: systems(simulated.System{}, simulated.System{}), want: want{refused, "On", "2 systems"}},
		"500":                       {faults: faults(simulated.ServerError), want: want{unknown, "On", "last state on"}},
		"lie":                       {faults: faults(simulated.IgnoreActions), want: want{unknown, "On", "last state on"}},
		"stuck":                     {faults: faults(simulated.StuckPoweringOff), want: want{unknown, "On", "PoweringOff"}},
		"vanishes after POST":       {faults: faults(simulated.VanishAfterPost), want: want{unknown, "Off", "stopped responding"}},
		"stalls after POST":         {faults: faults(simulated.StallAfterPost), want: want{unknown, "Off", "stopped responding"}},
		"empty body for ever":       {faults: faults(simulated.EmptyBodyAlways), want: want{refused, "On", "did not confirm power-off within"}},
		"paused for ever":           {faults: faults(simulated.StatePaused), want: want{unknown, "Off", "Paused"}},
		"state null":                {faults: faults(simulated.StateNull), want: want{unknown, "Off", "last state unknown"}},
		"session lost":              {auth: redfish.AuthSession, faults: faults(simulated.SessionLost), want: want{confirmed, "Off", ""}},
		"session stale, 429":        {auth: redfish.AuthSession, faults: faults(simulated.SessionStale), want: want{confirmed, "Off", ""}},
		"forbidden, session":        {auth: redfish.AuthSession, faults: faults(simulated.Forbidden), want: want{refused, "On", "403"}},
		"restarted a moment ago":    {faults: faults(simulated.JustRestarted, simulated.IgnoreActions), want: want{unknown, "On", "but the BMC restarted"}},
		"starting":                  {faults: faults(simulated.ReportsStarting, simulated.IgnoreActions), want: want{unknown, "On", "but Status.State is Starting"}},
		"202 with a task":           {config: simulated.Config{PowerDelay: 400 * time.Millisecond}, faults: faults(simulated.AcceptTask), want: want{confirmed, "Off", ""}},
		"202, and the task fails":   {faults: faults(simulated.TaskFails), want: want{unknown, "On", "last state on"}},
		"503 to everything":         {faults: faults(simulated.Unavailable), want: want{refused, "On", "did not confirm power-off within"}},
		"10 s for each answer":      {faults: faults(simulated.SlowResponses), want: want{refused, "On", "first contact"}},
		"only the chassis":          {config: systems(simulated.System{ChassisReset: true}), chassis: "/redfish/v1/Chassis/1", want: want{confirmed, "Off", ""}},
		"only the chassis, no path": {config: systems(simulated.System{ChassisReset: true}), want: want{refused, "On", "no action ComputerSystem.Reset"}},
		"chassis without ForceOff":  {config: systems(simulated.System{ChassisReset: true}), chassis: "/redfish/v1/Chassis/1", faults: faults(simulated.NoForceOff), want: want{refused, "On", "does not support ForceOff"}},
		"chassis of another system": {
			config: systems(simulated.System{ChassisReset: true}, simulated.System{ChassisReset: true}), system: "/redfish/v1/Systems/1",
			chassis: "/redfish/v1/Chassis/2", want: want{refused, "On", "must contain only the system to fence"},
		},
		"chassis of two systems": {
			config: simulated.Config{SharedChassis: true, Systems: []simulated.System{{ChassisReset: true}, {}}}, system: "/redfish/v1/Systems/1",
			chassis: "/redfish/v1/Chassis/1", want: want{refused, "On", "must contain only the system to fence"},
		},
		"chassis is a system": {config: systems(simulated.System{ChassisReset: true}), chassis: "/redfish/v1/Systems/1", want: want{refused, "On", "is not a chassis"}},
		"flickers, and lies":  {faults: faults(simulated.FlickersOff, simulated.IgnoreActions), want: want{unknown, "On", ""}},
	}
	for name, c := range cases {
		virtual(t, name, c.config, c.faults, func(t *testing.T, bmc *simulated.BMC) {
			if c.off {
				must.NoError(t, bmc.SetPower("1", simulated.Off))
			}
			cfg := config(bmc)
			cfg.Auth, cfg.System, cfg.Chassis = c.auth, c.system, c.chassis
			if name == "empty body, searching" { // somebody else's ForceOff is under way when the system is looked for
				cfg.Serial = "SN1"
				reset(t, bmc)
			}
			r := fencetest.ExpectOutcome(t, timing(), c.want.outcome, c.want.reason, open(t, cfg).Via(bmc))
			if got := bmc.Power("1"); got != c.want.power {
				t.Errorf("the machine is %s, want %s", got, c.want.power)
			}
			if r.Outcome == confirmed {
				checkProof(t, r.Evidence)
			}
			if n := bmc.ConnectionCount(); strings.HasPrefix(name, "healthy") && n != 1 {
				t.Errorf("%d connections; a BMC gets one", n)
			}
			if c.off && len(bmc.Commands()) == 0 {
				t.Error("a machine that was off got no order: it might have been off for the moment only")
			}
			if stillThere := bmc.SessionCount(); stillThere > 0 && name != "stalls after POST" {
				t.Errorf("%d sessions are left behind", stillThere)
			}
		})
	}
}

func reset(t *testing.T, bmc *simulated.BMC) {
	t.Helper()
	d := open(t, config(bmc)).Via(bmc)
	must.NoError(t, errors.Join(d.Off(t.Context()), d.Close(t.Context())))
}

func faults(f ...simulated.Fault) []simulated.Fault  { return f }
func systems(s ...simulated.System) simulated.Config { return simulated.Config{Systems: s} }

// checkProof wants the BMC's own word for off, twice, and what it was said of.
func checkProof(t *testing.T, e fencing.Evidence) {
	t.Helper()
	d := e.Devices[len(e.Devices)-1]
	n := len(d.Readings)
	if e.Kind != fencing.EvidenceObservedOff || d.Readings[n-1].Raw != "Off" || d.Readings[n-2].Raw != "Off" || !strings.Contains(d.Identity, "/redfish/v1/Systems/1 uuid=") {
		t.Errorf("%+v", e)
	}
}

// TestNothingConfirmsARunningMachine goes through every fault there is, so that a new one cannot be forgotten.
func TestNothingConfirmsARunningMachine(t *testing.T) {
	t.Parallel()
	for _, fault := range simulated.AllFaults() {
		if fault == simulated.ReportsOff {
			continue // cannot be told from off by Redfish alone: README.md, "Evidence"
		}
		// On top of the fault, no command ever has an effect.
		virtual(t, string(fault), simulated.Config{}, faults(fault, simulated.IgnoreActions), func(t *testing.T, bmc *simulated.BMC) {
			r := fencetest.Fence(t, timing(), open(t, config(bmc)).Via(bmc))
			if r.Outcome == fencing.Confirmed {
				t.Fatalf("a running machine was confirmed off: %+v", r)
			}
		})
	}
}

// TestNextLevel: whatever is wrong with the first BMC, the second level is tried and proves it.
func TestNextLevel(t *testing.T) {
	t.Parallel()
	for _, fault := range []simulated.Fault{
		simulated.StallTLS, simulated.Unauthorized, simulated.VanishAfterPost, simulated.NoForceOff, simulated.IgnoreActions,
	} {
		virtual(t, string(fault), simulated.Config{}, faults(fault), func(t *testing.T, bad *simulated.BMC) {
			good := startBMC(t, simulated.Config{InMemory: true})
			r := fencetest.Fence(t, timing(), open(t, config(bad)).Via(bad), open(t, config(good)).Via(good))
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

// TestLevelInParallel: two devices that each wait for the other one's command can only both go off in parallel.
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
	first, second := startBMC(t, simulated.Config{OnPowerOff: meet(a, b)}), startBMC(t, simulated.Config{OnPowerOff: meet(b, a)})
	h := fencing.Host{Name: "db1", Levels: []fencing.Level{{open(t, config(first)), open(t, config(second))}}}
	if r := fencing.Off(t.Context(), h, fencetest.LongTiming); r.Outcome != fencing.Confirmed {
		t.Fatalf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestReboot: off is proven, and On is repeated while the BMC says that it conflicts.
func TestReboot(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, simulated.Config{}, simulated.ConflictOnPowerOn)
	h := fencetest.NewHost(open(t, config(bmc)))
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

// TestSomebodyReboots: the off phase of somebody else's reboot, which no BMC tells from a lasting off, is none.
func TestSomebodyReboots(t *testing.T) {
	t.Parallel()
	bmc := startBMC(t, rack(simulated.PDU{Outlets: []string{"A1", "A3"}}))
	tm := fencetest.LongTiming
	tm.Linger = 3 * time.Second
	for name, dev := range map[string]fencing.Device{"1": open(t, config(bmc)), "1/A1": outletsOf(t, bmc, func(c *redfish.OutletConfig) { c.Outlets = "A1" })} {
		must.NoError(t, bmc.PowerCycle(name, time.Second))
		if r := fencetest.Fence(t, tm, dev); r.Outcome != fencing.Confirmed || bmc.Power(name) != simulated.Off {
			t.Errorf("%s is %s: %s: %s", name, bmc.Power(name), r.Outcome, r.Reason)
		}
	}
}
