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

const base = `
devices: [{name: bmc, driver: redfish}]
hosts:
  - {name: n, addresses: [10.0.0.1], fence: [{level: 1, device: bmc}]}
  - {name: s, addresses: [10.0.0.2], fence: [{level: 1, device: bmc}]}
  - {name: scratch, addresses: [10.0.0.3]}
tiers: [{name: gold, rto: 5s, rpo: 1s}]
clusters: [{name: db, kind: patroni, tier: gold, members: [{name: n, host: n}, {name: s, host: s}]}]
endpoints: [{name: sql, driver: postgres, cluster: db}, {name: pool, driver: pgbouncer, cluster: db}]
receivers: [{name: pager, driver: webhook}]
`

func config(t *testing.T, more string) (cfg witness.Config) {
	must.NoError(t, yaml.Unmarshal([]byte(base+more), &cfg))
	return cfg
}

var voters = []string{"w1", "w2", "w3"}

// world is a leader with the real Apply, Decide and both Due, and all around it. Members have the names of their hosts.
type world struct {
	t      *testing.T
	s      *witness.State
	now    time.Time     // the truth
	skew   time.Duration // of the leader's clock
	led    entry.Time
	leases map[string]int64 // of the members that run
	down   string           // a member or a witness that is broken
	away   time.Time        // until when the witness of a drill is
	deaf   bool             // Patroni, people and agents do nothing
	outage time.Duration    // that clients see of a move
	see    func(entry.Command, []entry.Event)
}

func newWorld(t *testing.T, more string) *world {
	w := &world{t: t, s: witness.New(), now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), led: entry.Time(time.Hour), leases: map[string]int64{}, outage: time.Second}
	w.must(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: config(t, more)})
	for _, name := range voters {
		w.must(host.Observe{Witness: name, Items: []host.Observation{{Kind: host.SignalFence, Host: "n", Device: "bmc"}, {Kind: host.SignalFence, Host: "s", Device: "bmc"}}})
	}
	w.patroni()
	w.handOver("n")
	w.led = w.led.Add(time.Hour)
	return w
}

func (w *world) wall() time.Time { return w.now.Add(w.skew) }

func (w *world) do(cmd entry.Command) *entry.Error {
	next, res, events := w.s.Apply(entry.Entry{Index: w.s.Index + 1, Term: 1, Stamp: entry.Stamp{Time: w.led, Wall: w.wall().UnixMilli()}, Cmd: cmd})
	must.Equal(w.t, strings.Join(witness.CheckInvariants(w.s, next), "; "), "")
	if w.s = next; w.see != nil && res.Err == nil {
		w.see(cmd, events)
	}
	return res.Err
}

func (w *world) must(cmds ...entry.Command) {
	w.t.Helper()
	for _, cmd := range cmds {
		if err := w.do(cmd); err != nil {
			w.t.Fatalf("%s, %s: %v", w.now, cmd.CommandName(), err)
		}
	}
}

func (w *world) view() (witness.View, drill.View) {
	alive := slices.DeleteFunc(slices.Clone(voters), func(name string) bool {
		return name == w.down || w.s.Drills.Running != nil && name == w.s.Drills.Running.Subject && w.now.Before(w.away)
	})
	v := witness.View{State: w.s, Presence: host.Presence{Now: w.led, Voters: voters, Alive: alive}}
	return v, v.Drills(v.Recovery(w.wall()))
}

// leaderless lets time pass in which nothing is decided.
func (w *world) leaderless(d time.Duration) {
	w.now = w.now.Add(d)
	w.must(entry.Noop{Leaderless: w.s.Leaderless + d})
}

// turn lets time pass, and everybody do one thing.
func (w *world) turn(d time.Duration) {
	w.now, w.led = w.now.Add(d), w.led.Add(d)
	_, v := w.view()
	for _, cmd := range append(v.DueCommands(), v.View.DueCommands()...) {
		if _ = w.do(memlog.RoundTripCommand(w.t, cmd)); w.led.Sub(0)%7 == 0 {
			_ = w.do(cmd) // as a leader does that has not heard of the first
		}
	}
	for _, a := range w.s.PendingActions() {
		if w.do(cluster.StartAction{Action: a.ID}) != nil {
			continue
		}
		if a.Kind == cluster.ActionFenceOff && a.Request != 0 && w.s.Cluster("db").Primary == a.Host {
			w.t.Fatal(w.now, "a drill powers the holder off")
		}
		if w.must(cluster.ActionResult{Action: a.ID, Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff}); a.Kind == cluster.ActionFenceOff {
			w.stop(a.Host)
		}
	}
	if v, _ := w.view(); w.s.HasPendingWork() {
		if p := witness.Decide(v); p != nil {
			w.must(cluster.DecisionCmd{Decision: *p})
		}
	}
	w.patroni()
	for _, e := range w.s.OpenExecutions() {
		w.work(e)
	}
}

