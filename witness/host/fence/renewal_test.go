package fence

import (
	"context"
	"strings"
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
		return host + " still renews its lease at w2"
	}
	return ""
}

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

func TestAHostThatStartsDuringTheCheckDoesNotRefuteItsDevice(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOff}
		f := newFencer(b)
		f.Liveness = renewingHost{func() bool {
			b.set(func(b *bmc) { b.state = fencing.PowerOn })
			return true
		}}
		if res, err := f.Check(t.Context(), c.State(), "h1"); err != nil || res.Devices[0].WrongReason != "" {
			t.Errorf("%+v, %v", res, err)
		}
	})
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
