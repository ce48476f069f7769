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
func (fx *fixture) promoteWhenReleased() {
	fx.t.Cleanup(fx.mem.RunOnChange(func() {
		if fx.mem.State().Cluster("demo").Primary == "" {
			fx.triggerEvent("pg2 takes over")
			fx.mem.Put(fx.t, "members/pg2", `{"role":"master","state":"running","xlog_location":5000000}`, 2)
		}
	}))
}

// markDeviceTested records that the BMC of the primary was seen to power off its host.
func (fx *fixture) markDeviceTested() {
	seen := host.Observation{Kind: host.SignalPower, Host: "db1", Device: "bmc1", FollowsHost: true}
	fx.applyCommand(host.Observe{Witness: "w1", Items: []host.Observation{seen}})
}

// wantParts fails the test unless out contains every part.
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
			[]string{
				"cannot fail over demo until an operator resolves this problem",
				"failover is blocked",
				"$ witnessctl fence confirm-off db1",
				"[exit 5]",
			},
		},
		{
			"blocked by a rule",
			[]string{"pg2 stops", "pg3 stops", "pg1 dies"},
			forcedFailover + " -o json",
			[]string{`"result": "blocked"`, "systemctl restart patroni", "[exit 2]"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRemediationFixture(t)
			w.triggerEvent("power-on is manual")
			for _, event := range c.events {
				w.performStep(event)
			}
			w.triggerEvent("leader asleep") // From here on, only the command could change the state.
			before := w.mem.State().Index
			wantParts(t, w.runCommand(c.command), c.want...)
			must.Equal(t, w.mem.State().Index, before, "the Raft log index")
		})
	}
}

func TestFailoverRespectsTheFencingPolicy(t *testing.T) {
	fx := newFixture(t)
	view := must.Get((&failoverRun{
		app: &app{servers: []string{fx.urls["UP"]}}, report: failoverReport{Cluster: "demo"},
	}).fetchOverview(t.Context()))(t)
	for policy, isAllowed := range map[string]bool{
		cluster.FencingRequired: true, cluster.FencingSelf: false, cluster.FencingNone: false,
	} {
		view.Cluster.Policy.Fencing = policy
		if _, err := checkFailoverAllowed(view, true); (err == nil) != isAllowed {
			t.Errorf("fencing: %s: %v", policy, err)
		}
	}
}

func TestFailoverNeedsForceIfOnlyAReplicaIsSuspect(t *testing.T) {
	fx := newFixture(t)
	view := must.Get((&failoverRun{
		app: &app{servers: []string{fx.urls["UP"]}}, report: failoverReport{Cluster: "demo"},
	}).fetchOverview(t.Context()))(t)
	view.Cluster.Health.Status = "suspect"
	view.Cluster.Health.Reason = "pg2 is unreachable"
	_, err := checkFailoverAllowed(view, false)
	if err == nil {
		t.Fatal("a working primary would be powered off without --force")
	}
	must.Contain(t, err.Error(), "is still running", "pg2 is unreachable")
	must.Get(checkFailoverAllowed(view, true))(t)
}

func TestFailoverOfAHealthyPrimary(t *testing.T) {
	fx := newFixture(t)
	fx.markDeviceTested()
	fx.promoteWhenReleased()
	out := fx.runCommand(forcedFailover + " -o json")
	document, _, _ := strings.Cut(out, "\n! ")
	var r failoverReport
	must.NoError(t, json.Unmarshal([]byte(document), &r))
	if strings.Contains(out, "[exit") || r.Result != "promoted" {
		t.Fatal(out)
	}
	must.Equal(t, r.Host, "db1")
	must.Equal(t, r.Primary, "pg2")
	must.Equal(t, len(fx.mem.State().Host("db1").PowerOffTimes), 1, "power-offs of db1")
	must.Equal(t, strings.Contains(out, "untested"), false, out)
}

