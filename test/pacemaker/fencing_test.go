//go:build integration

package pacemaker

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestPacemakerFencesTheLoser is the whole path: the ring is cut, one side gets
// the vote, its Pacemaker asks for the other node's power-off through
// fence_witness, the witnesses prove it off by its BMC, and the service runs on
// the winner. The loser's own request is refused.
func TestPacemakerFencesTheLoser(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2}, policy: "  fencing: on-request", fences: true})
	// The first address is nobody's: the agent finds the others.
	c.StartPacemaker(t, "http://10.77.0.99:8080,"+w.URLs())
	before := c.Nodes[0].WaitService(t, "n")
	c.waitFenceDevice(t)

	stonithAdmin(t, c.Nodes[0], w.URLs())

	cut, winner, loser := c.cutRing(t)
	// At once, before it is off: the loser asks for the winner's head.
	refused, refusal := loser.Host.TryRun(t.Context(), "fence_witness", "-o", "off", "-n", winner.Name, "-u", w.URLs(), "-c", clusterName)
	off := loser.BMC.WaitOff(t, bound, cut).At.Sub(cut)
	winner.waitSays(t, "stonith_admin --history "+loser.Name+" -V", "successful")
	known := time.Since(cut)
	winner.WaitService(t, winner.Name)
	t.Logf("before, %s; loser off after %s, known to Pacemaker after %s, service on the winner after %s",
		before, ms(off), ms(known), ms(time.Since(cut)))
	if refusal == nil {
		t.Errorf("the loser's request was carried out: %s", refused)
	} else if !strings.Contains(refusal.Error(), "refused by rule fence.vote") && loserLives(refusal) {
		t.Errorf("the loser's request was not refused by the vote: %v", refusal)
	}
	if _, err := winner.BMC.OffSince(cut); err == nil {
		t.Error("the winner was powered off")
	}
	c.neverTwoSides(t)

	// Asked again by Pacemaker's own tool, it is a success at once.
	again := time.Now()
	winner.run(t, "stonith_admin --fence "+loser.Name+" --timeout 40")
	t.Logf("stonith_admin --fence: %s", ms(time.Since(again)))

	// What is recorded: the power-off, who asked for it, and from where.
	out, err := w.TryCtl(t.Context(), "fence", "status", loser.Name)
	if err != nil || !strings.Contains(out, "observed-off") {
		t.Errorf("fence status: %s, %v", out, err)
	}
}

// TestFencedNodeLivesOn: a person says of a running node that it is off, and is believed. Pacemaker there ends itself and
// corosync, and what it had started runs on: the status of the witnesses tells of it.
func TestFencedNodeLivesOn(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2}, policy: "  fencing: on-request", fences: true})
	c.StartPacemaker(t, w.URLs())
	c.Nodes[0].WaitService(t, "n")
	c.Nodes[0].run(t, "stonith_admin --confirm "+c.Nodes[1].Name)
	t.Log(w.WaitCtlOutput(t, bound, "running outside the cluster", "status"))
	c.Nodes[1].waitSays(t, "! pidof corosync")
}

// TestFencingOutlastsItsDevice: the BMC of the loser lets nobody in for a while. Pacemaker gives up after ten requests, which
// an agent that fails at once uses up in 20 s, and comes back after a quarter of an hour.
func TestFencingOutlastsItsDevice(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2}, policy: "  fencing: on-request", fences: true})
	c.StartPacemaker(t, w.URLs())
	c.Nodes[0].WaitService(t, "n")
	c.waitFenceDevice(t)
	for _, n := range c.Nodes {
		n.BMC.SetFaults(t, "unauthorized")
	}
	cut, winner, loser := c.cutRing(t)
	time.Sleep(45 * time.Second) // all requests would be used up
	mended := time.Now()
	loser.BMC.SetFaults(t)
	loser.BMC.WaitOff(t, bound, cut)
	off := time.Since(mended)
	winner.WaitService(t, winner.Name)
	calls := winner.run(t, "grep -c 'Requesting fencing' /var/log/pacemaker/pacemaker.log")
	t.Logf("the BMC let the witnesses in after %s; loser off %s later, service on the winner after %s; Pacemaker asked %s times",
		ms(mended.Sub(cut)), ms(off), ms(time.Since(mended)), strings.TrimSpace(calls))
	c.neverTwoSides(t)
}

// TestFencingAfterAnOutage: all witnesses are away for so long that Pacemaker has given up its fence device on every node. It
// fences the next loser all the same.
func TestFencingAfterAnOutage(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2}, policy: "  fencing: on-request", fences: true})
	c.StartPacemaker(t, w.URLs())
	c.waitFenceDevice(t)
	w.Kill()
	lab.Wait(t, 2*bound, "Pacemaker to have given the fence device up", func(ctx context.Context) error {
		out, err := c.Nodes[0].sh(ctx, "crm_mon -1f")
		return cmp.Or(err, lab.ErrorUnless(strings.Count(out, "fail-count=1000000") >= len(c.Nodes), out))
	})
	w.Start(t, w.Nodes...)
	c.WaitHealthy(t)
	cut, _, loser := c.cutRing(t)
	loser.BMC.WaitOff(t, 2*bound, cut)
	t.Logf("the loser was off %s after the cut", ms(time.Since(cut)))
	c.neverTwoSides(t)
}

// waitFenceDevice waits until Pacemaker has a fence device: without one it gives up at once.
func (c *Cluster) waitFenceDevice(t *testing.T) {
	t.Helper()
	c.Nodes[0].waitSays(t, "crm_mon -1", "(stonith:fence_witness):\t Started")
}

// loserLives says whether the request came back at all: the loser may have lost
// its power meanwhile, and its agent with it.
func loserLives(err error) bool { return !strings.Contains(err.Error(), "signal: killed") }

// TestHeuristicsMoveTheVote: in a standing split the holder's heuristics fail.
// The vote moves, and then the new loser is powered off, in that order.
func TestHeuristicsMoveTheVote(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{
		Settings: Settings{Nodes: 2, QdeviceTimeout: short, Heuristics: true}, policy: "  fencing: proactive", fences: true,
	})
	// The first loser must live through it, so its BMC lets nobody in.
	for _, n := range c.Nodes {
		n.BMC.SetFaults(t, "unauthorized")
	}
	_, winner, loser := c.cutRing(t)
	winner.BMC.SetFaults(t)
	flip := time.Now()
	winner.run(t, "rm "+healthFile)
	moved := loser.waitSeen(t, "to win", flip, quorate)
	off := winner.BMC.WaitOff(t, bound, flip).Started
	var recorded struct {
		Events []struct {
			Index            uint64
			Kind, Host, Text string
		}
	}
	must.NoError(t, w.WaitLeader(t).Get(t.Context(), "/v1/events?since=-500", &recorded))
	var lost, planned uint64 // the last entries of the log that say so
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
	t.Logf("heuristics of %s failed: %s has the vote after %s", winner.Name, loser.Name, ms(moved))
	t.Logf("powered off %s after the flip", ms(off.Sub(flip)))
	c.neverTwoSides(t)
}
