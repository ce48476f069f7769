package fence

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// AwaitRenewal reports no renewal for the fake hosts of the other tests, because they hold no
// lease.
func (*fakeHost) AwaitRenewal(context.Context, string, time.Time) string        { return "" }
func (*miswiredFixture) AwaitRenewal(context.Context, string, time.Time) string { return "" }
func (distantHost) AwaitRenewal(context.Context, string, time.Time) string      { return "" }

// renewingHost is a host whose only sign of life is a lease renewal every few seconds.
type renewingHost struct{ runs func() bool }

func (renewingHost) SignOfLifeSince(_ context.Context, _ string, _ time.Time, look time.Duration) string {
	time.Sleep(look)
	return ""
}

func (r renewingHost) AwaitRenewal(_ context.Context, host string, _ time.Time) string {
	if time.Sleep(5 * time.Second); r.runs() {
		return host + " still renews its lease at witness w2"
	}
	return ""
}

// listeningHost is a host whose only sign of life is that it accepts connections while it runs.
type listeningHost struct{ runs func() bool }

func (l listeningHost) SignOfLifeSince(_ context.Context, host string, _ time.Time, window time.Duration) string {
	for began := time.Now(); time.Since(began) < window; time.Sleep(20 * time.Millisecond) {
		if l.runs() {
			return host + " still responds to w2 by accepting connections on 10.0.0.1:5432"
		}
	}
	return ""
}

func (listeningHost) AwaitRenewal(context.Context, string, time.Time) string { return "" }

func alwaysRuns() bool { return true }

func TestRenewalContradictsOffReading(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOff}
		f := newFencer(b)
		f.Liveness = renewingHost{alwaysRuns}
		startChecker(t, c, f)
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 1 || !strings.Contains(got[0].WrongReason, "still renews") {
			t.Fatalf("the device is not marked as wrong: %+v", got)
		}
		b.set(func(b *bmc) { b.state = fencing.PowerOn })
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 0 {
			t.Errorf("the device reports On and is still marked as wrong: %+v", got)
		}
	})
}

// TestPowerOnDuringACheckDoesNotMarkTheDeviceAsWrong powers a host on at various times after a check
// has read Off. The host's signs of life are then newer than the reading, and do not contradict it.
func TestPowerOnDuringACheckDoesNotMarkTheDeviceAsWrong(t *testing.T) {
	signs := map[string]func(isRunning func() bool) LivenessChecker{
		"connection": func(isRunning func() bool) LivenessChecker { return listeningHost{isRunning} },
		"renewal":    func(isRunning func() bool) LivenessChecker { return renewingHost{isRunning} },
	}
	for name, newLiveness := range signs {
		for _, delay := range []time.Duration{time.Millisecond, time.Second, 3 * time.Second} {
			t.Run(name+" after "+delay.String(), func(t *testing.T) {
				memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
					b := &bmc{state: fencing.PowerOff}
					f := newFencer(b)
					f.Liveness = newLiveness(b.isHostRunning)
					powerOn := time.AfterFunc(delay, func() { b.set(func(b *bmc) { b.state = fencing.PowerOn }) })
					defer powerOn.Stop()
					res, err := f.Check(t.Context(), c.State(), "h1")
					if err != nil || res.Devices[0].State != fencing.PowerOff || res.Devices[0].WrongReason != "" {
						t.Errorf("want an Off reading of a device that is not wrong, got %+v, %v", res, err)
					}
				})
			})
		}
	}
}

// TestCheckIsRepeatedSoonIfTheDeviceChangedItsState uses a wrong device whose own machine happens to
// be powered on during the first check, and off again afterward.
func TestCheckIsRepeatedSoonIfTheDeviceChangedItsState(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOff}
		f := newFencer(b)
		var once sync.Once
		f.Liveness = listeningHost{func() bool {
			once.Do(func() {
				b.set(func(b *bmc) { b.state = fencing.PowerOn })
				time.AfterFunc(2*holdUpTime, func() { b.set(func(b *bmc) { b.state = fencing.PowerOff }) })
			})
			return true
		}}
		checker := &Checker{Node: c, Fencer: f, Log: slog.New(slog.DiscardHandler)}
		checker.initDefaults()
		checker.takeDueHosts(c.State())
		checker.checkHost(t.Context(), "h1")
		if got := c.State().WrongDevices("h1"); len(got) != 0 {
			t.Fatalf("the first check cannot tell that the device is wrong, but reported %+v", got)
		}
		time.Sleep(checker.Timing.RetryInterval)
		if due := checker.takeDueHosts(c.State()); !slices.Contains(due, "h1") {
			t.Fatalf("want h1 among the hosts that are due for a check, got %v", due)
		}
		checker.checkHost(t.Context(), "h1")
		if len(c.State().WrongDevices("h1")) != 1 {
			t.Error("the second check did not mark the device as wrong")
		}
	})
}

// TestFailedSecondReadingDoesNotHideAWrongDevice checks that only a changed power state explains a
// sign of life after an Off reading.
func TestFailedSecondReadingDoesNotHideAWrongDevice(t *testing.T) {
	for name, liveness := range map[string]LivenessChecker{
		"connection": listeningHost{alwaysRuns},
		"renewal":    renewingHost{alwaysRuns},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
				b := &bmc{state: fencing.PowerOff}
				f := newFencer(b)
				f.Liveness = liveness
				time.AfterFunc(time.Millisecond, func() { b.set(func(b *bmc) { b.fault = "too many sessions" }) })
				if res, err := f.Check(t.Context(), c.State(), "h1"); err != nil || res.Devices[0].WrongReason == "" {
					t.Errorf("want a wrong device, got %+v, %v", res, err)
				}
			})
		})
	}
}

func TestAMemberThatJoinsBringsTheCheckOfAnOffDeviceForward(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		c.Must(t, cluster.LeaseRevoke{ID: 2})
		f := newFencer(&bmc{state: fencing.PowerOff})
		f.Liveness = renewingHost{func() bool { return c.DemoCluster().MemberNamed("pg2") != nil }}
		startChecker(t, c, f)
		time.Sleep(time.Minute)
		c.Must(t, cluster.LeaseGrant{ID: 9, TTL: 30}, memlog.PutDemoKey("members/pg2", "{}", 9))
		time.Sleep(time.Minute) // The regular check would come minutes later.
		if len(c.State().WrongDevices("h2")) != 1 {
			t.Error("the device is not marked as wrong")
		}
	})
}

func TestARenewalAfterAPowerOffVoidsIt(t *testing.T) {
	for _, c := range []struct {
		name    string
		runs    bool
		outcome cluster.Outcome
	}{
		{"the wrong device", true, cluster.OutcomeUnknown},
		{"the right device", false, cluster.OutcomeConfirmed},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			f := newFencer(&bmc{state: fencing.PowerOn})
			f.Liveness = renewingHost{func() bool { return c.runs }}
			got := powerOff(t, f, node.State())
			node.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
			if isWrong := len(node.State().WrongDevices("h1")) > 0; got.Outcome != c.outcome || isWrong != c.runs {
				t.Errorf("%s: %s, marked as wrong: %t; %s", c.name, got.Outcome, isWrong, got.Reason)
			}
		})
	}
}
