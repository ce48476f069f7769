//go:build integration

package ipmi_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// These tests run against ipmi_sim, an independent BMC simulator from the Debian package openipmi,
// and verify the results with ipmitool. The simulator's chassis control program stores the power
// state in a file. Run the tests with "go test -tags integration ./fencing/ipmi".

// simulator is a running ipmi_sim.
type simulator struct {
	port  string
	power string // power is the path of the file that contains the power state, 0 or 1.
}

// startSimulator starts ipmi_sim with the machine powered on, and waits until it responds.
func startSimulator(t *testing.T) *simulator {
	t.Helper()
	dir := t.TempDir()
	port := strconv.Itoa(ports.Port(t))
	s := &simulator{port: port, power: filepath.Join(dir, "power")}

	// The chassis control program responds to "get power" with a line such as "power:1", and
	// accepts commands such as "set power 0".
	program := filepath.Join(dir, "chassis")
	writeFile(t, program, 0o755, `#!/bin/sh
device=$1 what=$2
shift 2
while [ $# -gt 0 ]; do
	case "$what $1" in
	"get power") echo "power:$(cat `+s.power+`)"; shift ;;
	"set power") echo "$2" >`+s.power+`.new && mv `+s.power+`.new `+s.power+`; shift 2 ;;
	*) echo "unknown: $what $1"; exit 1 ;;
	esac
done
`)
	writeFile(t, s.power, 0o644, "1\n")
	writeFile(t, filepath.Join(dir, "lan.conf"), 0o644, fmt.Sprintf(`name "lab"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 %s
    priv_limit admin
    allowed_auths_callback none md2 md5 straight
    allowed_auths_user none md2 md5 straight
    allowed_auths_operator none md2 md5 straight
    allowed_auths_admin none md2 md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "%s 0x20"
  user 1 false "" "test" user 10 none md2 md5 straight
  user 2 true "fence" "%s" operator 10 none md2 md5 straight
`, port, program, password))
	writeFile(t, filepath.Join(dir, "cmd"), 0o644,
		"mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n")
	state := filepath.Join(dir, "state")
	must.NoError(t, os.Mkdir(state, 0o755))
	out := must.Get(os.Create(filepath.Join(dir, "out")))(t)
	cmd := exec.Command("ipmi_sim", "-c", filepath.Join(dir, "lan.conf"), "-f", filepath.Join(dir, "cmd"), "-s", state,
		"-n")
	cmd.Stdout, cmd.Stderr, cmd.Dir = out, out, dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(dir, "out"))
			t.Logf("ipmi_sim: %s", log)
		}
	})
	lab.WaitValue(t, time.Minute, "ipmi_sim", func(context.Context) (string, error) {
		return s.runIPMITool(t, "chassis", "power", "status")
	})
	return s
}

func writeFile(t *testing.T, path string, mode os.FileMode, text string) {
	t.Helper()
	must.NoError(t, os.WriteFile(path, []byte(text), mode))
}

// runIPMITool runs ipmitool against the simulator, independently of the driver, and returns its
// output. The password is passed in the environment.
func (s *simulator) runIPMITool(t *testing.T, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	args = append([]string{
		"-I", "lanplus", "-C", "3", "-H", "127.0.0.1", "-p", s.port, "-U", "fence", "-E", "-L", "OPERATOR", "-R", "1",
	}, args...)
	cmd := exec.CommandContext(ctx, "ipmitool", args...)
	cmd.Env = append(os.Environ(), "IPMI_PASSWORD="+password)
	var stderr strings.Builder
	cmd.Stderr = &stderr // Warnings about features that the simulator lacks go to standard error.
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, out, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}

// actualPower returns "on" or "off" from the power file, and checks that ipmitool reports the same
// state.
func (s *simulator) actualPower(t *testing.T) string {
	t.Helper()
	raw := must.ReadFile(t, s.power)
	file := map[string]string{"0": "off", "1": "on"}[strings.TrimSpace(string(raw))]
	reported, err := s.runIPMITool(t, "chassis", "power", "status")
	if err != nil || reported != "Chassis Power is "+file {
		t.Errorf("the file contains %q, but ipmitool reports %q (%v)", file, reported, err)
	}
	return file
}

func (s *simulator) deviceConfig() ipmi.Config {
	return ipmi.Config{Name: "sim", Address: "127.0.0.1:" + s.port, Username: "fence", Password: password}
}

// isAcceptedOffCommand reports whether a step is a power-off command that the BMC accepted.
func isAcceptedOffCommand(s fencing.Step) bool { return s.Action == fencing.StepOff && s.Error == "" }

