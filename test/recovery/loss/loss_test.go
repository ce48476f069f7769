//go:build integration

package loss

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// ledgerSQL creates a table that gets one row for each transaction of the test and of the synthetic
// clients, with which the witnesses measure data loss. The witnesses do not know this table, so it
// is an independent record.
const ledgerSQL = `
CREATE TABLE public.ledger (id uuid DEFAULT gen_random_uuid(), who text, n bigint) WITH (autovacuum_enabled = false);
CREATE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
  AS $$ BEGIN INSERT INTO public.ledger (who, n) VALUES (NEW.witness, NEW.n); RETURN NULL; END $$;
CREATE TRIGGER note AFTER INSERT OR UPDATE ON quorate.marker FOR EACH ROW EXECUTE FUNCTION public.note()`

// These are the failover scenarios. The short test run uses only the first one, because the others
// have to wait for a lease to expire.
const (
	planCutsPower      = "a plan takes the power"
	automaticFailover  = "power loss, the witnesses fail over"
	planAfterPowerLoss = "power loss, then a plan"
)

// fixture is the witnesses and a Patroni cluster of two members, each of which has a BMC.
type fixture struct {
	*patroni.Witnesses
	cluster *patroni.Cluster
	bmcs    map[string]*lab.BMC
}

// TestReportedLossMatchesMissingRows runs one failover, or 20 in a full run, with varying
// scenarios and replication lags.
func TestReportedLossMatchesMissingRows(t *testing.T) {
	l := lab.Open(t)
	r := &fixture{Witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	r.cluster = patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2})
	for i, m := range r.cluster.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	// The test servers require no password.
	endpoint := strings.Replace(lab.DocCodeBlock(t, "guides/measuring.md", "### 2. Add the endpoint", "yaml"),
		", password: change me", "", 1)
	r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{
		FastFailover: "off",
		ClusterYAML:  "fence_limit: 50",
		ExtraYAML:    endpoint,
	})
	r.cluster.Bootstrap(t)
	r.cluster.Exec(t, lab.ReadExample(t, "measuring/postgres.sql")+ledgerSQL)

	runs := 1
	if lab.IsFullRun() {
		runs = 20
	}
	scenarios := []string{planCutsPower, automaticFailover, planAfterPowerLoss}
	exact := 0
	for i := range runs {
		if r.runFailover(t, scenarios[i%3], 1+i%4, i < runs-1) {
			exact++
		}
	}
	t.Logf("in %d of %d runs the printed loss is exactly the rows that are missing; in any other the rest was "+
		"printed as in doubt", exact, runs)
}

