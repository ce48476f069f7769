package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// While a device takes 10 s for its first answer, something happens to the order.
func TestNoCommandWithoutBegin(t *testing.T) {
	away := func(d time.Duration) func(*testing.T, *memlog.Node, uint64) {
		return func(_ *testing.T, c *memlog.Node, _ uint64) {
			c.SetIsolated(true)
			time.Sleep(d)
			c.SetIsolated(false)
		}
	}
	for name, tc := range map[string]struct {
		meanwhile func(t *testing.T, c *memlog.Node, id uint64)
		commands  int
		effect    api.Effect
	}{
		"a short loss of the majority": {away(10 * time.Second), 1, api.EffectDone},
		"a long one":                   {away(30 * time.Second), 0, api.EffectNone},
		"taken back": {func(t *testing.T, c *memlog.Node, id uint64) {
			c.Must(t, cluster.CancelRequest{Request: id, By: "anna", Reason: "x"})
		}, 0, api.EffectNone},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			h := &fakeExecutor{answer: proven, contact: 10 * time.Second}
			run(t, c, h)
			time.Sleep(time.Second)
			cmd := order(cluster.RequestFenceOff).(cluster.RequestCmd)
			cmd.ArrivedAt = c.ElapsedAt(time.Now())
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

// To prove a host off that a leader before has switched off takes longer than a short timeout.
func TestBegunOrderGetsItsProof(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: proven, hold: make(chan struct{})}
		run(t, c, h)
		time.Sleep(time.Second)
		cmd := order(cluster.RequestFenceOff).(cluster.RequestCmd)
		cmd.ArrivedAt, cmd.Request.Timeout = c.ElapsedAt(time.Now()), 8*time.Second
		res, _ := c.Apply(cmd)
		time.Sleep(21 * time.Second)
		close(h.hold)
		if synctest.Wait(); c.State().Request(res.ID).Effect() != api.EffectDone {
			t.Errorf("%+v", c.State().Request(res.ID))
		}
	})
}

// The leader before has the proof, and the host is powered on again. Who still tries to power it off would take that for a
// device that has not obeyed, and tell it once more.
func TestExecutorStopsWhenAnotherHasReported(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: proven, hold: make(chan struct{})}
		run(t, c, h)
		c.Must(t, order(cluster.RequestFenceOff))
		time.Sleep(time.Second)
		report := proven
		report.Action, report.Executor = c.State().PendingActions()[0].ID, "w2"
		c.Must(t, report)
		synctest.Wait()
		select {
		case h.hold <- struct{}{}:
			t.Error("it is still at the device")
		default:
		}
	})
}

// Its executor may have died before it told the device: the next one would be the first.
func TestLateOrderIsNotHandedOver(t *testing.T) {
	for away, commands := range map[time.Duration]int{10 * time.Second: 1, 10 * time.Minute: 0} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			time.Sleep(time.Second)
			cmd := order(cluster.RequestFenceOff).(cluster.RequestCmd)
			cmd.ArrivedAt = c.ElapsedAt(time.Now())
			res, _ := c.Apply(cmd)
			assign(t, c, "w2")
			c.Must(t, cluster.StartAction{Action: c.State().Request(res.ID).Action})
			c.Must(t, entry.Noop{Leaderless: away})
			c.SetAlive()
			h := &fakeExecutor{answer: proven}
			run(t, c, h)
			time.Sleep(20 * time.Second)
			if r := c.State().Request(res.ID); h.count() != commands || r.IsOpen() {
				t.Errorf("after %s without a majority: %d commands, %+v", away, h.count(), r)
			}
		})
	}
}