func TestFailoverWithAnUntestedDeviceWaitsForTheLease(t *testing.T) {
	for name, c := range map[string]struct {
		events []string // They happen after the unconfirmed power-off.
		code   int
		want   string
	}{
		"promoted": {[]string{"pg1 dies"}, ExitOK, "Failover completed: pg2 is the primary of demo (epoch 2)."},
		"blocked": {
			[]string{"patroni is paused", "pg1 dies"},
			ExitRefused,
			"cannot fail over demo until an operator resolves this problem",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRemediationFixture(t)
			t.Cleanup(w.mem.RunOnChange(w.runUntilIdle))
			w.promoteWhenReleased()
			out := new(outputRecorder)
			code := make(chan int, 1)
			go func() { code <- Run(t.Context(), strings.Fields(forcedFailover), strings.NewReader(""), out, out) }()
			out.waitFor(t, "Waiting for a replica to be promoted.")
			select {
			case <-code:
				t.Fatalf("the command ended while the lease was valid:\n%s", out)
			case <-time.After(3 * failoverPollInterval):
			}
			for _, event := range c.events {
				w.simulateEvent(event)
			}
			must.Equal(t, <-code, c.code, out)
			before, after, _ := strings.Cut(out.String(), "Fencing db1.")
			wantParts(t, before, "db1 is untested", "wait until the lease of pg1 has expired")
			wantParts(t, after, "The power-off of db1 is not confirmed yet", c.want)
			must.Equal(t, strings.Contains(after, "db1 is confirmed off."), false, out)
		})
	}
}

// An untested device may have powered off another machine, and the primary then keeps renewing its
// lease.
func TestFailoverEndsIfThePrimaryKeepsItsLease(t *testing.T) {
	fx := newFixture(t)
	f := &failoverRun{
		app:           &app{servers: []string{fx.urls["UP"]}},
		report:        failoverReport{Cluster: "demo", PreviousPrimary: "pg1", Host: "db1", Epoch: 1},
		leaseDeadline: time.Now().Add(-time.Second),
	}
	isOver, err := f.checkOutcome(&must.Get(f.fetchOverview(t.Context()))(t).Cluster)
	must.Equal(t, isOver, true)
	must.Equal(t, exitCode(err), ExitUnconfirmed)
	must.Contain(t, err.Error(), "pg1 is still renewing its lease")
}

func TestFailoverOfASuspectPrimaryNeedsNoForce(t *testing.T) {
	w := newRemediationFixture(t)
	w.mem.Put(t, "members/pg1", `{"role":"master","state":"crashed","xlog_location":5000000}`, w.memberLease("pg1"))
	w.markDeviceTested()
	w.promoteWhenReleased()
	wantParts(t, w.runCommand("failover demo --yes --reason test"),
		"suspect: demo:", "db1 is confirmed off.", "Failover completed: pg2 is the primary of demo (epoch 2).")
}

// Patroni takes the leader key first, and promotes PostgreSQL afterward. That promotion can fail,
// so the key alone does not complete a failover.
func TestFailoverNeedsMoreThanTheLeaderKey(t *testing.T) {
	fx := newFixture(t)
	fx.markDeviceTested()
	t.Cleanup(fx.mem.RunOnChange(func() {
		if fx.mem.State().Cluster("demo").Primary == "" {
			fx.triggerEvent("pg2 takes over")
		}
	}))
	wantParts(t, fx.runCommand(forcedFailover+" --timeout 2s"), "stopped waiting before demo had a new primary",
		"[exit 1]")
	must.Equal(t, fx.mem.State().Cluster("demo").Primary, "pg2")
}

func TestFailoverFailsWithoutAPromotion(t *testing.T) {
	fx := newFixture(t)
	fx.markDeviceTested()
	wantParts(t, fx.runCommand(forcedFailover+" --timeout 2s"),
		"db1 is confirmed off.", "stopped waiting before demo had a new primary", "[exit 1]")
}

func TestFailoverWithAnUnconfirmedPowerOff(t *testing.T) {
	fx := newFixture(t)
	fx.triggerEvent("bmc silent")
	wantParts(t, fx.runCommand(forcedFailover+" --timeout 2s"),
		"the BMC does not answer", "the power-off of db1 is unconfirmed", "[exit 5]")
	if fx.mem.State().Host("db1").Fenced {
		t.Error("db1 counts as fenced")
	}
}

func TestFailoverWaitsForApproval(t *testing.T) {
	fx := newFixture(t)
	fx.mem.Configure(t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	wantParts(t, fx.runCommand(forcedFailover+" --by anna"), "witnessctl fence approve", "[exit 3]")
	must.Equal(t, len(fx.mem.State().Host("db1").PowerOffTimes), 0, "power-offs of db1")
}

func TestFailoverInProgressIsOnlyAwaited(t *testing.T) {
	fx := newFixture(t)
	fx.triggerEvent("pg1 dies")
	fx.runUntilIdle()
	wantParts(t, fx.runCommand("failover demo --dry-run"), "already in progress")
	out := fx.runCommand("failover demo --timeout 1s")
	if wantParts(t, out, "Waiting for a replica", "[exit 1]"); strings.Contains(out, "Fencing db1.") {
		t.Error(out)
	}
}
