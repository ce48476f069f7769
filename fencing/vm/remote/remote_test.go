//go:build linux

package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/test/must"
)

func newTestProgram(t *testing.T) *program {
	p := &program{findPath: os.Executable, idleTimeout: time.Hour, hangTimeout: time.Minute}
	t.Cleanup(func() {
		if p.current != nil {
			p.current.kill(errors.New("the test has ended"))
			<-p.current.exited
		}
	})
	return p
}

// openTestDevice opens a device with settings that are given as names and values in turn.
func openTestDevice(t *testing.T, p *program, pairs ...string) *device {
	settings := map[string]string{"dir": t.TempDir()}
	for i := 0; i < len(pairs); i += 2 {
		settings[pairs[i]] = pairs[i+1]
	}
	return must.Get(p.openDevice("test", settings, vm.ForFencing))(t)
}

func readProcessID(t *testing.T, d *device) int {
	t.Helper()
	return must.Get(strconv.Atoi(must.Get(d.Read(t.Context()))(t).Identity))(t)
}

// hasProcessState reports whether a process is in one of the states of proc_pid_stat(5). A process
// that does not exist has the state X.
func hasProcessState(pid int, states string) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return strings.Contains(states, "X")
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	return strings.Contains(states, rest[:1])
}

func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for range 6000 {
		if condition() {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("timed out waiting until %s", what)
}

func suspendProcess(t *testing.T, pid int) {
	must.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	waitUntil(t, "the child is suspended", func() bool { return hasProcessState(pid, "T") })
}

func TestDevicesShareOneChildThatStartsOnFirstUse(t *testing.T) {
	p := newTestProgram(t)
	first, second := openTestDevice(t, p), openTestDevice(t, p)
	must.NoError(t, first.Close(t.Context()))
	must.Equal(t, p.current, nil)
	must.Equal(t, first.TimingOverrides().Linger, time.Hour)
	must.Equal(t, readProcessID(t, first), readProcessID(t, second))
	must.Equal(t, first.TimingOverrides().Linger, time.Millisecond)
	must.Equal(t, must.Get(first.Read(t.Context()))(t).Raw, "2", "the driver keeps its memory between calls")

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_ = first.Close(ended)
	waitUntil(t, "the device is closed", func() bool { return readCalls(first.settings["dir"]) == "read read close" })
	must.Equal(t, must.Get(first.Read(t.Context()))(t).Raw, "1")
}

func TestErrorClassesCrossTheBoundary(t *testing.T) {
	p := newTestProgram(t)
	for name, want := range errorClasses {
		err := openTestDevice(t, p, "off", name).Off(t.Context())
		must.Equal(t, fmt.Sprint(err), want.Error()+": details")
		for _, class := range errorClasses {
			must.Equal(t, errors.Is(err, class), errors.Is(want, class), name, class)
		}
	}
}

func TestAddressRestrictionCrossesTheBoundary(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t), "on", "dial")
	must.NoError(t, d.On(t.Context()))
	must.Contain(t, fmt.Sprint(d.On(fencing.WithRemoteOnly(t.Context()))), "127.0.0.1 is a local address")
}

func TestCheckAndEnvironment(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("SSL_CERT_FILE", "/ca.pem")
	p := newTestProgram(t)
	p.release = "v2"
	ready := must.Get(openTestDevice(t, p).Check(t.Context()))(t)
	must.Equal(t, ready.Placement.Hypervisor, "kvm1")
	must.Equal(t, fmt.Sprint(ready.Errors), "[grant the privilege]")
	warnings := fmt.Sprint(ready.Warnings)
	must.Contain(t, warnings, "SSL_CERT_FILE=/ca.pem", "has version v1, but witnessd has version v2")
	must.Equal(t, strings.Contains(warnings, "AWS"), false)
}

func TestSearchLogsOut(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t))
	found := must.Get(d.FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}}))(t)
	must.Equal(t, found[0].Name, "db1")
	waitUntil(t, "the device is closed", func() bool { return readCalls(d.settings["dir"]) == "find close" })

	must.Get(OpenFinder("test", nil))(t)
	_, err := Open("test", nil)
	must.Contain(t, fmt.Sprint(err), "dir is required")
	_, err = OpenFinder("redfish", nil)
	must.Contain(t, fmt.Sprint(err), "not a driver for virtual machines")
}

func TestCancellationAndDeadlineReachTheDriver(t *testing.T) {
	p := newTestProgram(t)
	d := openTestDevice(t, p, "off", "wait")
	pid := readProcessID(t, d)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- d.Off(ctx) }()
	waitUntil(t, "the driver is called", func() bool { return readCalls(d.settings["dir"]) == "read off" })
	must.Equal(t, readProcessID(t, openTestDevice(t, p)), pid, "a slow device does not block another one")
	cancel()
	must.Equal(t, fmt.Sprint(<-result), "the platform is slow: context canceled")

	ctx, cancel = context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	must.Equal(t, errors.Is(d.Off(ctx), context.DeadlineExceeded), true)
	must.Equal(t, readProcessID(t, d), pid)
}

func TestCommandExpiresWhileTheChildIsSuspended(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t))
	pid := readProcessID(t, d)
	suspendProcess(t, pid)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
	must.Equal(t, errors.Is(d.On(ctx), fencing.ErrNotSent), true)
	must.Equal(t, readProcessID(t, d), pid)
	must.Equal(t, readCalls(d.settings["dir"]), "read read")
}

