package recovery_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

const base = `
sites: [{name: north}, {name: south}]
devices: [{name: bmc, driver: redfish}]
hosts:
  - {name: db-n, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc}]}
  - {name: db-s, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc}]}
  - {name: app-n, site: north, addresses: [10.0.0.3], fence: [{level: 1, device: bmc}]}
  - {name: app-s, site: south, addresses: [10.0.0.4], fence: [{level: 1, device: bmc}]}
tiers: [{name: gold, rto: 30s, rpo: 1s}]
zones: [{name: example.org, ttl: 60, ns: [{name: ns1, address: 10.0.0.9}]}]
clusters:
  - {name: app, kind: patroni, depends_on: [db], members: [{name: n, host: app-n}, {name: s, host: app-s}]}
  - {name: db, kind: patroni, tier: gold, zone: example.org, members: [{name: n, host: db-n}, {name: s, host: db-s}]}
endpoints:
  - {name: pool, driver: pgbouncer, cluster: db}
  - {name: sql, driver: postgres, cluster: db}
  - {name: copy, driver: backup, cluster: db}
  - {name: chat, driver: webhook}
`

func config(t *testing.T, more string) (cfg witness.Config) {
	t.Helper()
	must.NoError(t, yaml.Unmarshal([]byte(base+more), &cfg))
	return cfg
}

// rig is a leader, and a world that does what it is told: both clusters are held in the north.
type rig struct {
	*memlog.Log
	fails    string   // the id of a step whose endpoint or agent fails
	deaf     bool     // Patroni does not hand over
	told     []string // the steps that endpoints and agents have done
	standbys []recovery.StandbyLag
}

var anna = entry.Attribution{Principal: "anna", By: "anna", Reason: "practice"}

func newRig(t *testing.T, more string) *rig {
	r := &rig{Log: memlog.NewBootstrapped(t)}
	r.RestartAfterEachEntry = true
	r.Must(r.SetPrincipalCommand("root", access.KindUser, "admin"), r.SetPrincipalCommand("anna", access.KindUser, "admin"), r.SetPrincipalCommand("bob", access.KindUser, "approver"),
		r.SetPrincipalCommand("cara", access.KindUser, "approver"), witness.Configure{Config: config(t, more)})
	for _, name := range []string{"app", "db"} {
		r.Must(cluster.LeaseGrant{ID: lease(name, "n"), TTL: 30}, cluster.LeaseGrant{ID: lease(name, "s"), TTL: 30})
		r.lead(name, "n", "s")
	}
	return r
}

func lease(cluster, member string) int64 { return int64(1000*len(cluster)) + int64(member[0]) }

// lead lets a member take the vacant key, and others follow it.
func (r *rig) lead(name, member string, replicas ...string) {
	at := "/service/" + name + "/"
	r.Must(memlog.PutTxn(at+"members/"+member, `{"role":"primary","state":"running"}`, lease(name, member)), memlog.CreateTxn(at+"leader", member, lease(name, member)))
	for _, m := range replicas {
		r.Must(memlog.PutTxn(at+"members/"+m, `{"role":"replica","state":"running"}`, lease(name, m)))
	}
}

func (r *rig) view() recovery.View {
	v := witness.View{State: r.State(), Presence: host.Presence{Now: r.Now(), Voters: []string{"w1"}, Alive: []string{"w1"}}}.Recovery(time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC))
	v.StandbyLags = func(string) []recovery.StandbyLag { return r.standbys }
	return v
}

func (r *rig) start(w recovery.StartRequest) uint64 {
	r.T.Helper()
	w.Who = anna
	e, err := r.view().BuildExecution(w)
	if err != nil {
		r.T.Fatal(err)
	}
	r.Must(recovery.StartCommand{Execution: *e})
	return r.State().Index
}

func (r *rig) refused(w recovery.StartRequest, rule string, parts ...string) {
	r.T.Helper()
	w.Who = anna
	_, err := r.view().BuildExecution(w)
	if err == nil || err.Rule != rule {
		r.T.Fatalf("%v, and not a refusal by %s", err, rule)
	}
	must.Contain(r.T, err.Msg, parts...)
}

