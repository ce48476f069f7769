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
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

const baseConfig = `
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

// parseConfig parses baseConfig followed by more YAML.
func parseConfig(t *testing.T, more string) (cfg witness.Config) {
	t.Helper()
	must.NoError(t, yaml.Unmarshal([]byte(baseConfig+more), &cfg))
	return cfg
}

// fixture simulates a Raft leader together with Patroni, fence devices, endpoints and agents. Both
// clusters, app and db, start with their member n in the north as the primary.
type fixture struct {
	*memlog.Log
	failingStep    string   // The endpoint or agent of the step with this ID fails.
	patroniStalled bool     // Patroni neither performs switchovers nor elects a primary.
	reportedSteps  []string // Endpoints and agents have reported these steps.
	standbys       []recovery.StandbyLag
	storageState   string
}

var anna = entry.Attribution{Principal: "anna", By: "anna", Reason: "practice"}

// newFixture returns a fixture with four users and with baseConfig followed by more YAML.
func newFixture(t *testing.T, more string) *fixture {
	r := &fixture{Log: memlog.NewBootstrapped(t)}
	r.RestartAfterEachEntry = true
	r.MustApply(r.SetPrincipalCommand("root", access.KindUser, "admin"),
		r.SetPrincipalCommand("anna", access.KindUser, "admin"),
		r.SetPrincipalCommand("bob", access.KindUser, "approver"),
		r.SetPrincipalCommand("cara", access.KindUser, "approver"), witness.Configure{Config: parseConfig(t, more)})
	for _, name := range []string{"app", "db"} {
		r.MustApply(cluster.LeaseGrant{ID: leaseID(name, "n"), TTL: 30},
			cluster.LeaseGrant{ID: leaseID(name, "s"), TTL: 30})
		r.promoteMember(name, "n", "s")
	}
	return r
}

// leaseID returns a distinct etcd lease ID for each member of the test clusters.
func leaseID(cluster, member string) int64 { return int64(1000*len(cluster)) + int64(member[0]) }

// promoteMember makes a member acquire the vacant leader key, and registers the replicas.
func (r *fixture) promoteMember(name, member string, replicas ...string) {
	at := "/service/" + name + "/"
	r.MustApply(memlog.PutTxn(at+"members/"+member, `{"role":"primary","state":"running"}`, leaseID(name, member)),
		memlog.CreateTxn(at+"leader", member, leaseID(name, member)))
	for _, m := range replicas {
		r.MustApply(memlog.PutTxn(at+"members/"+m, `{"role":"replica","state":"running"}`, leaseID(name, m)))
	}
}

// view returns the view of the leader, whose wall clock stands at noon on 2026-12-24.
func (r *fixture) view() recovery.View {
	v := witness.View{
		State:    r.State(),
		Presence: host.Presence{Now: r.Now(), Voters: []string{"w1"}, Alive: []string{"w1"}},
	}.Recovery(time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC))
	v.StandbyLags = func(string) []recovery.StandbyLag { return r.standbys }
	v.StorageStatus = func(string) api.StorageStatus { return api.StorageStatus{State: r.storageState} }
	return v
}

// startExecution starts an execution as the user anna, and returns its ID.
func (r *fixture) startExecution(w recovery.StartRequest) uint64 {
	r.T.Helper()
	w.Who = anna
	e, err := r.view().BuildExecution(w)
	if err != nil {
		r.T.Fatal(err)
	}
	r.MustApply(recovery.StartCommand{Execution: *e})
	return r.State().Index
}

// expectRefusal checks that a rule refuses a request by anna, with a message that contains all
// parts.
func (r *fixture) expectRefusal(w recovery.StartRequest, rule string, parts ...string) {
	r.T.Helper()
	w.Who = anna
	_, err := r.view().BuildExecution(w)
	if err == nil || err.Rule != rule {
		r.T.Fatalf("%v, and not a refusal by %s", err, rule)
	}
	must.Contain(r.T, err.Msg, parts...)
}

// playRound lets the leader and each simulated component act once. It reports whether any entry was
// added to the log.
func (r *fixture) playRound() bool {
	before := r.State().Index
	for _, cmd := range r.view().DueCommands() {
		r.Do(cmd)
		r.Do(cmd) // A leader that missed the first result proposes the command again.
	}
	if p := witness.Decide(witness.View{State: r.State(), Presence: r.view().Presence}); p != nil {
		r.MustApply(cluster.DecisionCmd{Decision: *p})
	}
	for _, a := range r.State().PendingActions() {
		r.MustApply(cluster.StartAction{Action: a.ID}, cluster.ActionResult{
			Action:       a.ID,
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
		})
		name, at, _ := strings.Cut(a.Host, "-")
		r.Do(cluster.LeaseExpire{IDs: []int64{leaseID(name, at)}, Term: r.Term()})
	}
	for name, c := range r.State().Clusters() {
		r.simulatePatroni(name, c)
		if cmd, ok := r.view().PostFailoverCommand(name); ok {
			r.MustApply(cmd)
		}
	}
	for _, e := range r.State().OpenExecutions() {
		for _, s := range e.Steps {
			if s.State == recovery.Running && s.Endpoint+s.Agent != "" &&
				r.State().Execution(e.ID).Step(s.ID).State == recovery.Running {
				r.reportedSteps = append(r.reportedSteps, strings.TrimSpace(s.ID+" "+s.Action))
				r.MustApply(recovery.EndStep{
					Execution: e.ID,
					Step:      s.ID,
					Agent:     s.Agent,
					Outcome:   recovery.Outcome{OK: s.ID != r.failingStep, Text: "so it is"},
				})
			}
		}
	}
	return r.State().Index != before
}

// simulatePatroni promotes the other member if a cluster has no primary, and performs a switchover
// if the failover key requests one.
func (r *fixture) simulatePatroni(name string, c *cluster.Cluster) {
	var request struct{ Leader, Member string }
	switch at := "/service/" + name + "/"; {
	case r.patroniStalled:
	case c.Primary == "":
		r.promoteMember(name, map[string]string{"n": "s", "s": "n"}[c.LastPrimary])
	case json.Unmarshal([]byte(patroni.StateOf(c).FailoverKey), &request) == nil:
		key := []byte(at + "leader")
		r.MustApply(cluster.Txn{
			Req: kv.TxnRequest{
				Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(c.Primary)}},
				Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
			},
		})
		r.promoteMember(name, request.Member, request.Leader)
		r.MustApply(memlog.PutTxn(at+"failover", "{}", 0))
	}
}

// run plays rounds until an execution has ended or the simulated time limit has passed, and returns
// the execution.
func (r *fixture) run(id uint64, limit time.Duration) *recovery.Execution {
	for until := r.Now().Add(limit); r.State().Execution(id).IsOpen(); {
		if !r.playRound() {
			if r.Now() >= until {
				break
			}
			r.AdvanceTo(r.Now().Add(time.Second))
		}
	}
	return r.State().Execution(id)
}

// expectEnd runs an execution and checks its final state and the primaries of app and db, such as
// "ns". It also checks that the execution has cleaned up, and has left advice after a failure.
func (r *fixture) expectEnd(id uint64, state, primaries string) *recovery.Execution {
	r.T.Helper()
	e := r.run(id, 2*time.Hour)
	got := fmt.Sprint(e.State, " ", r.State().Cluster("app").Primary, r.State().Cluster("db").Primary)
	must.Equal(r.T, got, state+" "+primaries, e.Reason)
	if len(e.StepsToUndo(recovery.StepDrain, recovery.DrainBegin)) > 0 && r.failingStep == "" ||
		r.State().Cluster("db").PreparedChange != nil {
		r.T.Error("a drain or a low TTL is left")
	}
	if slices.Contains([]string{recovery.Stopped, recovery.Aborted}, state) && e.Remediation == message.None {
		r.T.Error("there is no way out")
	}
	memlog.CheckNoWording(r.T, r.Entries(), r.State())
	return e
}

// approvalCommand returns the command by which a user with the given roles approves a step.
func (r *fixture) approvalCommand(id uint64, step, who string, roles ...string) recovery.SubmitApproval {
	return recovery.SubmitApproval{
		Execution: id,
		Step:      step,
		Roles:     roles,
		Approval:  recovery.Approval{Who: entry.Attribution{Principal: who, By: who, Reason: "seen"}},
	}
}
