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

// TestARefusedLoginIsReportedImmediately checks that the first witness reports a rejected login at
// once, and that the others then check the device ahead of schedule.
func TestARefusedLoginIsReportedImmediately(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn}
		for _, name := range []string{"w1", "w2", "w3"} {
			startChecker(t, c.Witness(name), newFencer(b))
		}
		time.Sleep(10 * time.Minute)
		if status := c.View().Health("demo"); status.Status != health.Partial {
			t.Fatalf("%+v", status)
		}
		b.set(func(b *bmc) { b.fault, b.permanent = "401 the password was changed", true })
		first := time.Duration(0)
		for began := time.Now(); c.View().Health("demo").Cause != health.CauseDeviceUnreachable; time.Sleep(
			100 * time.Millisecond,
		) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("the unreachable device was not reported within 10 minutes: %+v",
					c.State().Host("h1").FencePaths)
			}
			if first == 0 && len(c.State().ReadyWitnesses("h1")) < 3 {
				first = time.Since(began)
			}
			if first != 0 && time.Since(began) > first+5*time.Second {
				t.Fatalf("one witness reported the failure after %s, but the others had not checked %s later",
					first, time.Since(began)-first)
			}
		}
		b.set(func(b *bmc) { b.fault = "" })
		time.Sleep(6 * time.Minute)
		if h := c.View().Health("demo"); h.Status != health.Partial {
			t.Errorf("after the password is right again: %+v", h)
		}
	})
}

// TestARefusedPowerCommandKeepsTheDeviceUnready checks that a device that rejected a power command
// stays unready, even though later routine checks succeed.
func TestARefusedPowerCommandKeepsTheDeviceUnready(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn, refusesCommands: true}
		checker, _ := startChecker(t, c, newFencer(b))
		startLeaderLoop(t, c, newFencer(b))
		time.Sleep(10 * time.Minute)
		if h := c.View().Health("demo"); h.Status != health.Partial {
			t.Fatalf("%+v", h)
		}
		c.ExpireLease(t, 1)
		time.Sleep(5 * time.Minute)
		h := c.View().Health("demo")
		if h.Status != health.Down || len(h.NextSteps) == 0 || len(c.State().ReadyWitnesses("h1")) != 0 {
			t.Fatalf("after %d refused attempts: %+v, could be fenced by %v",
				c.DemoCluster().PendingFence.Attempts, h, c.State().ReadyWitnesses("h1"))
		}
		index := c.State().Index
		// An operator repairs the device and requests a test.
		b.set(func(b *bmc) { b.refusesCommands = false })
		res := must.Get(newFencer(b).Check(t.Context(), c.State(), "h1"))(t)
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

// TestADeviceThatFailsATestIsRecheckedSoon checks that a failed operator test counts as the
// first of two failures, so that the status changes within seconds.
func TestADeviceThatFailsATestIsRecheckedSoon(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		b := &bmc{state: fencing.PowerOn}
		checker := &Checker{
			Node:   c,
			Fencer: newFencer(b),
			Timing: CheckTiming{Interval: time.Hour},
			Log:    slog.New(slog.DiscardHandler),
		}
		memlog.Go(t, checker.Run)
		time.Sleep(10 * time.Minute)
		b.set(func(b *bmc) { b.fault = "no answer" })
		time.Sleep(time.Minute)
		if len(c.State().ReadyWitnesses("h1")) != 1 {
			t.Fatal("the fencing path changed before its next check was due")
		}
		res := must.Get(newFencer(b).Check(t.Context(), c.State(), "h1"))(t)
		checker.ReportTest(t.Context(), &res)
		time.Sleep(20 * time.Second)
		if who := c.State().ReadyWitnesses("h1"); len(who) != 0 {
			t.Errorf("after a test that met silence it could still be fenced by %v", who)
		}
	})
}
