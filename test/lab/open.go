package lab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// WriteFile puts a file into a folder, makes the folders that it lacks, and returns its path.
func WriteFile(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// ReadFile returns the text of a file.
func ReadFile(t testing.TB, path ...string) string {
	t.Helper()
	raw := must.Get(os.ReadFile(filepath.Join(path...)))(t)
	return string(raw)
}

// Open makes a lab that ends with the test. Its logs stay in out/lab/SUITE/TEST, and their ends are shown if the test fails.
// A test with two labs tells them apart by more words.
func Open(t testing.TB, more ...string) *Lab {
	t.Helper()
	dir := logDir(t, more)
	acts := must.Get(os.Create(filepath.Join(dir, "lab.log")))(t)
	l := must.Get(New(t.Context(), Options{LogDir: dir, Logger: slog.New(slog.NewTextHandler(acts, nil))}))(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), DefaultTimeout)
		defer cancel()
		if err := errors.Join(l.Cleanup(ctx), acts.Close()); err != nil {
			t.Error(err)
		}
	})
	return l
}

// OpenLoopback makes a lab whose hosts are addresses of this machine, which no other lab has meanwhile. The test reaches them
// as it reaches anything, but it cannot cut them off, boot them or take their power.
func OpenLoopback(t testing.TB) *Lab {
	t.Helper()
	n := ports.Port(t) % 10000 // whoever has the port has the addresses
	l := &Lab{
		subnet: fmt.Sprintf("127.%d.%d.", 200+n/250, n%250), logDir: logDir(t, nil), dataDir: t.TempDir(),
		log: slog.New(slog.DiscardHandler), hosts: map[string]*Host{},
	}
	t.Cleanup(func() {
		for _, h := range l.Hosts() {
			for _, p := range h.processes {
				p.Kill()
			}
		}
	})
	return l
}

// AddHost makes the host with the n-th address of the lab.
func (l *Lab) AddHost(t testing.TB, name string, n int) *Host {
	t.Helper()
	ip := fmt.Sprint(l.subnet, n)
	if l.id == "" {
		l.hosts[name] = &Host{lab: l, name: name, ip: ip}
		return l.hosts[name]
	}
	h := must.Get(l.NewHost(t.Context(), name, ip))(t)
	return h
}

// AddRoutedHost makes a host anywhere in 10.0.0.0/16, where the pages of docs have their sites.
func (l *Lab) AddRoutedHost(t testing.TB, name, ip string) *Host {
	t.Helper()
	h := must.Get(l.NewHost(t.Context(), name, ip))(t)
	h.Run(t, "ip", "route", "add", "10.0.0.0/16", "dev", "eth0")
	return h
}

// LocalHost is this machine as a host: for a program that needs no lab around it.
func LocalHost(t testing.TB) *Host {
	l := &Lab{logDir: t.TempDir(), dataDir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	h := &Host{lab: l, name: "local", ip: "127.0.0.1"}
	t.Cleanup(func() {
		for _, p := range h.processes {
			p.Kill()
		}
		showLogs(t, l.logDir)
	})
	return h
}

func logDir(t testing.TB, more []string) string {
	t.Helper()
	suite := must.Get(os.Getwd())(t)
	name := strings.Join(append(strings.Split(t.Name(), "/"), more...), "-")
	dir := filepath.Join(ModuleRoot(t), "out", "lab", filepath.Base(suite), name)
	must.NoError(t, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755))) // tests read logs, and must not find those of the last run
	t.Cleanup(func() { showLogs(t, dir) })
	return dir
}

// showLogs puts the end of every log into the output of a test that has failed.
func showLogs(t testing.TB, dir string) {
	files, _ := os.ReadDir(dir)
	for _, file := range files {
		if path := filepath.Join(dir, file.Name()); t.Failed() && !file.IsDir() {
			raw, _ := os.ReadFile(path)
			t.Logf("--- end of %s\n%s", path, raw[max(0, len(raw)-3000):])
		}
	}
}
