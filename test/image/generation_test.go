//go:build integration

package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestRestoredMachine restores the appliance w1 from a snapshot while w2, the only other witness
// with newer entries, is off. The witness w3 was off when those entries were written, so it cannot
// tell that w1 has lost them. Only the hypervisor's VM generation ID reveals the restore.
func TestRestoredMachine(t *testing.T) {
	requireFullRun(t, *arch == "amd64",
		"`make image-test` runs this one, for amd64: only there has QEMU a generation ID")
	t.Run("disk", func(t *testing.T) { restoreMachine(t, false) })
	t.Run("memory", func(t *testing.T) { restoreMachine(t, true) })
}

// restoreMachine runs the scenario of TestRestoredMachine. It restores the disk of w1, and also its
// memory if withMemory is set.
func restoreMachine(t *testing.T, withMemory bool) {
	const device = "vmgenid,guid=01234567-89ab-cdef-0123-00000000000"
	r, dir := newRack(t), t.TempDir()
	disk, _ := flashDisk(t, newAppliance(t, "v9.1.0"), r.firstWitnessFiles()...)
	w1 := r.startMachine(1, disk, "-device", device+"1", "-qmp", "unix:"+dir+"/qmp,server=on,wait=off")
	w1.waitForConsole("this witness is now the Raft leader")
	w2, w3 := r.startWitnessProcess(2), r.startWitnessProcess(3)
	r.waitForAllVoters(w1, w2.vm, w3.vm)

	w3.powerOff()
	r.takeSnapshot(dir, disk)
	r.applyConfig(w2.vm) // Only w1 and w2 acknowledge this entry.
	w2.powerOff()
	w1.cutPower()

	options := []string{"-device", device + "2", "-qmp", "unix:" + dir + "/qmp2,server=on,wait=off"}
	if withMemory {
		options = append(options, "-incoming", "exec:cat "+dir+"/memory")
	}
	w3.powerOn()
	began := time.Now()
	w1 = r.startMachine(1, filepath.Join(dir, filepath.Base(disk)), options...)
	if withMemory {
		qemu := r.dialMonitor(dir + "/qmp2")
		qemu("info status", "paused\\r")
		qemu("cont", "")
		w1.waitForConsole("VM generation ID changed")
	}
	w1.waitForConsole("witness started")
	witnessStarted := time.Now()
	// A witness that has had no contact with a majority since it started knows no admin. It only
	// reports why it is waiting.
	for _, clientTLS := range []string{w3.clientDir, r.clientDir} {
		for _, m := range []*vm{w3.vm, w1} {
			text := r.waitForCtlOutput(clientTLS, m, "is waiting for w2 to report how far the Raft log has advanced",
				"status")
			t.Logf("status at %s, %.1f s after the restore and %.1f s after witnessd started:\n%s",
				m.address, time.Since(began).Seconds(), time.Since(witnessStarted).Seconds(), text)
		}
	}
	for range 10 { // This is long enough for many elections.
		time.Sleep(time.Second)
		if text := r.waitForCtlOutput(w3.clientDir, w3.vm, "reported by", "status"); !strings.Contains(text,
			"index 0,") {
			t.Fatalf("w1 and w3 are a majority:\n%s", text)
		}
	}

	w2.powerOn() // The status output has asked for w2.
	began = time.Now()
	r.waitForAllVoters(w1, w2.vm, w3.vm)
	t.Logf("all three vote %.1f s after the start of w2", time.Since(began).Seconds())
	r.waitForCtlOutput(r.clientDir, w3.vm, "No entries are known to be lost", "events")
	w2.powerOff() // Another witness may fail now, and the entry that only w2 had must still exist.
	r.checkEtcdWrite([]*vm{w1, w3.vm}, "without w2")
	r.checkServes(w1)
}

// waitFor polls f until it succeeds, and fails the test after two minutes.
func (r *rack) waitFor(what string, f func(context.Context) error) {
	r.t.Helper()
	mustPoll(r.t, 2*time.Minute, what, f)
}

