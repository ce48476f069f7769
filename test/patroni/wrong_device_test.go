//go:build integration

package patroni

import (
	"maps"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// The BMC of a spare machine, which is off, is declared for the primary's host. That is told while all is well. When the
// primary loses its Patroni and runs on, the BMC says off, and nobody becomes primary beside it until the declaration is right.
func TestWrongBMCMakesNoSecondPrimary(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{})
	old := s.leader(t)
	spare := s.lab.AddBMC(t, 9, s.lab.AddHost(t, "spare", 51))
	spare.SetPower(t, "Off")
	wrong := maps.Clone(s.bmcs)
	wrong[old.Name] = spare
	s.witnesses.ApplyConfig(t, s.cluster, wrong, Policy{FastFailover: "off"})
	s.witnesses.WaitCtlOutput(t, bound, "bmc-"+old.Host.Name()+" seems to control another machine", "status")

	o := s.observe(t)
	start := time.Now()
	for _, pid := range patroniOf(t, old) {
		must.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	s.witnesses.WaitCtlOutput(t, bound, "fence-off-unknown", "events", "-o", "json") // the power-off proves nothing
	if event, err := o.keys.ReleasedFrom(old.Name, start); err == nil {
		t.Fatalf("the leader key went to %q while %s runs", event.Leader, old.Name)
	}
	mended := time.Now()
	s.witnesses.ApplyConfig(t, s.cluster, s.bmcs, Policy{FastFailover: "off"})
	o.waitWrite(t, mended, "writes on another host", elsewhere(old))
	o.stop()
	o.assertOneWriter(t)
}
