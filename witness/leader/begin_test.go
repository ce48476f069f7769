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

// The device takes 10 s to respond. Meanwhile the quorum is lost or the request is canceled. The
// device must get a command only if the start of the action was committed.
func TestNoCommandWithoutBegin(t *testing.T) {
	isolateFor := func(d time.Duration) func(*testing.T, *memlog.Node, uint64) {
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
		"a short loss of the majority": {isolateFor(10 * time.Second), 1, api.EffectDone},
		"a long one":                   {isolateFor(30 * time.Second), 0, api.EffectNone},
		"taken back": {func(t *testing.T, c *memlog.Node, id uint64) {
			c.Must(t, cluster.CancelRequest{Request: id, By: "anna", Reason: "x"})
		}, 0, api.EffectNone},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			h := &fakeExecutor{result: confirmedOff, contactDelay: 10 * time.Second}
			startLoop(t, c, h)
			time.Sleep(time.Second)
			cmd := powerRequest(cluster.RequestFenceOff).(cluster.RequestCmd)
			cmd.ArrivedAt = c.ElapsedAt(time.Now())
			res, _ := c.Apply(cmd)
			time.Sleep(5 * time.Second)
			tc.meanwhile(t, c, res.ID)
			time.Sleep(3 * time.Minute)
			if r := c.State().Request(res.ID); h.commandCount() != tc.commands || r.Effect() != tc.effect {
				t.Errorf("%s: %d commands, %+v", name, h.commandCount(), r)
			}
		})
	}
}

// A request that has started runs until its outcome is confirmed. Confirming that a host is off
// after a previous leader has powered it off can take longer than a short timeout.
func TestStartedRequestOutlastsItsTimeout(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{result: confirmedOff, release: make(chan struct{})}
		startLoop(t, c, h)
		time.Sleep(time.Second)
		cmd := powerRequest(cluster.RequestFenceOff).(cluster.RequestCmd)
		cmd.ArrivedAt = c.ElapsedAt(time.Now())
		cmd.Request.Timeout = 8 * time.Second
		res, _ := c.Apply(cmd)
		time.Sleep(21 * time.Second)
		close(h.release)
		if synctest.Wait(); c.State().Request(res.ID).Effect() != api.EffectDone {
			t.Errorf("%+v", c.State().Request(res.ID))
		}
	})
}

// An executor must stop when the previous leader reports the result. The host may be powered on
// again, and the executor would mistake that for a failed power-off and repeat its command.
func TestExecutorStopsWhenAnotherHasReported(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{result: confirmedOff, release: make(chan struct{})}
		startLoop(t, c, h)
		c.Must(t, powerRequest(cluster.RequestFenceOff))
		time.Sleep(time.Second)
		report := confirmedOff
		report.Action, report.Executor = c.State().PendingActions()[0].ID, "w2"
		c.Must(t, report)
		synctest.Wait()
		select {
		case h.release <- struct{}{}:
			t.Error("it is still at the device")
		default:
		}
	})
}

// A request is not reassigned after a long time without a leader. Its executor may have crashed
// before it sent the command, so the next executor would send the first command far too late.
func TestExpiredRequestIsNotReassigned(t *testing.T) {
	for leaderless, commands := range map[time.Duration]int{10 * time.Second: 1, 10 * time.Minute: 0} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			time.Sleep(time.Second)
			cmd := powerRequest(cluster.RequestFenceOff).(cluster.RequestCmd)
			cmd.ArrivedAt = c.ElapsedAt(time.Now())
			res, _ := c.Apply(cmd)
			assignNextAction(t, c, "w2")
			c.Must(t, cluster.StartAction{Action: c.State().Request(res.ID).Action})
			c.Must(t, entry.Noop{Leaderless: leaderless})
			c.SetAlive()
			h := &fakeExecutor{result: confirmedOff}
			startLoop(t, c, h)
			time.Sleep(20 * time.Second)
			if r := c.State().Request(res.ID); h.commandCount() != commands || r.IsOpen() {
				t.Errorf("after %s without a majority: %d commands, %+v", leaderless, h.commandCount(), r)
			}
		})
	}
}
