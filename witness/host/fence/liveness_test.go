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

// fakeHost is a LivenessChecker that reports a sign of life while alive returns true.
type fakeHost struct {
	mu    sync.Mutex
	alive func() bool
}

func (b *fakeHost) SignOfLifeSince(_ context.Context, host string, _ time.Time, look time.Duration) string {
	b.mu.Lock()
	alive := b.alive
	b.mu.Unlock()
	if alive() {
		return host + " still responds to w2 by accepting connections on 10.0.0.1:5432"
	}
	time.Sleep(look)
	return ""
}

func (b *fakeHost) set(alive func() bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.alive = alive
}

// isHostRunning reports whether the machine behind the BMC is running. It keeps running for 10 ms
// after a power-off.
func (b *bmc) isHostRunning() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state == fencing.PowerOn || time.Since(b.switchedAt) < 10*time.Millisecond
}

func powerOff(t *testing.T, f *Fencer, s *witness.State) cluster.ActionResult {
	return f.Execute(t.Context(), s, &cluster.Action{Kind: cluster.ActionFenceOff, Host: "h1"}, nil)
}

// TestWrongDeviceIsDetectedAndConfirmsNoPowerOff checks that a device that reports Off for a live
// host is recorded before it is needed, and confirms no power-off until it is repaired.
func TestWrongDeviceIsDetectedAndConfirmsNoPowerOff(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		// The device is an unused outlet.
		b, h := &bmc{state: fencing.PowerOff}, &fakeHost{alive: func() bool { return true }}
		f := newFencer(b)
		f.Liveness = h
		_, stop := startChecker(t, c, f)
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 1 ||
			!strings.Contains(got[0].WrongReason, "still responds to w2") {
			t.Fatalf("while all is well: %+v", got)
		}
		if can := c.State().ReadyWitnesses("h1"); len(can) != 0 {
			t.Errorf("%v count as able to power it off", can)
		}
		refuted := powerOff(t, f, c.State())
		namesSign := strings.Contains(refuted.Reason, "h1 still responds to w2")
		namesCause := strings.Contains(refuted.Reason, "configured for the wrong machine")
		if refuted.Outcome != cluster.OutcomeUnknown || !namesSign || !namesCause {
			t.Errorf("a power-off by it: %s, %s", refuted.Outcome, refuted.Reason)
		}
		h.set(b.isHostRunning)
		b.set(func(b *bmc) { b.state = fencing.PowerOn })
		time.Sleep(time.Minute)
		if got := c.State().WrongDevices("h1"); len(got) != 0 || len(c.State().ReadyWitnesses("h1")) != 1 {
			t.Fatalf("want a ready witness and no wrong devices after the device reported on, got %+v", got)
		}
		stop()
		got := powerOff(t, f, c.State())
		c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
		if got.Outcome != cluster.OutcomeConfirmed || !c.State().DeviceTrust("h1", "bmc").FollowsHost {
			t.Errorf("a power-off by the right device: %s, %s, %+v", got.Outcome, got.Reason, got.Paths)
		}
	})
}

// TestLivenessCheckAddsLittleDelay checks that listening for signs of life adds at most 150 ms to a
// normal power-off.
func TestLivenessCheckAddsLittleDelay(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		took := func(life LivenessChecker) time.Duration {
			b := &bmc{state: fencing.PowerOn}
			f := newFencer(b)
			if f.Liveness = life; life != nil {
				f.Liveness.(*fakeHost).set(b.isHostRunning)
			}
			began := time.Now()
			if got := powerOff(t, f, c.State()); got.Outcome != cluster.OutcomeConfirmed {
				t.Fatalf("%s: %s", got.Outcome, got.Reason)
			}
			return time.Since(began)
		}
		if more := took(&fakeHost{}) - took(nil); more <= 0 || more > 150*time.Millisecond {
			t.Errorf("an honest power-off takes %s longer", more)
		}
	})
}

