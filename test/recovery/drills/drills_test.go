//go:build integration

package drills

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

const drillsConfig = `
tiers: [{name: gold, rto: 1m, rpo: 1s}]
endpoints: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres}}]
drills:
- {name: lose, kind: witness-loss, duration: 10s}
- {name: lose-long, kind: witness-loss, duration: 1h}
- {name: spare-long, kind: fence-test, cluster: demo, duration: 1h}
- {name: spare-stuck, kind: fence-test, cluster: demo, duration: 19s, timeout: 20s}
- {name: backup, kind: restore, cluster: demo, host: db2}
- {name: check, kind: dry-run, cluster: demo}
- name: move
  kind: switchover
  cluster: demo
  scenario: Site 1 has to be emptied for work on its power supply.
  assumptions: [Clients find the database by its DNS name.]
  third_parties: [none]
`

// testEnv is a two-member Patroni cluster with its witnesses and BMCs.
type testEnv struct {
	*patroni.Witnesses
	db   *patroni.Cluster
	bmcs map[string]*lab.BMC // The key is the member name.
}

// TestDrills runs the drill scenarios in order on one cluster. Unless this is a full run, it runs
// only the first two.
func TestDrills(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	r := &testEnv{Witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	r.db = patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2})
	for i, m := range r.db.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.ApplyConfig(t, r.db, r.bmcs, patroni.Policy{
		FastFailover: "off",
		ClusterYAML:  "tier: gold",
		ExtraYAML:    drillsConfig,
	})
	r.db.Bootstrap(t)
	r.db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	cases := []struct {
		name string
		play func(*testing.T)
	}{
		{"calendar", r.testScheduledDrill},
		{"abort-at-the-absent", r.testAbortAtAbsentWitness},
		{"witness-loss", r.testWitnessLoss},
		{"second-loss", r.testSecondWitnessLoss},
		{"dead-man", r.testDrillTimeout},
		{"abort-without-leader", r.testAbortWithoutLeader},
		{"restore", r.testRestore},
		{"move", r.testDryRunAndSwitchover},
	}
	if !lab.IsFullRun() {
		cases = cases[:2]
	}
	for _, c := range cases {
		if !t.Run(c.name, c.play) {
			return
		}
	}
}

// startDrill starts the named drill, and returns the ID of its execution. It retries until the
// witnesses accept the request, which requires that everything is healthy.
func (r *testEnv) startDrill(t *testing.T, name string) uint64 {
	return lab.WaitValue(t, lab.DefaultTimeout, "the start of "+name, func(ctx context.Context) (uint64, error) {
		var begun api.CommitResponse
		err := r.Client.APIClient(5*time.Second, nil).CallOK(ctx, "POST", r.Nodes[0].URL()+"/v1/drills/"+name+"/run",
			`{"by":"anna","reason":"practice"}`, &begun)
		return begun.ID, err
	})
}

// waitForStep waits until the named step of the execution has been dispatched, and returns the
// execution.
func (r *testEnv) waitForStep(t *testing.T, id uint64, step string) *api.Execution {
	return lab.WaitValue(t, lab.DefaultTimeout, "step "+step, func(ctx context.Context) (*api.Execution, error) {
		var body api.ExecutionBody
		if err := r.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=1", id), &body); err != nil {
			return nil, err
		}
		return body.Execution, lab.ErrorUnless(body.Execution.Step(step).Dispatched, body.Execution.Reason)
	})
}

// expectResult waits for the result of the drill execution, and returns it. It checks that the
// outcome equals verdict, and that the reason contains all of wantReason.
func (r *testEnv) expectResult(t *testing.T, id uint64, verdict string, wantReason ...string) *api.DrillResult {
	t.Helper()
	result := lab.WaitValue(t, lab.DefaultTimeout, "its result", func(ctx context.Context) (*api.DrillResult, error) {
		var body api.DrillHistoryBody
		err := r.Get(ctx, "/v1/drills/history?consistent=1", &body)
		if n := len(body.Results); n > 0 && body.Results[n-1].ID == id {
			return body.Results[n-1], nil
		}
		return nil, fmt.Errorf("none yet (%v)", err)
	})
	t.Log(result.Subject, result.Text)
	must.Equal(t, result.Outcome, verdict, result.Reason)
	must.Contain(t, result.Reason, wantReason...)
	return result
}

// watchSpare returns a function that waits until the host of the current replica has been powered
// off and on again, and then starts its Patroni. That function also checks that the primary was
// never powered off.
func (r *testEnv) watchSpare(t *testing.T) (bootSpare func()) {
	primary := lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader)
	spare := r.db.Replica(primary)
	since := time.Now()
	return func() {
		r.bmcs[spare.Name].WaitOff(t, lab.DefaultTimeout, since)
		lab.WaitFor(t, lab.DefaultTimeout, "power", func() bool { return r.bmcs[spare.Name].Power(t) == "On" })
		must.Equal(t, len(must.Get(spare.Host.PIDs())(t)), 0, "processes have outlived the power-off")
		r.db.Start(t, spare)
		if _, err := r.bmcs[primary.Name].OffSince(since); err == nil {
			t.Error("the primary was powered off, want it left running")
		}
	}
}

