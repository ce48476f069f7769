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

// bmcScenario describes a simulated BMC with faults that real BMCs have.
type bmcScenario struct {
	name           string
	config         simulated.Config
	auth           redfish.Auth
	faults         []simulated.Fault
	off            bool // off means that the machine is off at the start.
	discoverSystem bool // discoverSystem means that no system is configured, so each client must find it.
}

// comparisonScenarios returns the scenarios in which fence_redfish 4.12.1 terminates.
func comparisonScenarios() []bmcScenario {
	s := simulated.Config{PowerDelay: 300 * time.Millisecond}
	two := simulated.Config{PowerDelay: s.PowerDelay, Systems: []simulated.System{{}, {}}}
	return []bmcScenario{
		{name: "healthy", config: s},
		{name: "off already, 409 to ForceOff", config: s, faults: faultList(simulated.ConflictWhenOff), off: true},
		{name: "401", config: s, faults: faultList(simulated.Unauthorized)},
		{name: "403 to the action", config: s, faults: faultList(simulated.Forbidden)},
		{name: "412 to If-Match", config: s, faults: faultList(simulated.RefuseIfMatch)},
		{name: "412 without If-Match", config: s, faults: faultList(simulated.RequireIfMatch412)},
		{name: "428 without If-Match", config: s, faults: faultList(simulated.RequireIfMatch)},
		{name: "500 to the action", config: s, faults: faultList(simulated.ServerError)},
		{name: "500 to the action, which works", config: s, faults: faultList(simulated.ErrorButActs)},
		{name: "503 to everything", config: s, faults: faultList(simulated.Unavailable)},
		{name: "sessions used up", config: s, auth: redfish.AuthSession, faults: faultList(simulated.SessionsFull)},
		{name: "PoweringOff for ever", config: s, faults: faultList(simulated.StuckPoweringOff)},
		{name: "Paused", config: s, faults: faultList(simulated.StatePaused)},
		{name: "PowerState null", config: s, faults: faultList(simulated.StateNull)},
		{name: "empty body in between", config: s, faults: faultList(simulated.EmptyBody)},
		{name: "empty body for ever", config: s, faults: faultList(simulated.EmptyBodyAlways)},
		{name: "202 with a task", config: s, faults: faultList(simulated.AcceptTask)},
		{name: "202, the task fails", config: s, faults: faultList(simulated.TaskFails)},
		{name: "204 and no effect", config: s, faults: faultList(simulated.IgnoreActions)},
		{
			name:   "Off at every other reading",
			config: s,
			faults: faultList(simulated.FlickersOff, simulated.IgnoreActions),
		},
		{name: "vanishes after the action", config: s, faults: faultList(simulated.VanishAfterPost)},
		{name: "no ForceOff offered", config: s, faults: faultList(simulated.NoForceOff)},
		{name: "no values listed", config: s, faults: faultList(simulated.NoResetTypes)},
		{name: "two systems, the wrong one last", config: two, discoverSystem: true},
	}
}

// slowScenarios returns the scenarios that keep a driver waiting, and so exercise each of its
// timeouts.
func slowScenarios() []bmcScenario {
	s := simulated.Config{PowerDelay: 300 * time.Millisecond}
	late := s
	late.ResponseDelay = 10 * time.Second
	return []bmcScenario{
		{name: "silent after TLS", config: s, faults: faultList(simulated.StallTLS)},
		{name: "silent before TLS", config: s, faults: faultList(simulated.StallConnect)},
		{name: "every answer after 10 s", config: late, faults: faultList(simulated.SlowResponses)},
		{name: "action never answered", config: s, faults: faultList(simulated.StallPost)},
		{name: "silent after the action", config: s, faults: faultList(simulated.StallAfterPost)},
	}
}

// fenceResult is the outcome that a fencing client reported, and the machine's real state
// afterward.
type fenceResult struct {
	outcome     string
	claimedOff  bool
	actualPower string
	took        time.Duration
}

// agentLimit is far longer than fence_redfish needs for any of the comparisonScenarios.
const agentLimit = 3 * time.Minute

