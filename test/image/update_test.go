//go:build integration

package image

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/internal/usererror"
)

// startProxy starts an HTTP CONNECT proxy and returns its URL. Through the proxy, witnessctl
// reaches the machine by the address that the machine has in its own network.
func (m *vm) startProxy(t *testing.T) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to, err := m.dial(r.Context(), "tcp", r.Host)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		from, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n") // If the client is gone, the copies below end.
		go copyAndClose(to, from)
		go copyAndClose(from, to)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// newCtlRunner waits until the machine's API responds. It returns a function that runs witnessctl
// against the machine with the operator's certificate from clientDir, and returns the combined output.
func (m *vm) newCtlRunner(t *testing.T, clientDir string) func(args ...string) (string, error) {
	t.Helper()
	proxy, program := m.startProxy(t), buildWitnessctl(t)
	ctl := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(os.Environ(), "HTTPS_PROXY="+proxy, "QUORATE_CONFIG="+filepath.Join(clientDir, "client.yaml"))
		out, err := cmd.CombinedOutput()
		return usererror.Unwrap(string(out)), err
	}
	// Just after the boot, a busy emulated CPU can take longer for a TLS handshake than witnessctl waits.
	mustPoll(t, time.Minute, "the API", func(context.Context) error { _, err := ctl("status"); return err })
	return ctl
}

func copyAndClose(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}