// runFailover fails over to a replica that lags by about lagSeconds, and checks the printed loss
// and the phases of the recovery. If rejoin is set, the old primary then rejoins for the next run.
// The result reports whether the printed loss equals the number of missing rows, including those
// whose commit was never acknowledged.
func (r *fixture) runFailover(t *testing.T, scenario string, lagSeconds int, rejoin bool) (exact bool) {
	before := r.WaitView(t, "full protection", func(v patroni.ClusterView) bool { return v.SurvivesHostFailure() })
	oldPrimary := r.cluster.Member(t, before.Primary)
	newPrimary := r.cluster.Replica(oldPrimary)
	// Every witness needs an acknowledged write in this epoch, that is, under the current primary.
	r.waitForWrites(t, newPrimary, 2)
	r.Lab.Cut(t, oldPrimary.Host, newPrimary.Host)
	inserts := strings.Repeat("INSERT INTO ledger (who) VALUES ('shop');\n", 10*lagSeconds)
	must.Get(runPsql(t.Context(), oldPrimary.Host, oldPrimary.SocketDir(), inserts))(t)
	r.waitForWrites(t, oldPrimary, lagSeconds+1)
	if scenario != planCutsPower {
		oldPrimary.Host.KillAll(t)
		r.bmcs[oldPrimary.Name].SetPower(t, "Off")
	}
	if scenario != automaticFailover {
		r.Ctl(t, "plan", "run", "demo", "--failover", "--yes", "--wait=false", "--by", "alice", "--reason",
			"the site is lost")
	}
	id, step := r.waitForVerifyStep(t, before.Epoch, recovery.CheckLoss)
	if step.Outcome.Measurement == nil || !step.Outcome.OK {
		t.Fatalf("%s: %+v", scenario, step.Outcome)
	}
	measurement := step.Outcome.Measurement
	shown := r.Ctl(t, "execution", "show", fmt.Sprint(id))
	printed := mustFindSubmatch(t, shown,
		`The new primary lacks (\d+) test transactions?, which witness `+measurement.Witness)
	commits := r.countDivergedCommits(t, oldPrimary, step.Outcome.Text)

	missingRows := r.findMissingRows(t, oldPrimary, newPrimary)
	// Count the missing rows of the measuring witness, and those among them that were acknowledged.
	missing, confirmed := 0, 0
	for _, row := range missingRows {
		if columns := strings.Split(row, "|"); columns[1] == measurement.Witness {
			missing++
			if must.Get(strconv.ParseInt(columns[2], 10, 64))(t) <= measurement.Loss.Confirmed {
				confirmed++
			}
		}
	}
	t.Logf("%s: printed %s, in doubt %d, missing %d; of all clients printed at least %d, missing %d, "+
		"pg_waldump lists %d; %s %v",
		scenario, printed, measurement.Loss.InDoubt, missing, measurement.Loss.XIDs, len(missingRows), commits,
		measurement.RecoveryTime, measurement.Phases)
	isCountWrong := printed != fmt.Sprint(confirmed) || missing-confirmed > int(measurement.Loss.InDoubt)
	isWALReportWrong := commits < len(missingRows) || measurement.Loss.XIDs < 10
	if isCountWrong || isWALReportWrong {
		t.Errorf("%d of the missing rows were confirmed:\n%s", confirmed, shown)
	}
	phaseTimes := map[string]time.Duration{}
	for _, phase := range measurement.Phases {
		phaseTimes[phase.Name] = phase.At.Std()
	}
	_, decided := phaseTimes["decided"]
	cacheTime := phaseTimes["DNS caches expired"] - phaseTimes["DNS updated"]
	if !decided || cacheTime < 4*time.Second { // The zone's TTL is 5 s.
		t.Errorf("phases %v", measurement.Phases)
	}
	if rejoin {
		r.Lab.Heal(t, oldPrimary.Host)
		r.Ctl(t, "fence", "on", oldPrimary.Host.Name(), "--by", "alice", "--reason", "its data is saved")
		r.cluster.Start(t, oldPrimary)
		if _, step := r.waitForVerifyStep(t, before.Epoch, recovery.CheckRejoin); !step.Outcome.OK {
			t.Fatalf("rejoin: %+v", step.Outcome)
		}
		r.cluster.WaitHealthy(t)
		lab.WaitFor(t, lab.DefaultTimeout, "the end of the execution", func() bool {
			e, err := r.getLatestExecution(t.Context(), before.Epoch)
			return err == nil && !e.IsOpen()
		})
	}
	return printed == fmt.Sprint(missing)
}

// mustFindSubmatch returns the first group of pattern in text, or ends the test. Each run of white
// space in text counts as one space, so that line wrapping does not matter.
func mustFindSubmatch(t *testing.T, text, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(strings.Fields(text), " "))
	if found == nil {
		t.Fatalf("no %q in:\n%s", pattern, text)
	}
	return found[1]
}

func runPsql(ctx context.Context, host *lab.Host, socket, sql string) (string, error) {
	return host.Exec(ctx, lab.Command{
		User:  "postgres",
		Stdin: sql,
		Argv:  []string{"psql", "-qAt", "-v", "ON_ERROR_STOP=1", "-h", socket},
	})
}

// waitForWrites waits until the member has received the given number of further writes from the
// synthetic client of each of the three witnesses.
func (r *fixture) waitForWrites(t *testing.T, member *patroni.Member, more int) {
	// The first query builds the second one, into which it embeds the current counters.
	sql := lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return runPsql(ctx, member.Host, member.SocketDir(), fmt.Sprintf(
			`SELECT format('SELECT count(*) FROM quorate.marker WHERE n >= (%%L::json->>witness)::int + %d',
			json_object_agg(witness, n)) FROM quorate.marker HAVING count(*) = 3`, more,
		))
	}, "SELECT")
	lab.WaitText(t, lab.DefaultTimeout,
		func(ctx context.Context) (string, error) { return runPsql(ctx, member.Host, member.SocketDir(), sql) }, "3")
}