// TestPowerSupplyOutlastsTheOutlet checks that a device is not marked as wrong if the host briefly
// keeps running on residual power.
func TestPowerSupplyOutlastsTheOutlet(t *testing.T) {
	for name, holdUp := range map[string]time.Duration{
		"a server":                            80 * time.Millisecond,
		"a small machine with a large supply": 900 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
				b := &bmc{state: fencing.PowerOn}
				f := newFencer(b)
				f.Liveness = &fakeHost{alive: func() bool {
					b.mu.Lock()
					defer b.mu.Unlock()
					return b.state == fencing.PowerOn || time.Since(b.switchedAt) < holdUp
				}}
				got := powerOff(t, f, c.State())
				c.Must(t, host.Observe{Witness: "w1", Items: got.Paths})
				isMarkedWrong := len(c.State().WrongDevices("h1")) != 0
				isTested := c.State().DeviceTrust("h1", "bmc").FollowsHost
				if got.Outcome != cluster.OutcomeConfirmed || isMarkedWrong || !isTested {
					t.Errorf("%s: %s; %+v", got.Outcome, got.Reason, got.Paths)
				}
			})
		})
	}
}

// TestOnlyTheSwitchedFeedIsMarkedAsTested covers a host with one of two feeds already off. Only the
// other feed is marked as tested, and only if the host stops responding.
func TestOnlyTheSwitchedFeedIsMarkedAsTested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		h := host.Host{Name: "h1", Addresses: []string{"10.0.0.1"}}
		feeds, cfg := map[string]*bmc{"a": {state: fencing.PowerOff}, "b": {state: fencing.PowerOn}}, witness.Config{}
		for _, name := range []string{"a", "b"} {
			cfg.Devices = append(cfg.Devices, host.Device{
				Name:     name,
				Driver:   "fake",
				Settings: map[string]string{"feed": name},
			})
			h.Fence = append(h.Fence, host.FenceStep{Level: 1, Device: name})
		}
		cfg.Hosts = []host.Host{h}
		c.Must(t, witness.Configure{Config: cfg})
		for _, keepsRunning := range []bool{false, true} {
			feeds["b"].set(func(b *bmc) { b.state = fencing.PowerOn })
			f := &Fencer{
				Drivers: map[string]Driver{
					"fake": func(s map[string]string) (fencing.Device, error) { return feeds[s["feed"]], nil },
				},
				Liveness: &fakeHost{alive: func() bool { return keepsRunning || feeds["b"].isHostRunning() }},
			}
			got := powerOff(t, f, c.State())
			follow := ""
			for _, item := range got.Paths {
				if item.FollowsHost {
					follow += item.Device
				}
			}
			want := cluster.OutcomeConfirmed
			if keepsRunning {
				want = cluster.OutcomeUnknown
			}
			if got.Outcome != want || (follow == "b") == keepsRunning {
				t.Errorf("the host goes on: %t: %s, %q follows: %s", keepsRunning, got.Outcome, follow, got.Reason)
			}
		}
	})
}

// TestPowerOffOfAnUnreachableHostLeavesTheDeviceUntested checks that a device is not marked as
// tested if the host was already unreachable. The host may only be disconnected, and the device may
// power another machine.
func TestPowerOffOfAnUnreachableHostLeavesTheDeviceUntested(t *testing.T) {
	for _, requested := range []bool{false, true} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			b, h := &bmc{state: fencing.PowerOn}, &fakeHost{alive: func() bool { return true }}
			f := newFencer(b)
			f.Liveness = h
			startChecker(t, c, f)
			startLeaderLoop(t, c, f)
			time.Sleep(time.Minute)
			h.set(func() bool { return false })
			c.Must(t, host.Observe{
				Witness: "w1",
				Items:   []host.Observation{{Host: "h3", Kind: host.SignalReach, Down: true}},
			})
			if requested {
				c.Must(t, cluster.RequestCmd{
					Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h3", By: "anna", Reason: "gone"},
				})
			} else {
				b.set(func(b *bmc) { b.state = fencing.PowerOff })
			}
			time.Sleep(20 * time.Minute)
			if got := c.State().IsFencingTested("h3"); got || b.isHostRunning() {
				t.Errorf("requested=%t: got tested=%t and on=%t, want both false", requested, got, b.isHostRunning())
			}
		})
	}
}

