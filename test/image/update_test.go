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
)

// proxy lets witnessctl reach a machine by the address that it has in its network.
func (m *vm) proxy(t *testing.T) string {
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
		_, _ = io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n") // a client that is gone ends the copies
		go pipe(to, from)
		go pipe(from, to)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// operator runs witnessctl with the owner's certificate.
func (m *vm) operator(t *testing.T, client string) func(args ...string) (string, error) {
	t.Helper()
	proxy, program := m.proxy(t), ctl(t)
	return func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(os.Environ(), "HTTPS_PROXY="+proxy, "QUORATE_CONFIG="+filepath.Join(client, "client.yaml"))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
}

func pipe(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}

// TestUpdate brings versions to a machine: a good one, and those that it must refuse
// or go back from.
func TestUpdate(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it starts the machine seven times")
	pub := newPublisher(t)
	first := pub.version("v9.1.0")
	disk, client := flashWitness(t, first)
	next := pub.update(pub.version("v0.2.0-rc1+20261225101440"))
	foreign := newPublisher(t).update(pub.version("v0.2.0-rc1+20261225101440"))
	old := pub.update(first)
	// Its init cannot be executed, so the kernel panics. A second copy of witnessd in its place would
	// make the image too large for the arm64 firmware to load.
	broken := pub.version("0abcdef+20261225101441")
	broken.Programs[0].Data = []byte("not a program")
	crash := pub.update(broken)

	m := start(t, disk, slirp)
	m.says("this witness is now the Raft leader")
	ctl := m.operator(t, client)
	// A processor that is emulated and busy takes seconds for the first connection.
	until(t, time.Minute, "the API", func(context.Context) error { _, err := ctl("status"); return err })
	upgrade := func(file string, more ...string) (string, error) {
		return ctl(append([]string{"appliance", "upgrade", "--image", file}, more...)...)
	}
	if out, err := upgrade(foreign); err == nil || !strings.Contains(out, "signature") {
		t.Errorf("an update with another signature: %s, %v", out, err)
	}
	if out, err := upgrade(old); err != nil || strings.Contains(out, "is starting it") {
		t.Errorf("the version that runs already: %s, %v", out, err)
	}
	if out, err := upgrade(next, "--timeout", "5m"); err != nil || !strings.Contains(out, "w1 now runs 20261225101440-0.2.0~rc1") {
		t.Fatalf("a good update: %s, %v", out, err)
	}
	m.says("the new version is healthy and is now the default")
	if out, err := upgrade(old); err == nil || !strings.Contains(out, "already") {
		t.Errorf("an older version: %s, %v", out, err)
	}

	if out, err := upgrade(crash, "--timeout", "1s"); err == nil || !strings.Contains(out, "is starting it") {
		t.Fatalf("an update that crashes: %s, %v", out, err)
	}
	for range 3 {
		m.says("Kernel panic")
	}
	m.says("quorate v0.2.0-rc1+20261225101440 is starting")
	m.says("this witness is now the Raft leader")
	expectEvents(t, ctl,
		"rejected an upgrade: the signature of the update", "installed version 20261225101440-0.2.0~rc1", "to 20261225101440-0.2.0~rc1. It keeps the new version",
		"rejected an upgrade: the update (version 9.1.0)", "installed version 20261225101441", "automatically rolled back to version 20261225101440-0.2.0~rc1")
}

// TestUpdateThatDoesNotLoad installs a version that the firmware rejects. The previous version then
// starts without a reset, and must not mistake the rejected version's trial for its own.
func TestUpdateThatDoesNotLoad(t *testing.T) {
	needFull(t, true, "`make image-test` runs this test, because it boots the machine three times")
	pub := newPublisher(t)
	disk, client := flashWitness(t, pub.version("v9.1.0"))
	// The firmware loads only EFI applications. See "Optional Header" in Microsoft's PE format.
	const headerPointer, subsystemOffset, windowsConsole = 0x3c, 24 + 68, 3
	system := slices.Clone(ukiOf(t, pub.version("v9.2.0")))
	header := binary.LittleEndian.Uint32(system[headerPointer:])
	binary.LittleEndian.PutUint16(system[header+subsystemOffset:], windowsConsole)

	m := start(t, disk, slirp)
	m.says("this witness is now the Raft leader")
	ctl := m.operator(t, client)
	until(t, time.Minute, "the API", func(context.Context) error { _, err := ctl("status"); return err })
	out, err := ctl("appliance", "upgrade", "--image", pub.sign(system), "--timeout", "1s")
	if err == nil || !strings.Contains(out, "is starting it") {
		t.Fatalf("the upgrade did not start: %s, %v", out, err)
	}
	m.says("Error loading")
	m.says("quorate v9.1.0 is starting")
	m.says("this witness is now the Raft leader")
	if strings.Contains(strings.Join(m.console(), "\n"), "this version is on trial") {
		t.Error("the previous version believes that it is on trial")
	}
	expectEvents(t, ctl, "automatically rolled back to version 9.1.0")

	m.cut()
	start(t, disk, slirp).says("quorate v9.1.0 is starting")
}

// TestUpdateThatHangs brings versions to a machine that neither crash nor work: the watchdog ends each
// try, or the first process does, and in the end the old version is back.
func TestUpdateThatHangs(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it starts the machine nine times")
	pub := newPublisher(t)
	injector := program(t, "v9.1.0", "./faultinjector")
	stuck := pub.version("v9.2.0", image.File{Path: "/etc/hangs", Mode: 0o644})
	stuck.Programs = append(stuck.Programs, executable("/bin/witness-init", stuck.Programs[0].Data))
	stuck.Programs[0].Data = injector
	deaf := pub.version("v9.3.0")
	brief := overlay(t, "../../image/pid1/trial.go", "trialTime = 10 * time.Minute", "trialTime = time.Minute")
	deaf.Programs[0].Data = program(t, "v9.3.0", "-overlay", brief, "../../cmd/witness-init")
	deaf.Programs[1].Data = injector // runs, and answers nobody

	disk, client := flashWitness(t, pub.version("v9.1.0"))
	m := start(t, disk, slirp)
	m.says("this witness is now the Raft leader")
	ctl := m.operator(t, client)
	for _, tt := range []struct {
		file, sign string
	}{
		{pub.update(stuck), "faultinjector: hang: <nil>"},
		{pub.update(deaf), "quorate v9.3.0 is starting"},
	} {
		until(t, time.Minute, "the API", func(context.Context) error { _, err := ctl("status"); return err })
		if out, err := ctl("appliance", "upgrade", "--image", tt.file, "--timeout", "1s"); err == nil || !strings.Contains(out, "is starting it") {
			t.Fatalf("%s, %v", out, err)
		}
		for range 3 {
			m.says(tt.sign)
		}
		m.says("quorate v9.1.0 is starting")
		m.says("this witness is now the Raft leader")
	}
	expectEvents(t, ctl,
		"installed version 9.2.0", "automatically rolled back to version 9.1.0",
		"installed version 9.3.0", "automatically rolled back to version 9.1.0")
}

// expectEvents wants texts among the events about versions, in this order.
func expectEvents(t *testing.T, ctl func(args ...string) (string, error), want ...string) {
	t.Helper()
	until(t, time.Minute, "the events", func(context.Context) error {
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

// TestDamagedVersion puts a file on the boot partition that ends in the middle, as a
// copy does when somebody pulls the card: the version before it starts.
func TestDamagedVersion(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it starts the machine twice")
	a := appliance(t, "v9.1.0")
	disk, _ := flashWitness(t, a)
	m := start(t, disk, slirp)
	m.says("this witness is now the Raft leader")
	m.cut()

	uki := ukiOf(t, appliance(t, "v9.2.0"))
	put(t, disk, image.File{Path: "/EFI/Linux/quorate-9.2.0+3.efi", Data: uki[:len(uki)*2/3]})
	m = start(t, disk, slirp)
	m.says("Error loading")
	m.says("quorate v9.1.0 is starting")
	m.says("this witness is now the Raft leader")
}
