package fence

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// linger is how long a device that is already Off must stay Off. All times in this file are
// virtual.
const linger = 20 * time.Second

// powerLoss is a fixture in which the primary, h1, is about to lose power. Its BMC stays reachable.
type powerLoss struct {
	node     *memlog.Node
	bmc      *bmc
	fakeHost *fakeHost
	fencer   *Fencer
}

func newPowerLoss(t *testing.T, node *memlog.Node) *powerLoss {
	p := &powerLoss{node: node, bmc: &bmc{state: fencing.PowerOn, booted: time.Now().Add(-time.Hour)}}
	p.fakeHost = &fakeHost{alive: func() (on bool) {
		p.bmc.set(func(b *bmc) { on = b.state == fencing.PowerOn })
		return on
	}}
	p.fencer = newFencer(p.bmc)
	p.fencer.Liveness = p.fakeHost
	return p
}

func (p *powerLoss) losePower() { p.bmc.set(func(b *bmc) { b.state = fencing.PowerOff }) }

// timePowerOff powers h1 off, and returns the result and how long it took.
func (p *powerLoss) timePowerOff(t *testing.T) (cluster.ActionResult, time.Duration) {
	began := time.Now()
	got := powerOff(t, p.fencer, p.node.State())
	took := time.Since(began)
	time.Sleep(longLivenessWindow) // The fake check for signs of life ignores its context.
	return got, took
}

// TestHostThatIsAlreadyOff checks that the linger time is skipped only if every condition for that
// holds.
func TestHostThatIsAlreadyOff(t *testing.T) {
	const allHold = "every condition holds"
	for name, spoil := range map[string]func(*testing.T, *powerLoss){
		allHold: func(*testing.T, *powerLoss) {},
		"the device is not tested": func(t *testing.T, p *powerLoss) {
			item := host.Observation{Host: "h1", Kind: host.SignalPower, Device: "bmc"}
			wrong := item
			wrong.Down, wrong.Detail = true, "it reported Off"
			p.node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{wrong, item}})
		},
		"the On reading is old": func(*testing.T, *powerLoss) { time.Sleep(maxOnReadingAge + time.Second) },
		"the witness has restarted": func(_ *testing.T, p *powerLoss) {
			p.fencer = newFencer(p.bmc)
			p.fencer.Liveness = p.fakeHost
		},
		"the BMC has restarted": func(_ *testing.T, p *powerLoss) { p.bmc.booted = time.Now().Add(-10 * time.Minute) },
		"the BMC reports no boot time": func(t *testing.T, p *powerLoss) {
			p.bmc.booted = time.Time{}
			must.Get(p.fencer.Check(t.Context(), p.node.State(), "h1"))(t)
		},
		"a witness hears the host": func(_ *testing.T, p *powerLoss) {
			until := time.Now().Add(time.Millisecond)
			p.fakeHost.set(func() bool { return time.Now().Before(until) })
		},
		"the host could start writable": func(t *testing.T, p *powerLoss) {
			p.node.Must(t, memlog.PutDemoKey("config", `{"pause":true}`, 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				p := newPowerLoss(t, node)
				tested := host.Observation{Host: "h1", Kind: host.SignalPower, Device: "bmc", FollowsHost: true}
				node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{tested}})
				must.Get(p.fencer.Check(t.Context(), node.State(), "h1"))(t)
				spoil(t, p)
				p.losePower()
				got, took := p.timePowerOff(t)
				must.Equal(t, got.Outcome, cluster.OutcomeConfirmed, got.Reason)
				must.Equal(t, p.bmc.receivedCommands(), "off")
				tooSlow := name == allHold && took >= longLivenessWindow/2
				tooFast := name != allHold && took < linger
				if tooSlow || tooFast {
					t.Errorf("confirmed after %s: %s", took, got.Reason)
				}
			})
		})
	}
}

// TestWaitRunsInParallelWithTheLease checks that an untested device gets no command before the
// lease expires, but that its Off readings count from the first suspicion.
func TestWaitRunsInParallelWithTheLease(t *testing.T) {
	const lease = 15 * time.Second
	pulse := func(edit func(*bmc)) func(*powerLoss) {
		return func(p *powerLoss) {
			p.bmc.set(edit)
			time.Sleep(2 * time.Second)
			p.bmc.set(func(b *bmc) { b.state, b.fault = fencing.PowerOff, "" })
		}
	}
	for name, c := range map[string]struct {
		witness string
		midway  func(*powerLoss)
		counted time.Duration // counted is the part of the lease that counts toward the linger time.
	}{
		"off all the time": {"w1", pulse(func(*bmc) {}), lease},
		"on in between":    {"w1", pulse(func(b *bmc) { b.state = fencing.PowerOn }), 3 * time.Second},
		"the BMC is silent in between": {
			"w1",
			pulse(func(b *bmc) { b.fault = "connection refused" }),
			3 * time.Second,
		},
		"a witness that will not execute": {"w2", pulse(func(*bmc) {}), 0},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				p := newPowerLoss(t, node)
				ready := host.Observation{Host: "h1", Kind: host.SignalFence, Device: "bmc"}
				node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{ready}})
				startChecker(t, node.Witness(c.witness), p.fencer)
				time.Sleep(time.Minute)
				p.losePower()
				for _, w := range []string{"w1", "w2"} {
					down := host.Observation{Host: "h1", Kind: host.SignalReach, Down: true}
					node.Must(t, host.Observe{Witness: w, Items: []host.Observation{down}})
				}
				time.Sleep(lease - 5*time.Second)
				c.midway(p)
				time.Sleep(3 * time.Second)
				must.Equal(t, p.bmc.receivedCommands(), "", "commands before the end of the lease")
				got, took := p.timePowerOff(t)
				must.Equal(t, got.Outcome, cluster.OutcomeConfirmed, got.Reason)
				must.Equal(t, p.bmc.receivedCommands(), "off")
				if want := linger - c.counted + longLivenessWindow; took < want || took > want+time.Second {
					t.Errorf("confirmed after %s, want %s: %s", took, want, got.Reason)
				}
			})
		})
	}
}
