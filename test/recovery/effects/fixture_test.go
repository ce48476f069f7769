//go:build integration

package effects

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

const appIP = "10.77.0.70"

// fixture is a Patroni cluster of two members, and a host for a webhook receiver and a DNS
// secondary.
type fixture struct {
	*patroni.Witnesses
	cluster          *patroni.Cluster
	primary, standby *patroni.Member
	bmcs             map[string]*lab.BMC
	app              *lab.Host
}

func newFixture(t *testing.T) *fixture {
	l := lab.Open(t)
	const dns = `dns: {listen: "$IP:53", transfer: {allow: [10.77.0.0/24], notify: [{address: "` + appIP + `:53"}]}}`
	r := &fixture{app: l.AddHost(t, "app", 70), bmcs: map[string]*lab.BMC{}}
	r.Witnesses = &patroni.Witnesses{
		WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.EtcdConfig + dns}),
	}
	r.cluster = patroni.NewCluster(t, l, r.Client, patroni.Settings{
		Endpoints: r.Addrs(lab.EtcdPort),
		Size:      2,
		LoopWait:  2,
	})
	r.primary = r.cluster.Members[0]
	r.standby = r.cluster.Members[1]
	for i, m := range r.cluster.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.wrapPgCtl(t, r.standby)
	r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{
		FastFailover: "off",
		ClusterYAML:  "primary_dns_policy: {ttl: 3, degraded_ttl: 1}",
	})
	r.cluster.Bootstrap(t)
	r.cluster.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	r.Apply(t, "endpoints: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres, timeout: 1s}}]")
	r.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", "demo", "--dry-run")
	return r
}

// ignorePromoteFile is the file that makes `pg_ctl promote` succeed without doing anything.
const ignorePromoteFile = "ignore-promote"

// wrapPgCtl gives a member a pg_ctl that obeys ignorePromoteFile.
func (r *fixture) wrapPgCtl(t *testing.T, member *patroni.Member) {
	stockBinDir, dir := lab.PostgresBinDir(t), filepath.Join(r.Lab.DataDir(), "bin")
	r.Client.Run(t, "sh", "-ec", fmt.Sprintf("mkdir %[1]s; ln -s %[2]s/* %[1]s; rm %[1]s/pg_ctl", dir, stockBinDir))
	const script = "#!/bin/sh\n[ \"$1\" = promote ] && [ -e %s/%s ] || exec %s/pg_ctl \"$@\"\n"
	path := lab.WriteFile(t, dir, "pg_ctl", fmt.Sprintf(script, r.Lab.DataDir(), ignorePromoteFile, stockBinDir))
	must.NoError(t, os.Chmod(path, 0o755))
	config := strings.ReplaceAll(lab.ReadFile(t, member.ConfigFile()), stockBinDir, dir)
	must.NoError(t, os.WriteFile(member.ConfigFile(), []byte(config), 0o600))
}

// startPlan starts a plan that has one step, and returns the ID of the execution. The step is given
// as its YAML keys other than the ID.
func (r *fixture) startPlan(t *testing.T, step string, flags ...string) (execution string) {
	t.Helper()
	r.Apply(t, "plans: [{name: single, clusters: [demo], steps: [{id: step, "+step+"}]}]")
	args := append([]string{"plan", "run", "single", "--reason", "test", "--yes", "--wait=false", "-o", "json"},
		flags...)
	var body struct{ Execution api.Execution }
	must.NoError(t, json.Unmarshal([]byte(r.Ctl(t, args...)), &body))
	return fmt.Sprint(body.Execution.ID)
}

// requireEnd waits for an execution, and checks the state and the text of its step.
func (r *fixture) requireEnd(t *testing.T, execution, state, text string) {
	t.Helper()
	var body struct{ Execution api.Execution }
	lab.Wait(t, lab.DefaultTimeout, "the end of the execution", func(ctx context.Context) error {
		if err := r.Get(ctx, "/v1/executions/"+execution+"?consistent=true", &body); err != nil {
			return err
		}
		return lab.ErrorUnless(!body.Execution.IsOpen(), body.Execution.State)
	})
	step := body.Execution.Step("step")
	t.Logf("%s: %s: %s", step.Kind, step.State, step.Outcome.Text)
	must.Equal(t, step.State, state)
	must.Equal(t, body.Execution.State == recovery.Completed, state == recovery.Done, body.Execution.State)
	must.Contain(t, step.Outcome.Text, text)
}

// requireSuccess runs a plan of one step, which must succeed with text in its outcome.
func (r *fixture) requireSuccess(t *testing.T, step, text string, flags ...string) {
	t.Helper()
	r.requireEnd(t, r.startPlan(t, step, flags...), recovery.Done, text)
}

// requireFailure runs a plan of one step, which must fail with text in its outcome.
func (r *fixture) requireFailure(t *testing.T, step, text string, flags ...string) {
	t.Helper()
	r.requireEnd(t, r.startPlan(t, step, flags...), recovery.Failed, text)
}

// requireFailedCheck requests a switchover and expects a refusal that contains text. The switchover
// is refused, rather than failing later, because witnessctl runs the check steps of a plan before
// it starts the plan.
func (r *fixture) requireFailedCheck(t *testing.T, text string) {
	t.Helper()
	const refusedByRule = 2
	r.ExpectCtl(t, refusedByRule, text, "", "switchover", "demo", "--reason", "test", "--yes")
}

// runSQL runs statements on a member as the superuser, and returns their output.
func (r *fixture) runSQL(t *testing.T, member *patroni.Member, statements ...string) string {
	t.Helper()
	argv := []string{
		lab.PostgresBinDir(t) + "/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", member.SocketDir(), "-U", "postgres",
	}
	for _, statement := range statements {
		argv = append(argv, "-c", statement)
	}
	return strings.TrimSpace(r.Client.Run(t, argv...))
}
