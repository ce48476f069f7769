//go:build integration

package script

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// says runs a command, and wants an exit code and a part of what it prints.
func says(t *testing.T, h *lab.Host, c lab.Command, code int, part string) string {
	t.Helper()
	c.Combined = true
	out, err := h.Exec(t.Context(), c)
	if e, ok := errors.AsType[*lab.ExecError](err); ok {
		out = e.Stdout + e.Stderr
	}
	if lab.ExitCode(err) != code || !strings.Contains(out, part) {
		t.Fatalf("%q: want exit code %d and %q: %v\n%s", c.Argv[1:], code, part, err, out)
	}
	return out
}

func ends(t *testing.T, p *lab.Process, code int) {
	t.Helper()
	if lab.WaitFor(t, lab.DefaultTimeout, "its end", p.Exited); lab.ExitCode(p.Err()) != code {
		t.Fatalf("want exit code %d: %v\n%s", code, p.Err(), p.Output())
	}
}

func TestCommandsAndHooks(t *testing.T) {
	t.Parallel()
	g := openGuarded(t, "10s", "codes", "taken", "backup", "hooks")
	a, b := g.hosts["a"], g.hosts["b"]
	t.Run("exit codes", func(t *testing.T) {
		c := g.exec("codes", "a", "sh", "-c", `read -r word; echo "$word $QUORATE_LEASE $QUORATE_EPOCH $PPID $(chrt -p $$)"; exit 42`)
		c.Stdin = "hello\n"
		must.NoError(t, lab.CheckContains(says(t, a, c, 42, "hello codes 1 1 "), "SCHED_OTHER"))
		says(t, b, g.exec("codes", "b", "sh", "-c", "kill -USR1 $$"), 128+int(syscall.SIGUSR1), "")
		says(t, a, g.exec("codes", "a", "/etc/passwd"), 126, "permission denied")
		says(t, a, g.exec("codes", "a", "no-such-program"), 127, "not found")
		says(t, a, g.exec("codes", "c", "true"), 125, "not a configured member")
		says(t, a, g.exec("codes", "a", "--wrong", "true"), 125, "unknown flag")
		c = g.exec("codes", "a", "sh", "-c", "exit 9")
		c.User, c.Argv[0] = "daemon", filepath.Join(g.Lab.DataDir(), "witness-agent")
		must.NoError(t, os.WriteFile(c.Argv[0], must.ReadFile(t, g.agent), 0o755))
		says(t, a, c, 9, "cannot create a PID namespace")
	})
	t.Run("one at a time", func(t *testing.T) {
		const waits = `trap 'echo hup' HUP; trap 'exit 5' TERM; echo runs; while :; do sleep 600 & wait; done`
		runs := func(p *lab.Process, text string) {
			lab.WaitText(t, lab.DefaultTimeout, func(context.Context) (string, error) { return p.Output(), nil }, text)
		}
		first := a.MustStart(t, g.exec("taken", "a", "sh", "-c", waits))
		runs(first, "runs")
		says(t, b, g.exec("taken", "b", "true"), 75, "a is the primary of taken")
		says(t, a, g.exec("taken", "a", "true"), 75, "another session")
		says(t, b, g.exec("taken", "b", "--wait=1s", "true"), 75, "a is the primary of taken")
		first.Signal(syscall.SIGHUP)
		runs(first, "hup")
		second := b.MustStart(t, g.exec("taken", "b", "--wait", "sh", "-c", waits))
		g.WaitCtlOutput(t, lab.DefaultTimeout, "b is the primary of taken", "switchover", "taken", "--to", "b", "--by", "anna", "--reason", "a drill")
		ends(t, first, 124)
		runs(second, "runs")
		second.Signal(syscall.SIGTERM)
		ends(t, second, 5)
	})
	t.Run("a late writer", func(t *testing.T) {
		dir := g.dir("backup")
		keys := lab.WriteFile(t, dir, "keys.json", g.Ctl(t, "audit", "keys", "-o", "json"))
		receive := strings.NewReplacer("/var/lock/", dir+"/", "/srv/backup", dir, "witnessctl epoch admit", g.CtlPath+" epoch admit --state-file "+dir+"/seen --keys "+keys).
			Replace(lab.DocCodeBlock(t, "guides/custom-services.md", "### Reject writes from a former primary", "sh"))
		says(t, a, g.exec("backup", "a", "sh", "-c", "echo $QUORATE_EPOCH_TOKEN >"+dir+"/old; echo one | "+receive), 0, "a is admitted")
		says(t, b, g.exec("backup", "b", "sh", "-c", "echo two | "+receive), 0, "b is admitted")
		late := lab.Command{Env: []string{"QUORATE_EPOCH_TOKEN=" + strings.TrimSpace(lab.ReadFile(t, dir, "old"))}, Argv: []string{"sh", "-c", "echo late | " + receive}}
		says(t, a, late, 2, "stale")
		late.Env[0] = strings.Replace(late.Env[0], ".ey", ".eY", 1)
		says(t, a, late, 2, "not signed")
		must.NoError(t, lab.CheckContains(lab.ReadFile(t, dir, "latest"), "two"))
	})
	t.Run("a silent witness, and hooks by the guard", func(t *testing.T) {
		note := ` $QUORATE_EPOCH ${QUORATE_EPOCH_TOKEN:+signed} >>` + g.dir("hooks") + `/notes"`
		agent := a.MustStart(t, g.run(t, "hooks", "a", `hooks: {promoted: "echo up`+note+`, demoted: "echo down`+note+`}`))
		notes := func(want string) {
			lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return a.TryRun(ctx, "cat", g.dir("hooks")+"/notes") }, want)
		}
		notes("up 1 signed\n")
		status := lab.Command{Argv: []string{g.agent, "status", "--config", g.dir("hooks") + "/a.yaml"}}
		for _, n := range g.Nodes[:2] {
			g.Lab.Cut(t, a, n.Host)
		}
		lab.Sleep(t, 11*time.Second)
		says(t, a, status, 0, "a holds the lease hooks in epoch 1")
		agent.Signal(syscall.SIGSTOP)
		notes("up 1 signed\ndown 1 signed\n")
		lab.WaitFor(t, lab.DefaultTimeout, "status to say no", func() bool { _, err := a.Exec(t.Context(), status); return lab.ExitCode(err) == 2 })
		agent.Signal(syscall.SIGCONT)
		notes("up 2 signed\n")
		agent.Signal(syscall.SIGTERM)
		ends(t, agent, 0)
		notes("down 2 signed\n")
	})
}
