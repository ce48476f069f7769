package fence

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
)

var (
	caseCount = flag.Uint64("slips", 12, "the number of misconfigurations to test (make campaigns tests 200)")
	firstSeed = flag.Uint64("first-seed", 1, "the first seed of TestMisconfiguredFenceDevices")
)

// TestMisconfiguredFenceDevices misconfigures the fence device of the primary, with the real
// drivers. The mistake must be visible before any failure. Even if it is never corrected, the
// leader key must not be released while the primary can write.
func TestMisconfiguredFenceDevices(t *testing.T) {
	var mu sync.Mutex
	tally := map[string]int{}
	t.Cleanup(func() {
		for _, what := range slices.Sorted(maps.Keys(tally)) {
			t.Logf("%3d %s", tally[what], what)
		}
	})
	for seed := *firstSeed; seed < *firstSeed+*caseCount; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel() // The subtests spend most of their time waiting.
			rng := rand.New(rand.NewPCG(seed, 14))
			mistake := []string{"outlet", "unit", "BMC", "cables"}[seed%4]
			s := &miswiredFixture{T: t, c: newCluster()}
			if mistake == "BMC" || mistake == "cables" && rng.IntN(2) == 0 {
				c := bmcLayout{
					named:  rng.IntN(2) == 0,
					pinned: rng.IntN(3) == 0,
					spare:  rng.IntN(2) == 0,
					at:     [3]int{1, 0, 2},
				}
				if mistake == "BMC" {
					c.at = [3]int{min(1+rng.IntN(6), 3), 1, 2}
				}
				s.rack = newBMCRack(t, c)
			} else {
				s.rack = newOutletRack(t, rng, mistake)
			}
			found, end := s.detectMiswiring(), "never configured"
			if s.checker != nil {
				end = s.failPrimary(rng.IntN(2) == 0)
			}
			if found == "refused by the check" && !s.isOn(1) {
				t.Error("a device that the check refused powered off another host")
			}
			t.Logf("%s: %s; %s", mistake, found, end)
			mu.Lock()
			defer mu.Unlock()
			tally[mistake+": "+found]++
			tally["then: "+end]++
		})
	}
}

// miswiredFixture is a witness with a misconfigured rack. The test drives it step by step, so that
// CPU load does not change the result.
type miswiredFixture struct {
	*testing.T
	rack
	c       *memlog.Node
	checker *Checker
	cutOff  atomic.Bool // cutOff disconnects h1 from all witnesses.
}

// isReachable reports whether the witnesses can reach a host, indexed from 0.
func (s *miswiredFixture) isReachable(host int) bool {
	return s.isOn(host) && (host != 0 || !s.cutOff.Load())
}

func (s *miswiredFixture) SignOfLifeSince(_ context.Context, host string, _ time.Time, _ time.Duration) string {
	if s.isReachable(int(host[1] - '1')) {
		return host + " still answers"
	}
	return ""
}

// detectMiswiring applies the configuration of the rack, and returns how the mistake shows before
// any failure.
func (s *miswiredFixture) detectMiswiring() string {
	s.c.SetUpPatroni(s.T, cluster.FastFailoverOn)
	if _, err := s.c.Apply(s.configureCommand(*s.c.State().Config)); err != nil {
		if !strings.Contains(err.Error(), "are both fenced through") {
			s.Fatal(err)
		}
		return "refused by apply"
	}
	timing := fencing.Timing{
		ContactTimeout:    time.Minute,
		CallTimeout:       time.Minute,
		OffAttemptTimeout: time.Minute,
		Linger:            100 * time.Millisecond,
	}
	s.checker = &Checker{
		Node: s.c, Timing: CheckTiming{Timeout: time.Minute}, Log: slog.New(slog.DiscardHandler),
		Fencer: &Fencer{Drivers: realDrivers, Timing: timing, AllowLocal: true, Liveness: s},
	}
	s.checker.initDefaults()
	s.checker.checkHost(s.Context(), "h1")
	s.checker.checkHost(s.Context(), "h3")
	state := s.c.State()
	switch untested, _, _ := state.UntestedHosts("demo"); {
	case len(state.ReadyWitnesses("h3")) == 0:
		s.Fatalf("a right device does not count: %+v", state.Host("h3"))
	case len(state.WrongDevices("h1")) > 0:
		return "wrong"
	case state.NoWitnessCanFence("h1"):
		return "refused by the check"
	case s.configuredTargetOff || !slices.Contains(untested, "h1"):
		s.Errorf("the miswiring was not detected: %+v", state.Host("h1"))
	}
	return "untested"
}

// failPrimary makes the primary stop renewing its lease, and returns a summary of the result. With
// cutOff, the primary is disconnected and writes until its lease expires. Otherwise its Patroni
// hangs, and it writes forever.
func (s *miswiredFixture) failPrimary(cutOff bool) string {
	s.cutOff.Store(cutOff)
	if cutOff {
		s.c.Must(s.T, host.Observe{
			Witness: "w1",
			Items:   []host.Observation{{Cluster: "demo", Kind: host.SignalRenewal, Down: true}},
		})
		s.runRound(true)
		for range 2 { // The second request sees the check results that followed the first.
			s.c.Must(s.T, cluster.RequestCmd{
				Request: cluster.Request{
					Kind:     cluster.RequestFenceOff,
					Host:     "h1",
					By:       "anna",
					Reason:   "gone",
					Override: []string{"fence.primary"},
				},
			})
			s.runRound(true)
		}
	}
	s.c.Advance(30 * time.Second)
	s.c.ExpireLease(s.T, 1)
	s.runRound(!cutOff)
	if tried := len(maps.Collect(s.c.State().Actions())); tried == 0 || s.c.State().IsFencingTested("h1") {
		s.Errorf("want the wrong device tried and still untested, got %d power-offs, %+v",
			tried, s.c.State().DeviceTrust("h1", "d1"))
	}
	return fmt.Sprintf("cut off %t, released %t, other host off %t",
		cutOff, s.c.DemoCluster().Primary == "", !s.isOn(1))
}

// runRound runs one round of the witness: it probes, decides, executes and checks. It fails the
// test if the primary is released while it still writes.
func (s *miswiredFixture) runRound(primaryWrites bool) {
	for _, w := range []string{"w1", "w2", "w3"} {
		for i := range s.devices {
			s.c.Must(s.T, host.Observe{
				Witness: w,
				Items: []host.Observation{
					{Host: fmt.Sprint("h", i+1), Kind: host.SignalReach, Down: !s.isReachable(i)},
				},
			})
		}
	}
	core := &leader.Core{Name: "w1", SinceRenewal: s.c.SinceRenewal}
	for r := core.NextRound(s.c.View(), leader.Round{}); len(r.Commands) > 0; r = core.NextRound(s.c.View(), r) {
		s.c.Must(s.T, r.Commands...)
		r.Accepted = true
	}
	for _, a := range core.ClaimActions(s.c.State(), true) {
		result := s.checker.Fencer.Execute(s.Context(), s.c.State(), a, nil)
		result.Action, result.Executor = a.ID, "w1"
		s.c.Must(s.T, result)
	}
	s.checker.checkHost(s.Context(), "h1")
	if c := s.c.DemoCluster(); c.Primary != "pg1" && primaryWrites && s.isOn(0) {
		s.Fatalf("pg1 is released and still writes: %+v", c.LastRelease)
	}
}
