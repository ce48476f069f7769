package drill_test

import (
	"cmp"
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
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

const baseConfig = `
sites: [{name: north}, {name: south}]
devices: [{name: bmc, driver: redfish}]
hosts:
  - {name: n, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: bmc}]}
  - {name: s, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: bmc}]}
  - {name: scratch, addresses: [10.0.0.3]}
tiers: [{name: gold, rto: 5s, rpo: 1s}]
clusters: [{name: db, kind: patroni, tier: gold, members: [{name: n, host: n}, {name: s, host: s}]}]
endpoints: [{name: sql, driver: postgres, cluster: db}, {name: pool, driver: pgbouncer, cluster: db}]
receivers: [{name: pager, driver: webhook}]
`

// parseConfig returns baseConfig extended by the YAML text in more.
func parseConfig(t *testing.T, more string) (cfg witness.Config) {
	must.NoError(t, yaml.Unmarshal([]byte(baseConfig+more), &cfg))
	return cfg
}

var voters = []string{"w1", "w2", "w3"}

// world simulates a Raft leader and its environment. It uses the real state machine, failover
// decisions, and schedulers for drills and plans. Each member is named after its host.
type world struct {
	t     *testing.T
	state *witness.State
	now   time.Time     // now is the true time.
	skew  time.Duration // skew is the error of the leader's wall clock.
	// clusterTime advances only while there is a leader.
	clusterTime  entry.Time
	leases       map[string]int64 // leases holds the lease ID of each running member.
	down         string           // down names a member or witness that has failed.
	offlineUntil time.Time        // offlineUntil is when the drill's witness returns.
	unresponsive bool             // If set, Patroni, operators and agents do not act.
	outage       time.Duration    // outage is the downtime that clients see in a switchover.
	// rejoinDelay is how long a demoted member takes to run as a replica. rejoinAt holds the time at
	// which each such member has done so.
	rejoinDelay time.Duration
	rejoinAt    map[string]time.Time
	// onApplied, if set, is called after each accepted command.
	onApplied func(entry.Command, []entry.Event)
}

// newWorld returns a world with three witnesses and a healthy cluster "db" whose primary is n. more
// is additional YAML configuration.
func newWorld(t *testing.T, more string) *world {
	w := &world{
		t:           t,
		state:       witness.New(),
		now:         time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC),
		clusterTime: entry.Time(time.Hour),
		leases:      map[string]int64{},
		rejoinAt:    map[string]time.Time{},
		outage:      time.Second,
	}
	w.mustApply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel},
		witness.Configure{Config: parseConfig(t, more)})
	for _, name := range voters {
		w.mustApply(host.Observe{
			Witness: name,
			Items: []host.Observation{
				{Kind: host.SignalFence, Host: "n", Device: "bmc"},
				{Kind: host.SignalFence, Host: "s", Device: "bmc"},
			},
		})
	}
	w.simulatePatroni()
	w.switchOver("n")
	w.clusterTime = w.clusterTime.Add(time.Hour)
	return w
}

func (w *world) leaderWallTime() time.Time { return w.now.Add(w.skew) }

// apply applies a command as the next log entry, checks the invariants, and returns the command's
// error.
func (w *world) apply(cmd entry.Command) *entry.Error {
	next, res, events := w.state.Apply(entry.Entry{
		Index: w.state.Index + 1,
		Term:  1,
		Stamp: entry.Stamp{Time: w.clusterTime, Wall: w.leaderWallTime().UnixMilli()},
		Cmd:   cmd,
	})
	must.Equal(w.t, strings.Join(witness.CheckInvariants(w.state, next), "; "), "")
	w.state = next
	if w.onApplied != nil && res.Err == nil {
		w.onApplied(cmd, events)
	}
	return res.Err
}

func (w *world) mustApply(cmds ...entry.Command) {
	w.t.Helper()
	for _, cmd := range cmds {
		if err := w.apply(cmd); err != nil {
			w.t.Fatalf("%s, %s: %v", w.now, cmd.CommandName(), err)
		}
	}
}