// TestWitnessWithoutFileDescriptorsConfirmsNoPowerOff checks that a witness without file
// descriptors does not take the host's silence as confirmation of a power-off.
func TestWitnessWithoutFileDescriptorsConfirmsNoPowerOff(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		f := newFencer(&bmc{state: fencing.PowerOn})
		f.Liveness, f.ShortageSince = &fakeHost{alive: func() bool {
			return false
		}}, func(time.Time) string { return "too many open files" }
		got := powerOff(t, f, c.State())
		if got.Outcome != cluster.OutcomeUnknown || !strings.Contains(got.Reason, "too many open files") {
			t.Errorf("%s: %s", got.Outcome, got.Reason)
		}
	})
}

// distantHost is a host whose signs of life take a while to reach the witnesses.
type distantHost struct {
	runs  func() bool
	delay time.Duration
}

func (d distantHost) SignOfLifeSince(_ context.Context, host string, _ time.Time, look time.Duration) string {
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
			f := newFencer(b)
			runs := func() bool { return !isRight || b.isHostRunning() }
			f.Liveness = distantHost{runs, 450 * time.Millisecond} // This is three round trips of 150 ms.
			_, stop := startChecker(t, c, f)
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

// quietHost accepts no connections. Its only sign of life is a keepalive that it sends after a second.
type quietHost struct{ distantHost }

func (q quietHost) SignOfLifeSince(_ context.Context, host string, _ time.Time, window time.Duration) string {
	time.Sleep(min(window, time.Second))
	if window >= time.Second && q.runs() {
		return host + " still responds to w2"
	}
	return ""
}

func TestOnlyAnOperatorsPowerOffWaitsForTheSignOfLifeThatTestsTheDevice(t *testing.T) {
	for _, author := range []string{"operator", "fence agent", "witnesses"} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			b := &bmc{state: fencing.PowerOn}
			f := newFencer(b)
			f.Liveness = quietHost{distantHost{runs: b.isHostRunning}}
			_, stop := startChecker(t, c, f)
			stop()
			action := &cluster.Action{Kind: cluster.ActionFenceOff, Host: "h1"}
			request := cluster.Request{Kind: cluster.RequestReboot, Host: "h1", By: "anna", Reason: "a test"}
			if author == "fence agent" {
				request.Requester = "h2"
			}
			if author != "witnesses" {
				c.Must(t, cluster.RequestCmd{Request: request})
				action.Request = c.State().Index
			}
			c.Must(t, host.Observe{Witness: "w1", Items: f.Execute(t.Context(), c.State(), action, nil).Paths})
			if isTested := c.State().DeviceTrust("h1", "bmc").FollowsHost; isTested != (author == "operator") {
				t.Errorf("after a power-off by the %s, the device is tested: %v", author, isTested)
			}
		})
	}
}

// slowlyRenewingHost is a quietHost that also renews a lease every few seconds.
type slowlyRenewingHost struct{ quietHost }

func (h slowlyRenewingHost) AwaitRenewal(ctx context.Context, host string, since time.Time) string {
	return renewingHost{h.runs}.AwaitRenewal(ctx, host, since)
}

func TestPowerOffWithoutItsTestTimePredictsTheNextOne(t *testing.T) {
	for _, passesTest := range []bool{true, false} {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			run := func(request uint64) (total, testTime time.Duration) {
				b := &bmc{state: fencing.PowerOn}
				f := newFencer(b)
				responds := func() bool { return passesTest && b.isHostRunning() }
				f.Liveness = slowlyRenewingHost{quietHost{distantHost{runs: responds}}}
				began := time.Now()
				action := &cluster.Action{Kind: cluster.ActionFenceOff, Host: "h1", Request: request}
				result := f.Execute(t.Context(), c.State(), action, nil)
				c.Must(t, host.Observe{Witness: "w1", Items: result.Paths})
				return time.Since(began), result.TestTime
			}
			request := cluster.Request{Kind: cluster.RequestReboot, Host: "h1", By: "anna", Reason: "a test"}
			c.Must(t, cluster.RequestCmd{Request: request})
			first, testTime := run(c.State().Index)
			next, _ := run(0)
			if predicted := first - testTime; (predicted - next).Abs() > next/4 {
				t.Errorf("test passed: %v. The next power-off took %s, want about %s", passesTest, next, predicted)
			}
		})
	}
}
