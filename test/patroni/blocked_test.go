//go:build integration

package patroni

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestUnreachableBMCBlocksFailover checks that the failover stays blocked while the failed
// primary's BMC is unreachable, and continues when an operator confirms that the host is off.
func TestUnreachableBMCBlocksFailover(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	o := s.startProbes(t)
	old := s.currentLeader(t)
	s.lab.Isolate(t, s.bmcs[old.Name].Host)
	start := time.Now()
	old.Host.KillAll(t)
	blocked := s.witnesses.WaitView(t, "the cluster to be held", func(v ClusterView) bool { return v.IsBlocked() })
	t.Logf("blocked after %s", formatElapsed(start, time.Now()))

	// The failover stays blocked for another full TTL. etcd would have released the leader key long
	// ago.
	deadline := time.Now().Add(ttlSeconds * time.Second)
	for time.Now().Before(deadline) {
		lab.Sleep(t, 200*time.Millisecond)
		if event, err := o.keys.ReleasedFrom(old.Name, start); err == nil {
			t.Fatalf("the leader key went to %q without proof", event.Leader)
		}
	}
	for _, a := range o.writes.Acked() {
		if a.Node != old.Host.IP() {
			t.Fatalf("%s accepted a write although no member was promoted", a.Node)
		}
	}
	assertPrimary(t, s.getClusterView(t), old.Name, blocked.Epoch)

	explanation := s.witnesses.Ctl(t, "cluster", "explain", scope, "-o", "json")
	for _, part := range []string{
		"No replica is promoted until",
		old.Host.Name(),
		"is unconfirmed after",
		"witnessctl fence confirm-off " + old.Host.Name(),
	} {
		if !strings.Contains(explanation, part) {
			t.Errorf("the output of explain does not contain %q:\n%s", part, explanation)
		}
	}

	// A manual failover prints the next step, but does not perform it.
	s.witnesses.WaitCtlOutput(t, waitTimeout, "down: "+scope, "status")
	s.witnesses.ExpectCtl(t, 5, "witnessctl fence confirm-off "+old.Host.Name(),
		"", "failover", scope, "--force", "--yes", "--reason", "test")
	assertPrimary(t, s.getClusterView(t), old.Name, blocked.Epoch)

	confirmed := time.Now()
	s.witnesses.Ctl(t, "fence", "confirm-off", old.Host.Name(),
		"--by", "alice", "--reason", "pulled both power cords")
	o.waitWrite(t, confirmed, "writes on another host", ackedByOtherThan(old))
	o.stop()
	t.Logf("writes again %s after the confirmation", o.outageAt(start).To.Sub(confirmed).Round(time.Millisecond))
	o.assertOneWriter(t)

	run := s.waitForFinishedTransition(t)
	assertPhases(t, run, "failover", "lease-lost", "blocked", "fenced", "released", "promoted")
	var phaseTexts strings.Builder
	for _, p := range run.Phases {
		phaseTexts.WriteString(p.Text + "\n")
	}
	if !strings.Contains(phaseTexts.String(), "as confirmed by alice") ||
		!strings.Contains(phaseTexts.String(), "pulled both power cords") {
		t.Errorf("the history does not record who confirmed and why:\n%s", phaseTexts.String())
	}
	events := s.witnesses.Ctl(t, "events", "-o", "json")
	if !strings.Contains(events, "confirmed-off") || !strings.Contains(events, "pulled both power cords") {
		t.Error("the events do not record the confirmation")
	}
}
