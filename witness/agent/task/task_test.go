package task

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/task/pacemaker"
	"github.com/quorate/quorate/witness/agent/task/pgbackrest"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/recovery"
)

// machine is an agent on n1 with the real API before it. Its command `job` notes its process in the file `ran`, then runs a script.
type machine struct {
	*testing.T
	log      *memapi.Backend
	url, dir string
	confirm  map[string][]string
}

func newMachine(t *testing.T) *machine {
	m := &machine{T: t, log: memapi.NewThreeWitnesses(7400), dir: t.TempDir()}
	m.log.BootstrapFromFile(t, must.WriteFile(t, m.dir+"/quorate.yaml", `hosts: [{name: n1, addresses: [10.0.0.1]}, {name: n2, addresses: [10.0.0.2]}, {name: n3, addresses: [10.0.0.3]}, {name: n4, addresses: [10.0.0.4]}]
clusters:
- {name: web, kind: corosync, members: [{name: a, host: n1, node_id: 1}, {name: b, host: n2, node_id: 2}]}
- {name: other, kind: corosync, members: [{name: a, host: n3, node_id: 1}, {name: b, host: n4, node_id: 2}]}`))
	server := httptest.NewServer(httpapi.New(httpapi.Options{Backend: m.log}))
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

func (m *machine) worker(script string) *Worker {
	c := &Config{Cluster: "web", Host: "n1", Commands: map[string][]string{"job": {"/bin/sh", "-c", "cd " + m.dir + "; echo $$ >>ran; " + script}}}
	c.Confirm = m.confirm
	return must.Get(Open(c, m.dir, must.Get(client.New([]string{m.url}, client.Identity{}, client.Options{}))(m), slog.New(slog.DiscardHandler)))(m)
}

func (m *machine) start(script string) (stop func()) {
	w := m.worker(script)
	return must.Run(m, func(ctx context.Context) error { w.Run(ctx); return nil })
}

// hook begins an execution with the one step "s".
func (m *machine) hook(command string, limit time.Duration) uint64 {
	e, refused := m.log.View().Recovery(time.Now()).BuildExecution(recovery.StartRequest{Who: entry.Attribution{By: "anna", Reason: "test"}, Spec: &recovery.PlanSpec{
		Name: "p", Clusters: []string{"web"}, Steps: []recovery.StepSpec{{ID: "s", Kind: recovery.StepHook, Cluster: "web", Host: "n1", Command: command, Timeout: entry.Duration(limit)}},
	}})
	if refused != nil {
		m.Fatal(refused)
	}
	id := must.Get(m.log.Apply(recovery.StartCommand{Execution: *e}))(m).ID
	m.log.Do(m, m.log.View().Recovery(time.Now()).DueCommands()...)
	return id
}

func (m *machine) ends(id uint64, state, says string) {
	m.Helper()
	lab.WaitFor(m, lab.DefaultTimeout, "the end of the step", func() bool { return m.log.State().Execution(id).Steps[0].HasEnded() })
	if s := m.log.State().Execution(id).Steps[0]; s.State != state || !strings.Contains(s.Outcome.Text, says) || strings.Contains(s.Outcome.Text, "hunter2") {
		m.Errorf("it is %s: %s; want %s: %s", s.State, s.Outcome.Text, state, says)
	}
}

func (m *machine) ran() []string {
	raw, _ := os.ReadFile(filepath.Join(m.dir, "ran"))
	return strings.Fields(string(raw))
}

func (m *machine) waitBegun() {
	lab.WaitFor(m, lab.DefaultTimeout, "the command", func() bool { return len(m.ran()) > 0 })
}

// waitKilled waits until the one run of the command is gone.
func (m *machine) waitKilled() {
	m.Helper()
	if len(m.ran()) != 1 {
		m.Fatalf("runs: %v", m.ran())
	}
	lab.WaitFor(m, lab.DefaultTimeout, "the end of the command", func() bool { return birth(must.Get(strconv.Atoi(m.ran()[0]))(m)) == "" })
}

func TestCommands(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.start(`echo hunter2 >&2; test ! -e fail && test "$QUORATE_STEP $QUORATE_CLUSTER $QUORATE_MEMBER ${QUORATE_KEY#*-}" = "s web a $QUORATE_EXECUTION-s"`)
	m.ends(m.hook("job", time.Hour), recovery.Done, "job ran on n1")
	m.ends(m.hook("reboot", time.Hour), recovery.Failed, "has no command reboot. It has only job")
	must.WriteFile(t, m.dir+"/fail", "")
	m.ends(m.hook("job", time.Hour), recovery.Failed, "exit code 1")
}

func TestCommandWithoutEffect(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.confirm = map[string][]string{"job": {"/bin/sh", "-c", "echo hunter2 >&2; test -e " + m.dir + "/$QUORATE_KEY"}}
	m.start(`test -e ignore || touch $QUORATE_KEY`)
	m.ends(m.hook("job", time.Hour), recovery.Done, "its effect is confirmed")
	must.WriteFile(t, m.dir+"/ignore", "")
	m.ends(m.hook("job", time.Hour), recovery.Failed, "the check of its effect failed with exit code 1")
}

func TestTimeLimit(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.start("sleep 600")
	m.ends(m.hook("job", time.Second), recovery.Failed, "time")
}

func TestAbortKills(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.start("sleep 600")
	id := m.hook("job", time.Hour)
	m.waitBegun()
	m.log.Do(t, recovery.Abort{Execution: id, By: "anna", Reason: "enough"})
	m.waitKilled()
}

// The agent ends while no witness can take its word: the next one tells it, and runs nothing.
func TestNeverTwice(t *testing.T) {
	for script, want := range map[string][2]string{"sleep 600": {recovery.Failed, "was interrupted"}, "until [ -e go ]; do sleep 0.01; done": {recovery.Done, "ran on"}} {
		t.Run(want[0], func(t *testing.T) {
			t.Parallel()
			m := newMachine(t)
			stop, id := m.start(script), m.hook("job", time.Hour)
			m.waitBegun()
			m.log.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum = false })
			if must.WriteFile(t, m.dir+"/go", ""); want[0] == recovery.Done {
				m.waitKilled()
			}
			stop()
			m.log.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum = true })
			m.start(script)
			m.ends(id, want[0], want[1])
			m.waitKilled()
		})
	}
}

