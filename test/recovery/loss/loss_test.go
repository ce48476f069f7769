//go:build integration

package loss

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// ledger gets a row in each transaction, of the synthetic clients and of the case. The witnesses know nothing of it.
const ledger = `
CREATE TABLE public.ledger (id uuid DEFAULT gen_random_uuid(), who text, n bigint) WITH (autovacuum_enabled = false);
CREATE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
  AS $$ BEGIN INSERT INTO public.ledger (who, n) VALUES (NEW.witness, NEW.n); RETURN NULL; END $$;
CREATE TRIGGER note AFTER INSERT OR UPDATE ON quorate.marker FOR EACH ROW EXECUTE FUNCTION public.note()`

// The ways in which it goes. The sample is the first: the others wait for the end of a lease.
const (
	planCutsPower = "a plan takes the power"
	automatic     = "power loss, the witnesses fail over"
	planFollows   = "power loss, then a plan"
)

type pair struct {
	*patroni.Witnesses
	cluster *patroni.Cluster
	bmcs    map[string]*lab.BMC
}

func TestPrintedLossIsTheRowsThatAreMissing(t *testing.T) {
	l := lab.Open(t)
	p := &pair{Witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	p.cluster = patroni.NewCluster(t, l, p.Client, patroni.Settings{Endpoints: p.Addrs(lab.EtcdPort), Size: 2})
	for i, m := range p.cluster.Members {
		p.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	endpoint := strings.Replace(lab.DocCodeBlock(t, "guides/measuring.md", "### 2. Add the endpoint", "yaml"), ", password: change me", "", 1) // these servers ask for none
	p.ApplyConfig(t, p.cluster, p.bmcs, patroni.Policy{FastFailover: "off", ClusterYAML: "fence_limit: 50", ExtraYAML: endpoint})
	p.cluster.Bootstrap(t)
	p.cluster.Exec(t, lab.ReadExample(t, "measuring/postgres.sql")+ledger)

	runs, exact := textutil.Either(lab.IsFullRun(), 20, 1), 0
	for i := range runs {
		if p.lose(t, []string{planCutsPower, automatic, planFollows}[i%3], 1+i%4, i < runs-1) {
			exact++
		}
	}
	t.Logf("in %d of %d runs the printed loss is exactly the rows that are missing; in any other the rest was printed as in doubt", exact, runs)
}

// lose is one run, with a replica that is behind by about some seconds.
func (p *pair) lose(t *testing.T, way string, behind int, rejoin bool) (exact bool) {
	before := p.WaitView(t, "full protection", func(v patroni.ClusterView) bool { return v.SurvivesHostFailure() })
	old := p.cluster.Member(t, before.Primary)
	next := p.cluster.Replica(old)
	p.writes(t, next, 2) // each witness has been confirmed in this epoch
	p.Lab.Cut(t, old.Host, next.Host)
	must.Get(psql(t.Context(), old.Host, old.SocketDir(), strings.Repeat("INSERT INTO ledger (who) VALUES ('shop');\n", 10*behind)))(t)
	p.writes(t, old, behind+1)
	if way != planCutsPower {
		old.Host.KillAll(t)
		p.bmcs[old.Name].SetPower(t, "Off")
	}
	if way != automatic {
		p.Ctl(t, "plan", "run", "demo", "--failover", "--yes", "--wait=false", "--by", "alice", "--reason", "the site is lost")
	}
	id, step := p.step(t, before.Epoch, recovery.CheckLoss)
	if step.Outcome.Measurement == nil || !step.Outcome.OK {
		t.Fatalf("%s: %+v", way, step.Outcome)
	}
	m, shown := step.Outcome.Measurement, p.Ctl(t, "execution", "show", fmt.Sprint(id))
	printed := find(t, shown, `Lost (\d+) test transactions? from `+m.Witness)
	commits := p.commits(t, old, step.Outcome.Text)

	missing, confirmed, all := 0, 0, p.missing(t, old, next)
	for _, row := range all {
		if f := strings.Split(row, "|"); f[1] == m.Witness {
			missing++
			if must.Get(strconv.ParseInt(f[2], 10, 64))(t) <= m.Loss.Confirmed {
				confirmed++
			}
		}
	}
	t.Logf("%s: printed %s, in doubt %d, missing %d; of all clients printed at least %d, missing %d, pg_waldump lists %d; %s %v",
		way, printed, m.Loss.InDoubt, missing, m.Loss.XIDs, len(all), commits, m.RecoveryTime, m.Phases)
	if printed != fmt.Sprint(confirmed) || missing-confirmed > int(m.Loss.InDoubt) || commits < len(all) || m.Loss.XIDs < 10 {
		t.Errorf("%d of the missing rows were confirmed:\n%s", confirmed, shown)
	}
	at := map[string]time.Duration{}
	for _, phase := range m.Phases {
		at[phase.Name] = phase.At.Std()
	}
	if _, decided := at["decided"]; !decided || at["DNS caches expired"]-at["DNS updated"] < 4*time.Second { // the zone's TTL is 5 s
		t.Errorf("phases %v", m.Phases)
	}
	if rejoin {
		p.Lab.Heal(t, old.Host)
		p.Ctl(t, "fence", "on", old.Host.Name(), "--by", "alice", "--reason", "its data is saved")
		p.cluster.Start(t, old)
		if _, step := p.step(t, before.Epoch, recovery.CheckRejoin); !step.Outcome.OK {
			t.Fatalf("rejoin: %+v", step.Outcome)
		}
		p.cluster.WaitHealthy(t)
		lab.WaitFor(t, lab.DefaultTimeout, "the end of the execution", func() bool { e, err := p.execution(t.Context(), before.Epoch); return err == nil && !e.IsOpen() })
	}
	return printed == fmt.Sprint(missing)
}

func find(t *testing.T, text, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(strings.Fields(text), " "))
	if found == nil {
		t.Fatalf("no %q in:\n%s", pattern, text)
	}
	return found[1]
}

func psql(ctx context.Context, on *lab.Host, socket, sql string) (string, error) {
	return on.Exec(ctx, lab.Command{User: "postgres", Stdin: sql, Argv: []string{"psql", "-qAt", "-v", "ON_ERROR_STOP=1", "-h", socket}})
}

// writes waits until a member has so many more writes of each of the three witnesses.
func (p *pair) writes(t *testing.T, m *patroni.Member, more int) {
	sql := lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return psql(ctx, m.Host, m.SocketDir(), fmt.Sprintf(`SELECT format('SELECT count(*) FROM quorate.marker WHERE n >= (%%L::json->>witness)::int + %d',
			json_object_agg(witness, n)) FROM quorate.marker HAVING count(*) = 3`, more))
	}, "SELECT")
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return psql(ctx, m.Host, m.SocketDir(), sql) }, "3")
}

