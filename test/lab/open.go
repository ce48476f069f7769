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

// WriteFile writes a file below dir, creates any missing parent directories, and returns the file's
// path.
func WriteFile(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// ReadFile returns the content of the file whose path is joined from the given elements.
func ReadFile(t testing.TB, path ...string) string {
	t.Helper()
	raw := must.Get(os.ReadFile(filepath.Join(path...)))(t)
	return string(raw)
}

// Open creates a lab that is removed when the test ends. Its logs are kept in out/lab/SUITE/TEST,
// and the end of each log is printed if the test fails. A test with several labs passes
// nameSuffixes to give them different log directories.
func Open(t testing.TB, nameSuffixes ...string) *Lab {
	t.Helper()
	dir := createLogDir(t, nameSuffixes)
	labLog := must.Get(os.Create(filepath.Join(dir, "lab.log")))(t)
	l := must.Get(New(t.Context(), Options{LogDir: dir, Logger: slog.New(slog.NewTextHandler(labLog, nil))}))(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), DefaultTimeout)
		defer cancel()
		if err := errors.Join(l.Cleanup(ctx), labLog.Close()); err != nil {
			t.Error(err)
		}
	})
	return l
}

// OpenLoopback creates a lab whose hosts are loopback addresses that no other lab uses at the same
// time. The test can connect to these hosts directly, but it cannot isolate them, boot them or cut
// their power.
func OpenLoopback(t testing.TB) *Lab {
	t.Helper()
	n := ports.Port(t) % 10000 // The reserved port number also reserves the subnet that is derived from it.
	l := &Lab{
		subnet: fmt.Sprintf("127.%d.%d.", 200+n/250, n%250), logDir: createLogDir(t, nil), dataDir: t.TempDir(),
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

// AddHost creates a host with the n-th address of the lab's subnet.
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

// AddRoutedHost creates a host with any address in 10.0.0.0/16, the range that the documentation
// uses for its sites.
func (l *Lab) AddRoutedHost(t testing.TB, name, ip string) *Host {
	t.Helper()
	h := must.Get(l.NewHost(t.Context(), name, ip))(t)
	h.Run(t, "ip", "route", "add", "10.0.0.0/16", "dev", "eth0")
	return h
}

// LocalHost returns the local machine as a host, for programs that need no lab. Their processes are
// killed when the test ends.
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

// createLogDir creates the empty directory out/lab/SUITE/TEST, with nameSuffixes appended to its
// name, and returns its path. The logs in it are printed if the test fails.
func createLogDir(t testing.TB, nameSuffixes []string) string {
	t.Helper()
	suite := must.Get(os.Getwd())(t)
	name := strings.Join(append(strings.Split(t.Name(), "/"), nameSuffixes...), "-")
	dir := filepath.Join(ModuleRoot(t), "out", "lab", filepath.Base(suite), name)
	// Tests read the logs, and must not find those of the previous run.
	must.NoError(t, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)))
	t.Cleanup(func() { showLogs(t, dir) })
	return dir
}

// showLogs prints the end of every log in dir if the test has failed.
func showLogs(t testing.TB, dir string) {
	files, _ := os.ReadDir(dir)
	for _, file := range files {
		if path := filepath.Join(dir, file.Name()); t.Failed() && !file.IsDir() {
			raw, _ := os.ReadFile(path)
			t.Logf("--- end of %s\n%s", path, raw[max(0, len(raw)-3000):])
		}
	}
}
