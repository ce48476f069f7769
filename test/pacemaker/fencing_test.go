//go:build integration

package pacemaker

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestPacemakerFencesTheLoser covers a whole failover. The network between the nodes is cut, and
// one side gets the vote. Its Pacemaker requests a power-off of the other node through
// fence_witness, the witnesses confirm the power-off through the BMC, and the service runs on the
// winner. The loser's own fencing request must be refused.
func TestPacemakerFencesTheLoser(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2},
		policy:      "  fencing: on-request",
		withFencing: true,
	})
	// No server listens at the first URL, so the agent must fall back to the others.
	c.StartPacemaker(t, "http://10.77.0.99:8080,"+w.URLs())
	before := c.Nodes[0].WaitService(t, "n")
	c.waitFenceDevice(t)

	checkStonithAdmin(t, c.Nodes[0], w.URLs())

	cut, winner, loser := c.cutRing(t)
	// Before the loser is powered off, it requests a power-off of the winner.
	requestOutput, refusal := loser.Host.TryRun(t.Context(), "fence_witness", "-o", "off", "-n", winner.Name, "-u",
		w.URLs(), "-c", clusterName)
	off := loser.BMC.WaitOff(t, waitTimeout, cut).At.Sub(cut)
	winner.waitOutput(t, "stonith_admin --history "+loser.Name+" -V", "successful")
	known := time.Since(cut)
	winner.WaitService(t, winner.Name)
	t.Logf("before, %s; loser off after %s, known to Pacemaker after %s, service on the winner after %s",
		before, formatDuration(off), formatDuration(known), formatDuration(time.Since(cut)))
	if refusal == nil {
		t.Errorf("the loser's request was carried out: %s", requestOutput)
	} else if !strings.Contains(refusal.Error(), "refused by rule fence.vote") && wasNotKilled(refusal) {
		t.Errorf("the loser's request was not refused by the vote: %v", refusal)
	}
	if _, err := winner.BMC.OffSince(cut); err == nil {
		t.Error("the winner was powered off")
	}
	c.assertNoSplitBrain(t)

	// A second request, from Pacemaker's own tool, succeeds immediately.
	again := time.Now()
	winner.runShell(t, "stonith_admin --fence "+loser.Name+" --timeout 40")
	t.Logf("stonith_admin --fence: %s", formatDuration(time.Since(again)))

	// The witnesses must have recorded the confirmed power-off.
	out, err := w.TryCtl(t.Context(), "fence", "status", loser.Name)
	if err != nil || !strings.Contains(out, "observed-off") {
		t.Errorf("fence status: %s, %v", out, err)
	}
}

// TestWronglyConfirmedNodeIsReported lets an operator wrongly confirm that a running node is off.
// Pacemaker on that node stops itself and corosync, but the resources that it started keep running.
// The status of the witnesses must report this.
func TestWronglyConfirmedNodeIsReported(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2},
		policy:      "  fencing: on-request",
		withFencing: true,
	})
	c.StartPacemaker(t, w.URLs())
	c.Nodes[0].WaitService(t, "n")
	c.Nodes[0].runShell(t, "stonith_admin --confirm "+c.Nodes[1].Name)
	t.Log(w.WaitCtlOutput(t, waitTimeout, "running outside the cluster", "status"))
	c.Nodes[1].waitOutput(t, "! pidof corosync")
}

// TestFencingSurvivesBMCLoginFailures checks that fencing succeeds after the loser's BMC has
// rejected logins for a while. Pacemaker gives up after ten requests, and tries again only after 15
// minutes. An agent that failed immediately would use up those requests in 20 s.
func TestFencingSurvivesBMCLoginFailures(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2},
		policy:      "  fencing: on-request",
		withFencing: true,
	})
	c.StartPacemaker(t, w.URLs())
	c.Nodes[0].WaitService(t, "n")
	c.waitFenceDevice(t)
	for _, n := range c.Nodes {
		n.BMC.SetFaults(t, "unauthorized")
	}
	cut, winner, loser := c.cutRing(t)
	time.Sleep(45 * time.Second) // An agent that failed immediately would have used up all requests by then.
	repaired := time.Now()
	loser.BMC.SetFaults(t)
	loser.BMC.WaitOff(t, waitTimeout, cut)
	off := time.Since(repaired)
	winner.WaitService(t, winner.Name)
	calls := winner.runShell(t, "grep -c 'Requesting fencing' /var/log/pacemaker/pacemaker.log")
	blockedFor := repaired.Sub(cut)
	recoveredAfter := time.Since(repaired)
	t.Logf("the BMC let the witnesses in after %s; loser off %s later, "+
		"service on the winner after %s; Pacemaker asked %s times",
		formatDuration(blockedFor), formatDuration(off), formatDuration(recoveredAfter), strings.TrimSpace(calls))
	c.assertNoSplitBrain(t)
}

