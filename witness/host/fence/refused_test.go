package fence

import (
	"log/slog"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// A refused login is told by the witness that meets it first, at once, and the
// others look for themselves without waiting for their turn.
func TestARefusedLoginIsToldAtOnce(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn}
		for _, name := range []string{"w1", "w2", "w3"} {
			check(t, c.Witness(name), fencer(b))
		}
		time.Sleep(10 * time.Minute)
		if word := c.View().Health("demo"); word.Status != health.Partial {
			t.Fatalf("%+v", word)
		}
		b.set(func(b *bmc) { b.fault, b.permanent = "401 the password was changed", true })
		first := time.Duration(0)
		for began := time.Now(); c.View().Health("demo").Cause != health.CauseDeviceUnreachable; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("nobody tells: %+v", c.State().Host("h1").FencePaths)
			}
			if first == 0 && len(c.State().ReadyWitnesses("h1")) < 3 {
				first = time.Since(began)
			}
			if first != 0 && time.Since(began) > first+5*time.Second {
				t.Fatalf("one witness told after %s, the others have not looked %s later", first, time.Since(began)-first)
			}
		}
		b.set(func(b *bmc) { b.fault = "" })
		time.Sleep(6 * time.Minute)
		if h := c.View().Health("demo"); h.Status != health.Partial {
			t.Errorf("after the password is right again: %+v", h)
		}
	})
}

// A device that answers every question and refuses the order is no path, whatever
// the checks say afterwards.
func TestARefusedOrderOutweighsAGoodCheck(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn, refuses: true}
		checker, _ := check(t, c, fencer(b))
		run(t, c, fencer(b))
		time.Sleep(10 * time.Minute)
		if h := c.View().Health("demo"); h.Status != health.Partial {
			t.Fatalf("%+v", h)
		}
		c.ExpireLease(t, 1)
		time.Sleep(5 * time.Minute)
		h := c.View().Health("demo")
		if h.Status != health.Down || len(h.NextSteps) == 0 || len(c.State().ReadyWitnesses("h1")) != 0 {
			t.Fatalf("after %d refused attempts: %+v, could be fenced by %v", c.DemoCluster().PendingFence.Attempts, h, c.State().ReadyWitnesses("h1"))
		}
		index := c.State().Index
		// A person has mended it, and lets it be tested.
		b.set(func(b *bmc) { b.refuses = false })
		res := must.Get(fencer(b).Check(t.Context(), c.State(), "h1"))(t)
		checker.ReportTest(t.Context(), &res)
		if len(c.State().ReadyWitnesses("h1")) != 1 || c.State().Index == index {
			t.Errorf("after a good test: %+v", c.State().Host("h1").FencePaths)
		}
		time.Sleep(time.Minute)
		if c.DemoCluster().Primary != "" {
			t.Errorf("the host is not powered off: %+v", c.DemoCluster().PendingFence)
		}
	})
}

// A test that a person asked for and that meets silence is the first look of two: status tells within seconds, and
// not only when the next turn has come.
func TestASilentDeviceInATestIsLookedAtAgainSoon(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn}
		checker := &Checker{Node: c, Fencer: fencer(b), Timing: CheckTiming{Interval: time.Hour}, Log: slog.New(slog.DiscardHandler)}
		memlog.Go(t, checker.Run)
		time.Sleep(10 * time.Minute)
		b.set(func(b *bmc) { b.fault = "no answer" })
		time.Sleep(time.Minute)
		if len(c.State().ReadyWitnesses("h1")) != 1 {
			t.Fatal("known before anybody looked")
		}
		res := must.Get(fencer(b).Check(t.Context(), c.State(), "h1"))(t)
		checker.ReportTest(t.Context(), &res)
		time.Sleep(20 * time.Second)
		if who := c.State().ReadyWitnesses("h1"); len(who) != 0 {
			t.Errorf("after a test that met silence it could still be fenced by %v", who)
		}
	})
}