// TestFaultMatrix lets Quorate and Debian's fence_redfish fence system 1 of identical faulty BMCs,
// and prints both outcomes with the real power states. Quorate must never confirm a running machine
// as off, and must finish in time. The results of fence_redfish are only logged.
func TestFaultMatrix(t *testing.T) {
	list := comparisonScenarios()
	ours, theirs := make([]fenceResult, len(list)), make([]fenceResult, len(list))
	var wg sync.WaitGroup
	agents := make(chan struct{}, 8) // Limit the concurrency, because each agent is a Python process.
	for i, a := range list {
		ourBMC, agentBMC := a.startBMC(t), a.startBMC(t)
		wg.Go(func() { ours[i] = fenceWithQuorate(t, a, ourBMC) })
		wg.Go(func() {
			agents <- struct{}{}
			defer func() { <-agents }()
			theirs[i] = fenceWithAgent(t, a, agentBMC)
		})
	}
	wg.Wait()
	var table strings.Builder
	table.WriteString("| BMC | Quorate says | it is | fence_redfish says | it is |\n|---|---|---|---|---|\n")
	for i, a := range list {
		o, p := ours[i], theirs[i]
		o.checkGuarantees(t, a)
		fmt.Fprintf(&table, "| %s | %s, %.1f s | %s | %s, %.1f s | %s |\n",
			a.name, o.outcome, o.took.Seconds(), o.actualPower, p.outcome, p.took.Seconds(), p.actualPower)
	}
	t.Logf("reported and actual power states:\n%s", table.String())
}

// TestSlowBMCs checks the same guarantees as TestFaultMatrix against BMCs that stall.
func TestSlowBMCs(t *testing.T) {
	for _, a := range slowScenarios() {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel() // The subtests mostly wait.
			s := fenceWithQuorate(t, a, a.startBMC(t))
			s.checkGuarantees(t, a)
			t.Logf("%s after %.1f s, it is %s", s.outcome, s.took.Seconds(), s.actualPower)
		})
	}
}

func (a bmcScenario) startBMC(t *testing.T) *simulated.BMC {
	t.Helper()
	bmc := startBMC(t, a.config, a.faults...)
	if a.off {
		must.NoError(t, bmc.SetPower("1", simulated.Off))
	}
	return bmc
}

// checkGuarantees checks that Quorate did not confirm a running machine as off, and finished in
// time.
func (s fenceResult) checkGuarantees(t *testing.T, a bmcScenario) {
	t.Helper()
	if s.claimedOff && s.actualPower != simulated.Off {
		t.Errorf("%s: Quorate reported a running machine as off", a.name)
	}
	// The attempt's timeout is 6 s. The rest is a margin for a test machine under load.
	if s.took > time.Minute {
		t.Errorf("%s: Quorate needed %v", a.name, s.took)
	}
}

// fenceWithQuorate fences the BMC's machine with this package's driver.
func fenceWithQuorate(t *testing.T, a bmcScenario, bmc *simulated.BMC) fenceResult {
	c := deviceConfig(bmc)
	c.Auth = a.auth
	if !a.discoverSystem {
		c.System = "/redfish/v1/Systems/1"
	}
	d, err := redfish.New(c)
	if err != nil {
		t.Error(err)
		return fenceResult{}
	}
	started := time.Now()
	r := fencing.Off(t.Context(), fencetest.NewHost(d), fencing.Timing{OffAttemptTimeout: 6 * time.Second})
	return fenceResult{
		outcome:     string(r.Outcome),
		claimedOff:  r.Outcome == fencing.Confirmed,
		actualPower: bmc.Power("1"),
		took:        time.Since(started),
	}
}

// fenceWithAgent fences the BMC's machine with the fence_redfish program.
func fenceWithAgent(t *testing.T, a bmcScenario, bmc *simulated.BMC) fenceResult {
	address, port, err := net.SplitHostPort(strings.TrimPrefix(bmc.URL(), "https://"))
	if err != nil {
		t.Error(err)
		return fenceResult{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), agentLimit)
	defer cancel()
	args := []string{
		"-a", address, "--ipport", port, "-l", "admin", "-p", password, "--ssl-insecure", "--power-timeout", "3",
		"--login-timeout", "2",
		"--shell-timeout", "2", "-o", "off",
	}
	if !a.discoverSystem {
		args = append(args, "--systems-uri", "/redfish/v1/Systems/1")
	}
	cmd := exec.CommandContext(ctx, "fence_redfish", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	started := time.Now()
	err = cmd.Run()
	s := fenceResult{actualPower: bmc.Power("1"), took: time.Since(started)}
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		t.Errorf("%s: fence_redfish did not come to an end: it is no longer shown this", a.name)
	case err == nil:
		s.outcome, s.claimedOff = "success", true
	case errors.As(err, &exit):
		s.outcome = fmt.Sprintf("failed (exit %d)", exit.ExitCode())
	default:
		t.Error(err)
	}
	return s
}
