//go:build integration

package patroni

import (
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/test/probe"
)

// The BMC of a spare machine, which is off, is declared for the primary's host. That is told while all is well. When the
// primary loses its Patroni and runs on, the BMC says off, and nobody becomes primary beside it until the declaration is right.
func TestWrongBMCMakesNoSecondPrimary(t *testing.T) {
	s := witnessStack(t, t.Name(), variant{})
	old := s.leader(t)
	host, err := s.lab.Host(t.Context(), "spare", "10.77.0.50")
	must(t, err)
	spare, err := NewBMC(t.Context(), s.lab, 9, host, lab.Build(t, "test/cmd/labbmc"))
	must(t, err)
	must(t, spare.Press(t.Context(), "Off"))
	wrong := maps.Clone(s.bmcs)
	wrong[old.Name] = spare
	must(t, s.witnesses.Apply(t.Context(), s.cluster, wrong, Policy{Fast: "off"}))
	says := func(what, text string, argv ...string) {
		t.Helper()
		s.until(t, what, func() error {
			out, err := s.witnesses.Ctl(t.Context(), argv...)
			if !strings.Contains(out, text) {
				return fmt.Errorf("%s (%w)", out, err)
			}
			return nil
		})
	}
	says("the status to name the wrong device", "bmc-"+old.Host.Name()+" is not its device", "status")

	o := s.observe(t)
	start := time.Now()
	for _, pid := range patroniOf(t, old) {
		must(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	says("the power-off to prove nothing", "fence-off-unknown", "events", "-o", "json")
	if event, err := o.keys.ReleasedFrom(old.Name, start); err == nil {
		t.Fatalf("the leader key went to %q while %s runs", event.Leader, old.Name)
	}
	mended := time.Now()
	must(t, s.witnesses.Apply(t.Context(), s.cluster, s.bmcs, Policy{Fast: "off"}))
	o.waitWrite(t, mended, "writes on another host", func(a probe.Ack) bool { return a.Node != old.Host.IP() })
	o.stop()
	o.assertOneWriter(t)
}