// testScheduledDrill checks that a scheduled fence test starts automatically and passes, and that
// its report can be verified.
func (r *testEnv) testScheduledDrill(t *testing.T) {
	bootSpare := r.watchSpare(t)
	r.Apply(t, "drills: [{name: spare, kind: fence-test, cluster: demo, interval: 30d, announce_before: 1s}]")
	bootSpare()
	var all api.DrillsBody
	must.NoError(t, r.Get(t.Context(), "/v1/drills?consistent=1", &all))
	var id uint64
	for _, d := range all.Drills {
		id += d.Running
	}
	r.expectResult(t, id, drill.Passed)
	must.Contain(t, r.Ctl(t, "events"), "drill spare (fence-test) starts in 1s", "drill spare passed in")
	r.Ctl(t, "report", "accept", fmt.Sprint(id), "--reason", "seen")
	r.verifyReport(t, "spare", fmt.Sprint(id))
}

// verifyReport exports a report as HTML and as JSON, and saves both with the test logs. It checks
// that each is verified with the trusted keys, but not without them or after a modification.
func (r *testEnv) verifyReport(t *testing.T, name string, args ...string) {
	keys := lab.WriteFile(t, r.Lab.DataDir(), "keys.json", r.Ctl(t, "audit", "keys", "-o", "json"))
	for extension, format := range map[string]string{".html": "table", ".json": "json"} {
		file := r.Ctl(t, append([]string{"report", "-o", format}, args...)...)
		lab.WriteFile(t, r.Lab.LogDir(), name+extension, file)
		r.ExpectCtl(t, 0, "Verified: the report is signed by w", file, "audit", "verify", "-", "--keys", keys)
		r.ExpectCtl(t, 5, "and pass them with --keys", file, "audit", "verify", "-")
		r.ExpectCtl(t, 2, "", strings.Replace(file, "passed", "failed", 1), "audit", "verify", "-", "--keys", keys)
	}
}

// waitForAbsentWitness waits until the witness that a witness-loss drill has taken offline is
// read-only, and returns that witness.
func (r *testEnv) waitForAbsentWitness(t *testing.T, id uint64) *lab.Node {
	text := r.waitForStep(t, id, "serve").Step(drill.StepLeave).Message
	for _, n := range r.Nodes {
		if strings.Contains(text, n.Name) {
			lab.Wait(t, lab.DefaultTimeout, "that it has no majority", func(ctx context.Context) error {
				status, err := n.Status(ctx)
				return lab.ErrorUnless(status.ReadOnly, err)
			})
			return n
		}
	}
	t.Fatal(text)
	return nil
}

// testAbortAtAbsentWitness checks that a witness-loss drill can be aborted through the witness that
// is offline.
func (r *testEnv) testAbortAtAbsentWitness(t *testing.T) {
	id := r.startDrill(t, "lose-long")
	must.Contain(t, r.Ctl(t, "drill", "abort", "--reason", "enough", "--server", r.waitForAbsentWitness(t, id).URL()),
		"The abort is queued")
	r.expectResult(t, id, drill.Aborted, "enough")
	r.WaitUpToDate(t)
	r.WaitCtlOutput(t, lab.DefaultTimeout, "drill lose-long was aborted", "status")
}

// testWitnessLoss takes each witness offline in turn, including the Raft leader, while a client
// writes. No write may be lost.
func (r *testEnv) testWitnessLoss(t *testing.T) {
	primary := lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader)
	writes := &probe.WriteProbe{
		Finder:   probe.StaticFinder{primary.Host.IP()},
		Port:     "5432",
		Dial:     r.Client.DialContext,
		Interval: 50 * time.Millisecond,
	}
	stop := must.Run(t, writes.Run)
	for _, n := range r.Nodes {
		leader := r.WaitLeader(t)
		id := r.startDrill(t, "lose")
		must.Equal(t, r.waitForAbsentWitness(t, id).Name, n.Name)
		must.Equal(t, r.expectResult(t, id, drill.Passed).Subject, n.Name)
		t.Log(leader.Name, "had led")
	}
	stop()
	var gap time.Duration
	acked := writes.Acked()
	for i := 1; i < len(acked); i++ {
		gap = max(gap, acked[i].At.Sub(acked[i-1].At))
	}
	t.Logf("%d writes, at most %s apart", len(acked), gap)
	must.Equal(t, len(acked) > 0 && len(lab.WaitValue(t, lab.DefaultTimeout, "the rows", writes.LostRows)) == 0, true)
}

