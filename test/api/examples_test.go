//go:build integration

package api

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

const examplesPage = "reference/api-examples.md"

// exampleEnv is the environment of a user who follows the API examples: a directory with the copied
// examples and a client certificate, and an API token.
type exampleEnv struct {
	*testEnv
	dir, token string
}

// newExampleEnv starts the witnesses and runs the commands in the section "Credentials" of the
// examples page.
func newExampleEnv(t *testing.T) *exampleEnv {
	t.Helper()
	env := &exampleEnv{testEnv: newTestEnv(t), dir: t.TempDir()}
	env.IssueCert(t, "nobody") // After this call, the witnesses can issue certificates.
	variables := []string{
		"QUORATE_CONFIG=" + filepath.Join(env.Admin.Dir, "client.yaml"),
		"PATH=/usr/bin:/bin:" + filepath.Dir(env.CtlPath),
	}
	out := must.Get(env.Client.Exec(t.Context(), lab.Command{
		Argv: []string{"sh", "-ec", lab.DocCodeBlock(t, examplesPage, "## Credentials", "sh")},
		Dir:  env.dir,
		Env:  variables,
	}))(t)
	env.token = regexp.MustCompile(`qt_\S+`).FindString(out)
	env.WaitUpToDate(t)
	return env
}

// saveExample writes the code block under a heading of the examples page to the file name, and
// returns the path of the file.
func (env *exampleEnv) saveExample(heading, language, name string) string {
	return lab.WriteFile(env.t, env.dir, name, lab.DocCodeBlock(env.t, examplesPage, heading, language))
}

// startExample starts a program in the example directory, with the API token in its environment.
func (env *exampleEnv) startExample(name string, argv ...string) *lab.Process {
	return env.Client.MustStart(env.t, lab.Command{
		Name: name,
		Argv: argv,
		Dir:  env.dir,
		Env:  []string{"QUORATE_TOKEN=" + env.token, "HOME=" + env.dir, "ANSIBLE_VERBOSITY=1", "PYTHONUNBUFFERED=1"},
	})
}

// waitOutput waits until the output of a process matches a regular expression. It fails the test if
// the process exits without a match.
func waitOutput(t *testing.T, p *lab.Process, pattern string) {
	t.Helper()
	match := regexp.MustCompile(pattern)
	hasMatchedOrExited := func() bool { return match.MatchString(p.Output()) || p.Exited() }
	lab.WaitFor(t, lab.DefaultTimeout, fmt.Sprintf("%q in %s", pattern, p.LogPath), hasMatchedOrExited)
	if !match.MatchString(p.Output()) {
		t.Fatalf("nothing like %q in %s", pattern, p.LogPath)
	}
}

// requireOutcome waits until an example exits, and checks that it printed the given effect. If the
// effect is "done", the example must have succeeded and the host's BMC must have received exactly
// one power-off. Otherwise the example must have failed, and the BMC must have received none.
func (env *exampleEnv) requireOutcome(p *lab.Process, host, effect string) {
	env.t.Helper()
	lab.WaitFor(env.t, lab.DefaultTimeout, "the end of "+p.LogPath, p.Exited)
	wantDone := effect == "done"
	wantOffs := 0
	if wantDone {
		wantOffs = 1
	}
	err := lab.CheckContains(p.Output(), "effect: "+effect)
	succeeded := p.Err() == nil
	if err != nil || succeeded != wantDone || len(env.commandTimes(host, "ForceOff")) != wantOffs {
		env.t.Errorf("%s: unexpected exit status %v or power-offs at %v: %v",
			host, p.Err(), env.commandTimes(host, "ForceOff"), err)
	}
}

// goBuild builds a program that is not part of this module, and returns the path of the binary.
func goBuild(t *testing.T, dir, target string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	cmd := exec.CommandContext(t.Context(), "nice", "go", "build", "-buildvcs=false",
		"-gcflags=k8s.io/...=-N -l -dwarf=false", "-o", program, target)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", target, err, out)
	}
	return program
}

