//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

// TestWatchdog injects faults from which the watchdog must recover the machine. It also checks that
// a healthy machine, and one without a watchdog, is not reset within the same time.
func TestWatchdog(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it starts six machines")
	const (
		unhealthyTimeout = time.Minute
		watchdogTimeout  = 30 * time.Second
		bootMessage      = "quorate v9.1.0 is starting"
		leaderMessage    = "this witness is now the Raft leader"
	)
	a := newFaultyAppliance(t)
	withoutWatchdog := new(*a)
	withoutWatchdog.KernelArgs = "module_blacklist=i6300esb,iTCO_wdt,softdog"
	for _, tc := range []struct {
		name  string
		image *image.Appliance
		try   func(*testing.T, *faultyVM)
	}{
		{"the witness is stopped", a, func(t *testing.T, v *faultyVM) {
			v.injectFault("stop")
			v.waitForConsole("killed because it stopped reporting that it is healthy")
			v.waitForConsole(leaderMessage)
			v.checkBootCount(t, 1)
		}},
		{blockedLoop, a, func(t *testing.T, v *faultyVM) {
			v.injectFault("block")
			ctx, cancel := context.WithTimeout(t.Context(), unhealthyTimeout)
			defer cancel()
			if _, err := v.callAPI(ctx, v.clientTLS, "PUT", "/v1/config?by=test", "sites: [{name: s}]"); err == nil {
				t.Error("the loop is not blocked")
			}
			// The restarted witness blocks again at once.
			v.waitForConsole("killed because it stopped reporting that it is healthy")
			v.waitForConsole(bootMessage)
			v.waitForConsole("the witness was unhealthy (reboots in a row: 1). " +
				"It reboots again if the witness stays unhealthy for 2m0s")
			v.waitForConsole(leaderMessage)
			v.checkLastShutdown(t, "watchdog")
			machine := v.getWithRetry("/v1/hardware")
			if !strings.Contains(machine, "unhealthy (reboots in a row: 1)") {
				t.Errorf("the hardware status does not give the reason for the restart: %s", machine)
			}
		}},
		{"the disk is frozen", a, func(t *testing.T, v *faultyVM) {
			v.freezeDisk()
			// A process that waits for its disk cannot be killed.
			v.waitForConsole("the witness has not recovered")
			v.waitForConsole(bootMessage)
			v.waitForConsole(leaderMessage)
			v.checkLastShutdown(t, "watchdog")
		}},
		{"all processes are frozen", a, func(t *testing.T, v *faultyVM) {
			v.injectFault("freeze")
			v.waitForConsole(bootMessage)
			v.waitForConsole(leaderMessage)
			v.checkLastShutdown(t, "watchdog")
		}},
		{"all is well", a, func(t *testing.T, v *faultyVM) {
			v.keepRunningFor(unhealthyTimeout + 2*watchdogTimeout)
			v.checkBootCount(t, 1)
			v.checkLastShutdown(t, "orderly")
		}},
		{"there is no watchdog", withoutWatchdog, func(t *testing.T, v *faultyVM) {
			if status := v.getWithRetry("/v1/status"); !strings.Contains(status, "no watchdog armed") {
				t.Errorf("status: %s", status)
			}
			v.injectFault("freeze")
			v.keepRunningFor(unhealthyTimeout + 2*watchdogTimeout)
			v.injectFault("thaw")
			v.checkBootCount(t, 1)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if *arch != "amd64" && tc.name != blockedLoop {
				t.Skip("one case is enough to see that the watchdog of this architecture works")
			}
			t.Parallel()
			v := startFaultyVM(t, tc.image, unhealthyTimeout)
			v.waitForConsole(leaderMessage)
			v.getWithRetry("/v1/status")
			began := time.Now()
			tc.try(t, v)
			t.Logf("%.0f s", time.Since(began).Seconds())
		})
	}
}

// blockedLoop names the test case that covers the whole escalation: init kills the witness
// repeatedly, until the watchdog resets the machine.
const blockedLoop = "the loop of Raft is blocked"

// faultyVM is a virtual machine that runs the fault injector (see the directory faultinjector).
type faultyVM struct {
	*vm
	clientTLS                 *tls.Config
	injectorSocket, qmpSocket string
}

