package fence

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// cloudInstance is a device with the timing of the EC2 driver, which needs stopTime to stop.
type cloudInstance struct {
	*bmc
	stopTime time.Duration
}

func (cloudInstance) TimingOverrides() fencing.Timing { return (&vm.EC2Config{}).Timing() }

func (c cloudInstance) isStopping() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == fencing.PowerOff && time.Since(c.switchedAt) < c.stopTime
}

func (c cloudInstance) Read(ctx context.Context) (fencing.Reading, error) {
	reading, err := c.bmc.Read(ctx)
	if c.isStopping() {
		reading.State = fencing.PowerTransition
	}
	return reading, err
}

func (c cloudInstance) Off(ctx context.Context) error {
	switch reading, err := c.Read(ctx); {
	case err != nil || reading.State == fencing.PowerTransition:
		return err
	case reading.State == fencing.PowerOff:
		return fencing.ErrAlreadyInState
	}
	return c.bmc.Off(ctx)
}

// useDevice makes f open dev for every device with the driver "fake".
func useDevice(f *Fencer, dev fencing.Device) *Fencer {
	f.Drivers = map[string]Driver{"fake": func(map[string]string) (fencing.Device, error) { return dev, nil }}
	return f
}

// slowRequest is a request for a host whose device is a cloudInstance.
type slowRequest struct {
	node     *memlog.Node
	instance cloudInstance
	host     *fakeHost
}

// startSlowRequest submits a request to witnesses that run their leader loop.
func startSlowRequest(t *testing.T, c *memlog.Node, request cluster.Request, stopTime time.Duration) *slowRequest {
	c.SetAlive("w1", "w2", "w3")
	r := &slowRequest{node: c, instance: cloudInstance{&bmc{state: fencing.PowerOn}, stopTime}}
	r.host = &fakeHost{alive: r.instance.isHostRunning}
	startLeaderLoop(t, c, useDevice(&Fencer{Liveness: r.host}, r.instance))
	request.By = "anna"
	request.Reason = "test"
	c.Must(t, cluster.RequestCmd{Request: request, ArrivedAt: max(c.State().Elapsed(), 1)})
	return r
}

func (r *slowRequest) current() *cluster.Request {
	return textutil.CollectValues(r.node.State().Requests())[0]
}

func (r *slowRequest) isDeviceTested() bool {
	return r.node.State().DeviceTrust(r.current().Host, "bmc").FollowsHost
}

var rebootReplica = cluster.Request{Kind: cluster.RequestReboot, Host: "h3"}

func TestRebootOfASlowInstanceTestsItsDevice(t *testing.T) {
	for stopTime := 60 * time.Second; stopTime < 9*time.Minute; stopTime += 43 * time.Second {
		memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
			r := startSlowRequest(t, c, rebootReplica, stopTime)
			time.Sleep(stopTime + time.Minute)
			must.Equal(t, r.current().Status, cluster.StatusDone, stopTime, r.current().Message)
			must.Equal(t, r.instance.receivedCommands(), "off on")
			must.Equal(t, r.isDeviceTested(), true, stopTime)
			must.Equal(t, len(textutil.CollectValues(c.State().Actions())), 2, "the power-off was not reassigned")
			for _, ev := range c.State().Events(0) {
				isAboutFencing := strings.HasPrefix(ev.Kind, "fence-") || ev.Kind == "wrong-device"
				isFailure := isAboutFencing && ev.Severity != entry.SeverityInfo
				must.Equal(t, isFailure, false, ev.Kind, ev.Text())
			}
		})
	}
}

func TestSlowPowerOffOfAnotherMachineIsNotConfirmed(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		r := startSlowRequest(t, c, rebootReplica, 3*time.Minute)
		r.host.set(alwaysRuns)
		time.Sleep(5 * time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusFailed)
		must.Contain(t, r.current().Message.String(), "configured for the wrong machine")
		must.Equal(t, r.isDeviceTested(), false)
	})
}

