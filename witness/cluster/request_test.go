package cluster_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

func TestIdempotencyKeyIsScopedToItsCluster(t *testing.T) {
	sc := scenario.Play(t, "config a=a1@h1,a2@h2 b=b1@h3,b2@h4")
	submit := func(name string) witness.Result {
		return sc.Do(cluster.RequestCmd{
			Request: cluster.Request{Kind: "fence-on", Host: name, By: "test", Reason: "test", IdempotencyKey: "k"},
		})
	}
	first, other := submit("h1"), submit("h3")
	if other.Err != nil {
		t.Errorf("the first cluster: %v; the second cluster: %v", first.Err, other.Err)
	}
	if submit("h3").ID != other.ID || submit("h1").ID != first.ID {
		t.Error("a repeated request does not return the ID of the original request")
	}
	if submit("h2").Err == nil {
		t.Error("the idempotency key is accepted for a different request in the same cluster")
	}
}

// runUntilIdle applies the leader's decisions and confirms every action until nothing is left to
// do.
func runUntilIdle(l *memlog.Log) {
	l.T.Helper()
	for {
		plan := witness.Decide(l.View())
		if plan != nil {
			l.MustApply(cluster.DecisionCmd{Decision: *plan})
		}
		pending := l.State().PendingActions()
		for _, a := range pending {
			f := cluster.ActionResult{
				Action:   a.ID,
				Executor: "w1",
				Outcome:  cluster.OutcomeConfirmed,
				Reason:   "read back",
			}
			if a.Kind == cluster.ActionFenceOff {
				f.EvidenceKind = host.EvidenceObservedOff
			}
			l.MustApply(f)
		}
		if plan == nil && len(pending) == 0 {
			return
		}
	}
}

// Rebooting one host after another is limited too. It never has two hosts off at once, but would
// still crash the whole cluster.
func TestConsecutiveRebootsAreLimited(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"))
	reboot := func(name string, override ...string) *cluster.Request {
		t.Helper()
		l.MustApply(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:      cluster.RequestReboot,
				Host:      name,
				By:        "anna",
				Principal: "anna",
				Reason:    "update",
				Override:  override,
			},
		})
		id := l.State().Index
		runUntilIdle(l)
		return l.State().Request(id)
	}
	for _, name := range []string{"n1", "n2", "n1"} {
		if r := reboot(name); r.Status != cluster.StatusDone {
			t.Fatalf("%s: %+v", name, r)
		}
	}
	if r := reboot("n3"); r.Status != cluster.StatusRefused || r.Rule != "fence.blast-radius" {
		t.Errorf("the third of three hosts: %+v", r)
	}
	if r := reboot("n3", "fence.blast-radius"); r.Status != cluster.StatusDone {
		t.Errorf("with the override: %+v", r)
	}
}

// A preparation is validated, leaves the cluster's version unchanged, and expires exactly once.
func TestPrepareCluster(t *testing.T) {
	sc := scenario.Play(t, "config pg=pg1@h1 bare=x@h2 fencing=none zone=a.test")
	cfg := sc.Config()
	cfg.Clusters[1].Zone = ""
	sc.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{"bare"}})
	good := cluster.PrepareCluster{
		Cluster:  "pg",
		State:    entry.OverridePrepare,
		Duration: time.Minute,
		By:       "anna",
		Reason:   "new disk",
	}
	for _, tt := range []struct {
		edit func(*cluster.PrepareCluster)
		want string
	}{
		{func(c *cluster.PrepareCluster) { c.Cluster = "no" }, `cluster "no" does not exist`},
		{func(c *cluster.PrepareCluster) { c.Cluster = "bare" }, "has no DNS zone"},
		{func(c *cluster.PrepareCluster) { c.State = entry.OverrideUp }, "must be `prepare` or `clear`"},
		{func(c *cluster.PrepareCluster) { c.Duration = -1 }, "must not be negative"},
		{func(c *cluster.PrepareCluster) { c.Reason = " " }, "requires a reason (--reason) and your name (--by)"},
		{func(c *cluster.PrepareCluster) { c.By = "" }, "requires a reason (--reason) and your name (--by)"},
	} {
		c := good
		tt.edit(&c)
		sc.ExpectRejected(c, tt.want)
	}
	version := sc.State().Cluster("pg").Version
	sc.MustApply(good)
	if c := sc.State().Cluster("pg"); c.PreparedChange == nil || c.PreparedChange.By != "anna" || c.Version != version {
		t.Fatalf("got %+v, want the prepared change recorded and the version unchanged", c)
	}

	// An expiry that is reported too early or twice changes nothing and emits no event.
	over := cluster.PrepareCluster{Cluster: "pg", State: entry.OverrideClear, Expired: true}
	last := sc.State().LastEventSeq()
	sc.MustApply(over)
	if sc.State().Cluster("pg").PreparedChange == nil || sc.State().LastEventSeq() != last {
		t.Fatal("it ended before its time")
	}
	sc.Advance(time.Minute)
	sc.MustApply(over)
	sc.MustApply(over)
	if sc.State().Cluster("pg").PreparedChange != nil || sc.State().LastEventSeq() != last+1 {
		t.Fatal("it has not ended once")
	}
}
