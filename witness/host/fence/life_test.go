package fence

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// body is a host as the witnesses hear it: alive until it is switched off.
type body struct {
	mu    sync.Mutex
	alive func() bool
}

func (b *body) SignOfLifeSince(_ context.Context, host string, _ time.Time, look time.Duration) string {
	b.mu.Lock()
	alive := b.alive
	b.mu.Unlock()
	if alive() {
		return host + " still responds to w2 by accepting connections on 10.0.0.1:5432"
	}
	time.Sleep(look)
	return ""
}

func (b *body) set(alive func() bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.alive = alive
}

// runs says whether the machine of a BMC runs: it takes a moment to go off.
func (b *bmc) runs() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state == fencing.PowerOn || time.Since(b.turned) < 10*time.Millisecond
}

func powerOff(t *testing.T, f *Fencer, s *witness.State) cluster.ActionResult {
	return f.Execute(t.Context(), s, &cluster.Action{Kind: cluster.ActionFenceOff, Host: "h1"}, nil)
}

// A device that says off of a host that is alive stands in the state long before it is
// needed; its off proves nothing until it is mended, and then it does again.
func TestWrongDeviceIsFoundAndProvesNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b, h := &bmc{state: fencing.PowerOff}, &body{alive: func() bool { return true }} // an outlet that nobody uses
		f := fencer(b)
		f.Liveness = h
		_, stop := check(t, c, f)
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 1 || !strings.Contains(got[0].WrongReason, "still responds to w2") {
			t.Fatalf("while all is well: %+v", got)
		}
		if can := c.State().ReadyWitnesses("h1"); len(can) != 0 {
			t.Errorf("%v count as able to power it off", can)
		}
		if got := powerOff(t, f, c.State()); got.Outcome != cluster.OutcomeUnknown || !strings.Contains(got.Reason, "h1 still responds to w2") || !strings.Contains(got.Reason, "must control another machine") {
			t.Errorf("a power-off by it: %s, %s", got.Outcome, got.Reason)
		}
		h.set(b.runs)
		b.set(func(b *bmc) { b.state = fencing.PowerOn })
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 0 || len(c.State().ReadyWitnesses("h1")) != 1 {
			t.Fatalf("after it said on: %+v", got)
		}
		stop()
		got := powerOff(t, f, c.State())
		c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
		if got.Outcome != cluster.OutcomeConfirmed || !c.State().DeviceTrust("h1", "bmc").FollowsHost {
			t.Errorf("a power-off by the right device: %s, %s, %+v", got.Outcome, got.Reason, got.Paths)
		}
	})
}

// What an honest power-off takes longer, so that signs of life can be heard.
func TestSignsOfLifeCostLittle(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		took := func(life LivenessChecker) time.Duration {
			b := &bmc{state: fencing.PowerOn}
			f := fencer(b)
			if f.Liveness = life; life != nil {
				f.Liveness.(*body).set(b.runs)
			}
			began := time.Now()
			if got := powerOff(t, f, c.State()); got.Outcome != cluster.OutcomeConfirmed {
				t.Fatalf("%s: %s", got.Outcome, got.Reason)
			}
			return time.Since(began)
		}
		if more := took(&body{}) - took(nil); more <= 0 || more > 150*time.Millisecond {
			t.Errorf("an honest power-off takes %s longer", more)
		}
	})
}

// A machine goes on for a moment on what is left in its power supply. Its outlet said off already, and is the right one.
func TestPowerSupplyOutlastsTheOutlet(t *testing.T) {
	for name, rest := range map[string]time.Duration{"a server": 80 * time.Millisecond, "a small machine with a large supply": 900 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
				b := &bmc{state: fencing.PowerOn}
				f := fencer(b)
				f.Liveness = &body{alive: func() bool {
					b.mu.Lock()
					defer b.mu.Unlock()
					return b.state == fencing.PowerOn || time.Since(b.turned) < rest
				}}
				got := powerOff(t, f, c.State())
				c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
				if got.Outcome != cluster.OutcomeConfirmed || len(c.State().WrongDevices("h1")) != 0 || !c.State().DeviceTrust("h1", "bmc").FollowsHost {
					t.Errorf("%s: %s; %+v", got.Outcome, got.Reason, got.Paths)
				}
			})
		})
	}
}

