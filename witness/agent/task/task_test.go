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

// testAgent runs workers for host n1 against the real HTTP API.
type testAgent struct {
	*testing.T
	backend  *memapi.Backend
	url, dir string
	confirm  map[string][]string
}

func newTestAgent(t *testing.T) *testAgent {
	m := &testAgent{T: t, backend: memapi.NewThreeWitnesses(7400), dir: t.TempDir()}
	m.backend.BootstrapFromFile(t, must.WriteFile(t, m.dir+"/quorate.yaml",
		`hosts: [{name: n1, addresses: [10.0.0.1]}, {name: n2, addresses: [10.0.0.2]}, {name: n3, addresses: [10.0.0.3]}, {name: n4, addresses: [10.0.0.4]}]
clusters:
- {name: web, kind: corosync, members: [{name: a, host: n1, node_id: 1}, {name: b, host: n2, node_id: 2}]}
- {name: other, kind: corosync, members: [{name: a, host: n3, node_id: 1}, {name: b, host: n4, node_id: 2}]}`))
	server := httptest.NewServer(httpapi.New(httpapi.Options{Backend: m.backend}))
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

// openWorker returns a worker whose command `job` appends its PID to the file `ran` and then runs
// the script.
func (m *testAgent) openWorker(script string) *Worker {
	c := &Config{
		Cluster:  "web",
		Host:     "n1",
		Commands: map[string][]string{"job": {"/bin/sh", "-c", "cd " + m.dir + "; echo $$ >>ran; " + script}},
	}
	c.Confirm = m.confirm
	witnesses := must.Get(client.New([]string{m.url}, client.Identity{}, client.Options{}))(m)
	return must.Get(Open(c, m.dir, witnesses, slog.New(slog.DiscardHandler)))(m)
}

func (m *testAgent) startWorker(script string) (stop func()) {
	w := m.openWorker(script)
	return must.Run(m, func(ctx context.Context) error { w.Run(ctx); return nil })
}

// startHookExecution starts an execution whose only step, "s", runs the command. It returns the ID
// of the execution.
func (m *testAgent) startHookExecution(command string, timeout time.Duration) uint64 {
	e, refused := m.backend.View().Recovery(time.Now()).BuildExecution(recovery.StartRequest{
		Who: entry.Attribution{By: "anna", Reason: "test"},
		Spec: &recovery.PlanSpec{
			Name:     "p",
			Clusters: []string{"web"},
			Steps: []recovery.StepSpec{
				{
					ID:      "s",
					Kind:    recovery.StepHook,
					Cluster: "web",
					Host:    "n1",
					Command: command,
					Timeout: entry.Duration(timeout),
				},
			},
		},
	})
	if refused != nil {
		m.Fatal(refused)
	}
	id := must.Get(m.backend.Apply(recovery.StartCommand{Execution: *e}))(m).ID
	m.backend.Do(m, m.backend.View().Recovery(time.Now()).DueCommands()...)
	return id
}

// expectStepEnds waits for the execution's step to end, and checks its state and its text. The text
// must not contain the secret that the test scripts print.
func (m *testAgent) expectStepEnds(id uint64, state, wantText string) {
	m.Helper()
	lab.WaitFor(m, lab.DefaultTimeout, "the end of the step", func() bool {
		return m.backend.State().Execution(id).Steps[0].HasEnded()
	})
	s := m.backend.State().Execution(id).Steps[0]
	if s.State != state || !strings.Contains(s.Outcome.Text, wantText) || strings.Contains(s.Outcome.Text, "hunter2") {
		m.Errorf("it is %s: %s; want %s: %s", s.State, s.Outcome.Text, state, wantText)
	}
}

// commandPIDs returns one PID for each time that the command `job` has run.
func (m *testAgent) commandPIDs() []string {
	raw, _ := os.ReadFile(filepath.Join(m.dir, "ran"))
	return strings.Fields(string(raw))
}

func (m *testAgent) waitForCommandStart() {
	lab.WaitFor(m, lab.DefaultTimeout, "the command", func() bool { return len(m.commandPIDs()) > 0 })
}

// waitForCommandExit checks that the command was started exactly once, and waits until it has
// exited.
func (m *testAgent) waitForCommandExit() {
	m.Helper()
	if len(m.commandPIDs()) != 1 {
		m.Fatalf("runs: %v", m.commandPIDs())
	}
	lab.WaitFor(m, lab.DefaultTimeout, "the end of the command", func() bool {
		pid := must.Get(strconv.Atoi(m.commandPIDs()[0]))(m)
		return processIdentity(pid) == ""
	})
}

func TestCommands(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	m.startWorker(`echo hunter2 >&2; test ! -e fail && test "$QUORATE_STEP $QUORATE_CLUSTER $QUORATE_MEMBER ` +
		`${QUORATE_KEY#*-}" = "s web a $QUORATE_EXECUTION-s"`)
	m.expectStepEnds(m.startHookExecution("job", time.Hour), recovery.Done, "job ran on n1")
	m.expectStepEnds(m.startHookExecution("reboot", time.Hour), recovery.Failed,
		"has no command reboot. The available commands are job")
	must.WriteFile(t, m.dir+"/fail", "")
	m.expectStepEnds(m.startHookExecution("job", time.Hour), recovery.Failed, "exit code 1")
}

func TestCommandWithoutEffect(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	m.confirm = map[string][]string{"job": {"/bin/sh", "-c", "echo hunter2 >&2; test -e " + m.dir + "/$QUORATE_KEY"}}
	m.startWorker(`test -e ignore || touch $QUORATE_KEY`)
	m.expectStepEnds(m.startHookExecution("job", time.Hour), recovery.Done, "check passed")
	must.WriteFile(t, m.dir+"/ignore", "")
	m.expectStepEnds(m.startHookExecution("job", time.Hour), recovery.Failed,
		"its `confirm` check failed with exit code 1")
}

func TestTimeLimit(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	m.startWorker("sleep 600")
	m.expectStepEnds(m.startHookExecution("job", time.Second), recovery.Failed, "time")
}

func TestAbortKills(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	m.startWorker("sleep 600")
	id := m.startHookExecution("job", time.Hour)
	m.waitForCommandStart()
	m.backend.Do(t, recovery.Abort{Execution: id, By: "anna", Reason: "enough"})
	m.waitForCommandExit()
}

// TestStepNeverRunsTwice stops the agent while the witnesses cannot accept its outcome. The next
// agent must report the outcome without running the command again.
func TestStepNeverRunsTwice(t *testing.T) {
	for script, want := range map[string][2]string{
		"sleep 600":                            {recovery.Failed, "was interrupted"},
		"until [ -e go ]; do sleep 0.01; done": {recovery.Done, "ran on"},
	} {
		t.Run(want[0], func(t *testing.T) {
			t.Parallel()
			m := newTestAgent(t)
			stop := m.startWorker(script)
			id := m.startHookExecution("job", time.Hour)
			m.waitForCommandStart()
			m.backend.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum = false })
			must.WriteFile(t, m.dir+"/go", "")
			if want[0] == recovery.Done {
				m.waitForCommandExit()
			}
			stop()
			m.backend.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum = true })
			m.startWorker(script)
			m.expectStepEnds(id, want[0], want[1])
			m.waitForCommandExit()
		})
	}
}