// startFaultyVM boots a single witness with the given unhealthy_timeout. It attaches sockets for
// the fault injector's serial port and for QEMU's control protocol (QMP).
func startFaultyVM(t *testing.T, a *image.Appliance, unhealthyTimeout time.Duration) *faultyVM {
	t.Helper()
	dir := socketDir(t)
	disk, client := flashWitness(t, a, settingsFile(fmt.Sprintf("unhealthy_timeout: %s\n", unhealthyTimeout)))
	v := &faultyVM{
		clientTLS:      loadAdminTLS(t, client),
		injectorSocket: filepath.Join(dir, "orders"),
		qmpSocket:      filepath.Join(dir, "qemu"),
	}
	port := []string{"-serial", "unix:" + v.injectorSocket + ",server=on,wait=off"}
	if *arch == "arm64" { // The arm64 board has only one built-in serial port.
		port = []string{
			"-chardev",
			"socket,id=orders,server=on,wait=off,path=" + v.injectorSocket,
			"-device",
			"pci-serial,chardev=orders",
		}
	}
	v.vm = startVM(t, disk, guestIP, append(port, "-qmp", "unix:"+v.qmpSocket+",server=on,wait=off")...)
	return v
}

// getWithRetry returns the response to a GET request. It retries, because a new cluster knows no
// principals in its first moments.
func (v *faultyVM) getWithRetry(path string) (answer string) {
	v.t.Helper()
	mustPoll(v.t, time.Minute, "an answer", func(ctx context.Context) (err error) {
		answer, err = v.callAPI(ctx, v.clientTLS, "GET", path, "")
		return err
	})
	return answer
}

// injectFault sends a command to the fault injector, and waits until the console reports its
// success.
func (v *faultyVM) injectFault(command string) {
	v.t.Helper()
	c := must.Get(net.Dial("unix", v.injectorSocket))(v.t)
	// The serial port accepts only a few bytes at a time, and QEMU discards the rest if the client
	// disconnects before it has read them.
	defer c.Close()
	must.Get(fmt.Fprintln(c, command))(v.t)
	v.waitForConsole("faultinjector: " + command + ": <nil>")
}

// freezeDisk throttles the disk to one byte per second until the machine is reset. This simulates
// an SD card whose controller hangs.
func (v *faultyVM) freezeDisk() {
	v.t.Helper()
	c := dialQMP(v.t, v.qmpSocket)
	limit := func(rate int) error {
		_, err := fmt.Fprintf(c, `{"execute":"block_set_io_throttle","arguments":{"device":"virtio0","bps":%d,`+
			`"bps_rd":0,"bps_wr":0,"iops":0,"iops_rd":0,"iops_wr":0}}`, rate)
		return err
	}
	must.NoError(v.t, limit(1))
	go func() {
		for decoder := json.NewDecoder(c); ; {
			var m struct {
				Event string
				Error json.RawMessage
			}
			if decoder.Decode(&m) != nil {
				return // The machine is off.
			}
			if m.Error != nil {
				v.t.Errorf("QEMU: %s", m.Error)
			}
			if m.Event == "RESET" {
				_ = limit(0) // If this fails, the machine does not boot, and the test notices that.
			}
		}
	}()
}

// keepRunningFor waits for the duration d, and fails the test if the machine powers off meanwhile.
func (v *faultyVM) keepRunningFor(d time.Duration) {
	v.t.Helper()
	select {
	case <-time.After(d):
	case <-v.ended:
		v.t.Fatal("the machine is off")
	}
}

// checkBootCount verifies how many times the machine has booted, and that its API responds.
func (v *faultyVM) checkBootCount(t *testing.T, want int) {
	t.Helper()
	got := 0
	for _, line := range v.consoleLines() {
		if strings.Contains(line, "quorate v9.1.0 is starting") {
			got++
		}
	}
	if got != want {
		t.Errorf("the machine has started %d times, not %d", got, want)
	}
	v.getWithRetry("/v1/status")
}

// checkLastShutdown verifies the cause that the witness reports for the end of its previous run.
func (v *faultyVM) checkLastShutdown(t *testing.T, want string) {
	t.Helper()
	var got struct {
		End string `json:"last_shutdown"`
	}
	if err := json.Unmarshal([]byte(v.getWithRetry("/v1/hardware")), &got); err != nil || got.End != want {
		t.Errorf("the last end was %q, not %q: %v", got.End, want, err)
	}
}

// newFaultyAppliance returns an appliance that contains the fault injector. Its witnessd is patched
// to block inside the Raft loop once the injector has created /run/blocked.
func newFaultyAppliance(t *testing.T) *image.Appliance {
	t.Helper()
	const file, place = "../../witness/consensus/store.go", "func (l *watchedLog) StoreLogs(es []*raft.Log) error {\n"
	change := writeBuildOverlay(t, file, "import (", "import blocking \"os\"\nimport (", place,
		place+`if _, err := blocking.Stat("/run/blocked"); err == nil { select {} };`)
	a := newAppliance(t, "v9.1.0")
	a.Programs = append(a.Programs, executableFile("/bin/witness-init", a.Programs[0].Data))
	injector := buildProgram(t, a.Version, "./faultinjector")
	patchedWitness := buildProgram(t, a.Version, "-overlay", change, "../../cmd/witnessd")
	a.Programs[0].Data = injector
	a.Programs[1].Data = patchedWitness
	return a
}