// waitForCtlOutput runs a witnessctl subcommand against one witness until its output or its error
// contains want, and returns that text. The client argument is the directory with client.yaml.
func (r *rack) waitForCtlOutput(client string, m *vm, want, verb string) (text string) {
	r.t.Helper()
	r.waitFor(verb+" with "+want, func(ctx context.Context) (err error) {
		text, err = r.operatorHost.Exec(ctx, lab.Command{
			Argv: []string{buildWitnessctl(r.t), verb, "--server", "https://" + m.address + ":8080"},
			Env:  []string{"QUORATE_CONFIG=" + filepath.Join(client, "client.yaml")},
		})
		if err != nil {
			text += err.Error()
		}
		if !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	})
	return text
}

// witnessProcess is a witness that runs as an ordinary process in the rack's network, which is
// cheaper than a virtual machine.
type witnessProcess struct {
	*vm // The vm only provides the address and the dialer.
	// clientDir contains the configuration with which witnessctl authenticates as this witness.
	clientDir         string
	powerOn, powerOff func()
}

// startWitnessProcess adds a host to the rack's network, joins it to the cluster as the witness
// w<number>, and starts witnessd on it.
func (r *rack) startWitnessProcess(number int) witnessProcess {
	t := r.t
	name := fmt.Sprint("w", number)
	address := fmt.Sprint("10.0.2.1", number)
	dir := t.TempDir()
	t.Helper()
	host, err := r.lab.NewHost(t.Context(), name, address)
	must.NoError(t, err)
	token := r.createJoinToken(name)
	out, err := host.Exec(t.Context(), lab.Command{Env: []string{"HOME=" + dir}, Argv: []string{
		buildWitnessctl(t), "-o", "json", "join", token, "--name", name, "--address", address, "--site", name, "--dir",
		dir + "/etc", "--data", dir + "/data", "--no-start",
	}})
	must.NoError(t, err)
	var made struct{ Client string }
	must.NoError(t, json.Unmarshal([]byte(out), &made))
	p := witnessProcess{
		clientDir: filepath.Dir(made.Client),
		vm:        &vm{t: t, address: address, dialOverride: r.operatorHost.DialContext},
	}
	p.powerOn = func() {
		_, err := host.Start(lab.Command{
			Argv: []string{filepath.Join(binDir, *arch, "v9.1.0", "witnessd"), "--config", dir + "/etc/witnessd.yaml"},
		})
		must.NoError(t, err)
	}
	p.powerOff = func() { host.KillAll(t) }
	t.Cleanup(p.powerOff) // The process must exit before its directory is removed.
	p.powerOn()
	return p
}

// takeSnapshot pauses the virtual machine whose QMP socket is in dir, copies its memory and its
// disk into dir, and resumes it.
func (r *rack) takeSnapshot(dir, disk string) {
	qemu := r.dialMonitor(dir + "/qmp")
	qemu("stop", "")
	qemu(`migrate "exec:cat >`+dir+`/memory"`, "")
	qemu("info migrate", "completed")
	runCommand(r.t, nil, "cp", "--sparse=always", disk, disk+".vars", dir)
	qemu("cont", "")
}

// dialMonitor connects to a socket of the QEMU Machine Protocol (QMP). It returns a function that
// repeats a monitor command until the response contains want.
func (r *rack) dialMonitor(socket string) func(monitorCommand, want string) {
	var conn net.Conn
	r.waitFor("the monitor of QEMU", func(context.Context) (err error) {
		conn, err = net.Dial("unix", socket)
		return err
	})
	r.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(bootTimeout))
	decoder := json.NewDecoder(conn)
	execute := func(command string) string {
		_, err := fmt.Fprintln(conn, command)
		var answer struct{ Return, Error json.RawMessage }
		// Skip the events that arrive before the response.
		for err == nil && answer.Return == nil && answer.Error == nil {
			err = decoder.Decode(&answer)
		}
		if err != nil || answer.Error != nil {
			r.t.Fatalf("%s: %s, %v", command, answer.Error, err)
		}
		return string(answer.Return)
	}
	execute(`{"execute": "qmp_capabilities"}`)
	return func(monitorCommand, want string) {
		r.waitFor(monitorCommand, func(context.Context) error {
			got := execute(fmt.Sprintf(`{"execute": "human-monitor-command", "arguments": {"command-line": %q}}`,
				monitorCommand))
			if !strings.Contains(got, want) {
				return fmt.Errorf("%s, not %s", got, want)
			}
			return nil
		})
	}
}
