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
	slips     = flag.Uint64("slips", 12, "how many slips TestSlips makes; make soak makes 200")
	firstSeed = flag.Uint64("first-seed", 1, "the first slip of TestSlips")
)

// TestSlips declares the holder's device wrongly, for the real drivers. The slip is known while all is well; nobody
// mends it, and still the holder is not released while it can write.
func TestSlips(t *testing.T) {
	var mu sync.Mutex
	sum := map[string]int{}
	t.Cleanup(func() {
		for _, what := range slices.Sorted(maps.Keys(sum)) {
			t.Logf("%3d %s", sum[what], what)
		}
	})
	for seed := *firstSeed; seed < *firstSeed+*slips; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel() // it waits
			rng := rand.New(rand.NewPCG(seed, 14))
			slip := []string{"outlet", "unit", "BMC", "cables"}[seed%4]
			s := &slipped{T: t, c: newCluster()}
			if slip == "BMC" || slip == "cables" && rng.IntN(2) == 0 {
				c := bmcs{named: rng.IntN(2) == 0, pinned: rng.IntN(3) == 0, spare: rng.IntN(2) == 0, at: [3]int{1, 0, 2}}
				if slip == "BMC" {
					c.at = [3]int{min(1+rng.IntN(6), 3), 1, 2}
				}
				s.rack = rackOfBMCs(t, c)
			} else {
				s.rack = rackOfOutlets(t, rng, slip)
			}
			found, end := s.find(), "never declared"
			if s.checker != nil {
				end = s.fail(rng.IntN(2) == 0)
			}
			if found == "refused by the check" && !s.on(1) {
				t.Error("the neighbour is powered off by a device that was refused")
			}
			t.Logf("%s: %s; %s", slip, found, end)
			mu.Lock()
			defer mu.Unlock()
			sum[slip+": "+found]++
			sum["then: "+end]++
		})
	}
}

// slipped is a witness with a rack. It goes step by step, so that a busy machine changes nothing.
type slipped struct {
	*testing.T
	rack
	c       *memlog.Node
	checker *Checker
	cutOff  atomic.Bool // h1, from all witnesses
}

func (s *slipped) hears(host int) bool { return s.on(host) && (host != 0 || !s.cutOff.Load()) }

func (s *slipped) SignOfLifeSince(_ context.Context, host string, _ time.Time, _ time.Duration) string {
	if s.hears(int(host[1] - '1')) {
		return host + " still answers"
	}
	return ""
}

// find declares the rack, and says how the slip shows while all is well.
func (s *slipped) find() string {
	s.c.SetUpPatroni(s.T, cluster.FastFailoverOn)
	if _, err := s.c.Apply(s.declare(*s.c.State().Config)); err != nil {
		if !strings.Contains(err.Error(), "are both fenced through") {
			s.Fatal(err)
		}
		return "refused by apply"
	}
	patient := fencing.Timing{ContactTimeout: time.Minute, CallTimeout: time.Minute, OffAttemptTimeout: time.Minute, Linger: 100 * time.Millisecond}
	s.checker = &Checker{
		Node: s.c, Timing: CheckTiming{Timeout: time.Minute}, Log: slog.New(slog.DiscardHandler),
		Fencer: &Fencer{Drivers: realDrivers, Timing: patient, AllowLocal: true, Liveness: s},
	}
	s.checker.defaults()
	s.checker.check(s.Context(), "h1")
	s.checker.check(s.Context(), "h3")
	state := s.c.State()
	switch unproven, _, _ := state.UntestedHosts("demo"); {
	case len(state.ReadyWitnesses("h3")) == 0:
		s.Fatalf("a right device does not count: %+v", state.Host("h3"))
	case len(state.WrongDevices("h1")) > 0:
		return "wrong"
	case state.NoWitnessCanFence("h1"):
		return "refused by the check"
	case s.dark || !slices.Contains(unproven, "h1"):
		s.Errorf("the slip is not found: %+v", state.Host("h1"))
	}
	return "not proven"
}

// fail lets the holder renew no more. Cut off, it writes until its lease is over; else its Patroni hangs, and it writes for ever.
func (s *slipped) fail(cutOff bool) string {
	s.cutOff.Store(cutOff)
	if cutOff {
		s.c.Must(s.T, host.Observe{Witness: "w1", Items: []host.Observation{{Cluster: "demo", Kind: host.SignalRenewal, Down: true}}})
		s.turn(true)
		for range 2 { // the second order meets what the check has made of the first
			s.c.Must(s.T, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h1", By: "anna", Reason: "gone", Override: []string{"fence.primary"}}})
			s.turn(true)
		}
	}
	s.c.Advance(30 * time.Second)
	s.c.ExpireLease(s.T, 1)
	s.turn(!cutOff)
	if tried := len(maps.Collect(s.c.State().Actions())); tried == 0 || s.c.State().IsFencingTested("h1") {
		s.Errorf("want the wrong device tried, and not proven: %d power-offs, %+v", tried, s.c.State().DeviceTrust("h1", "d1"))
	}
	return fmt.Sprintf("cut off %t, released %t, neighbour off %t", cutOff, s.c.DemoCluster().Primary == "", !s.on(1))
}

// turn is one round of a witness: probe, decide, execute, check.
func (s *slipped) turn(writes bool) {
	for _, w := range []string{"w1", "w2", "w3"} {
		for i := range s.declared {
			s.c.Must(s.T, host.Observe{Witness: w, Items: []host.Observation{{Host: fmt.Sprint("h", i+1), Kind: host.SignalReach, Down: !s.hears(i)}}})
		}
	}
	core := &leader.Core{Name: "w1", SinceRenewal: s.c.SinceRenewal}
	for r := core.NextRound(s.c.View(), leader.Round{}); len(r.Commands) > 0; r = core.NextRound(s.c.View(), r) {
		s.c.Must(s.T, r.Commands...)
		r.Accepted = true
	}
	for _, a := range core.ClaimActions(s.c.State(), true) {
		f := s.checker.Fencer.Execute(s.Context(), s.c.State(), a, nil)
		f.Action, f.Executor = a.ID, "w1"
		s.c.Must(s.T, f)
	}
	s.checker.check(s.Context(), "h1")
	if c := s.c.DemoCluster(); c.Primary != "pg1" && writes && s.on(0) {
		s.Fatalf("pg1 is released and still writes: %+v", c.LastRelease)
	}
}
