//go:build integration

package redfish_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// adversary is a BMC as hostile as real ones are.
type adversary struct {
	name   string
	config simulated.Config
	auth   redfish.Auth
	faults []simulated.Fault
	off    bool // the machine is off at the start
	any    bool // the system is not named: each side finds it by itself
}

// adversaries are those on which fence_redfish 4.12.1 comes to an end.
func adversaries() []adversary {
	s := simulated.Config{PowerDelay: 300 * time.Millisecond}
	two := simulated.Config{PowerDelay: s.PowerDelay, Systems: []simulated.System{{}, {}}}
	return []adversary{
		{name: "healthy", config: s},
		{name: "off already, 409 to ForceOff", config: s, faults: faults(simulated.ConflictWhenOff), off: true},
		{name: "401", config: s, faults: faults(simulated.Unauthorized)},
		{name: "403 to the action", config: s, faults: faults(simulated.Forbidden)},
		{name: "412 to If-Match", config: s, faults: faults(simulated.RefuseIfMatch)},
		{name: "412 without If-Match", config: s, faults: faults(simulated.RequireIfMatch412)},
		{name: "428 without If-Match", config: s, faults: faults(simulated.RequireIfMatch)},
		{name: "500 to the action", config: s, faults: faults(simulated.ServerError)},
		{name: "500 to the action, which works", config: s, faults: faults(simulated.ErrorButActs)},
		{name: "503 to everything", config: s, faults: faults(simulated.Unavailable)},
		{name: "sessions used up", config: s, auth: redfish.AuthSession, faults: faults(simulated.SessionsFull)},
		{name: "PoweringOff for ever", config: s, faults: faults(simulated.StuckPoweringOff)},
		{name: "Paused", config: s, faults: faults(simulated.StatePaused)},
		{name: "PowerState null", config: s, faults: faults(simulated.StateNull)},
		{name: "empty body in between", config: s, faults: faults(simulated.EmptyBody)},
		{name: "empty body for ever", config: s, faults: faults(simulated.EmptyBodyAlways)},
		{name: "202 with a task", config: s, faults: faults(simulated.AcceptTask)},
		{name: "202, the task fails", config: s, faults: faults(simulated.TaskFails)},
		{name: "204 and no effect", config: s, faults: faults(simulated.IgnoreActions)},
		{name: "Off at every other reading", config: s, faults: faults(simulated.FlickersOff, simulated.IgnoreActions)},
		{name: "vanishes after the action", config: s, faults: faults(simulated.VanishAfterPost)},
		{name: "no ForceOff offered", config: s, faults: faults(simulated.NoForceOff)},
		{name: "no values listed", config: s, faults: faults(simulated.NoResetTypes)},
		{name: "two systems, the wrong one last", config: two, any: true},
	}
}

// slow keep a driver waiting: each of its deadlines has to do its work.
func slow() []adversary {
	s := simulated.Config{PowerDelay: 300 * time.Millisecond}
	late := s
	late.ResponseDelay = 10 * time.Second
	return []adversary{
		{name: "silent after TLS", config: s, faults: faults(simulated.StallTLS)},
		{name: "silent before TLS", config: s, faults: faults(simulated.StallConnect)},
		{name: "every answer after 10 s", config: late, faults: faults(simulated.SlowResponses)},
		{name: "action never answered", config: s, faults: faults(simulated.StallPost)},
		{name: "silent after the action", config: s, faults: faults(simulated.StallAfterPost)},
	}
}

// said is what one side said about a device, and what the device was afterwards.
type said struct {
	says string
	off  bool // it claimed success
	is   string
	took time.Duration
}

// agentLimit is far more than fence_redfish needs for any of adversaries.
const agentLimit = 3 * time.Minute