// testSecondWitnessLoss kills a second witness during a one-hour witness-loss drill. The offline
// witness must return early, because otherwise no quorum could record the result. The test then
// checks that a restart of the offline witness also aborts the drill.
func (r *testEnv) testSecondWitnessLoss(t *testing.T) {
	id := r.startDrill(t, "lose-long")
	victim := r.Others(r.waitForAbsentWitness(t, id))[0]
	victim.Kill()
	killed := time.Now()
	r.expectResult(t, id, drill.Aborted, "had to end early, because too few")
	t.Log("the result is there after", time.Since(killed))
	r.ExpectCtl(t, 2, "requires all witnesses to be healthy", "", "drill", "run", "check", "--reason", "now")
	r.verifyReport(t, "two", "--year")
	r.Start(t, victim)

	id = r.startDrill(t, "lose-long")
	victim = r.waitForAbsentWitness(t, id)
	victim.Kill()
	r.Start(t, victim)
	r.expectResult(t, id, drill.Aborted, "that witness was restarted")
}

// testDrillTimeout lets a fence test exceed its timeout, and kills the Raft leader meanwhile. The
// host must still be powered on again, and the drill must fail.
func (r *testEnv) testDrillTimeout(t *testing.T) {
	bootSpare := r.watchSpare(t)
	id := r.startDrill(t, "spare-stuck")
	r.waitForStep(t, id, "stay-off")
	leader := r.WaitLeader(t)
	leader.Kill()
	bootSpare()
	r.expectResult(t, id, drill.Failed, recovery.TimerActor)
	r.Start(t, leader)
}

// testAbortWithoutLeader checks that a witness without a quorum queues the abort of a drill, and
// that the abort takes effect when the quorum returns.
func (r *testEnv) testAbortWithoutLeader(t *testing.T) {
	bootSpare := r.watchSpare(t)
	id := r.startDrill(t, "spare-long")
	r.waitForStep(t, id, "stay-off")
	r.WaitUpToDate(t)
	last := r.Others(r.WaitLeader(t))[0]
	for _, n := range r.Others(last) {
		n.Kill()
	}
	lab.Wait(t, lab.DefaultTimeout, "no majority", func(ctx context.Context) error {
		status, err := last.Status(ctx)
		return lab.ErrorUnless(status.ReadOnly, err)
	})
	must.Contain(t, r.Ctl(t, "drill", "abort", "--reason", "enough", "--server", last.URL()), "The abort is queued")
	r.Start(t, r.Others(last)...)
	bootSpare()
	r.expectResult(t, id, drill.Aborted, "enough")
}

// testRestore checks that a restore drill reaches the agent, and that the agent's result comes
// back. Real backups are tested in test/recovery/backup.
func (r *testEnv) testRestore(t *testing.T) {
	dir := t.TempDir()
	r.db.Members[1].Host.MustStart(t, lab.Command{
		Argv: []string{
			lab.Build(t, "cmd/witness-agent"),
			"run",
			"--config",
			lab.WriteFile(t, dir, "agent.yaml", fmt.Sprintf(
				"witnesses: [%s]\nstate_dir: %s\n"+
					"tasks: [{cluster: demo, host: db2, commands: {restore: [/bin/cat, %[2]s/backup]}}]\n",
				r.URLs(), dir)),
		},
	})
	r.expectResult(t, r.startDrill(t, "backup"), drill.Failed, "step restore failed")
	lab.WriteFile(t, dir, "backup", "data")
	r.expectResult(t, r.startDrill(t, "backup"), drill.Passed)
}

// testDryRunAndSwitchover runs the dry-run and switchover drills. It saves the reports that the
// picture in docs/guides/drills.md shows.
func (r *testEnv) testDryRunAndSwitchover(t *testing.T) {
	r.expectResult(t, r.startDrill(t, "check"), drill.Passed)
	primary := lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader)
	output := r.WaitCtlOutput(t, lab.DefaultTimeout, "The drill passed. Save the report with `witnessctl report",
		"drill", "run", "move", "--reason", "practice")
	must.Contain(t, output, "back:switchover-demo")
	// The suggested command must work at once.
	r.Ctl(t, "report", regexp.MustCompile(`witnessctl report (\d+)`).FindStringSubmatch(output)[1])
	id := r.startDrill(t, "move")
	result := r.expectResult(t, id, drill.Passed)
	wasLossless := result.Measured && result.LostTransactions == 0
	isBackWithoutLoss := wasLossless && lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader) == primary
	must.Equal(t, isBackWithoutLoss, true, result)
	r.Ctl(t, "report", "note", fmt.Sprint(id), "action", "Practise it under the load of a working day.",
		"--owner", "bob", "--due", "2027-03-31", "--by", "anna")
	r.Ctl(t, "report", "accept", fmt.Sprint(id), "--by", "carl", "--reason", "Within the objectives.")
	r.verifyReport(t, "move", fmt.Sprint(id))
	r.verifyReport(t, "year", "--year")
	r.Ctl(t, "drill", "skip", "spare", "--reason", "holidays")
	t.Log("\n" + r.Ctl(t, "drill", "list") + r.Ctl(t, "drill", "history") + r.Ctl(t, "status"))
}