func TestSlowPowerOffOfASilentHostTestsNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		instance := cloudInstance{&bmc{state: fencing.PowerOn}, 100 * time.Second}
		f := useDevice(&Fencer{Liveness: &fakeHost{alive: func() bool { return false }}}, instance)
		action := &cluster.Action{ID: "1.0", Kind: cluster.ActionFenceOff, Host: "h1"}
		f.Execute(t.Context(), c.State(), action, nil)
		result := f.Execute(t.Context(), c.State(), action, nil)
		must.Equal(t, result.Outcome, cluster.OutcomeConfirmed)
		must.Equal(t, slices.ContainsFunc(result.Paths, func(o host.Observation) bool { return o.FollowsHost }), false)
	})
}

func TestRequestGivesUpOnAnInstanceThatNeverStops(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		r := startSlowRequest(t, c, cluster.Request{Kind: cluster.RequestFenceOff, Host: "h3"}, time.Hour)
		time.Sleep(9 * time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusRunning)
		must.Contain(t, c.State().Action(r.current().Action).Reason.String(), "h3 is not off yet")
		time.Sleep(3 * time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusFailed)
		must.Contain(t, r.current().Message.String(), "may still be running", "may still power off")
	})
}

func TestDeviceThatFailsDuringASlowPowerOffLeavesItUnconfirmed(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		r := startSlowRequest(t, c, rebootReplica, time.Hour)
		time.Sleep(74 * time.Second)
		r.instance.set(func(b *bmc) { b.fault = "no route to host" })
		time.Sleep(time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusFailed)
		must.Equal(t, c.State().Action(r.current().Action).Outcome, cluster.OutcomeUnknown)
		must.Contain(t, r.current().Message.String(), "may still power off")
	})
}

func TestContinuedPowerOffRecordsAnUnfinishedStop(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		r := startSlowRequest(t, c, rebootReplica, time.Hour)
		time.Sleep(time.Second)
		c.Must(t, cluster.ActionResult{
			Action: r.current().Action, Executor: "w1", Outcome: cluster.OutcomeUnknown, SlowOffTimeout: time.Hour,
			Paths: []host.Observation{{Host: "h3", Kind: host.SignalUnfinishedStop, Device: "bmc", Detail: "hv1"}},
		})
		must.Equal(t, r.current().Status, cluster.StatusRunning)
		must.Equal(t, c.State().DeviceTrust("h3", "bmc").UnfinishedStop, "hv1")
	})
}

// A failover counts the failed attempts, and gives each attempt to another witness.
func TestSlowRequestHandsOverToAFailover(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		request := cluster.Request{Kind: cluster.RequestFenceOff, Host: "h1", Override: []string{"fence.primary"}}
		r := startSlowRequest(t, c, request, time.Hour)
		time.Sleep(30 * time.Second)
		c.ExpireLease(t, 1)
		time.Sleep(time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusFailed)
		must.Equal(t, c.State().PendingPowerOff("h1").Request, 0)
	})
}

func TestSlowPowerOffEndsIfTheSituationChanges(t *testing.T) {
	for want, change := range map[string]func(*testing.T, *memlog.Node){
		"h3 seems to have restarted": func(t *testing.T, c *memlog.Node) {
			c.ExpireLease(t, 3)
			c.Must(t, cluster.LeaseGrant{ID: 13, TTL: 30},
				memlog.PutDemoKey("members/pg3", `{"role":"replica","state":"running"}`, 13))
		},
		"h3 became the primary of demo": func(t *testing.T, c *memlog.Node) {
			c.Must(t, cluster.Txn{Req: memlog.ReleaseLeaderKeyTxn("pg1")}, memlog.PutDemoKey("leader", "pg3", 3))
		},
		"anna has requested a power-on of h3": func(t *testing.T, c *memlog.Node) {
			requestForH3(t, c, cluster.RequestFenceOn)
		},
	} {
		t.Run(want, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
				r := &slowRequest{node: c}
				startLeaderLoop(t, c, useDevice(&Fencer{}, hungAgent{&bmc{state: fencing.PowerOn}, time.Hour}))
				requestForH3(t, c, cluster.RequestFenceOff) // A request without a deadline blocks no promotion.
				time.Sleep(100 * time.Second)
				must.Equal(t, r.current().Status, cluster.StatusRunning)
				change(t, c)
				time.Sleep(time.Minute)
				must.Equal(t, r.current().Status, cluster.StatusFailed)
				must.Contain(t, r.current().Message.String(), want, "may still power off")
			})
		})
	}
}