// TestOrphanedCommandIsKilled checks that a new agent kills the command that a killed agent left
// running, and does not run it again.
func TestOrphanedCommandIsKilled(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	id := m.startHookExecution("job", time.Hour)
	old := m.openWorker("")
	orphan := exec.CommandContext(t.Context(), "sh", "-c", "exec sleep 600")
	orphan.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must.NoError(t, orphan.Start())
	key := recovery.StepKey(m.backend.State().ClusterID, id, "s")
	must.NoError(t, errors.Join(old.journal.writeRecord(&record{Key: key, Job: "job"}),
		old.journal.recordProcessGroup(key, orphan.Process.Pid)))
	if _, err := openJournal(old.journal.dir); err == nil {
		t.Error("two agents have one journal")
	}
	must.NoError(t, old.journal.close())
	m.startWorker("")
	m.expectStepEnds(id, recovery.Failed, "was interrupted")
	if orphan.Wait() == nil || len(m.commandPIDs()) > 0 {
		t.Error("it was not killed, or has run again")
	}
}

func TestOutcomeIsAcceptedOnceAndOnlyFromAssignedHost(t *testing.T) {
	t.Parallel()
	m := newTestAgent(t)
	id := m.startHookExecution("job", time.Hour)
	for _, c := range [][3]string{
		{"other", `"host":"n1"`, "was not asked to run the step"},
		{"web", `"host":"n2"`, "was not asked to run the step"},
		{"web", `"host":"n1","from":"z"`, "is not a member of cluster web"},
		{"web", `"host":"n1"`, `"accepted":true`},
		{"web", `"host":"n1"`, `"accepted":false`},
	} {
		_, text, err := lab.APIClient{Client: http.DefaultClient}.Call(t.Context(), "POST",
			fmt.Sprintf("%s/v1/clusters/%s/tasks/%d/s", m.url, c[0], id), `{"ok":true,"text":"x",`+c[1]+"}", nil)
		if !strings.Contains(strings.ReplaceAll(text, ": ", ":"), c[2]) {
			t.Errorf("%v: %s %v", c, text, err)
		}
	}
}

func TestValidateConfigsReportsAllErrors(t *testing.T) {
	err := ValidateConfigs([]*Config{nil, {
		Cluster:    "web",
		Commands:   map[string][]string{"a b": {"ls"}},
		Pacemaker:  &pacemaker.Config{Resources: []string{`a"`}},
		PgBackRest: &pgbackrest.Config{ScratchDir: "/a b", Settings: map[string]string{"archive_mode": "on"}},
	}})
	must.NoError(t, lab.CheckContains(fmt.Sprint(err), "task 1: cluster:", "at least one of the keys `commands`",
		`"a b" is not a valid name`, "absolute path of a program", "valid resource ID", "stanza:", "scratch_dir:",
		`"archive_mode"`))
}
