package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// A failover with real Patroni is in TestManualFailover.

const forcedFailover = "failover demo --force --yes --reason test"

// promoteWhenReleased lets pg2 take the leader key as soon as it is free, as Patroni would.
func (tr *trio) promoteWhenReleased() {
	tr.t.Cleanup(tr.mem.RunOnChange(func() {
		if tr.mem.State().Cluster("demo").Primary == "" {
			tr.event("pg2 takes over")
			tr.mem.Put(tr.t, "members/pg2", `{"role":"master","state":"running","xlog_location":5000000}`, 2)
		}
	}))
}

// markDeviceTested records that the BMC of the primary was seen to power off its host.
func (tr *trio) markDeviceTested() {
	seen := host.Observation{Kind: host.SignalPower, Host: "db1", Device: "bmc1", FollowsHost: true}
	tr.apply(host.Observe{Witness: "w1", Items: []host.Observation{seen}})
}

func wantParts(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("%q is missing in:\n%s", part, out)
		}
	}
}

func TestFailoverChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name    string
		events  []string
		command string
		want    []string
	}{
		{
			"healthy primary", nil, "failover demo --yes --reason test",
			[]string{"is healthy", "$ witnessctl switchover demo", "[exit 2]"},
		},
		{
			"dry run", nil, "failover demo --force --dry-run",
			[]string{"db1, which runs the primary pg1", "Expected data loss:", "Dry run: nothing was changed."},
		},
		{"no confirmation", nil, "failover demo --force --reason test", []string{"pass --yes", "[exit 1]"}},
		{"no reason", nil, "failover demo --force --yes", []string{"--reason", "[exit 1]"}},
		{"no quorum", nil, forcedFailover + " --server $ALONE", []string{"[exit 4]"}},
		{
			"no replica",
			[]string{"pg2 stops", "pg3 stops"},
			forcedFailover,
			[]string{"no replica would be promoted", "[exit 2]"},
		},
		{
			"maintenance mode",
			[]string{"patroni is paused"},
			forcedFailover,
			[]string{"in maintenance mode", "patronictl -c /etc/patroni/config.yml resume demo", "[exit 2]"},
		},
		{
			"unreachable fence device",
			[]string{"w1 loses bmc1", "w2 loses bmc1"},
			forcedFailover,
			[]string{"no working fence device", "[exit 2]"},
		},
		{
			"too many hosts off",
			[]string{"witnessctl fence off db3 --yes --reason test"},
			forcedFailover,
			[]string{"[exit 2]"},
		},
		{
			"corosync",
			[]string{"a corosync cluster without its nodes"},
			"failover files --force --yes --reason test",
			[]string{"Pacemaker decides", "witnessctl plan run files --failover", "[exit 2]"},
		},
		{
			"unconfirmed power-off",
			[]string{"bmc silent", "pg1 dies", "a minute passes", "a minute passes"},
			forcedFailover,
			[]string{"cannot fail over demo without an operator", "failover is blocked", "$ witnessctl fence confirm-off db1", "[exit 5]"},
		},
		{
			"blocked by a rule",
			[]string{"pg2 stops", "pg3 stops", "pg1 dies"},
			forcedFailover + " -o json",
			[]string{`"result": "blocked"`, "systemctl restart patroni", "[exit 2]"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWalker(t)
			w.event("power-on is manual")
			for _, event := range c.events {
				w.do(event)
			}
			w.event("leader asleep") // From here on, only the command could change the state.
			before := w.mem.State().Index
			wantParts(t, w.command(c.command), c.want...)
			must.Equal(t, w.mem.State().Index, before, "the Raft log index")
		})
	}
}

func TestFailoverRespectsTheFencingPolicy(t *testing.T) {
	tr := newTrio(t)
	view := must.Get((&failoverRun{
		app: &app{servers: []string{tr.urls["UP"]}}, report: failoverReport{Cluster: "demo"},
	}).overview(t.Context()))(t)
	for policy, isAllowed := range map[string]bool{
		cluster.FencingRequired: true, cluster.FencingSelf: false, cluster.FencingNone: false,
	} {
		view.Cluster.Policy.Fencing = policy
		if _, err := failoverObstacle(view, true); (err == nil) != isAllowed {
			t.Errorf("fencing: %s: %v", policy, err)
		}
	}
}

func TestFailoverNeedsForceIfOnlyAReplicaIsSuspect(t *testing.T) {
	tr := newTrio(t)
	view := must.Get((&failoverRun{
		app: &app{servers: []string{tr.urls["UP"]}}, report: failoverReport{Cluster: "demo"},
	}).overview(t.Context()))(t)
	view.Cluster.Health.Status = "suspect"
	view.Cluster.Health.Reason = "pg2 is unreachable"
	_, err := failoverObstacle(view, false)
	if err == nil {
		t.Fatal("a working primary would be powered off without --force")
	}
	must.Contain(t, err.Error(), "has not failed", "pg2 is unreachable")
	must.Get(failoverObstacle(view, true))(t)
}