// buildViews returns the leader's current views for failover decisions and for drills.
func (w *world) buildViews() (witness.View, drill.View) {
	alive := slices.DeleteFunc(slices.Clone(voters), func(name string) bool {
		running := w.state.Drills.Running
		isOfflineForDrill := running != nil && name == running.Subject && w.now.Before(w.offlineUntil)
		return name == w.down || isOfflineForDrill
	})
	v := witness.View{State: w.state, Presence: host.Presence{Now: w.clusterTime, Voters: voters, Alive: alive}}
	return v, v.Drills(v.Recovery(w.leaderWallTime()))
}

// advanceWithoutLeader lets time pass during which the witnesses have no leader.
func (w *world) advanceWithoutLeader(d time.Duration) {
	w.now = w.now.Add(d)
	w.mustApply(entry.Noop{Leaderless: w.state.Leaderless + d})
}

// runRound advances the time by d, and lets the leader, the fence devices, Patroni and the plan
// steps each act once.
func (w *world) runRound(d time.Duration) {
	w.now, w.clusterTime = w.now.Add(d), w.clusterTime.Add(d)
	_, v := w.buildViews()
	for _, cmd := range append(v.DueCommands(), v.View.DueCommands()...) {
		_ = w.apply(memlog.RoundTripCommand(w.t, cmd))
		if w.clusterTime.Sub(0)%7 == 0 {
			_ = w.apply(cmd) // A leader repeats a command if it has not seen the first result.
		}
	}
	for _, a := range w.state.PendingActions() {
		if w.apply(cluster.StartAction{Action: a.ID}) != nil {
			continue
		}
		if a.Kind == cluster.ActionFenceOff && a.Request != 0 && w.state.Cluster("db").Primary == a.Host {
			w.t.Fatal(w.now, "a drill powers the holder off")
		}
		w.mustApply(cluster.ActionResult{
			Action:       a.ID,
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
		})
		if a.Kind == cluster.ActionFenceOff {
			w.stopMember(a.Host)
		}
	}
	if v, _ := w.buildViews(); w.state.HasPendingWork() {
		if p := witness.Decide(v); p != nil {
			w.mustApply(cluster.DecisionCmd{Decision: *p})
		}
	}
	w.simulatePatroni()
	for _, e := range w.state.OpenExecutions() {
		w.simulateSteps(e)
	}
}

// simulateSteps acts on the running steps of an execution in place of the endpoints, the agents,
// the operators and the witness that goes offline.
func (w *world) simulateSteps(e *recovery.Execution) {
	for _, s := range e.Steps {
		switch end := (recovery.EndStep{
			Execution: e.ID,
			Step:      s.ID,
			Agent:     s.Agent,
			Outcome:   recovery.Outcome{OK: true, Text: "so it is"},
		}); {
		case s.State != recovery.Running:
		case s.ID == drill.StepLeave:
			w.offlineUntil = w.now.Add(w.state.Drills.Running.MaxOutage() + 5*time.Second)
		case s.ID == "return":
			w.offlineUntil = w.now
		case s.ID == recovery.AlertAckStepID && !w.unresponsive &&
			w.clusterTime.Add(w.state.Leaderless).Sub(s.Started) >= 5*time.Minute:
			c := alert.NewCondition(alert.AlertDrill, fmt.Sprint(e.ID), "test")
			_ = w.apply(alert.Revision{
				NotificationType: alert.NotificationRaised,
				Receivers:        []string{"pager", "broken"},
				Assessment: alert.Assessment{
					RootCause:  c.Subject,
					Severity:   alert.Critical,
					Conditions: []alert.Condition{c},
				},
			})
			id := w.state.Index
			_ = w.apply(alert.Delivered{Alert: id, Notification: 1, Receiver: "pager", Via: "w1"})
			_ = w.apply(alert.Acknowledge{Alert: id, Who: entry.Attribution{By: "bob"}})
		case s.Endpoint != "" || s.Agent != "" && !w.unresponsive:
			if slices.Contains(s.Checks, recovery.CheckLoss) {
				end.Outcome.Measurement = &recovery.Measurement{RecoveryTime: w.outage, Loss: &recovery.Loss{}}
			}
			_ = w.apply(end)
		}
	}
}

// stopMember simulates the crash of a member by expiring its lease.
func (w *world) stopMember(member string) {
	_ = w.apply(cluster.LeaseExpire{IDs: []int64{w.leases[member]}, Term: 1})
	delete(w.leases, member)
}