// TestUpdate offers updates to a machine. The machine must install a valid one, reject one that is
// old or wrongly signed, and roll back one that crashes.
func TestUpdate(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it starts the machine seven times")
	pub := newPublisher(t)
	first := pub.newAppliance("v9.1.0")
	disk, client := flashWitness(t, first)
	next := pub.buildUpdate(pub.newAppliance("v0.2.0-rc1+20261225101440"))
	foreign := newPublisher(t).buildUpdate(pub.newAppliance("v0.2.0-rc1+20261225101440"))
	old := pub.buildUpdate(first)
	// Its init cannot be executed, so the kernel panics. A second copy of witnessd in its place
	// would make the image too large for the arm64 firmware to load.
	broken := pub.newAppliance("0abcdef+20261225101441")
	broken.Programs[0].Data = []byte("not a program")
	crash := pub.buildUpdate(broken)

	m := startVM(t, disk, guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	ctl := m.newCtlRunner(t, client)
	upgrade := func(file string, more ...string) (string, error) {
		return ctl(append([]string{"appliance", "upgrade", "--image", file}, more...)...)
	}
	if out, err := upgrade(foreign); err == nil || !strings.Contains(out, "signature") {
		t.Errorf("an update with another signature: %s, %v", out, err)
	}
	if out, err := upgrade(old); err != nil || strings.Contains(out, "is starting it") {
		t.Errorf("the version that runs already: %s, %v", out, err)
	}
	if out, err := upgrade(next, "--timeout", "5m"); err != nil ||
		!strings.Contains(out, "w1 now runs 20261225101440-0.2.0~rc1") {
		t.Fatalf("a good update: %s, %v", out, err)
	}
	m.waitForConsole("the new version is healthy and is now the default")
	if out, err := upgrade(old); err == nil || !strings.Contains(out, "already") {
		t.Errorf("an older version: %s, %v", out, err)
	}

	if out, err := upgrade(crash, "--timeout", "1s"); err == nil || !strings.Contains(out, "is starting it") {
		t.Fatalf("an update that crashes: %s, %v", out, err)
	}
	for range 3 {
		m.waitForConsole("Kernel panic")
	}
	m.waitForConsole("quorate v0.2.0-rc1+20261225101440 is starting")
	m.waitForConsole("this witness is now the Raft leader")
	expectEvents(t, ctl,
		"rejected an upgrade. Cause: the signature of the update", "installed version 20261225101440-0.2.0~rc1",
		"to 20261225101440-0.2.0~rc1. It keeps the new version",
		"rejected an upgrade. Cause: the update (version 9.1.0)", "installed version 20261225101441",
		"automatically rolled back to version 20261225101440-0.2.0~rc1")
}

// TestUpdateThatDoesNotLoad installs a version that the firmware rejects. The previous version then
// starts without a reset, and must not mistake the rejected version's trial for its own.
func TestUpdateThatDoesNotLoad(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this test, because it boots the machine three times")
	pub := newPublisher(t)
	disk, client := flashWitness(t, pub.newAppliance("v9.1.0"))
	// The firmware loads only EFI applications. See "Optional Header" in Microsoft's PE format.
	const headerPointer, subsystemOffset, windowsConsole = 0x3c, 24 + 68, 3
	system := slices.Clone(buildUKI(t, pub.newAppliance("v9.2.0")))
	header := binary.LittleEndian.Uint32(system[headerPointer:])
	binary.LittleEndian.PutUint16(system[header+subsystemOffset:], windowsConsole)

	m := startVM(t, disk, guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	ctl := m.newCtlRunner(t, client)
	out, err := ctl("appliance", "upgrade", "--image", pub.signUpdate(system), "--timeout", "1s")
	if err == nil || !strings.Contains(out, "is starting it") {
		t.Fatalf("the upgrade did not start: %s, %v", out, err)
	}
	m.waitForConsole("Error loading")
	m.waitForConsole("quorate v9.1.0 is starting")
	m.waitForConsole("this witness is now the Raft leader")
	if strings.Contains(strings.Join(m.consoleLines(), "\n"), "testing the newly installed version") {
		t.Error("the previous version believes that it is on trial")
	}
	expectEvents(t, ctl, "automatically rolled back to version 9.1.0")

	m.cutPower()
	startVM(t, disk, guestIP).waitForConsole("quorate v9.1.0 is starting")
}

// TestUpdateThatHangs installs versions that neither crash nor work. The watchdog or init must end
// each boot attempt, and the machine must finally roll back to the old version.
func TestUpdateThatHangs(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it starts the machine nine times")
	pub := newPublisher(t)
	injector := buildProgram(t, "v9.1.0", "./faultinjector")
	stuck := pub.newAppliance("v9.2.0", image.File{Path: "/etc/hangs", Mode: 0o644})
	stuck.Programs = append(stuck.Programs, executableFile("/bin/witness-init", stuck.Programs[0].Data))
	stuck.Programs[0].Data = injector
	unresponsive := pub.newAppliance("v9.3.0")
	shortTrial := writeBuildOverlay(t, "../../image/pid1/trial.go", "trialTime = 10 * time.Minute",
		"trialTime = time.Minute")
	unresponsive.Programs[0].Data = buildProgram(t, "v9.3.0", "-overlay", shortTrial, "../../cmd/witness-init")
	unresponsive.Programs[1].Data = injector // This witnessd runs, but never responds.

	disk, client := flashWitness(t, pub.newAppliance("v9.1.0"))
	m := startVM(t, disk, guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	for _, tt := range []struct {
		file, sign string
	}{
		{pub.buildUpdate(stuck), "faultinjector: hang: <nil>"},
		{pub.buildUpdate(unresponsive), "quorate v9.3.0 is starting"},
	} {
		ctl := m.newCtlRunner(t, client) // This waits for the API again after each rollback.
		if out, err := ctl("appliance", "upgrade", "--image", tt.file, "--timeout", "1s"); err == nil ||
			!strings.Contains(out, "is starting it") {
			t.Fatalf("%s, %v", out, err)
		}
		for range 3 {
			m.waitForConsole(tt.sign)
		}
		m.waitForConsole("quorate v9.1.0 is starting")
		m.waitForConsole("this witness is now the Raft leader")
	}
	expectEvents(t, m.newCtlRunner(t, client),
		"installed version 9.2.0", "automatically rolled back to version 9.1.0",
		"installed version 9.3.0", "automatically rolled back to version 9.1.0")
}

// expectEvents waits until the output of `witnessctl events` contains the wanted texts in the given
// order.
func expectEvents(t *testing.T, ctl func(args ...string) (string, error), want ...string) {
	t.Helper()
	mustPoll(t, time.Minute, "the events", func(context.Context) error {
		out, err := ctl("events", "-o", "json")
		for _, text := range want {
			_, after, found := strings.Cut(out, text)
			if !found {
				return fmt.Errorf("no %q in its place in %s, %w", text, out, err)
			}
			out = after
		}
		return nil
	})
}

// TestDamagedVersion puts a truncated image on the boot partition, as if the card had been removed
// during a copy. The machine must boot the previous version.
func TestDamagedVersion(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it starts the machine twice")
	a := newAppliance(t, "v9.1.0")
	disk, _ := flashWitness(t, a)
	m := startVM(t, disk, guestIP)
	m.waitForConsole("this witness is now the Raft leader")
	m.cutPower()

	uki := buildUKI(t, newAppliance(t, "v9.2.0"))
	copyToBootPartition(t, disk, image.File{Path: "/EFI/Linux/quorate-9.2.0+3.efi", Data: uki[:len(uki)*2/3]})
	m = startVM(t, disk, guestIP)
	m.waitForConsole("Error loading")
	m.waitForConsole("quorate v9.1.0 is starting")
	m.waitForConsole("this witness is now the Raft leader")
}
