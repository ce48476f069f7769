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

// reader is somebody who has copied the examples into a folder, and has a certificate there and a token.
type reader struct {
	*rig
	dir, token string
}

// newReader follows "Credentials".
func newReader(t *testing.T) *reader {
	t.Helper()
	r := &reader{rig: newRig(t), dir: t.TempDir()}
	r.IssueCert(t, "nobody") // from now on certificates can be had
	env := []string{"QUORATE_CONFIG=" + filepath.Join(r.Admin.Dir, "client.yaml"), "PATH=/usr/bin:/bin:" + filepath.Dir(r.CtlPath)}
	out := must.Get(r.Client.Exec(t.Context(), lab.Command{Argv: []string{"sh", "-ec", lab.DocCodeBlock(t, examplesPage, "## Credentials", "sh")}, Dir: r.dir, Env: env}))(t)
	r.token = regexp.MustCompile(`qt_\S+`).FindString(out)
	r.WaitUpToDate(t)
	return r
}

// copy saves an example under a name.
func (r *reader) copy(heading, language, name string) string {
	return lab.WriteFile(r.t, r.dir, name, lab.DocCodeBlock(r.t, examplesPage, heading, language))
}

func (r *reader) start(name string, argv ...string) *lab.Process {
	return r.Client.MustStart(r.t, lab.Command{Name: name, Argv: argv, Dir: r.dir, Env: []string{"QUORATE_TOKEN=" + r.token, "HOME=" + r.dir, "ANSIBLE_VERBOSITY=1", "PYTHONUNBUFFERED=1"}})
}

// prints waits until a program has printed something.
func prints(t *testing.T, p *lab.Process, pattern string) {
	t.Helper()
	match := regexp.MustCompile(pattern)
	lab.WaitFor(t, lab.DefaultTimeout, fmt.Sprintf("%q in %s", pattern, p.LogPath), func() bool { return match.MatchString(p.Output()) || p.Exited() })
	if !match.MatchString(p.Output()) {
		t.Fatalf("nothing like %q in %s", pattern, p.LogPath)
	}
}

// ends waits for the end of an example, which has to tell what the BMC of its host knows.
func (r *reader) ends(p *lab.Process, host, effect string) {
	r.t.Helper()
	lab.WaitFor(r.t, lab.DefaultTimeout, "the end of "+p.LogPath, p.Exited)
	offs := map[string]int{"done": 1}[effect]
	if err := lab.CheckContains(p.Output(), "effect: "+effect); err != nil || (p.Err() == nil) != (effect == "done") || len(r.told(host, "ForceOff")) != offs {
		r.t.Errorf("%s: %v, told at %v: %v", host, p.Err(), r.told(host, "ForceOff"), err)
	}
}

// goBuild builds a program that is no part of this module.
func goBuild(t *testing.T, dir, what string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	cmd := exec.CommandContext(t.Context(), "nice", "go", "build", "-buildvcs=false", "-gcflags=k8s.io/...=-N -l -dwarf=false", "-o", program, what)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", what, err, out)
	}
	return program
}

