package leader

import (
	"testing"
	"time"

	"quorate/test/lab/memlog"
	"quorate/witness/cluster"
	"quorate/witness/entry"
)

// While a device takes 10 s for its first answer, something happens to the order.
func TestNoCommandWithoutBegin(t *testing.T) {
	away := func(d time.Duration) func(*testing.T, *memlog.Node, uint64) {
		return func(_ *testing.T, c *memlog.Node, _ uint64) {
			c.CutOff(true)
			time.Sleep(d)
			c.CutOff(false)
		}
	}
	for name, tc := range map[string]struct {
		meanwhile func(t *testing.T, c *memlog.Node, id uint64)
		commands  int
		effect    cluster.Effect
	}{
		"a short loss of the majority": {away(10 * time.Second), 1, cluster.EffectDone},
		"a long one":                   {away(30 * time.Second), 0, cluster.EffectNone},
		"taken back": {func(t *testing.T, c *memlog.Node, id uint64) {
			c.Must(t, cluster.Cancel{Request: id, By: "anna", Reason: "x"})
		}, 0, cluster.EffectNone},
	} {
		memlog.InBubble(t, func(t *testing.T, c *memlog.Node) {
			h := &fakeExecutor{answer: proven, contact: 10 * time.Second}
			run(t, c, h)
			time.Sleep(time.Second)
			cmd := order(cluster.RequestFenceOff).(cluster.RequestCmd)
			cmd.Arrived = c.ElapsedAt(time.Now())
			c.Must(t, entry.LevelCmd{Level: entry.OrderLevel})
			res, _ := c.Apply(cmd)
			time.Sleep(5 * time.Second)
			tc.meanwhile(t, c, res.ID)
			time.Sleep(3 * time.Minute)
			if r := c.State().Request(res.ID); h.count() != tc.commands || r.Effect() != tc.effect {
				t.Errorf("%s: %d commands, %+v", name, h.count(), r)
			}
		})
	}
}
