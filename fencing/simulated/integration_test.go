//go:build integration

package simulated_test

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/test/must"
)

// These tests validate the simulation with independent code: Debian's fence_redfish, from the
// package fence-agents. Run them with "go test -tags integration ./fencing/simulated".

// runAgent runs fence_redfish and returns its exit code and output.
func runAgent(t *testing.T, bmc *simulated.BMC, args ...string) (int, string) {
	t.Helper()
	host, port, err := net.SplitHostPort(strings.TrimPrefix(bmc.URL(), "https://"))
	must.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	args = append([]string{"-a", host, "--ipport", port, "-l", "admin", "-p", "password", "--ssl-insecure"}, args...)
	out, err := exec.CommandContext(ctx, "fence_redfish", args...).CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0, string(out)
	case errors.As(err, &exit) && ctx.Err() == nil:
		return exit.ExitCode(), string(out)
	default:
		t.Fatalf("fence_redfish %v: %v\n%s", args, err, out)
		return 0, ""
	}
}

// TestAgentDrivesSimulation checks that fence_redfish discovers the simulated system and switches
// it like a real one.
func TestAgentDrivesSimulation(t *testing.T) {
	bmc := simulated.Start(t, simulated.Config{PowerDelay: 300 * time.Millisecond})
	steps := []struct {
		action string
		code   int // code is the agent's exit code. For status, 0 means on and 2 means off.
		says   string
		power  string
	}{
		{"status", 0, "Status: ON", simulated.On},
		{"off", 0, "Success: Powered OFF", simulated.Off},
		{"status", 2, "Status: OFF", simulated.Off},
		{"off", 0, "Success: Already OFF", simulated.Off},
		{"on", 0, "Success: Powered ON", simulated.On},
		{"on", 0, "Success: Already ON", simulated.On},
		{"monitor", 0, "", simulated.On},
	}
	for _, s := range steps {
		code, out := runAgent(t, bmc, "-o", s.action)
		// The agent treats every state except Off as on, so it already returns at PoweringOn.
		for end := time.Now().Add(time.Minute); s.power == simulated.On && bmc.Power("1") != s.power &&
			time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		if code != s.code || !strings.Contains(out, s.says) || bmc.Power("1") != s.power {
			t.Errorf("%s: exit %d, the machine is %s: %s", s.action, code, bmc.Power("1"), out)
		}
	}
}

// TestAgentAndDriverAgree checks that fence_redfish and Quorate's driver reach the same outcome
// with each fault. It omits a BMC with several systems, where the agent is known to choose the last
// one.
func TestAgentAndDriverAgree(t *testing.T) {
	for _, faults := range [][]simulated.Fault{
		{},
		{simulated.IgnoreActions},
		{simulated.StuckPoweringOff},
		{simulated.StateNull},
		{simulated.StatePaused},
		{simulated.Unauthorized},
		{simulated.Forbidden},
		{simulated.ErrorButActs},
		{simulated.VanishAfterPost},
		{simulated.NoResetTypes},
		{simulated.NoForceOff},
	} {
		t.Run(string(append(faults, "healthy")[0]), func(t *testing.T) {
			theirs, ours := simulated.Start(t, simulated.Config{}), simulated.Start(t, simulated.Config{})
			must.NoError(t, errors.Join(theirs.SetFaults(faults...), ours.SetFaults(faults...)))
			code, out := runAgent(t, theirs, "--systems-uri", "/redfish/v1/Systems/1", "--power-timeout", "3", "-o",
				"off")
			device := must.Get(redfish.New(redfish.Config{
				URL:        ours.URL(),
				Username:   "admin",
				Password:   "password",
				TLSOptions: options.TLSOptions{CertSHA256: ours.Fingerprint()},
				System:     "/redfish/v1/Systems/1",
			}))(t)
			r := fencing.Off(t.Context(), fencing.Host{Name: "db1", Levels: []fencing.Level{{device}}}, fencing.Timing{
				OffAttemptTimeout: 5 * time.Second,
			})
			if (code == 0) != (r.Outcome == fencing.Confirmed) {
				t.Errorf("the agent: exit %d, %s\nours: %s, %s", code, out, r.Outcome, r.Reason)
			}
		})
	}
}

// TestAgentTimes logs the time that each client adds to the machine's own power-off time. It is a
// measurement, and asserts nothing.
func TestAgentTimes(t *testing.T) {
	const delay = 1500 * time.Millisecond
	theirs, ours := simulated.Start(t, simulated.Config{PowerDelay: delay}), simulated.Start(t,
		simulated.Config{PowerDelay: delay})
	started := time.Now()
	runAgent(t, theirs, "--systems-uri", "/redfish/v1/Systems/1", "-o", "off")
	agentTime := time.Since(started) - delay
	device := must.Get(redfish.New(redfish.Config{
		URL:        ours.URL(),
		Username:   "admin",
		Password:   "password",
		TLSOptions: options.TLSOptions{CertSHA256: ours.Fingerprint()},
	}))(t)
	started = time.Now()
	r := fencing.Off(t.Context(), fencing.Host{Name: "db1", Levels: []fencing.Level{{device}}}, fencing.Timing{})
	t.Logf("overhead with a device of %v: fence_redfish %v, ours %v (%s)",
		delay, agentTime, time.Since(started)-delay, r.Outcome)
}
