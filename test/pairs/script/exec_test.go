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

// expectOutput runs a command on the host and returns its combined output. It fails the test unless
// the command exits with the given code and prints want.
func expectOutput(t *testing.T, host *lab.Host, command lab.Command, code int, want string) string {
	t.Helper()
	command.Combined = true
	out, err := host.Exec(t.Context(), command)
	if execErr, ok := errors.AsType[*lab.ExecError](err); ok {
		out = execErr.Stdout + execErr.Stderr
	}
	if lab.ExitCode(err) != code || !strings.Contains(out, want) {
		t.Fatalf("%q: want exit code %d and %q: %v\n%s", command.Argv[1:], code, want, err, out)
	}
	return out
}

// waitForExitCode waits until the process exits, and fails the test unless it has the given exit
// code.
func waitForExitCode(t *testing.T, p *lab.Process, code int) {
	t.Helper()
	lab.WaitFor(t, lab.DefaultTimeout, "its end", p.Exited)
	if lab.ExitCode(p.Err()) != code {
		t.Fatalf("want exit code %d: %v\n%s", code, p.Err(), p.Output())
	}
}

// TestCommandsAndHooks checks `witness-agent exec` (exit codes, mutual exclusion, and rejection of
// a former primary's epoch token), and the promoted and demoted hooks of `witness-agent run`.
func TestCommandsAndHooks(t *testing.T) {
	t.Parallel()
	env := newSelfFencedEnv(t, "10s", "codes", "taken", "backup", "hooks")
	a, b := env.hosts["a"], env.hosts["b"]
	t.Run("exit codes", func(t *testing.T) {
		command := env.execCommand("codes", "a", "sh", "-c",
			`read -r word; echo "$word $QUORATE_LEASE $QUORATE_EPOCH $PPID $(chrt -p $$)"; exit 42`)
		command.Stdin = "hello\n"
		must.NoError(t, lab.CheckContains(expectOutput(t, a, command, 42, "hello codes 1 1 "), "SCHED_OTHER"))
		expectOutput(t, b, env.execCommand("codes", "b", "sh", "-c", "kill -USR1 $$"), 128+int(syscall.SIGUSR1), "")
		expectOutput(t, a, env.execCommand("codes", "a", "/etc/passwd"), 126, "permission denied")
		expectOutput(t, a, env.execCommand("codes", "a", "no-such-program"), 127, "not found")
		expectOutput(t, a, env.execCommand("codes", "c", "true"), 125, "not a configured member")
		expectOutput(t, a, env.execCommand("codes", "a", "--wrong", "true"), 125, "unknown flag")
		command = env.execCommand("codes", "a", "sh", "-c", "exit 9")
		command.User = "daemon"
		command.Argv[0] = filepath.Join(env.Lab.DataDir(), "witness-agent")
		must.NoError(t, os.WriteFile(command.Argv[0], must.ReadFile(t, env.agent), 0o755))
		expectOutput(t, a, command, 9, "cannot create a PID namespace")
	})
	t.Run("one at a time", func(t *testing.T) {
		const loopScript = `trap 'echo hup' HUP; trap 'exit 5' TERM; echo runs; while :; do sleep 600 & wait; done`
		waitForOutput := func(p *lab.Process, text string) {
			lab.WaitText(t, lab.DefaultTimeout, func(context.Context) (string, error) { return p.Output(), nil }, text)
		}
		first := a.MustStart(t, env.execCommand("taken", "a", "sh", "-c", loopScript))
		waitForOutput(first, "runs")
		expectOutput(t, b, env.execCommand("taken", "b", "true"), 75, "a is the primary of taken")
		expectOutput(t, a, env.execCommand("taken", "a", "true"), 75, "another session")
		expectOutput(t, b, env.execCommand("taken", "b", "--wait=1s", "true"), 75, "a is the primary of taken")
		first.Signal(syscall.SIGHUP)
		waitForOutput(first, "hup")
		second := b.MustStart(t, env.execCommand("taken", "b", "--wait", "sh", "-c", loopScript))
		env.WaitCtlOutput(t, lab.DefaultTimeout, "b is the primary of taken",
			"switchover", "taken", "--to", "b", "--by", "anna", "--reason", "a drill")
		waitForExitCode(t, first, 124)
		waitForOutput(second, "runs")
		second.Signal(syscall.SIGTERM)
		waitForExitCode(t, second, 5)
	})
	t.Run("a late writer", func(t *testing.T) {
		dir := env.leaseDir("backup")
		keys := lab.WriteFile(t, dir, "keys.json", env.Ctl(t, "audit", "keys", "-o", "json"))
		receive := strings.NewReplacer("/var/lock/", dir+"/", "/srv/backup", dir, "witnessctl epoch admit",
			env.CtlPath+" epoch admit --state-file "+dir+"/seen --keys "+keys).
			Replace(lab.DocCodeBlock(t, "guides/custom-services.md", "### Reject writes from a former primary", "sh"))
		expectOutput(t, a,
			env.execCommand("backup", "a", "sh", "-c", "echo $QUORATE_EPOCH_TOKEN >"+dir+"/old; echo one | "+receive),
			0, "a is the latest known primary")
		expectOutput(t, b, env.execCommand("backup", "b", "sh", "-c", "echo two | "+receive),
			0, "b is the latest known primary")
		late := lab.Command{
			Env:  []string{"QUORATE_EPOCH_TOKEN=" + strings.TrimSpace(lab.ReadFile(t, dir, "old"))},
			Argv: []string{"sh", "-c", "echo late | " + receive},
		}
		expectOutput(t, a, late, 2, "stale")
		late.Env[0] = strings.Replace(late.Env[0], ".ey", ".eY", 1)
		expectOutput(t, a, late, 2, "not signed")
		must.NoError(t, lab.CheckContains(lab.ReadFile(t, dir, "latest"), "two"))
	})
	t.Run("an unreachable witness, and hooks run by self-fencing", func(t *testing.T) {
		note := ` $QUORATE_EPOCH ${QUORATE_EPOCH_TOKEN:+signed} >>` + env.leaseDir("hooks") + `/notes"`
		agent := a.MustStart(t,
			env.runCommand(t, "hooks", "a", `hooks: {promoted: "echo up`+note+`, demoted: "echo down`+note+`}`))
		waitForNotes := func(want string) {
			lab.WaitText(t, lab.DefaultTimeout,
				func(ctx context.Context) (string, error) {
					return a.TryRun(ctx, "cat", env.leaseDir("hooks")+"/notes")
				}, want)
		}
		waitForNotes("up 1 signed\n")
		status := lab.Command{Argv: []string{env.agent, "status", "--config", env.leaseDir("hooks") + "/a.yaml"}}
		for _, n := range env.Nodes[:2] {
			env.Lab.Cut(t, a, n.Host)
		}
		lab.Sleep(t, 11*time.Second)
		expectOutput(t, a, status, 0, "a holds the lease hooks in epoch 1")
		agent.Signal(syscall.SIGSTOP)
		waitForNotes("up 1 signed\ndown 1 signed\n")
		lab.WaitFor(t, lab.DefaultTimeout, "the status to report the refusal", func() bool {
			_, err := a.Exec(t.Context(), status)
			return lab.ExitCode(err) == 2
		})
		agent.Signal(syscall.SIGCONT)
		waitForNotes("up 2 signed\n")
		agent.Signal(syscall.SIGTERM)
		waitForExitCode(t, agent, 0)
		waitForNotes("down 2 signed\n")
	})
}