// TestSimulator checks a power-off, a repeated power-off and a power-on against the machine's
// actual state.
func TestSimulator(t *testing.T) {
	t.Parallel()
	s := startSimulator(t)
	r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, s.deviceConfig()))
	if r.Outcome != fencing.Confirmed || s.actualPower(t) != "off" {
		t.Fatalf("%s: %s", r.Outcome, r.Reason)
	}
	t.Logf("off: device %v s, overhead %v s, %s",
		r.Evidence.DeviceTimeSeconds, r.Evidence.OverheadSeconds, r.Evidence.Devices[0].Identity)
	again := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, s.deviceConfig()))
	if again.Outcome != fencing.Confirmed ||
		!slices.ContainsFunc(again.Evidence.Devices[0].Steps, isAcceptedOffCommand) {
		t.Errorf("already off: %s, %+v", again.Outcome, again.Evidence.Devices[0].Steps)
	}
	on := fencing.On(t.Context(), fencetest.NewHost(openDevice(t, s.deviceConfig())), fencetest.LongTiming)
	if on.Outcome != fencing.Confirmed || s.actualPower(t) != "on" {
		t.Errorf("%s: %s", on.Outcome, on.Reason)
	}
}

// TestSimulatorRefuses checks that a wrong password and an unreachable BMC leave the machine
// running.
func TestSimulatorRefuses(t *testing.T) {
	t.Parallel()
	s := startSimulator(t)
	wrong, gone := s.deviceConfig(), s.deviceConfig()
	wrong.Password, gone.Address = "wrong", "127.0.0.1:1"
	for name, c := range map[string]ipmi.Config{"wrong password": wrong, "no BMC": gone} {
		r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, c))
		if r.Outcome != fencing.Refused || s.actualPower(t) != "on" {
			t.Errorf("%s: %s: %s", name, r.Outcome, r.Reason)
		}
	}
}

// TestSimulatorGUID checks that the GUID, as ipmitool prints it, pins the identity of the machine.
func TestSimulatorGUID(t *testing.T) {
	t.Parallel()
	s := startSimulator(t)
	out := must.Get(s.runIPMITool(t, "mc", "guid"))(t)
	_, guid, _ := strings.Cut(strings.SplitN(out, "\n", 2)[0], ":")
	right, wrong := s.deviceConfig(), s.deviceConfig()
	right.GUID, wrong.GUID = strings.TrimSpace(guid), strings.Repeat("ab", 16)
	if r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, wrong)); r.Outcome != fencing.Refused ||
		s.actualPower(t) != "on" {
		t.Errorf("wrong GUID: %s: %s", r.Outcome, r.Reason)
	}
	if r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, right)); r.Outcome != fencing.Confirmed ||
		s.actualPower(t) != "off" {
		t.Errorf("GUID %q: %s: %s", right.GUID, r.Outcome, r.Reason)
	}
}

// TestSimulatorAndAgent checks that the driver and Debian's fence_ipmilan, which runs ipmitool,
// agree on the state of a machine that both of them switch. It logs how long each takes, but does
// not assert the times.
func TestSimulatorAndAgent(t *testing.T) {
	t.Parallel()
	s := startSimulator(t)
	agent := func(action string) (string, int) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "fence_ipmilan")
		cmd.Stdin = strings.NewReader("ip=127.0.0.1\nipport=" + s.port + "\nusername=fence\npassword=" + password +
			"\nlanplus=1\ncipher=3\nprivlvl=operator\naction=" + action + "\n")
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if err != nil && (!errors.As(err, &exit) || ctx.Err() != nil) {
			t.Fatalf("fence_ipmilan %s: %v: %s", action, err, out)
		}
		return string(out), cmd.ProcessState.ExitCode()
	}
	c := s.deviceConfig()
	c.CipherSuites = []int{3}
	started := time.Now()
	r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, c))
	ours := time.Since(started)
	if out, code := agent("status"); r.Outcome != fencing.Confirmed || code != 2 || s.actualPower(t) != "off" {
		t.Errorf("ours %s, fence_ipmilan status: exit %d %s", r.Outcome, code, out)
	}
	if out, code := agent("on"); code != 0 || s.actualPower(t) != "on" {
		t.Errorf("on: exit %d %s", code, out)
	}
	d := openDevice(t, c)
	fencetest.ExpectPowerState(t, d, fencing.PowerOn)
	_ = d.Close(t.Context())
	started = time.Now()
	if out, code := agent("off"); code != 0 || s.actualPower(t) != "off" {
		t.Errorf("off: exit %d %s", code, out)
	}
	t.Logf("off: ours %v, fence_ipmilan %v", ours, time.Since(started))
}
