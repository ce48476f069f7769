//go:build integration

package lab

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

const (
	silenceTimeout = 300 * time.Millisecond // This is how long a test waits to see that a packet is dropped.
	successTimeout = 30 * time.Second       // This limits the wait for an expected event.
)

// startGreeter starts a TCP server on port 7000 of the host that sends "hello" to every client.
func startGreeter(t *testing.T, h *Host) *Process {
	t.Helper()
	p, err := h.Start(Command{Name: "greeter", Argv: []string{"/usr/bin/python3", "-c", `
import socket
s = socket.create_server(("0.0.0.0", 7000))
while True:
    c, _ = s.accept()
    c.sendall(b"hello")
    c.close()
`}})
	must.NoError(t, err)
	return p
}

// receivesGreeting reports whether the host from gets the greeting of the server on the host to
// within the timeout.
func receivesGreeting(ctx context.Context, from, to *Host, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := from.DialContext(ctx, "tcp", net.JoinHostPort(to.IP(), "7000"))
	if err != nil {
		return false
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	b, _ := io.ReadAll(conn)
	return string(b) == "hello"
}

func waitForGreeting(t *testing.T, from, to *Host) {
	t.Helper()
	WaitFor(t, successTimeout, from.Name()+" to reach "+to.Name(), func() bool {
		return receivesGreeting(t.Context(), from, to, time.Second)
	})
}

func TestHostsReachEachOtherUntilCut(t *testing.T) {
	l := Open(t)
	a, b, c := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2), l.AddHost(t, "c", 3)
	for _, h := range []*Host{a, b, c} {
		startGreeter(t, h)
	}
	waitForGreeting(t, a, b)
	waitForGreeting(t, c, b)

	l.Cut(t, b, a)
	if receivesGreeting(t.Context(), a, b, silenceTimeout) || receivesGreeting(t.Context(), b, a, silenceTimeout) {
		t.Error("a and b reach each other across the cut")
	}
	waitForGreeting(t, c, b)

	l.Isolate(t, b)
	if receivesGreeting(t.Context(), c, b, silenceTimeout) || receivesGreeting(t.Context(), b, c, silenceTimeout) {
		t.Error("c and b reach each other though b is isolated")
	}
	waitForGreeting(t, b, b) // The isolated host is still running.

	l.Heal(t, b)
	waitForGreeting(t, a, b)
	waitForGreeting(t, b, c)
}

func TestKillAllKillsOnlyThisHost(t *testing.T) {
	l := Open(t)
	a, b := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2)
	dead, alive := startGreeter(t, a), startGreeter(t, b)
	waitForGreeting(t, b, a)
	// A grandchild in a session of its own must die too.
	daemon := must.Get(a.Start(Command{
		Name: "daemon",
		Argv: []string{"sh", "-c", "setsid setsid sleep 1000 & exec sleep 1000"},
	}))(t)
	WaitFor(t, successTimeout, "both sleeps", func() bool {
		pids, _ := a.PIDs()
		return len(pids) >= 3
	})

	a.KillAll(t)
	for _, p := range []*Process{dead, daemon} {
		select {
		case <-p.Done():
		case <-time.After(successTimeout):
			t.Fatalf("pid %d outlived KillAll", p.PID)
		}
	}
	if pids, err := a.PIDs(); err != nil || len(pids) != 0 {
		t.Errorf("processes left: %v, %v", pids, err)
	}
	if alive.Exited() {
		t.Error("KillAll of a killed a process of b")
	}
}

// TestKillAllRightAfterStart checks that KillAll also kills a process that has only just been
// started.
func TestKillAllRightAfterStart(t *testing.T) {
	h := Open(t).AddHost(t, "a", 1)
	for range 30 {
		p := h.MustStart(t, Command{Argv: []string{"/bin/sleep", "300"}})
		h.KillAll(t)
		select {
		case <-p.done:
		case <-time.After(successTimeout):
			t.Fatal("it lives on")
		}
	}
}