func TestSlowRebootSurvivesAnElection(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		request := rebootReplica
		request.Timeout = 30 * time.Second
		r := startSlowRequest(t, c, request, 4*time.Minute)
		time.Sleep(100 * time.Second)
		c.Must(t, entry.Noop{Leaderless: c.State().Leaderless + time.Second})
		time.Sleep(4 * time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusDone, r.current().Message)
	})
}

func TestReassignmentDoesNotExtendASlowPowerOff(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		r := startSlowRequest(t, c, rebootReplica, time.Hour)
		time.Sleep(9 * time.Minute)
		replacement := cluster.PlannedAction{Kind: cluster.ActionFenceOff, Host: "h3", Replaces: r.current().Action}
		c.Must(t, cluster.DecisionCmd{
			Decision: cluster.Decision{Request: r.current().ID, Actions: []cluster.PlannedAction{replacement}},
		})
		time.Sleep(3 * time.Minute)
		must.Equal(t, r.current().Status, cluster.StatusFailed)
		must.Contain(t, r.current().Message.String(), "may still power off")
	})
}

// packedDevice is a device whose program needs some time to start when it is first used.
type packedDevice struct {
	*bmc
	readyAt func() time.Time
}

func (p packedDevice) Prepare(ctx context.Context) { retry.Sleep(ctx, time.Until(p.readyAt())) }

func (p packedDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	if p.Prepare(ctx); ctx.Err() != nil {
		return fencing.NewReadiness(fencing.Reading{}, errors.New("the program has not started yet"))
	}
	return p.bmc.Check(ctx)
}

func newPackedFencer(startTime time.Duration) *Fencer {
	readyAt := sync.OnceValue(func() time.Time { return time.Now().Add(startTime) })
	return useDevice(&Fencer{}, packedDevice{&bmc{state: fencing.PowerOn}, readyAt})
}

func TestStartOfTheProgramIsNotAFailedCheck(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		startChecker(t, c, newPackedFencer(time.Minute))
		time.Sleep(70 * time.Second)
		ready, _ := c.State().FenceReadiness("h1", "w1")
		must.Equal(t, ready, host.ReadyYes)
		for _, ev := range c.State().Events(0) {
			must.Equal(t, ev.Rule == "fence.path", false, ev.Text())
		}

		tested := must.Get(newPackedFencer(10*time.Second).Check(t.Context(), c.State(), "h1"))(t)
		must.Equal(t, tested.Devices[0].Ready, true, tested.Devices[0].Errors)
		validated := newPackedFencer(10*time.Second).CheckDevices(t.Context(), c.State().Config, []string{"bmc"})
		must.Equal(t, validated["bmc"].Ready, true, validated["bmc"].Errors)
	})
}

func TestProgramThatHangsLeavesTimeForOtherDevices(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		cfg := c.State().Config
		prepareHost(ctx, newPackedFencer(time.Hour).openHost(cfg, cfg.Host("h1")))
		deadline, _ := ctx.Deadline()
		must.Equal(t, time.Until(deadline) >= 5*time.Second, true)
	})
}

func TestFailedCheckIsRepeatedWithABackoff(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		b := &bmc{state: fencing.PowerOn, fault: "connection refused"}
		startChecker(t, c, newFencer(b))
		time.Sleep(30 * time.Second)
		must.Equal(t, c.State().NoWitnessCanFence("h1"), true)
		b.set(func(b *bmc) { b.fault = "" })
		time.Sleep(30 * time.Second)
		must.Equal(t, c.State().NoWitnessCanFence("h1"), false)

		b.set(func(b *bmc) { b.fault = "connection refused" })
		time.Sleep(time.Hour)
		before := b.checkCount()
		time.Sleep(time.Hour)
		must.Equal(t, b.checkCount()-before <= 3*16, true, "a lasting failure is checked at the routine interval")
	})
}

