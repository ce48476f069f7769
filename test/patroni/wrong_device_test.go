//go:build integration

package patroni

import (
	"maps"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestWrongBMCMakesNoSecondPrimary configures the BMC of a spare machine, which is off, for the
// primary's host. The witnesses must report this mistake while the cluster is still healthy.
//
// Patroni is then killed on the primary, while PostgreSQL keeps running. Although the BMC reports
// "off", no replica may be promoted until the configuration is corrected.
func TestWrongBMCMakesNoSecondPrimary(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	old := s.currentLeader(t)
	spare := s.lab.AddBMC(t, 9, s.lab.AddHost(t, "spare", 51))
	spare.SetPower(t, "Off")
	wrong := maps.Clone(s.bmcs)
	wrong[old.Name] = spare
	s.witnesses.ApplyConfig(t, s.cluster, wrong, Policy{FastFailover: "off"})
	s.witnesses.WaitCtlOutput(t, waitTimeout, "bmc-"+old.Host.Name()+" seems to control another machine", "status")

	o := s.startProbes(t)
	start := time.Now()
	for _, pid := range patroniPIDs(t, old) {
		must.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	// The power-off is unconfirmed.
	s.witnesses.WaitCtlOutput(t, waitTimeout, "fence-off-unknown", "events", "-o", "json")
	if event, err := o.keys.ReleasedFrom(old.Name, start); err == nil {
		t.Fatalf("the leader key went to %q while %s runs", event.Leader, old.Name)
	}
	corrected := time.Now()
	s.witnesses.ApplyConfig(t, s.cluster, s.bmcs, Policy{FastFailover: "off"})
	o.waitWrite(t, corrected, "writes on another host", ackedByOtherThan(old))
	o.stop()
	o.assertOneWriter(t)
}