// execution returns the one that began in an epoch.
func (p *pair) execution(ctx context.Context, epoch uint64) (*api.Execution, error) {
	var newest struct{ Executions [1]api.Execution }
	e, err := &newest.Executions[0], p.Get(ctx, "/v1/executions?limit=1", &newest)
	return e, cmp.Or(err, lab.ErrorUnless(len(e.Targets) > 0 && e.Targets[0].Epoch == epoch, e.Targets))
}

// step waits for the end of the one that has a check.
func (p *pair) step(t *testing.T, epoch uint64, check string) (execution uint64, _ *api.ExecutionStep) {
	step := lab.WaitValue(t, lab.DefaultTimeout, "verify "+check, func(ctx context.Context) (*api.ExecutionStep, error) {
		e, err := p.execution(ctx, epoch)
		i := slices.IndexFunc(e.Steps, func(s *api.ExecutionStep) bool { return slices.Contains(s.Checks, check) && s.HasEnded() })
		if execution = e.ID; err != nil || i < 0 {
			return nil, cmp.Or(err, fmt.Errorf("execution %d is %s %s", e.ID, e.State, e.Reason))
		}
		if e.Steps[i].State == recovery.Skipped {
			t.Fatalf("execution %d is %s: %s", e.ID, e.State, e.Reason)
		}
		return e.Steps[i], nil
	})
	return execution, step
}

func data(m *patroni.Member) string { return filepath.Join(m.SocketDir(), "../data") }

// commits runs the command that was printed for listing what has diverged. It always ends with an error: the end of the WAL.
func (p *pair) commits(t *testing.T, old *patroni.Member, said string) int {
	argv := strings.Fields(strings.Replace(find(t, said, "`(pg_waldump [^`]+)`"), "DATA", data(old), 1))
	argv[0] = filepath.Join(lab.PostgresBinDir(t), argv[0])
	return strings.Count(p.Client.Run(t, append([]string{"sh", "-c", `"$@" || true`, "sh"}, argv...)...), "desc: COMMIT")
}

// missing returns the rows of the ledger that a copy of the old primary has, and the new one has not.
func (p *pair) missing(t *testing.T, old, next *patroni.Member) []string {
	dir, ctl := filepath.Join(old.SocketDir(), "../copy"), lab.PostgresBinDir(t)+"/pg_ctl -w -t 120 -D copy "
	run := func(script string) {
		must.Get(p.Client.Exec(t.Context(), lab.Command{User: "postgres", Dir: filepath.Dir(dir), Argv: []string{"sh", "-ec", script}}))(t)
	}
	run("cp -a data copy; rm copy/postmaster.pid; " + ctl + `-l copy/log -o "-h '' -k ` + dir + `" start`)
	had := strings.Fields(must.Get(psql(t.Context(), p.Client, dir, "TABLE ledger"))(t))
	run(ctl + "-m immediate stop; rm -r copy")
	has := map[string]bool{}
	for row := range strings.FieldsSeq(must.Get(psql(t.Context(), next.Host, next.SocketDir(), "TABLE ledger"))(t)) {
		has[row] = true
	}
	return slices.DeleteFunc(had, func(row string) bool { return has[row] })
}
