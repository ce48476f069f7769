//go:build integration

package drills

import (
	"context"
	"fmt"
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

const declared = `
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

type rig struct {
	*patroni.Witnesses
	db   *patroni.Cluster
	bmcs map[string]*lab.BMC // by member
}

// The sample is the first two cases.
func TestDrills(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	r := &rig{Witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	r.db = patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2})
	for i, m := range r.db.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.ApplyConfig(t, r.db, r.bmcs, patroni.Policy{FastFailover: "off", ClusterYAML: "tier: gold", ExtraYAML: declared})
	r.db.Bootstrap(t)
	r.db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	cases := []struct {
		name string
		play func(*testing.T)
	}{
		{"calendar", r.calendar},
		{"abort-at-the-absent", r.abortAtTheAbsent},
		{"witness-loss", r.witnessLoss},
		{"second-loss", r.secondLoss},
		{"dead-man", r.deadMan},
		{"abort-without-leader", r.abortWithoutLeader},
		{"restore", r.restore},
		{"move", r.move},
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

// begin starts a drill as soon as nothing is wrong.
func (r *rig) begin(t *testing.T, name string) uint64 {
	return lab.WaitValue(t, lab.DefaultTimeout, "the start of "+name, func(ctx context.Context) (uint64, error) {
		var begun api.CommitResponse
		err := r.Client.APIClient(5*time.Second, nil).CallOK(ctx, "POST", r.Nodes[0].URL()+"/v1/drills/"+name+"/run", `{"by":"anna","reason":"practice"}`, &begun)
		return begun.ID, err
	})
}

// reach waits until a step runs.
func (r *rig) reach(t *testing.T, id uint64, step string) *api.Execution {
	return lab.WaitValue(t, lab.DefaultTimeout, "step "+step, func(ctx context.Context) (*api.Execution, error) {
		var body api.ExecutionBody
		if err := r.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=1", id), &body); err != nil {
			return nil, err
		}
		return body.Execution, lab.ErrorUnless(body.Execution.Step(step).Dispatched, body.Execution.Reason)
	})
}

func (r *rig) ends(t *testing.T, id uint64, verdict string, why ...string) *api.DrillResult {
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
	must.Contain(t, result.Reason, why...)
	return result
}

// spare returns a function that waits until the spare of now has lost its power and has it again, and boots it. The holder never loses its own.
func (r *rig) spare(t *testing.T) (boots func()) {
	holder := lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader)
	spare, since := r.db.Replica(holder), time.Now()
	return func() {
		r.bmcs[spare.Name].WaitOff(t, lab.DefaultTimeout, since)
		lab.WaitFor(t, lab.DefaultTimeout, "power", func() bool { return r.bmcs[spare.Name].Power(t) == "On" })
		must.Equal(t, len(must.Get(spare.Host.PIDs())(t)), 0, "processes have outlived the power-off")
		r.db.Start(t, spare)
		if _, err := r.bmcs[holder.Name].OffSince(since); err == nil {
			t.Error("the holder was powered off")
		}
	}
}

// calendar has a fence test come by itself, and its report verified.
func (r *rig) calendar(t *testing.T) {
	boots := r.spare(t)
	r.Apply(t, "drills: [{name: spare, kind: fence-test, cluster: demo, interval: 30d, announce_before: 1s}]")
	boots()
	var all api.DrillsBody
	must.NoError(t, r.Get(t.Context(), "/v1/drills?consistent=1", &all))
	var id uint64
	for _, d := range all.Drills {
		id += d.Running
	}
	r.ends(t, id, drill.Passed)
	must.Contain(t, r.Ctl(t, "events"), "drill spare (fence-test) starts in 1s", "drill spare passed in")
	r.Ctl(t, "report", "accept", fmt.Sprint(id), "--reason", "seen")
	r.verified(t, "spare", fmt.Sprint(id))
}

// verified checks a report in both forms, and keeps them beside the logs.
func (r *rig) verified(t *testing.T, name string, args ...string) {
	keys := lab.WriteFile(t, r.Lab.DataDir(), "keys.json", r.Ctl(t, "audit", "keys", "-o", "json"))
	for ending, format := range map[string]string{".html": "table", ".json": "json"} {
		file := r.Ctl(t, append([]string{"report", "-o", format}, args...)...)
		lab.WriteFile(t, r.Lab.LogDir(), name+ending, file)
		r.ExpectCtl(t, 0, "Verified: the report is signed by w", file, "audit", "verify", "-", "--keys", keys)
		r.ExpectCtl(t, 5, "Give the trusted keys with --keys", file, "audit", "verify", "-")
		r.ExpectCtl(t, 2, "", strings.Replace(file, "passed", "failed", 1), "audit", "verify", "-", "--keys", keys)
	}
}

// absent returns the witness that has left.
func (r *rig) absent(t *testing.T, id uint64) *lab.Node {
	text := r.reach(t, id, "serve").Step(drill.StepLeave).Message
	for _, n := range r.Nodes {
		if strings.Contains(text, n.Name) {
			lab.Wait(t, lab.DefaultTimeout, "that it has no majority", func(ctx context.Context) error { s, err := n.Status(ctx); return lab.ErrorUnless(s.ReadOnly, err) })
			return n
		}
	}
	t.Fatal(text)
	return nil
}

func (r *rig) abortAtTheAbsent(t *testing.T) {
	id := r.begin(t, "lose-long")
	must.Contain(t, r.Ctl(t, "drill", "abort", "--reason", "enough", "--server", r.absent(t, id).URL()), "The abort is queued")
	r.ends(t, id, drill.Aborted, "enough")
	r.WaitUpToDate(t)
	r.WaitCtlOutput(t, lab.DefaultTimeout, "drill lose-long was aborted", "status")
}

// witnessLoss takes each witness away in turn, so the leader too, while a client writes.
func (r *rig) witnessLoss(t *testing.T) {
	writes := &probe.WriteProbe{Finder: probe.StaticFinder{lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader).Host.IP()}, Port: "5432", Dial: r.Client.DialContext, Interval: 50 * time.Millisecond}
	stop := must.Run(t, writes.Run)
	for _, n := range r.Nodes {
		leader, id := r.WaitLeader(t), r.begin(t, "lose")
		must.Equal(t, r.absent(t, id).Name, n.Name)
		must.Equal(t, r.ends(t, id, drill.Passed).Subject, n.Name)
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

// secondLoss kills another witness: the one that is away for an hour comes back, or nobody could write the result.
func (r *rig) secondLoss(t *testing.T) {
	id := r.begin(t, "lose-long")
	victim := r.Others(r.absent(t, id))[0]
	victim.Kill()
	killed := time.Now()
	r.ends(t, id, drill.Aborted, "back online early, because too few")
	t.Log("the result is there after", time.Since(killed))
	r.ExpectCtl(t, 2, "requires all witnesses to be healthy", "", "drill", "run", "check", "--reason", "now")
	r.verified(t, "two", "--year")
	r.Start(t, victim)

	id = r.begin(t, "lose-long")
	victim = r.absent(t, id)
	victim.Kill()
	r.Start(t, victim)
	r.ends(t, id, drill.Aborted, "the witness was restarted")
}

// deadMan has a drill outlast its timer, whose leader is killed too.
func (r *rig) deadMan(t *testing.T) {
	boots, id := r.spare(t), r.begin(t, "spare-stuck")
	r.reach(t, id, "stay-off")
	leader := r.WaitLeader(t)
	leader.Kill()
	boots()
	r.ends(t, id, drill.Failed, recovery.TimerActor)
	r.Start(t, leader)
}

func (r *rig) abortWithoutLeader(t *testing.T) {
	boots, id := r.spare(t), r.begin(t, "spare-long")
	r.reach(t, id, "stay-off")
	r.WaitUpToDate(t)
	last := r.Others(r.WaitLeader(t))[0]
	for _, n := range r.Others(last) {
		n.Kill()
	}
	lab.Wait(t, lab.DefaultTimeout, "no majority", func(ctx context.Context) error { s, err := last.Status(ctx); return lab.ErrorUnless(s.ReadOnly, err) })
	must.Contain(t, r.Ctl(t, "drill", "abort", "--reason", "enough", "--server", last.URL()), "The abort is queued")
	r.Start(t, r.Others(last)...)
	boots()
	r.ends(t, id, drill.Aborted, "enough")
}

// restore is about the way to the agent and back. What a real backup needs is in the laboratory beside this one.
func (r *rig) restore(t *testing.T) {
	dir := t.TempDir()
	r.db.Members[1].Host.MustStart(t, lab.Command{Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", lab.WriteFile(t, dir, "agent.yaml", fmt.Sprintf(
		"witnesses: [%s]\nstate_dir: %s\ntasks: [{cluster: demo, host: db2, commands: {restore: [/bin/cat, %[2]s/backup]}}]\n", r.URLs(), dir))}})
	r.ends(t, r.begin(t, "backup"), drill.Failed, "step restore failed")
	lab.WriteFile(t, dir, "backup", "data")
	r.ends(t, r.begin(t, "backup"), drill.Passed)
}

// move has the other kinds, and leaves the reports of which docs/guides/drills.md has a picture.
func (r *rig) move(t *testing.T) {
	r.ends(t, r.begin(t, "check"), drill.Passed)
	holder := lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader)
	must.Contain(t, r.WaitCtlOutput(t, lab.DefaultTimeout, "The drill passed. Save the report with `witnessctl report", "drill", "run", "move", "--reason", "practice"), "back:switchover-demo")
	id := r.begin(t, "move")
	result := r.ends(t, id, drill.Passed)
	must.Equal(t, result.Measured && result.LostTransactions == 0 && lab.WaitValue(t, lab.DefaultTimeout, "a holder", r.db.Leader) == holder, true, result)
	r.Ctl(t, "report", "note", fmt.Sprint(id), "action", "Practise it under the load of a working day.", "--owner", "bob", "--due", "2027-03-31", "--by", "anna")
	r.Ctl(t, "report", "accept", fmt.Sprint(id), "--by", "carl", "--reason", "Within the objectives.")
	r.verified(t, "move", fmt.Sprint(id))
	r.verified(t, "year", "--year")
	r.Ctl(t, "drill", "skip", "spare", "--reason", "holidays")
	t.Log("\n" + r.Ctl(t, "drill", "list") + r.Ctl(t, "drill", "history") + r.Ctl(t, "status"))
}
