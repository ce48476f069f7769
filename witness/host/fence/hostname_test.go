package fence

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// TestAnotherHostsBMCGetsNoCommand checks that a BMC that reports the name of another host receives
// no command until the cabling is corrected.
func TestAnotherHostsBMCGetsNoCommand(t *testing.T) {
	s := &miswiredFixture{T: t, c: newCluster(), rack: newBMCRack(t, bmcLayout{at: [3]int{1, 0, 2}, named: true})}
	s.detectMiswiring()
	do := func(kind string) cluster.ActionResult {
		return s.checker.Fencer.Execute(t.Context(), s.c.State(), &cluster.Action{Kind: kind, Host: "h1"}, nil)
	}
	s.cutOff.Store(true)
	for _, kind := range []string{cluster.ActionFenceOff, cluster.ActionFenceOff, cluster.ActionFenceOn} {
		got := do(kind)
		if got.Outcome != cluster.OutcomeRefused || !strings.Contains(got.Reason, "another host (h2)") || !s.isOn(1) {
			t.Fatalf("%s: %s, h2 is on: %t: %s", kind, got.Outcome, s.isOn(1), got.Reason)
		}
		s.c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
	}
	s.checker.Fencer.DecryptSettings = func(string, map[string]string) (map[string]string, error) {
		return s.devices[1].Settings, nil
	}
	if got := do(cluster.ActionFenceOff); got.Outcome != cluster.OutcomeConfirmed || s.isOn(0) || !s.isOn(1) {
		t.Errorf("with the cables put right, before the next check: %s: %s", got.Outcome, got.Reason)
	}
}
