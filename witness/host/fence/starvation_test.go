package fence

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/host"
)

func TestWhenStarvationBlocksFencing(t *testing.T) {
	all := []string{"w1", "w2", "w3"}
	for name, test := range map[string]struct {
		alive, starved, unreachableFrom []string // The leader is w1.
		isBehindFirewall, mayFence      bool
	}{
		"no witness is starved":             {alive: all, mayFence: true},
		"one follower is starved":           {alive: all, starved: all[2:], mayFence: true},
		"both followers are starved":        {alive: all, starved: all[1:]},
		"the only follower is starved":      {alive: all[:2], starved: all[1:2]},
		"the leader is starved":             {alive: all, starved: all[:1]},
		"one witness cannot reach the host": {alive: all, starved: all, unreachableFrom: all[:1]},
		"the host has stopped responding":   {alive: all, starved: all, unreachableFrom: all[:2], mayFence: true},
		"the host has never responded":      {alive: all, starved: all, unreachableFrom: all, isBehindFirewall: true},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			for _, witness := range test.unreachableFrom {
				down := host.Observation{Host: "h1", Kind: host.SignalReach, Down: true}
				c.Must(t, host.Observe{Witness: witness, Items: []host.Observation{down}})
			}
			view := host.View{State: &c.State().Inventory}
			view.Now, view.Voters, view.Alive = c.State().Now, all, test.alive
			view.Starvation.Witnesses = test.starved
			if slices.Contains(test.starved, "w1") {
				view.Starvation.Leader = "w1"
			}
			if !test.isBehindFirewall {
				view.MeasuredDetection = func(string) time.Duration { return time.Second }
			}
			mayFence, finding := host.CheckNotRejected(view, "h1")
			must.Equal(t, mayFence, test.mayFence, "if "+name+": "+finding.Text)
		})
	}
}