const keyPrefix = "/service/db/"

// reportRole writes the key with which a Patroni member reports its role.
func (w *world) reportRole(member, role string) {
	w.mustApply(memlog.PutTxn(keyPrefix+"members/"+member, `{"role":"`+role+`","state":"running"}`, w.leases[member]))
}

// simulatePatroni starts the members that are able to run, promotes a member if there is no
// primary, and carries out a requested switchover.
func (w *world) simulatePatroni() {
	for _, m := range []string{"n", "s"} {
		c := w.state.Cluster("db")
		if at, isStarting := w.rejoinAt[m]; isStarting && w.now.After(at) {
			delete(w.rejoinAt, m)
			w.reportRole(m, "replica")
		}
		canRun := w.down != m && !w.state.Host(m).Fenced
		if w.leases[m] == 0 && canRun && c.Primary != m {
			w.leases[m] = int64(w.state.Index)
			w.mustApply(cluster.LeaseGrant{ID: w.leases[m], TTL: 30})
			w.reportRole(m, "replica")
		}
		if c.Primary == "" && w.leases[m] != 0 && w.apply(memlog.CreateTxn(keyPrefix+"leader", m, w.leases[m])) == nil {
			w.reportRole(m, "primary")
		}
	}
	var failoverRequest struct{ Member string }
	c := w.state.Cluster("db")
	failoverKey := patroni.StateOf(c).FailoverKey
	if failoverKey != "" && !w.unresponsive && json.Unmarshal([]byte(failoverKey), &failoverRequest) == nil {
		if w.leases[failoverRequest.Member] != 0 && !c.LacksLivePrimary() {
			w.switchOver(failoverRequest.Member)
		}
		w.mustApply(memlog.PutTxn(keyPrefix+"failover", "{}", 0))
	}
}

// switchOver simulates a Patroni switchover: the primary deletes the leader key, and the member to
// tries to create it.
func (w *world) switchOver(to string) {
	key, from := []byte(keyPrefix+"leader"), w.state.Cluster("db").Primary
	w.mustApply(cluster.Txn{
		Req: kv.TxnRequest{
			Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(from)}},
			Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
		},
	})
	w.reportRole(from, "replica")
	if w.rejoinDelay > 0 {
		w.rejoinAt[from] = w.now.Add(w.rejoinDelay)
		w.mustApply(memlog.PutTxn(keyPrefix+"members/"+from, `{"role":"replica","state":"starting"}`, w.leases[from]))
	}
	if w.apply(memlog.CreateTxn(string(key), to, w.leases[to])) == nil {
		w.reportRole(to, "primary")
	}
}

var anna = entry.Attribution{By: "anna", Reason: "practice"}

// startDrill starts a drill manually, and returns the error if it is refused.
func (w *world) startDrill(name string) *entry.Error {
	_, v := w.buildViews()
	cmd, err := v.BuildStart(name, anna)
	if err != nil {
		return err
	}
	return w.apply(cmd)
}

// runUntil runs rounds until the condition is true, and fails the test if that takes too long.
func (w *world) runUntil(until func() bool) {
	w.t.Helper()
	for i := 0; !until(); i++ {
		w.runRound(2 * time.Second)
		if i > 5000 {
			w.t.Fatalf("it never happens: %+v", w.state.OpenExecutions())
		}
	}
}

// expectOutcome runs the current drill to its end, and returns its result. It checks the outcome,
// that the reason contains all reasonParts, and that no host is left powered off.
func (w *world) expectOutcome(outcome string, reasonParts ...string) *drill.Result {
	w.t.Helper()
	id := cmp.Or(w.state.Drills.Running, &drill.Run{}).Execution
	w.runUntil(func() bool { return w.state.Drills.Running == nil })
	r := w.state.Drills.Result(id)
	must.Equal(w.t, r.Outcome, outcome, r.Reason)
	must.Contain(w.t, r.Reason.String(), reasonParts...)
	must.Equal(w.t, w.state.Host("n").Fenced || w.state.Host("s").Fenced, false, "a host is off")
	w.state = memlog.RoundTripState(w.t, w.state)
	return r
}
