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

// A time limit of an order bounds what its executor does.
func TestTimeLimitOfAnOrder(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		run(t, c, &fakeExecutor{hold: make(chan struct{})})
		c.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h3", By: "anna", Reason: "x", Timeout: 7 * time.Second}})
		time.Sleep(8 * time.Second)
		for _, r := range c.State().Requests() {
			if r.Status != cluster.StatusFailed {
				t.Errorf("after its time the order is %s", r.Status)
			}
		}
	})
}

// A power-on that could not be begun in time is left to whoever it is given to
// next: by now somebody may have powered the host off again.
func TestLatePowerOnIsNotBegun(t *testing.T) {
	for _, kind := range []string{cluster.RequestFenceOn, cluster.RequestFenceOff} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			c.Must(t, order(kind))
			assign(t, c, "w2")
			h := &fakeExecutor{answer: proven}
			n := c.Witness("w2")
			n.SetIsolated(true)
			run(t, n, h)
			time.Sleep(85 * time.Second)
			n.SetIsolated(false)
			time.Sleep(20 * time.Second)
			want := map[string]int{cluster.RequestFenceOn: 0, cluster.RequestFenceOff: 1}[kind]
			if h.count() != want {
				t.Errorf("%s was done %d times after 85 s, want %d", kind, h.count(), want)
			}
		})
	}
}

// An executor of a power-on that has fallen silent is waited for until its time
// is over: what it does late must not come after a later power-off.
func TestPowerOnIsNotHandedOverEarly(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, order(cluster.RequestFenceOn))
		assign(t, c, "w2")
		h := &fakeExecutor{answer: proven}
		run(t, c, h)
		time.Sleep(actionMax + time.Second)
		if h.count() != 0 {
			t.Error("another witness began while the first executor had time left")
		}
		time.Sleep(20 * time.Second)
		if h.count() != 1 {
			t.Errorf("done %d times in the end", h.count())
		}
	})
}

// A power-on that the leader does itself stays with it when another one is
// elected: what it does late must not come after a later power-off.
func TestPowerOnOutlivesItsLeadership(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		first, second := &fakeExecutor{answer: proven, hold: make(chan struct{})}, &fakeExecutor{answer: proven}
		run(t, c, first)
		run(t, c.Witness("w2"), second)
		c.Must(t, order(cluster.RequestFenceOn))
		time.Sleep(time.Second)
		if first.count() != 1 {
			t.Fatalf("the leader began %d power-ons", first.count())
		}
		c.SetLeader("w2")
		time.Sleep(actionMax)
		if second.count() != 0 {
			t.Error("the next leader began while the first one had time left")
		}
	})
}

// limits records how long each action was given.
type limits struct{ given chan time.Duration }

func (l *limits) Execute(ctx context.Context, _ *witness.State, _ *cluster.Action, _ func() error) cluster.ActionResult {
	end, _ := ctx.Deadline()
	l.given <- time.Until(end)
	return proven
}

// An executor that was restarted, or that hears of a power-on late, has only
// what is left of its time: afterwards somebody else does it.
func TestPowerOnOfARestartedExecutor(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, order(cluster.RequestFenceOn))
		assign(t, c, "w2")
		time.Sleep(time.Minute)
		l := &limits{make(chan time.Duration, 9)}
		run(t, c.Witness("w2"), l)
		if given := <-l.given; given > actionMax-time.Minute {
			t.Errorf("after a minute it was given %v, of %v in all", given, actionMax)
		}
	})
}

// An action that nobody else may take over, because what it was planned for is
// no more, ends when its executor has been silent for too long: it would keep
// everybody from the host, and be done whenever its executor comes back.
func TestActionWithoutACauseEnds(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, order(cluster.RequestFenceOff))
		assign(t, c, "w2")
		cfg := *c.State().Config
		cfg.Hosts = cfg.Hosts[:2]
		cfg.Clusters = []cluster.ClusterSpec{{Name: "demo", Kind: patroni.Name, Members: cfg.Clusters[0].Members[:2]}}
		c.Must(t, witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
		h := &fakeExecutor{answer: proven}
		run(t, c, h)
		time.Sleep(3 * time.Minute)
		if left := c.State().PendingActions(); len(left) > 0 || h.count() > 0 {
			t.Errorf("%d actions are pending, %d were done", len(left), h.count())
		}
		for _, r := range c.State().Requests() {
			if r.IsOpen() {
				t.Errorf("the request is %s", r.Status)
			}
		}
	})
}
