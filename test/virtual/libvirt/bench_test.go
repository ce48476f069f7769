//go:build integration && vmclients

package libvirt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/remote"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/virtual/libvirtlab"
)

const (
	minBenchRuns  = 7
	maxBenchRatio = 0.5
	// stopwatchArgument makes the test program measure one power-off instead of running tests.
	stopwatchArgument = "measure-power-off"
)

// powerOff describes a power-off to measure. It uses either the driver or an external agent.
type powerOff struct {
	Settings  map[string]string
	AgentArgv []string
}

// TestMain lets a copy of the test program act as the witness on the client host. That copy starts
// witness-vmfence or the agent, and prints the milliseconds until the power-off was confirmed.
func TestMain(m *testing.M) {
	if len(os.Args) != 2 || os.Args[1] != stopwatchArgument {
		os.Exit(m.Run())
	}
	var request powerOff
	err := json.NewDecoder(os.Stdin).Decode(&request)
	started := time.Now()
	if err == nil {
		err = request.executeAndConfirm()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Print(time.Since(started).Seconds() * 1000)
}

func (p powerOff) executeAndConfirm() error {
	if p.AgentArgv != nil {
		if out, err := exec.Command(p.AgentArgv[0], p.AgentArgv[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	device, err := remote.Open("libvirt", p.Settings)
	if err != nil {
		return err
	}
	host := fencing.Host{Name: "db1", Levels: []fencing.Level{{device}}}
	if result := fencing.Off(context.Background(), host, fencing.Timing{}); result.Outcome != fencing.Confirmed {
		return errors.New(result.Reason)
	}
	return nil
}

// TestBenchConfirmedOff compares the driver with fence_virsh. Both start a new process and log in
// with the same SSH key. The driver asks both hypervisors, and fence_virsh only the right one.
func TestBenchConfirmedOff(t *testing.T) {
	runs := minBenchRuns
	if !lab.IsFullRun() {
		runs = max(runs, lab.BenchRuns(t))
	}
	e := startEnvironment(t)
	guest := e.hv1.StartGuest(t, "db1", "")
	dir := filepath.Join(e.Dir, "client")
	lab.WriteFile(t, dir, "ssh/ssh_known_hosts", e.hv1.KnownHostsLine(t, "ed25519"))
	stopwatch := filepath.Join(dir, "stopwatch")
	e.client.Run(t, "cp", must.Get(os.Executable())(t), stopwatch)
	must.NoError(t, os.Symlink(lab.Build(t, "cmd/"+remote.ProgramName), filepath.Join(dir, remote.ProgramName)))
	e.client.Boot(t, "mount --bind "+dir+"/ssh /etc/ssh")

	sides := [2]powerOff{{Settings: e.SSHSettings(t, guest.UUID)}, {AgentArgv: []string{
		"fence_virsh", "--action", "off", "--ip", e.hv1.IP(), "--username", libvirtlab.User,
		"--identity-file", e.SSHKeyFile, "--plug", guest.UUID,
	}}}
	var samples [2][]float64
	for range runs {
		for i, side := range sides {
			out := must.Get(e.client.Exec(t.Context(), lab.Command{
				Argv: []string{stopwatch, stopwatchArgument}, Stdin: string(must.Get(json.Marshal(side))(t)),
			}))(t)
			guest.ExpectStopped(t)
			samples[i] = append(samples[i], must.Get(strconv.ParseFloat(out, 64))(t))
			e.hv1.Virsh(t, "start", guest.Name)
			guest.WaitForWrite(t)
		}
	}
	result := lab.MedianResult("libvirt-confirmed-off", "ms",
		"a running guest, including the start of the program and the SSH login; the peer is fence_virsh",
		samples[0], samples[1])
	result.Publish(t)
	if result.Ours > maxBenchRatio*result.Peer {
		t.Errorf("the driver takes more than %g times as long as fence_virsh: %v", maxBenchRatio, samples)
	}
}