func TestHungCommandReturnsOnlyAfterTheChildIsKilled(t *testing.T) {
	p := newTestProgram(t)
	p.hangTimeout = 500 * time.Millisecond
	d := openTestDevice(t, p, "on", "hang")
	pid := readProcessID(t, d)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- d.On(ctx) }()
	waitUntil(t, "the driver is called", func() bool { return readCalls(d.settings["dir"]) == "read on" })
	cancel()
	must.Equal(t, <-result, errHung)
	must.Equal(t, readProcessID(t, d) != pid, true)
	waitUntil(t, "the child has exited", func() bool { return hasProcessState(pid, "X") })
}

func TestSuspendedChildGivesNoReadingAndIsReplaced(t *testing.T) {
	p := newTestProgram(t)
	p.hangTimeout = 500 * time.Millisecond
	d := openTestDevice(t, p)
	must.NoError(t, d.Off(t.Context()))
	pid := readProcessID(t, d)
	suspendProcess(t, pid)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	reading, err := d.Read(ctx)
	must.Equal(t, err != nil && reading.State != fencing.PowerOff, true)
	waitUntil(t, "the child is killed", func() bool { return hasProcessState(pid, "X") })
	must.Equal(t, readProcessID(t, openTestDevice(t, p)) != pid, true)
}

func TestOffIsNotReportedAfterARestartUntilTheCommandIsRepeated(t *testing.T) {
	p := newTestProgram(t)
	d := openTestDevice(t, p)
	must.NoError(t, d.Off(t.Context()))
	must.NoError(t, syscall.Kill(readProcessID(t, d), syscall.SIGKILL))
	<-p.current.exited
	_, err := d.Read(t.Context())
	must.Equal(t, err, errRestarted)
	must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerUnknown)
	must.NoError(t, d.Off(t.Context()))
	must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerOff)
}

func TestPowerOffSurvivesACrashDuringTheCommand(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t), "off", "crash once")
	timing := fencing.Timing{ContactTimeout: time.Minute, CallTimeout: time.Minute, OffAttemptTimeout: time.Minute}
	result := fencing.Off(t.Context(), fencing.Host{Name: "db1", Levels: []fencing.Level{{d}}}, timing)
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	must.Equal(t, strings.Count(readCalls(d.settings["dir"]), "off"), 2)
}

func TestLostCommandHasAnUnknownResult(t *testing.T) {
	for behavior, want := range map[string]string{
		"crash once": "exited unexpectedly (exit status 3)",
		"garbage":    "invalid response",
		"panic":      "internal error",
	} {
		d := openTestDevice(t, newTestProgram(t), "off", behavior)
		err := d.Off(t.Context())
		must.Contain(t, fmt.Sprint(err), want)
		for _, class := range errorClasses {
			must.Equal(t, errors.Is(err, class), false, behavior, class)
		}
		reading, _ := d.Read(t.Context())
		must.Equal(t, reading.State != fencing.PowerOff, true, behavior)
	}
}

func TestUnusableProgramIsAReadinessError(t *testing.T) {
	dir := t.TempDir()
	script := []byte("#!/bin/sh\necho '{\"protocol\": 999, \"release\": \"v9\"}'\n")
	must.NoError(t, os.WriteFile(filepath.Join(dir, "newer"), script, 0o700))
	must.NoError(t, os.WriteFile(filepath.Join(dir, "plain"), script, 0o600))
	for name, want := range map[string]string{
		"missing": "is not installed",
		"newer":   `incompatible version ("v9")`,
		"plain":   "is not executable",
	} {
		p := newTestProgram(t)
		p.findPath = func() (string, error) { return filepath.Join(dir, name), nil }
		ready, err := openTestDevice(t, p).Check(t.Context())
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), true, err)
		must.Contain(t, fmt.Sprint(ready.Errors), want, filepath.Join(dir, name))
	}
}

func TestIdleChildIsStopped(t *testing.T) {
	p := newTestProgram(t)
	p.idleTimeout = 50 * time.Millisecond
	pid := readProcessID(t, openTestDevice(t, p))
	waitUntil(t, "the child has exited", func() bool { return hasProcessState(pid, "X") })
	must.Equal(t, readProcessID(t, openTestDevice(t, p)) != pid, true)
}

func TestSuspendedChildEndsWithItsParent(t *testing.T) {
	output := must.Get(exec.Command(must.Get(os.Executable())(t), abandonChildArgument).Output())(t)
	pid := must.Get(strconv.Atoi(string(output)))(t)
	must.Equal(t, pid > 0, true)
	waitUntil(t, "the child has exited", func() bool { return hasProcessState(pid, "XZ") })
}

func TestUnfinishedStopOutlastsTheDeviceInTheChild(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t))
	d.RecallUnfinishedStop("hv1")
	must.NoError(t, d.Off(t.Context()))
	must.Equal(t, d.UnfinishedStop(), "hv1+")
	must.NoError(t, d.Close(t.Context()))
	must.NoError(t, d.Off(t.Context()))
	must.Equal(t, d.UnfinishedStop(), "hv1++")
}

func TestHistoryOfTheVMReachesTheDriver(t *testing.T) {
	d := openTestDevice(t, newTestProgram(t))
	d.RecallVM(fencing.VMHistory{Hypervisor: "hv2"})
	must.Get(d.Read(t.Context()))(t)
	must.Equal(t, d.UnfinishedStop(), "hv2")
}

func TestPrepareWaitsForTheChildAndCallsNoDriver(t *testing.T) {
	p := newTestProgram(t)
	d := openTestDevice(t, p)
	d.Prepare(t.Context())
	select {
	case <-p.current.greeted:
	default:
		t.Error("Prepare returned before the child was ready")
	}
	must.Equal(t, readCalls(d.settings["dir"]), "")
	must.Equal(t, p.calls, 0, "the idle timer can end the child")
}