func TestExecErrorIncludesStderr(t *testing.T) {
	l := Open(t)
	a := l.AddHost(t, "a", 1)
	out, err := a.Exec(t.Context(), Command{User: "daemon", Argv: []string{"id", "-un"}})
	if err != nil || strings.TrimSpace(out) != "daemon" {
		t.Errorf("id as daemon: %q, %v", out, err)
	}
	_, err = a.Exec(t.Context(), Command{Argv: []string{"sh", "-c", "echo broken >&2; exit 3"}})
	if err == nil || !strings.Contains(err.Error(), "broken") {
		t.Errorf("the error does not carry standard error: %v", err)
	}
}

// TestCrashedLab is the body of the process that TestLeftoversAreRemoved starts.
func TestCrashedLab(t *testing.T) {
	dir := os.Getenv("QUORATE_CRASHED_LAB")
	if dir == "" {
		t.Skip("only runs as the child of TestLeftoversAreRemoved")
	}
	l := must.Get(New(t.Context(), Options{LogDir: dir, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}))(t)
	startGreeter(t, l.AddHost(t, "a", 1))
	must.NoError(t, os.WriteFile(filepath.Join(dir, "id"), []byte(l.id), 0o644))
	os.Exit(9) // Exit without running the cleanup functions.
}

func TestLeftoversAreRemoved(t *testing.T) {
	dir := t.TempDir()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestCrashedLab$")
	child.Env = append(os.Environ(), "QUORATE_CRASHED_LAB="+dir)
	out, _ := child.CombinedOutput() // The child exits with code 9.
	id, err := os.ReadFile(filepath.Join(dir, "id"))
	if err != nil {
		t.Fatalf("the child made no lab: %s", out)
	}
	living := Open(t) // Opening a lab removes the crashed one.
	living.AddHost(t, "a", 1)
	Open(t, "third") // This must not remove the running lab.

	entries := must.Get(os.ReadDir("/run/netns"))(t)
	has := func(id string) bool {
		return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			return strings.HasPrefix(e.Name(), namespacePrefix+id+"-")
		})
	}
	if has(string(id)) {
		t.Error("a namespace of the crashed lab is left")
	}
	if !has(living.id) {
		t.Error("the namespaces of a living lab were removed")
	}
	if _, err := os.Stat(dataDirOf(string(id))); err == nil {
		t.Error("the data directory of the crashed lab is left")
	}
}

func TestBootedHostsHaveOwnNamespaces(t *testing.T) {
	l := Open(t)
	a, b := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2)
	for _, h := range []*Host{a, b} {
		h.Boot(t, "mount -t tmpfs tmpfs /run; echo "+h.Name()+" >/run/who")
	}
	sh := func(h *Host, script string) string {
		t.Helper()
		return strings.Join(strings.Fields(h.Run(t, "sh", "-c", script)), " ")
	}
	for _, h := range []*Host{a, b} {
		if got, want := sh(h, "hostname; cat /run/who"), h.Name()+" "+h.Name(); got != want {
			t.Errorf("seen in %s: %q, want %q", h.Name(), got, want)
		}
		if got := sh(h, "cat /proc/1/comm"); got != "bash" {
			t.Errorf("process 1 of %s is %q", h.Name(), got)
		}
	}
	if _, err := os.Stat("/run/who"); err == nil {
		t.Error("a mount of a booted host is seen outside")
	}
	startGreeter(t, a)
	waitForGreeting(t, b, a)

	a.KillAll(t)
	WaitFor(t, successTimeout, "a to refuse commands", func() bool {
		_, err := a.TryRun(t.Context(), "true")
		return err != nil
	})
	a.Boot(t, "")
	if got := sh(a, "hostname"); got != "a" {
		t.Errorf("after the second boot the host is named %q", got)
	}
	if err := b.tryBoot(t, "false"); err == nil {
		t.Error("a machine whose set-up fails was booted")
	}
}