func TestRejectedLoginIsNotRepeatedEarly(t *testing.T) {
	for name, c := range map[string]struct {
		driver     string
		permanent  bool
		wantChecks int
	}{
		"a driver reports the rejection":       {"fake", true, 1},
		"a fence agent reports only a failure": {"agent", false, 2},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			rejecting := &bmc{fault: "wrong password", permanent: c.permanent}
			f := newFencer(rejecting)
			f.Drivers["agent"] = f.Drivers["fake"]
			f.Drivers["down"] = newFencer(&bmc{fault: "no route to host"}).Drivers["fake"]
			cfg := *node.State().Config
			cfg.Devices = []host.Device{{Name: "bmc", Driver: "down"}, {Name: "login", Driver: c.driver}}
			cfg.Hosts = slices.Clone(cfg.Hosts)
			cfg.Hosts[0].Fence = []host.FenceStep{{Level: 1, Device: "login"}}
			cfg.Hosts[1].Fence = []host.FenceStep{{Level: 1, Device: "bmc"}, {Level: 2, Device: "login"}}
			node.Must(t, witness.Configure{Config: cfg})
			startChecker(t, node, f)
			time.Sleep(3 * time.Minute)
			// The unreachable device of h2 needs a second check before it is reported.
			must.Equal(t, rejecting.checkCount(), c.wantChecks+2, name)
		})
	}
}

func TestLongDeviceErrorKeepsItsNextStep(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		const nextStep = "Grant the privilege"
		b := &bmc{fault: strings.Repeat("This is the cause. ", 35) + nextStep, permanent: true}
		result := powerOff(t, newFencer(b), c.State())
		must.Contain(t, result.Reason, nextStep, "then fence again.")
		c.Must(t, host.Observe{Witness: "w1", Items: result.Paths})
		must.Contain(t, c.State().Host("h1").FencePaths[0].Detail, nextStep)
		state := fencing.Check(t.Context(), fencing.Host{Levels: []fencing.Level{{b}}}, fencing.Timing{})
		must.Contain(t, state.Devices[0].Error, nextStep)
	})
}

// hungAgent is a device that never powers off, and allows itself the given time for that.
type hungAgent struct {
	*bmc
	timeout time.Duration
}

func (hungAgent) Off(context.Context) error { return nil }
func (a hungAgent) TimingOverrides() fencing.Timing {
	return fencing.Timing{OffAttemptTimeout: a.timeout}
}

// The warning is in a core package, which cannot use the timing of package fencing.
func TestWarningMatchesTheTimeThatAnAgentGets(t *testing.T) {
	for _, timeout := range []time.Duration{45 * time.Second, 50 * time.Second, 51 * time.Second, 5 * time.Minute} {
		memlog.RunInVirtualTime(t, func(t *testing.T, _ *memlog.Node) {
			first, second := hungAgent{&bmc{state: fencing.PowerOn}, timeout}, &bmc{state: fencing.PowerOn}
			levels := []fencing.Level{{first}, {second}}
			agent := fencing.Off(t.Context(), fencing.Host{Levels: levels}, fencing.Timing{}).Evidence.Devices[0]
			isCutShort := agent.Finished.Sub(agent.Started) < timeout

			isWarned := func(laterDriver string) bool {
				cfg := witness.Config{
					Devices: []host.Device{
						{Name: "a", Driver: "agent", Settings: map[string]string{"attempt_timeout": timeout.String()}},
						{Name: "b", Driver: laterDriver},
					},
					Hosts: []host.Host{
						{Name: "h", Fence: []host.FenceStep{{Level: 1, Device: "a"}, {Level: 2, Device: "b"}}},
					},
				}
				return slices.ContainsFunc(cfg.Warnings(), func(w host.ValidationError) bool {
					return w.Path == "devices[0].settings.attempt_timeout"
				})
			}
			must.Equal(t, isWarned("redfish"), isCutShort, timeout)
			must.Equal(t, isWarned("manual"), false, timeout)
		})
	}
}