// TestFencingAfterAnOutage stops all witnesses until Pacemaker has given up on its fence device on
// every node. After the witnesses return, Pacemaker must still fence the loser of the next
// partition.
func TestFencingAfterAnOutage(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2},
		policy:      "  fencing: on-request",
		withFencing: true,
	})
	c.StartPacemaker(t, w.URLs())
	c.waitFenceDevice(t)
	w.Kill()
	lab.Wait(t, 2*waitTimeout, "Pacemaker to have given the fence device up", func(ctx context.Context) error {
		out, err := c.Nodes[0].tryShell(ctx, "crm_mon -1f")
		if err != nil {
			return err
		}
		return lab.ErrorUnless(strings.Count(out, "fail-count=1000000") >= len(c.Nodes), out)
	})
	w.Start(t, w.Nodes...)
	c.WaitHealthy(t)
	cut, _, loser := c.cutRing(t)
	loser.BMC.WaitOff(t, 2*waitTimeout, cut)
	t.Logf("the loser was off %s after the cut", formatDuration(time.Since(cut)))
	c.assertNoSplitBrain(t)
}

// waitFenceDevice waits until Pacemaker has started its fence device. Without one, fencing fails
// immediately.
func (c *Cluster) waitFenceDevice(t *testing.T) {
	t.Helper()
	c.Nodes[0].waitOutput(t, "crm_mon -1", "(stonith:fence_witness):\t Started")
}

// wasNotKilled reports whether a command that failed with err exited by itself. The loser may lose
// its power during its request, which kills its fence agent.
func wasNotKilled(err error) bool { return !strings.Contains(err.Error(), "signal: killed") }

// TestHeuristicsMoveTheVote makes the heuristics of the node with the vote fail during a partition.
// The vote must move first, and only then may that node be powered off.
func TestHeuristicsMoveTheVote(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, Heuristics: true},
		policy:      "  fencing: proactive",
		withFencing: true,
	})
	// The first loser must keep running, so the BMCs reject all logins.
	for _, n := range c.Nodes {
		n.BMC.SetFaults(t, "unauthorized")
	}
	_, winner, loser := c.cutRing(t)
	winner.BMC.SetFaults(t)
	flip := time.Now()
	winner.runShell(t, "rm "+healthFile)
	moved := loser.waitSeen(t, "to win", flip, isQuorate)
	off := winner.BMC.WaitOff(t, waitTimeout, flip).Started
	var recorded struct {
		Events []struct {
			Index            uint64
			Kind, Host, Text string
		}
	}
	must.NoError(t, w.WaitLeader(t).Get(t.Context(), "/v1/events?since=-500", &recorded))
	// These are the Raft log indexes of the last loss of the vote and of the last decision to power
	// off.
	var lost, planned uint64
	for _, e := range recorded.Events {
		if e.Kind == "promoted" && strings.Contains(e.Text, winner.Name+" lost the vote") {
			lost = e.Index
		} else if e.Kind == "planned-fence-off" && e.Host == winner.Name {
			planned = e.Index
		}
	}
	if lost == 0 || planned <= lost {
		t.Errorf("%s lost the vote with entry %d and was to be powered off by entry %d", winner.Name, lost, planned)
	}
	t.Logf("heuristics of %s failed: %s has the vote after %s", winner.Name, loser.Name, formatDuration(moved))
	t.Logf("powered off %s after the flip", formatDuration(off.Sub(flip)))
	c.assertNoSplitBrain(t)
}