// turn lets leader and world do one thing each, and says whether anything happened.
func (r *rig) turn() bool {
	before := r.State().Index
	for _, cmd := range r.view().DueCommands() {
		r.Do(cmd)
		r.Do(cmd) // as a leader does that has not heard of the first
	}
	if p := witness.Decide(witness.View{State: r.State(), Presence: r.view().Presence}); p != nil {
		r.Must(cluster.DecisionCmd{Decision: *p})
	}
	for _, a := range r.State().PendingActions() {
		r.Must(cluster.StartAction{Action: a.ID}, cluster.ActionResult{Action: a.ID, Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff})
		name, at, _ := strings.Cut(a.Host, "-")
		r.Do(cluster.LeaseExpire{IDs: []int64{lease(name, at)}, Term: r.Term()})
	}
	for name, c := range r.State().Clusters() {
		r.patroni(name, c)
		if cmd, ok := r.view().PostFailoverCommand(name); ok {
			r.Must(cmd)
		}
	}
	for _, e := range r.State().OpenExecutions() {
		for _, s := range e.Steps {
			if s.State == recovery.Running && s.Endpoint+s.Agent != "" && r.State().Execution(e.ID).Step(s.ID).State == recovery.Running {
				r.told = append(r.told, strings.TrimSpace(s.ID+" "+s.Action))
				r.Must(recovery.EndStep{Execution: e.ID, Step: s.ID, Agent: s.Agent, Outcome: recovery.Outcome{OK: s.ID != r.fails, Text: "so it is"}})
			}
		}
	}
	return r.State().Index != before
}

func (r *rig) patroni(name string, c *cluster.Cluster) {
	var wish struct{ Leader, Member string }
	switch at := "/service/" + name + "/"; {
	case r.deaf:
	case c.Primary == "":
		r.lead(name, map[string]string{"n": "s", "s": "n"}[c.LastPrimary])
	case json.Unmarshal([]byte(patroni.StateOf(c).FailoverKey), &wish) == nil:
		key := []byte(at + "leader")
		r.Must(cluster.Txn{Req: kv.TxnRequest{Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(c.Primary)}}, Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}}}})
		r.lead(name, wish.Member, wish.Leader)
		r.Must(memlog.PutTxn(at+"failover", "{}", 0))
	}
}

// run plays for some time, or until the execution is over, and returns it.
func (r *rig) run(id uint64, limit time.Duration) *recovery.Execution {
	for until := r.Now().Add(limit); r.State().Execution(id).IsOpen(); {
		if !r.turn() {
			if r.Now() >= until {
				break
			}
			r.AdvanceTo(r.Now().Add(time.Second))
		}
	}
	return r.State().Execution(id)
}

// ends wants an execution to end in a state, with app and db at these members.
func (r *rig) ends(id uint64, state, holders string) *recovery.Execution {
	r.T.Helper()
	e := r.run(id, 2*time.Hour)
	must.Equal(r.T, fmt.Sprint(e.State, " ", r.State().Cluster("app").Primary, r.State().Cluster("db").Primary), state+" "+holders, e.Reason)
	if len(e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin)) > 0 && r.fails == "" || r.State().Cluster("db").PreparedChange != nil {
		r.T.Error("a drain or a low TTL is left")
	}
	if slices.Contains([]string{recovery.Stopped, recovery.Aborted}, state) && e.NextStep == message.None {
		r.T.Error("there is no way out")
	}
	memlog.CheckNoWording(r.T, r.Entries(), r.State())
	return e
}

func (r *rig) answer(id uint64, step, who string, roles ...string) recovery.SubmitApproval {
	return recovery.SubmitApproval{Execution: id, Step: step, Roles: roles, Approval: recovery.Approval{Who: entry.Attribution{Principal: who, By: who, Reason: "seen"}}}
}
