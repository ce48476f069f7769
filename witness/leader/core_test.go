package leader_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/sim"
)

// A log entry makes the leader check only the affected cluster, and the failure of a whole site is
// decided in a few rounds.
func TestCoreScalesToThousandClusters(t *testing.T) {
	c, asked := memlog.New(), 0
	c.FreezeClocks(time.Now())
	c.Must(t, sim.ManyClusterCommands(1000)...)
	c.Must(t, memlog.MarkDevicesTested(c.State()))
	// The leader polls a newly configured cluster until its primary has confirmed the settings.
	for i := range 1000 {
		name := fmt.Sprint("c", i)
		change := patroni.NextUnconfirmedChange(c.State().Cluster(name))
		c.Must(t, patroni.ConfirmWatchdogs{Items: []patroni.WatchdogRef{{Cluster: name, Index: change.Index}}})
	}
	core := &leader.Core{Name: "w1", SinceRenewal: func(int64) (time.Duration, bool) { asked++; return 0, true }}
	for range 100 {
		core.NextRound(c.View(), leader.Round{})
		c.Must(t, cluster.Txn{
			Req: kv.PutTxn(kv.PutRequest{Key: []byte("/service/c7/status"), Value: []byte(`{"optime":1}`)}),
		})
		c.Advance(100 * time.Millisecond)
	}
	if asked < 1000 || asked > 1100 {
		t.Errorf("got %d cluster evaluations, want 1000 to 1100", asked)
	}
	for id := range int64(300) {
		c.Must(t, cluster.LeaseRevoke{ID: id + 1})
	}
	var round leader.Round
	for range 5 {
		round = core.NextRound(c.View(), round)
		c.Must(t, round.Commands...)
		round.Accepted = true
	}
	v := c.View()
	if n := len(v.State.PendingActions()); n != 300 {
		t.Errorf("%d power-offs are planned; %s", n, witness.Evaluate(v, "c1").Summary)
	}
}

// Within one pass, renewals are reported before any decision, even if that report is not committed.
// An overdue action that a decision reassigns is not abandoned.
func TestStageOrderWithinPass(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, cluster.RequestCmd{
			Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h3", By: "anna", Reason: "x"},
		})
		plan := witness.Decide(c.View())
		plan.Actions[0].Executor = "w2" // The witness w2 is down.
		c.Must(t, cluster.DecisionCmd{Decision: *plan})
		c.Advance(time.Hour)
		c.SetRenewalAge(1, time.Minute)
		core := &leader.Core{Name: "w1", SinceRenewal: c.SinceRenewal}
		got := ""
		for r := core.NextRound(c.View(), leader.Round{}); len(r.Commands) > 0; r = core.NextRound(c.View(), r) {
			if _, r.Accepted = r.Commands[0].(cluster.DecisionCmd); r.Accepted {
				c.Must(t, r.Commands...)
			}
			got += witness.CommandName(r.Commands[0]) + " "
		}
		if got != "observe plan " {
			t.Errorf("the rounds are %q", got)
		}
	})
}