// TestExamplePowerOffRequests runs the documented power-off examples without a quorum, without a
// requester, with a pending approval and with an interrupt. Each example must report what its BMC
// received.
func TestExamplePowerOffRequests(t *testing.T) {
	t.Parallel()
	env := newExampleEnv(t)
	program, playbook := goBuild(t, env.dir, env.saveExample("## Go", "go", "fence.go")), env.saveExample("## Ansible",
		"yaml", "fence.yml")
	examples := map[string][]string{
		"curl":    {"sh", env.saveExample("## curl", "sh", "fence.sh")},
		"go":      {program},
		"python":  {"python3", env.saveExample("## Python", "python", "fence.py")},
		"ansible": {"ansible-playbook", playbook},
	}
	requestPowerOff := func(example, host string) *lab.Process {
		args := []string{host, "it hangs"}
		if example == "ansible" {
			args = []string{"-e", "host=" + host, "-e", "reason=hangs"}
		}
		return env.startExample(host, append(examples[example], args...)...)
	}
	// startAll starts every example for a separate host, whose name is the example's name plus
	// suffix. It waits until the output of each matches pattern, and returns the processes by host
	// name.
	startAll := func(suffix, pattern string) map[string]*lab.Process {
		running := map[string]*lab.Process{}
		for example := range examples {
			running[example+suffix] = requestPowerOff(example, example+suffix)
		}
		for _, process := range running {
			waitOutput(t, process, pattern)
		}
		return running
	}
	for example := range examples {
		env.addHosts(example)
		env.addTwoPersonHosts(example+"-agreed", example+"-refused")
	}
	env.addTwoPersonHosts("interrupted")
	userToken := env.createPrincipal("anna", access.KindUser, api.Grant{Role: "fencer"})
	anna := env.IssueCert(t, "anna")

	t.Log("the first witness is dead, and at first the others do not reach each other")
	env.Nodes[0].Kill()
	env.Lab.Cut(t, env.Nodes[1].Host, env.Nodes[2].Host)
	running := startAll("", ": 503,")
	env.Lab.Heal(t, env.Nodes[1].Host)
	for host, process := range running {
		env.requireOutcome(process, host, "done")
	}
	env.Start(t, env.Nodes[0])
	env.WaitUpToDate(t)

	t.Log("a service account that names no requester is rejected")
	for host, process := range startAll("-refused", "requester") {
		env.requireOutcome(process, host, "")
	}

	t.Log("off without quotes")
	lab.WriteFile(t, env.dir, "bare.yml", strings.Replace(lab.ReadFile(t, playbook), `op: "off"`, "op: off", 1))
	bare := env.startExample("bare", "ansible-playbook", "bare.yml", "-e", "host=ansible-agreed", "-e", "reason=hangs")
	waitOutput(t, bare, `"status": 400`)
	waitOutput(t, bare, `effect: none: .*YAML`)

	t.Log("a request from an operator waits for approval by a second operator")
	env.token = userToken
	lab.WriteFile(t, env.dir, "monitor.pem", lab.ReadFile(t, anna.Cert))
	lab.WriteFile(t, env.dir, "monitor.key", lab.ReadFile(t, anna.Key))
	interrupted := requestPowerOff("go", "interrupted")
	running = startAll("-agreed", ": 202,")
	waitOutput(t, interrupted, ": 202,")
	interrupted.Signal(syscall.SIGINT)
	env.requireOutcome(interrupted, "interrupted", "none")
	var waiting struct{ Requests []struct{ ID uint64 } }
	must.NoError(t, env.Get(t.Context(), "/v1/requests?state=approval&consistent=1", &waiting))
	if len(waiting.Requests) != len(examples) {
		t.Fatalf("want one waiting request from each of %d examples, got %v", len(examples), waiting)
	}
	for _, request := range waiting.Requests {
		env.Ctl(t, "fence", "approve", fmt.Sprint(request.ID), "--reason", "seen")
	}
	for host, process := range running {
		env.requireOutcome(process, host, "done")
	}
}

// TestExampleWatchers checks that the documented watchers see each primary, and each event exactly
// once, although their witness dies.
func TestExampleWatchers(t *testing.T) {
	t.Parallel()
	env := newExampleEnv(t)
	demo := env.startDemoCluster()
	events := env.startExample("events", "sh", env.saveExample("### Follow the events", "sh", "events.sh"))
	primaryWatcher := env.startExample("holder", "python3",
		env.saveExample("### Watch a cluster", "python", "watch.py"), "demo")
	waitOutput(t, primaryWatcher, `pg1 is primary \(epoch 1\)\n`)
	// createMarkEvent causes an event by creating a numbered principal, and returns the principal's
	// name.
	marks := 0
	createMarkEvent := func() string {
		marks++
		name := fmt.Sprintf("mark-%d", marks)
		env.WaitCtlOutput(t, lab.DefaultTimeout, "", "access", "grant", name, "viewer", "--reason", "an event")
		return name
	}
	lab.WaitFor(t, lab.DefaultTimeout, "the stream to start", func() bool {
		createMarkEvent()
		return strings.Contains(events.Output(), "mark-")
	})
	first := marks
	must.NoError(t, demo.switchOver(t.Context(), 1))
	waitOutput(t, primaryWatcher, `pg2 is primary \(epoch 2\)\n`)

	// The watchers are paused and their witness is killed, so they can only learn the following
	// changes from the next witness.
	for _, process := range []*lab.Process{events, primaryWatcher} {
		must.NoError(t, syscall.Kill(-process.PID, syscall.SIGSTOP))
	}
	env.Nodes[0].Kill()
	createMarkEvent()
	lab.Wait(t, lab.DefaultTimeout, "the change", func(ctx context.Context) error { return demo.switchOver(ctx, 0) })
	for _, process := range []*lab.Process{events, primaryWatcher} {
		must.NoError(t, syscall.Kill(-process.PID, syscall.SIGCONT))
	}
	waitOutput(t, primaryWatcher, `pg1 is primary \(epoch 3\)\n`)
	waitOutput(t, events, "created principal "+createMarkEvent()+" and")
	for i := first; i <= marks; i++ {
		if n := strings.Count(events.Output(), fmt.Sprintf("created principal mark-%d and", i)); n != 1 {
			t.Errorf("mark %d was printed %d times", i, n)
		}
	}
}
