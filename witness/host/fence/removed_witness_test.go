package fence

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

func TestReportsOfARemovedWitnessDoNotCount(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		reports := []host.Observation{
			{Host: "h1", Kind: host.SignalFence, Device: "bmc"},
			{Host: "h1", Kind: host.SignalReach, Down: true},
		}
		expectReporters := func(want string) {
			t.Helper()
			s := c.State()
			must.Equal(t, fmt.Sprint(s.ReadyWitnesses("h1")), want, "as the witnesses that can fence")
			must.Equal(t, fmt.Sprint(s.UnreachableFrom(s.Now, "h1", 0)), want, "as the witnesses without contact")
		}
		c.Must(t, host.Observe{Witness: "w1", Items: reports})
		c.Must(t, host.Observe{Witness: "w3", Items: reports})
		c.Must(t, host.Observe{Witness: "w3", Items: []host.Observation{
			{Host: "h1", Kind: host.SignalRejected, Down: true},
		}})
		expectReporters("[w1 w3]")

		c.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w3", By: "anna"})
		expectReporters("[w1]")
		c.Must(t, host.Observe{Witness: "w3", Items: reports})
		expectReporters("[w1]")
		view := host.View{State: &c.State().Inventory}
		view.Now = c.State().Now
		isHeard, _ := host.CheckNotRejected(view, "h1")
		must.Equal(t, isHeard, false, "after the removal of the witness that rejected the host")
	})
}