func TestExampleOrders(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	program, play := goBuild(t, r.dir, r.copy("## Go", "go", "fence.go")), r.copy("## Ansible", "yaml", "fence.yml")
	examples := map[string][]string{
		"curl": {"sh", r.copy("## curl", "sh", "fence.sh")}, "go": {program},
		"python": {"python3", r.copy("## Python", "python", "fence.py")}, "ansible": {"ansible-playbook", play},
	}
	order := func(example, host string) *lab.Process {
		args := []string{host, "it hangs"}
		if example == "ansible" {
			args = []string{"-e", "host=" + host, "-e", "reason=hangs"}
		}
		return r.start(host, append(examples[example], args...)...)
	}
	// all starts every example for a host of its own, and waits until each has printed something.
	all := func(suffix, pattern string) map[string]*lab.Process {
		running := map[string]*lab.Process{}
		for example := range examples {
			running[example+suffix] = order(example, example+suffix)
		}
		for _, p := range running {
			prints(t, p, pattern)
		}
		return running
	}
	for example := range examples {
		r.hosts(example)
		r.guarded(example+"-agreed", example+"-refused")
	}
	r.guarded("interrupted")
	person := r.principal("anna", access.KindUser, api.Grant{Role: "fencer"})
	anna := r.IssueCert(t, "anna")

	t.Log("the first witness is dead, and at first the others do not reach each other")
	r.Nodes[0].Kill()
	r.Lab.Cut(t, r.Nodes[1].Host, r.Nodes[2].Host)
	running := all("", ": 503,")
	r.Lab.Heal(t, r.Nodes[1].Host)
	for host, p := range running {
		r.ends(p, host, "done")
	}
	r.Start(t, r.Nodes[0])
	r.WaitUpToDate(t)

	t.Log("a program that names no requester is not let in")
	for host, p := range all("-refused", "requester") {
		r.ends(p, host, "")
	}

	t.Log("off without quotes")
	lab.WriteFile(t, r.dir, "bare.yml", strings.Replace(lab.ReadFile(t, play), `op: "off"`, "op: off", 1))
	bare := r.start("bare", "ansible-playbook", "bare.yml", "-e", "host=ansible-agreed", "-e", "reason=hangs")
	prints(t, bare, `"status": 400`)
	prints(t, bare, `effect: none: .*YAML`)

	t.Log("a person's order waits for a second one")
	r.token = person
	lab.WriteFile(t, r.dir, "monitor.pem", lab.ReadFile(t, anna.Cert))
	lab.WriteFile(t, r.dir, "monitor.key", lab.ReadFile(t, anna.Key))
	interrupted := order("go", "interrupted")
	running = all("-agreed", ": 202,")
	prints(t, interrupted, ": 202,")
	interrupted.Signal(syscall.SIGINT)
	r.ends(interrupted, "interrupted", "none")
	var waiting struct{ Requests []struct{ ID uint64 } }
	must.NoError(t, r.Get(t.Context(), "/v1/requests?state=approval&consistent=1", &waiting))
	if len(waiting.Requests) != len(examples) {
		t.Fatalf("%d programs have given these orders: %v", len(examples), waiting)
	}
	for _, q := range waiting.Requests {
		r.Ctl(t, "fence", "approve", fmt.Sprint(q.ID), "--reason", "seen")
	}
	for host, p := range running {
		r.ends(p, host, "done")
	}
}

func TestExampleWatchers(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	demo := r.demo()
	events := r.start("events", "sh", r.copy("### Follow the events", "sh", "events.sh"))
	holder := r.start("holder", "python3", r.copy("### Watch a cluster", "python", "watch.py"), "demo")
	prints(t, holder, "pg1 is primary (epoch 1)\n")
	// mark makes an event.
	marks := 0
	mark := func() string {
		marks++
		name := fmt.Sprintf("mark-%d", marks)
		r.WaitCtlOutput(t, lab.DefaultTimeout, "", "access", "grant", name, "viewer", "--reason", "an event")
		return name
	}
	lab.WaitFor(t, lab.DefaultTimeout, "the stream to begin", func() bool { return mark() != "" && strings.Contains(events.Output(), "mark-") })
	first := marks
	must.NoError(t, demo.handOver(t.Context(), 1))
	prints(t, holder, "pg2 is primary (epoch 2)\n")

	// What happens while they are stopped can only be learned from the next witness.
	for _, p := range []*lab.Process{events, holder} {
		must.NoError(t, syscall.Kill(-p.PID, syscall.SIGSTOP))
	}
	r.Nodes[0].Kill()
	mark()
	lab.Wait(t, lab.DefaultTimeout, "the change", func(ctx context.Context) error { return demo.handOver(ctx, 0) })
	for _, p := range []*lab.Process{events, holder} {
		must.NoError(t, syscall.Kill(-p.PID, syscall.SIGCONT))
	}
	prints(t, holder, "pg1 is primary (epoch 3)\n")
	prints(t, events, "created principal "+mark()+" and")
	for i := first; i <= marks; i++ {
		if n := strings.Count(events.Output(), fmt.Sprintf("created principal mark-%d and", i)); n != 1 {
			t.Errorf("mark %d was printed %d times", i, n)
		}
	}
}