// getLatestExecution returns the newest plan execution, with an error unless that execution started
// in the given epoch of the cluster. The execution is not nil even if there is an error.
func (r *fixture) getLatestExecution(ctx context.Context, epoch uint64) (*api.Execution, error) {
	var newest struct{ Executions [1]api.Execution }
	execution := &newest.Executions[0]
	if err := r.Get(ctx, "/v1/executions?limit=1", &newest); err != nil {
		return execution, err
	}
	startedInEpoch := len(execution.Targets) > 0 && execution.Targets[0].Epoch == epoch
	return execution, lab.ErrorUnless(startedInEpoch, execution.Targets)
}

// waitForVerifyStep waits until the step with the given check has ended in the execution that
// started in epoch. It returns the ID of the execution and the step. A skipped step ends the test.
func (r *fixture) waitForVerifyStep(t *testing.T, epoch uint64, check string) (execution uint64, _ *api.ExecutionStep) {
	step := lab.WaitValue(t, lab.DefaultTimeout, "verify "+check,
		func(ctx context.Context) (*api.ExecutionStep, error) {
			e, err := r.getLatestExecution(ctx, epoch)
			i := slices.IndexFunc(e.Steps, func(s *api.ExecutionStep) bool {
				return slices.Contains(s.Checks, check) && s.HasEnded()
			})
			execution = e.ID
			if err != nil {
				return nil, err
			}
			if i < 0 {
				return nil, fmt.Errorf("execution %d is %s %s", e.ID, e.State, e.Reason)
			}
			if e.Steps[i].State == recovery.Skipped {
				t.Fatalf("execution %d is %s: %s", e.ID, e.State, e.Reason)
			}
			return e.Steps[i], nil
		})
	return execution, step
}

func dataDir(m *patroni.Member) string { return filepath.Join(m.SocketDir(), "../data") }

// countDivergedCommits runs the pg_waldump command that outcomeText suggests for listing the
// diverged WAL, and counts the commits in its output. The exit status is ignored, because
// pg_waldump always reports the end of the WAL as an error.
func (r *fixture) countDivergedCommits(t *testing.T, oldPrimary *patroni.Member, outcomeText string) int {
	argv := strings.Fields(strings.Replace(mustFindSubmatch(t, outcomeText, "`(pg_waldump [^`]+)`"), "DATA",
		dataDir(oldPrimary), 1))
	argv[0] = filepath.Join(lab.PostgresBinDir(t), argv[0])
	return strings.Count(r.Client.Run(t, append([]string{"sh", "-c", `"$@" || true`, "sh"}, argv...)...),
		"desc: COMMIT")
}

// findMissingRows returns the ledger rows that the old primary has and the new primary lacks. It
// reads the old rows from a temporary copy of the data directory, which it starts without TCP.
func (r *fixture) findMissingRows(t *testing.T, oldPrimary, newPrimary *patroni.Member) []string {
	dir := filepath.Join(oldPrimary.SocketDir(), "../copy")
	pgCtl := lab.PostgresBinDir(t) + "/pg_ctl -w -t 120 -D copy "
	run := func(script string) {
		must.Get(r.Client.Exec(t.Context(), lab.Command{
			User: "postgres",
			Dir:  filepath.Dir(dir),
			Argv: []string{"sh", "-ec", script},
		}))(t)
	}
	run("cp -a data copy; rm copy/postmaster.pid; " + pgCtl + `-l copy/log -o "-h '' -k ` + dir + `" start`)
	oldRows := strings.Fields(must.Get(runPsql(t.Context(), r.Client, dir, "TABLE ledger"))(t))
	run(pgCtl + "-m immediate stop; rm -r copy")
	survived := map[string]bool{}
	newRows := must.Get(runPsql(t.Context(), newPrimary.Host, newPrimary.SocketDir(), "TABLE ledger"))(t)
	for row := range strings.FieldsSeq(newRows) {
		survived[row] = true
	}
	return slices.DeleteFunc(oldRows, func(row string) bool { return survived[row] })
}
