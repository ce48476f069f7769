//go:build integration

package agent_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// These tests run the real agents from the Debian package fence-agents. Run them with "go test
// -tags integration ./fencing/agent".

func startBMC(t *testing.T, faults ...simulated.Fault) (*simulated.BMC, agent.Config) {
	t.Helper()
	bmc := simulated.Start(t, simulated.Config{Password: password}, faults...)
	host, port, err := net.SplitHostPort(strings.TrimPrefix(bmc.URL(), "https://"))
	must.NoError(t, err)
	return bmc, agent.Config{
		Agent:          "fence_redfish",
		StatusTimeout:  time.Minute,
		CallTimeout:    time.Minute,
		AttemptTimeout: 2 * time.Minute,
		Options: map[string]string{
			"ip": host, "ipport": port, "username": "admin", "password": password, "ssl_insecure": "1",
			"systems_uri": "/redfish/v1/Systems/1", "power_timeout": "3",
		},
	}
}

// TestFenceRedfish checks that fence_redfish powers a simulated machine off and on.
func TestFenceRedfish(t *testing.T) {
	t.Parallel()
	bmc, c := startBMC(t)
	tm := fencing.Timing{OperationTimeout: 5 * time.Minute, OnAttemptTimeout: 2 * time.Minute}
	if r := fencetest.PowerCycle(t, fencetest.NewHost(openDevice(t, c)), tm); bmc.Power("1") != simulated.On {
		t.Fatalf("%+v", r)
	}
	var order []string
	for _, command := range bmc.Commands() {
		order = append(order, command.ResetType)
	}
	if got := strings.Join(order, " "); got != "ForceOff On" {
		t.Errorf("commands %q", got)
	}
	ready, err := openDevice(t, c).Check(t.Context())
	if err != nil || !ready.Ready() {
		t.Errorf("%+v, %v", ready, err)
	}
}

// TestFenceRedfishFaults checks that a faulty BMC behind fence_redfish never confirms a power-off.
func TestFenceRedfishFaults(t *testing.T) {
	t.Parallel()
	for fault, outcome := range map[simulated.Fault]fencing.Outcome{
		simulated.Unauthorized: fencing.Refused, simulated.IgnoreActions: fencing.Unknown,
		simulated.StuckPoweringOff: fencing.Unknown,
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel() // The cases mostly wait for timeouts.
			bmc, c := startBMC(t, fault)
			c.StatusTimeout, c.AttemptTimeout = 12*time.Second, 20*time.Second
			started := time.Now()
			r := fencetest.Fence(t, fencing.Timing{OperationTimeout: time.Minute}, openDevice(t, c))
			if r.Outcome != outcome || bmc.Power("1") != simulated.On {
				t.Errorf("%s, the machine is %s: %s", r.Outcome, bmc.Power("1"), r.Reason)
			}
			t.Logf("%s after %v: %s", r.Outcome, time.Since(started), r.Reason)
		})
	}
}

// TestFenceDummy checks the driver with fence_dummy, which keeps the power state in a file.
func TestFenceDummy(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "status")
	must.WriteFile(t, file, "on")
	// The driver rejects status_file, so a wrapper adds that option.
	dir := writeAgentScript(t,
		`printf 'action=%s\nstatus_file=%s\n' "$action" '`+file+`' | /usr/sbin/fence_dummy`)
	must.NoError(t, os.Rename(filepath.Join(dir, "fence_test"), filepath.Join(dir, "fence_dummy")))
	c := agent.Config{
		Agent:          "fence_dummy",
		Dir:            dir,
		StatusTimeout:  time.Minute,
		CallTimeout:    time.Minute,
		AttemptTimeout: 2 * time.Minute,
	}
	r := fencetest.Fence(t, fencing.Timing{OperationTimeout: 5 * time.Minute}, openDevice(t, c))
	if data, err := os.ReadFile(file); r.Outcome != fencing.Confirmed || string(data) != "off" {
		t.Fatalf("got outcome %s and file content %q (%v), want a confirmed power-off: %s",
			r.Outcome, data, err, r.Reason)
	}
	if err := openDevice(t, c).Off(t.Context()); !errors.Is(err, fencing.ErrAlreadyInState) {
		t.Errorf("off again: %v; want that the agent sends nothing to what is off already", err)
	}
	ready, err := openDevice(t, c).Check(t.Context())
	if err != nil || !strings.Contains(strings.Join(ready.Warnings, " "), "did not happen (risk: high)") {
		t.Errorf("%+v, %v", ready, err)
	}
}