// work does what endpoints, agents, people and a witness that leaves do.
func (w *world) work(e *recovery.Execution) {
	for _, s := range e.Steps {
		switch end := (recovery.EndStep{Execution: e.ID, Step: s.ID, Agent: s.Agent, Outcome: recovery.Outcome{OK: true, Text: "so it is"}}); {
		case s.State != recovery.Running:
		case s.ID == drill.StepLeave:
			w.away = w.now.Add(w.s.Drills.Running.Duration + 5*time.Second)
		case s.ID == recovery.AlertAckStepID && !w.deaf && w.led.Add(w.s.Leaderless).Sub(s.Started) >= 5*time.Minute:
			c := alert.NewCondition(alert.AlertDrill, fmt.Sprint(e.ID), "test")
			_ = w.do(alert.Revision{NotificationType: alert.NotificationRaised, Receivers: []string{"pager", "broken"}, Assessment: alert.Assessment{RootCause: c.Subject, Severity: alert.Critical, Conditions: []alert.Condition{c}}})
			id := w.s.Index
			_ = w.do(alert.Delivered{Alert: id, Notification: 1, Receiver: "pager", Via: "w1"})
			_ = w.do(alert.Acknowledge{Alert: id, Who: entry.Attribution{By: "bob"}})
		case s.Endpoint != "" || s.Agent != "" && !w.deaf:
			if slices.Contains(s.Checks, recovery.CheckLoss) {
				end.Outcome.Measurement = &recovery.Measurement{RecoveryTime: w.outage, Loss: &recovery.Loss{}}
			}
			_ = w.do(end)
		}
	}
}

func (w *world) stop(member string) {
	_ = w.do(cluster.LeaseExpire{IDs: []int64{w.leases[member]}, Term: 1})
	delete(w.leases, member)
}

const keys = "/service/db/"

func (w *world) report(member, role string) {
	w.must(memlog.PutTxn(keys+"members/"+member, `{"role":"`+role+`","state":"running"}`, w.leases[member]))
}

func (w *world) patroni() {
	for _, m := range []string{"n", "s"} {
		c := w.s.Cluster("db")
		if w.leases[m] == 0 && w.down != m && !w.s.Host(m).Fenced && c.Primary != m {
			w.leases[m] = int64(w.s.Index)
			w.must(cluster.LeaseGrant{ID: w.leases[m], TTL: 30})
			w.report(m, "replica")
		}
		if c.Primary == "" && w.leases[m] != 0 && w.do(memlog.CreateTxn(keys+"leader", m, w.leases[m])) == nil {
			w.report(m, "primary")
		}
	}
	var wish struct{ Member string }
	if c := w.s.Cluster("db"); patroni.StateOf(c).FailoverKey != "" && !w.deaf && json.Unmarshal([]byte(patroni.StateOf(c).FailoverKey), &wish) == nil {
		if w.leases[wish.Member] != 0 && !c.LacksLivePrimary() {
			w.handOver(wish.Member)
		}
		w.must(memlog.PutTxn(keys+"failover", "{}", 0))
	}
}

// handOver is a switchover of Patroni's, whoever has asked for it.
func (w *world) handOver(to string) {
	key, from := []byte(keys+"leader"), w.s.Cluster("db").Primary
	w.must(cluster.Txn{Req: kv.TxnRequest{Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(from)}}, Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}}}})
	if w.report(from, "replica"); w.do(memlog.CreateTxn(string(key), to, w.leases[to])) == nil {
		w.report(to, "primary")
	}
}

var anna = entry.Attribution{By: "anna", Reason: "practice"}

// begin starts a drill by hand.
func (w *world) begin(name string) *entry.Error {
	_, v := w.view()
	cmd, err := v.BuildStart(name, anna)
	if err != nil {
		return err
	}
	return w.do(cmd)
}

// play plays until something is so.
func (w *world) play(until func() bool) {
	w.t.Helper()
	for i := 0; !until(); i++ {
		if w.turn(2 * time.Second); i > 5000 {
			w.t.Fatalf("it never happens: %+v", w.s.OpenExecutions())
		}
	}
}

// ends plays the drill that runs to its end, and wants a verdict with some words. All is put back then.
func (w *world) ends(verdict string, why ...string) *drill.Result {
	w.t.Helper()
	id := cmp.Or(w.s.Drills.Running, &drill.Run{}).Execution
	w.play(func() bool { return w.s.Drills.Running == nil })
	r := w.s.Drills.Result(id)
	must.Equal(w.t, r.Outcome, verdict, r.Reason)
	must.Contain(w.t, r.Reason.String(), why...)
	must.Equal(w.t, w.s.Host("n").Fenced || w.s.Host("s").Fenced, false, "a host is off")
	w.s = memlog.RoundTripState(w.t, w.s)
	return r
}
