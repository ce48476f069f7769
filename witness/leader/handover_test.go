package leader

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
)

// The timeout of a request limits how long its executor runs.
func TestRequestTimeoutLimitsExecutor(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		startLoop(t, c, &fakeExecutor{release: make(chan struct{})})
		c.Must(t, cluster.RequestCmd{
			Request: cluster.Request{
				Kind:    cluster.RequestFenceOff,
				Host:    "h3",
				By:      "anna",
				Reason:  "x",
				Timeout: 7 * time.Second,
			},
		})
		time.Sleep(8 * time.Second)
		for _, r := range c.State().Requests() {
			if r.Status != cluster.StatusFailed {
				t.Errorf("the request is %s after its deadline, want failed", r.Status)
			}
		}
	})
}

// A power-on that could not start in time is left to the next executor, because the host may have
// been powered off again in the meantime. A late power-off is still executed.
func TestLatePowerOnIsNotBegun(t *testing.T) {
	for _, kind := range []string{cluster.RequestFenceOn, cluster.RequestFenceOff} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			c.Must(t, powerRequest(kind))
			assignNextAction(t, c, "w2")
			h := &fakeExecutor{result: confirmedOff}
			n := c.Witness("w2")
			n.SetIsolated(true)
			startLoop(t, n, h)
			time.Sleep(85 * time.Second)
			n.SetIsolated(false)
			time.Sleep(20 * time.Second)
			want := map[string]int{cluster.RequestFenceOn: 0, cluster.RequestFenceOff: 1}[kind]
			if h.commandCount() != want {
				t.Errorf("%s was done %d times after 85 s, want %d", kind, h.commandCount(), want)
			}
		})
	}
}

// A power-on is not reassigned until the time of its unreachable executor is over. Otherwise that
// executor could power the host on after a later power-off.
func TestPowerOnIsNotHandedOverEarly(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, powerRequest(cluster.RequestFenceOn))
		assignNextAction(t, c, "w2")
		h := &fakeExecutor{result: confirmedOff}
		startLoop(t, c, h)
		time.Sleep(maxActionDuration + time.Second)
		if h.commandCount() != 0 {
			t.Error("another witness sent a command before the first executor's deadline")
		}
		time.Sleep(20 * time.Second)
		if h.commandCount() != 1 {
			t.Errorf("done %d times in the end", h.commandCount())
		}
	})
}

// A power-on that the leader has started stays with that witness after an election. Otherwise the
// former leader could power the host on after a later power-off.
func TestPowerOnOutlivesItsLeadership(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		first := &fakeExecutor{result: confirmedOff, release: make(chan struct{})}
		second := &fakeExecutor{result: confirmedOff}
		startLoop(t, c, first)
		startLoop(t, c.Witness("w2"), second)
		c.Must(t, powerRequest(cluster.RequestFenceOn))
		time.Sleep(time.Second)
		if first.commandCount() != 1 {
			t.Fatalf("the leader started %d power-ons, want 1", first.commandCount())
		}
		c.SetLeader("w2")
		time.Sleep(maxActionDuration)
		if second.commandCount() != 0 {
			t.Error("the next leader sent a command before the first leader's deadline")
		}
	})
}

// timeLimitRecorder is an Executor that records how much time each action was given.
type timeLimitRecorder struct{ given chan time.Duration }

func (l *timeLimitRecorder) Execute(
	ctx context.Context, _ *witness.State, _ *cluster.Action, _ func() error,
) cluster.ActionResult {
	end, _ := ctx.Deadline()
	l.given <- time.Until(end)
	return confirmedOff
}

// An executor that was restarted, or that learns of a power-on late, gets only the remaining time.
// After that time, another witness takes over.
func TestPowerOnOfARestartedExecutor(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, powerRequest(cluster.RequestFenceOn))
		assignNextAction(t, c, "w2")
		time.Sleep(time.Minute)
		l := &timeLimitRecorder{make(chan time.Duration, 9)}
		startLoop(t, c.Witness("w2"), l)
		if given := <-l.given; given > maxActionDuration-time.Minute {
			t.Errorf("after a minute it was given %v, of %v in all", given, maxActionDuration)
		}
	})
}

// An action whose cause is gone is abandoned when its executor has been unreachable for too long.
// Otherwise it would block the host, and would be executed whenever its executor came back.
func TestObsoleteActionIsAbandoned(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, powerRequest(cluster.RequestFenceOff))
		assignNextAction(t, c, "w2")
		cfg := *c.State().Config
		cfg.Hosts = cfg.Hosts[:2]
		cfg.Clusters = []cluster.ClusterSpec{{Name: "demo", Kind: patroni.Name, Members: cfg.Clusters[0].Members[:2]}}
		c.Must(t, witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
		h := &fakeExecutor{result: confirmedOff}
		startLoop(t, c, h)
		time.Sleep(3 * time.Minute)
		if left := c.State().PendingActions(); len(left) > 0 || h.commandCount() > 0 {
			t.Errorf("%d actions are pending, %d were done", len(left), h.commandCount())
		}
		for _, r := range c.State().Requests() {
			if r.IsOpen() {
				t.Errorf("the request is %s", r.Status)
			}
		}
	})
}