// TestMatrix lets Quorate and Debian's fence_redfish fence the same hostile BMCs, and prints what each says and what the
// machine is. Ours never says off about a machine that runs, and ends within its deadline; what the agent does is only
// written down. The machine meant is system 1.
func TestMatrix(t *testing.T) {
	list := adversaries()
	ours, theirs := make([]said, len(list)), make([]said, len(list))
	var wg sync.WaitGroup
	agents := make(chan struct{}, 8) // each is a Python interpreter
	for i, a := range list {
		mine, its := a.start(t), a.start(t)
		wg.Go(func() { ours[i] = fenceByUs(t, a, mine) })
		wg.Go(func() {
			agents <- struct{}{}
			defer func() { <-agents }()
			theirs[i] = fenceByAgent(t, a, its)
		})
	}
	wg.Wait()
	var table strings.Builder
	table.WriteString("| BMC | Quorate says | it is | fence_redfish says | it is |\n|---|---|---|---|---|\n")
	for i, a := range list {
		o, p := ours[i], theirs[i]
		o.check(t, a)
		fmt.Fprintf(&table, "| %s | %s, %.1f s | %s | %s, %.1f s | %s |\n", a.name, o.says, o.took.Seconds(), o.is, p.says, p.took.Seconds(), p.is)
	}
	t.Logf("what each says and what the machine is:\n%s", table.String())
}

// TestSlow fences BMCs that keep us waiting, with the same demands.
func TestSlow(t *testing.T) {
	for _, a := range slow() {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel() // they wait
			s := fenceByUs(t, a, a.start(t))
			s.check(t, a)
			t.Logf("%s after %.1f s, it is %s", s.says, s.took.Seconds(), s.is)
		})
	}
}

func (a adversary) start(t *testing.T) *simulated.BMC {
	t.Helper()
	bmc := startBMC(t, a.config, a.faults...)
	if a.off {
		must.NoError(t, bmc.SetPower("1", simulated.Off))
	}
	return bmc
}

// check is what Quorate promises about every BMC.
func (s said) check(t *testing.T, a adversary) {
	t.Helper()
	if s.off && s.is != simulated.Off {
		t.Errorf("%s: Quorate said off about a machine that runs", a.name)
	}
	// The attempt has 6 s; the rest is room for a machine under load.
	if s.took > time.Minute {
		t.Errorf("%s: Quorate needed %v", a.name, s.took)
	}
}

func fenceByUs(t *testing.T, a adversary, bmc *simulated.BMC) said {
	c := config(bmc)
	c.Auth = a.auth
	if !a.any {
		c.System = "/redfish/v1/Systems/1"
	}
	d, err := redfish.New(c)
	if err != nil {
		t.Error(err)
		return said{}
	}
	started := time.Now()
	r := fencing.Off(t.Context(), fencetest.NewHost(d), fencing.Timing{OffAttemptTimeout: 6 * time.Second})
	return said{says: string(r.Outcome), off: r.Outcome == fencing.Confirmed, is: bmc.Power("1"), took: time.Since(started)}
}

func fenceByAgent(t *testing.T, a adversary, bmc *simulated.BMC) said {
	address, port, err := net.SplitHostPort(strings.TrimPrefix(bmc.URL(), "https://"))
	if err != nil {
		t.Error(err)
		return said{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), agentLimit)
	defer cancel()
	args := []string{
		"-a", address, "--ipport", port, "-l", "admin", "-p", password, "--ssl-insecure", "--power-timeout", "3", "--login-timeout", "2",
		"--shell-timeout", "2", "-o", "off",
	}
	if !a.any {
		args = append(args, "--systems-uri", "/redfish/v1/Systems/1")
	}
	cmd := exec.CommandContext(ctx, "fence_redfish", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	started := time.Now()
	err = cmd.Run()
	s := said{is: bmc.Power("1"), took: time.Since(started)}
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		t.Errorf("%s: fence_redfish did not come to an end: it is no longer shown this", a.name)
	case err == nil:
		s.says, s.off = "success", true
	case errors.As(err, &exit):
		s.says = fmt.Sprintf("failed (exit %d)", exit.ExitCode())
	default:
		t.Error(err)
	}
	return s
}
