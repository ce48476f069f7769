//go:build integration

package trust

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/test/lab"
)

// patience is how long a condition may take on a loaded machine.
const patience = 2 * time.Minute

// auditTrio is three witnessd on loopback addresses of their own.
type auditTrio struct {
	t        *testing.T
	dir      string
	bin      string
	ips      map[string]string
	procs    map[string]*exec.Cmd
	settings string // of every witness
}

var auditNames = []string{"w1", "w2", "w3"}

// newAuditTrio starts three witnesses at 127.77.net.1 to .3.
func newAuditTrio(t *testing.T, net int, settings string) *auditTrio {
	t.Helper()
	lab.Build(t, "cmd/witnessctl")
	a := &auditTrio{t: t, dir: t.TempDir(), bin: filepath.Dir(lab.Build(t, "cmd/witnessd")), ips: map[string]string{}, procs: map[string]*exec.Cmd{}, settings: settings}
	for i, name := range auditNames {
		a.ips[name] = fmt.Sprintf("127.77.%d.%d", net, i+1)
	}
	for _, name := range auditNames {
		a.start(name)
	}
	a.eventually("three witnesses are protected", func() error {
		out, code := a.ctl("status")
		if code != 0 || !strings.HasPrefix(out, "protected") {
			return errors.New(out)
		}
		return nil
	})
	return a
}

func (a *auditTrio) start(name string) {
	a.t.Helper()
	var peers []string
	for _, n := range auditNames {
		peers = append(peers, fmt.Sprintf("%s: %q", n, a.ips[n]+":7400"))
	}
	ip := a.ips[name]
	text := fmt.Sprintf("node: %s\ndata: %s\npeers: {%s}\nclear: [peer, http, etcd]\npeer: {listen: \"%s:7400\"}\netcd: {listen: \"%s:2379\"}\nhttp: {listen: \"%s:8080\"}\n%s",
		name, name, strings.Join(peers, ", "), ip, ip, ip, a.settings)
	config := filepath.Join(a.dir, name+".yaml")
	a.write(config, text)
	log, err := os.OpenFile(filepath.Join(a.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		a.t.Fatal(err)
	}
	cmd := exec.Command(filepath.Join(a.bin, "witnessd"), "--config", config)
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
	a.procs[name] = cmd
	a.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may be gone
		_ = cmd.Wait()
		_ = log.Close()
		if raw, err := os.ReadFile(log.Name()); err == nil && a.t.Failed() {
			a.t.Logf("%s:\n%s", name, raw[max(0, len(raw)-4000):])
		}
	})
}

// kill ends a witness as a power cut would.
func (a *auditTrio) kill(name string) {
	a.t.Helper()
	if err := a.procs[name].Process.Kill(); err != nil {
		a.t.Fatal(err)
	}
	_ = a.procs[name].Wait() // killed
}

func (a *auditTrio) write(path, text string) {
	a.t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		a.t.Fatal(err)
	}
}

// ctl runs witnessctl against all witnesses, or those that --server names.
func (a *auditTrio) ctl(args ...string) (out string, code int) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), patience)
	defer cancel()
	var servers []string
	for _, n := range auditNames {
		servers = append(servers, "http://"+a.ips[n]+":8080")
	}
	cmd := exec.CommandContext(ctx, filepath.Join(a.bin, "witnessctl"), args...)
	cmd.Env = append(os.Environ(), "QUORATE_SERVER="+strings.Join(servers, ","), "USER=anna", "HOME="+a.dir)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		a.t.Fatalf("witnessctl %s: %v", strings.Join(args, " "), err)
	}
	if code = cmd.ProcessState.ExitCode(); code != 0 {
		return stdout.String() + stderr.String(), code
	}
	return stdout.String(), 0
}

// must is ctl for what has to succeed.
func (a *auditTrio) must(args ...string) string {
	a.t.Helper()
	out, code := a.ctl(args...)
	if code != 0 {
		a.t.Fatalf("witnessctl %s: exit %d\n%s", strings.Join(args, " "), code, out)
	}
	return out
}

func (a *auditTrio) eventually(what string, check func() error) {
	a.t.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if err = check(); err == nil {
			return
		}
	}
	a.t.Fatalf("%s: not within %s: %v", what, patience, err)
}