// With one of two feeds off before, the other one shows whether the host hangs on them. Only that one has followed it.
func TestOneFeedFollows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		h := host.Host{Name: "h1", Addresses: []string{"10.0.0.1"}}
		feeds, cfg := map[string]*bmc{"a": {state: fencing.PowerOff}, "b": {state: fencing.PowerOn}}, witness.Config{}
		for _, name := range []string{"a", "b"} {
			cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "fake", Settings: map[string]string{"feed": name}})
			h.Fence = append(h.Fence, host.FenceStep{Level: 1, Device: name})
		}
		cfg.Hosts = []host.Host{h}
		c.Must(t, witness.Configure{Config: cfg})
		for _, goesOn := range []bool{false, true} {
			feeds["b"].set(func(b *bmc) { b.state = fencing.PowerOn })
			f := &Fencer{
				Drivers:  map[string]Driver{"fake": func(s map[string]string) (fencing.Device, error) { return feeds[s["feed"]], nil }},
				Liveness: &body{alive: func() bool { return goesOn || feeds["b"].runs() }},
			}
			got := powerOff(t, f, c.State())
			follow := ""
			for _, item := range got.Paths {
				if item.FollowsHost {
					follow += item.Device
				}
			}
			if want := map[bool]cluster.Outcome{false: cluster.OutcomeConfirmed, true: cluster.OutcomeUnknown}[goesOn]; got.Outcome != want || (follow == "b") == goesOn {
				t.Errorf("the host goes on: %t: %s, %q follows: %s", goesOn, got.Outcome, follow, got.Reason)
			}
		}
	})
}

// A host that is silent may be cut off, and a device that is then switched off, by us or by others, may feed a stranger.
func TestOffAfterSilenceProvesNoDevice(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			b, h := &bmc{state: fencing.PowerOn}, &body{alive: func() bool { return true }}
			f := fencer(b)
			f.Liveness = h
			check(t, c, f)
			run(t, c, f)
			time.Sleep(time.Minute)
			h.set(func() bool { return false })
			c.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{{Host: "h3", Kind: host.SignalReach, Down: true}}})
			if ordered {
				c.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h3", By: "anna", Reason: "gone"}})
			} else {
				b.set(func(b *bmc) { b.state = fencing.PowerOff })
			}
			time.Sleep(20 * time.Minute)
			if got := c.State().IsFencingTested("h3"); got || b.runs() {
				t.Errorf("ordered: %t, proven: %t, on: %t", ordered, got, b.runs())
			}
		})
	}
}

// That a witness without descriptors hears nothing of a host does not bear out a device.
func TestWhoCannotLookProvesNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		f := fencer(&bmc{state: fencing.PowerOn})
		f.Liveness, f.ShortageSince = &body{alive: func() bool { return false }}, func(time.Time) string { return "too many open files" }
		got := powerOff(t, f, c.State())
		if got.Outcome != cluster.OutcomeUnknown || !strings.Contains(got.Reason, "too many open files") {
			t.Errorf("%s: %s", got.Outcome, got.Reason)
		}
	})
}

// distantBody is a host whose signs of life take a while to reach the witnesses.
type distantBody struct {
	runs  func() bool
	delay time.Duration
}

func (d distantBody) SignOfLifeSince(_ context.Context, host string, _ time.Time, look time.Duration) string {
	if d.runs() && d.delay <= look {
		time.Sleep(d.delay)
		return host + " still responds to w2"
	}
	time.Sleep(look)
	return ""
}

func TestOnlyTheRightDeviceOfADistantHostPassesItsTest(t *testing.T) {
	for _, isRight := range []bool{true, false} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			b := &bmc{state: fencing.PowerOn}
			f := fencer(b)
			runs := func() bool { return !isRight || b.runs() }
			f.Liveness = distantBody{runs, 450 * time.Millisecond} // three round trips of 150 ms
			_, stop := check(t, c, f)
			stop()
			got := powerOff(t, f, c.State())
			c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
			isConfirmed := got.Outcome == cluster.OutcomeConfirmed
			if isConfirmed != isRight || c.State().DeviceTrust("h1", "bmc").FollowsHost != isRight {
				t.Errorf("right device %v: %s, %s, %+v", isRight, got.Outcome, got.Reason, got.Paths)
			}
		})
	}
}