// An agent that was killed has left its command running.
func TestOrphan(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	id, old := m.hook("job", time.Hour), m.worker("")
	orphan := exec.CommandContext(t.Context(), "sh", "-c", "exec sleep 600")
	orphan.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must.NoError(t, orphan.Start())
	key := recovery.StepKey(m.log.State().ClusterID, id, "s")
	must.NoError(t, errors.Join(old.journal.write(&record{Key: key, Job: "job"}), old.journal.note(key, orphan.Process.Pid)))
	if _, err := openJournal(old.journal.dir); err == nil {
		t.Error("two agents have one journal")
	}
	must.NoError(t, old.journal.close())
	m.start("")
	if m.ends(id, recovery.Failed, "was interrupted"); orphan.Wait() == nil || len(m.ran()) > 0 {
		t.Error("it was not killed, or has run again")
	}
}

func TestOutcomesOfOthers(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	id := m.hook("job", time.Hour)
	for _, c := range [][3]string{
		{"other", `"host":"n1"`, "has no step"},
		{"web", `"host":"n2"`, "has no step"},
		{"web", `"host":"n1","from":"z"`, "is not a member of web"},
		{"web", `"host":"n1"`, `"accepted":true`},
		{"web", `"host":"n1"`, `"accepted":false`},
	} {
		_, text, err := lab.APIClient{Client: http.DefaultClient}.Call(t.Context(), "POST", fmt.Sprintf("%s/v1/clusters/%s/tasks/%d/s", m.url, c[0], id), `{"ok":true,"text":"x",`+c[1]+"}", nil)
		if !strings.Contains(strings.ReplaceAll(text, ": ", ":"), c[2]) {
			t.Errorf("%v: %s %v", c, text, err)
		}
	}
}

func TestAllFaultsAtOnce(t *testing.T) {
	err := ValidateConfigs([]*Config{nil, {
		Cluster: "web", Commands: map[string][]string{"a b": {"ls"}}, Pacemaker: &pacemaker.Config{Resources: []string{`a"`}},
		PgBackRest: &pgbackrest.Config{ScratchDir: "/a b", Settings: map[string]string{"archive_mode": "on"}},
	}})
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "task 1: cluster:", "at least one of the keys `commands`", `"a b" is not a valid name`, "absolute path of a program", "valid resource ID", "stanza:", "scratch_dir:", `"archive_mode"`))
}