func TestFailoverOfAHealthyPrimary(t *testing.T) {
	tr := newTrio(t)
	tr.markDeviceTested()
	tr.promoteWhenReleased()
	out := tr.command(forcedFailover + " -o json")
	document, _, _ := strings.Cut(out, "\n! ")
	var r failoverReport
	must.NoError(t, json.Unmarshal([]byte(document), &r))
	if strings.Contains(out, "[exit") || r.Result != "promoted" {
		t.Fatal(out)
	}
	must.Equal(t, r.Host, "db1")
	must.Equal(t, r.Primary, "pg2")
	must.Equal(t, len(tr.mem.State().Host("db1").PowerOffTimes), 1, "power-offs of db1")
	must.Equal(t, strings.Contains(out, "untested"), false, out)
}

func TestFailoverWithAnUntestedDeviceWaitsForTheLease(t *testing.T) {
	for name, c := range map[string]struct {
		events []string // They happen after the unconfirmed power-off.
		code   int
		want   string
	}{
		"promoted": {[]string{"pg1 dies"}, ExitOK, "Failover completed: pg2 is the primary of demo (epoch 2)."},
		"blocked":  {[]string{"patroni is paused", "pg1 dies"}, ExitRefused, "cannot fail over demo without an operator"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWalker(t)
			t.Cleanup(w.mem.RunOnChange(w.work))
			w.promoteWhenReleased()
			out := new(watcher)
			code := make(chan int, 1)
			go func() { code <- Run(t.Context(), strings.Fields(forcedFailover), strings.NewReader(""), out, out) }()
			out.until(t, "Waiting for a replica to be promoted.")
			select {
			case <-code:
				t.Fatalf("the command ended while the lease was valid:\n%s", out)
			case <-time.After(3 * failoverPoll):
			}
			for _, event := range c.events {
				w.happen(event)
			}
			must.Equal(t, <-code, c.code, out)
			before, after, _ := strings.Cut(out.String(), "Fencing db1.")
			wantParts(t, before, "db1 is untested", "wait until the lease of pg1 has expired")
			wantParts(t, after, "The power-off of db1 is not confirmed yet", c.want)
			must.Equal(t, strings.Contains(after, "db1 is confirmed off."), false, out)
		})
	}
}

// An untested device may have powered off another machine, and the primary then keeps renewing its lease.
func TestFailoverEndsIfThePrimaryKeepsItsLease(t *testing.T) {
	tr := newTrio(t)
	f := &failoverRun{
		app:           &app{servers: []string{tr.urls["UP"]}},
		report:        failoverReport{Cluster: "demo", PreviousPrimary: "pg1", Host: "db1", Epoch: 1},
		leaseDeadline: time.Now().Add(-time.Second),
	}
	isOver, err := f.outcome(&must.Get(f.overview(t.Context()))(t).Cluster)
	must.Equal(t, isOver, true)
	must.Equal(t, exitCode(err), ExitUnconfirmed)
	must.Contain(t, err.Error(), "pg1 still has its lease")
}

func TestFailoverOfASuspectPrimaryNeedsNoForce(t *testing.T) {
	w := newWalker(t)
	w.mem.Put(t, "members/pg1", `{"role":"master","state":"crashed","xlog_location":5000000}`, w.lease("pg1"))
	w.markDeviceTested()
	w.promoteWhenReleased()
	wantParts(t, w.command("failover demo --yes --reason test"),
		"suspect: demo:", "db1 is confirmed off.", "Failover completed: pg2 is the primary of demo (epoch 2).")
}

// Patroni takes the leader key first, and promotes PostgreSQL afterwards. That promotion can fail.
func TestTheLeaderKeyAloneIsNoSuccess(t *testing.T) {
	tr := newTrio(t)
	tr.markDeviceTested()
	t.Cleanup(tr.mem.RunOnChange(func() {
		if tr.mem.State().Cluster("demo").Primary == "" {
			tr.event("pg2 takes over")
		}
	}))
	wantParts(t, tr.command(forcedFailover+" --timeout 2s"), "stopped waiting before demo had a new primary", "[exit 1]")
	must.Equal(t, tr.mem.State().Cluster("demo").Primary, "pg2")
}

func TestFailoverWithoutAPromotionIsNoSuccess(t *testing.T) {
	tr := newTrio(t)
	tr.markDeviceTested()
	wantParts(t, tr.command(forcedFailover+" --timeout 2s"),
		"db1 is confirmed off.", "stopped waiting before demo had a new primary", "[exit 1]")
}

func TestFailoverWithAnUnconfirmedPowerOff(t *testing.T) {
	tr := newTrio(t)
	tr.event("bmc silent")
	wantParts(t, tr.command(forcedFailover+" --timeout 2s"),
		"the BMC does not answer", "the power-off of db1 is unconfirmed", "[exit 5]")
	if tr.mem.State().Host("db1").Fenced {
		t.Error("db1 counts as fenced")
	}
}

func TestFailoverWaitsForApproval(t *testing.T) {
	tr := newTrio(t)
	tr.mem.Configure(t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	wantParts(t, tr.command(forcedFailover+" --by anna"), "witnessctl fence approve", "[exit 3]")
	must.Equal(t, len(tr.mem.State().Host("db1").PowerOffTimes), 0, "power-offs of db1")
}

func TestFailoverInProgressIsOnlyAwaited(t *testing.T) {
	tr := newTrio(t)
	tr.event("pg1 dies")
	tr.work()
	wantParts(t, tr.command("failover demo --dry-run"), "already in progress")
	out := tr.command("failover demo --timeout 1s")
	if wantParts(t, out, "Waiting for a replica", "[exit 1]"); strings.Contains(out, "Fencing db1.") {
		t.Error(out)
	}
}
