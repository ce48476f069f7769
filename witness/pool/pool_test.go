package pool_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
)

// failOpenBelow returns an edit that sets the routing policy of a pool, and makes the pool ignore
// its checks if fewer than n targets are healthy.
func failOpenBelow(n int, choice string) func(*pool.PoolSpec) {
	return func(p *pool.PoolSpec) {
		p.MinUp = n
		p.BelowMinUp = pool.BelowMinUpAll
		p.RoutingPolicy = choice
	}
}

// TestPoolAnswers checks which targets are chosen after each event of a scenario.
func TestPoolAnswers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		edit  func(*pool.PoolSpec)
		steps string // Each step has the form "event → chosen targets".
	}{
		{"a majority decides", nil, "w1 a down → a b | w2 a down → b | w1 a up → b | w2 a up → a b"},
		{
			"a tie changes nothing",
			nil,
			"w3 dies → a b | w1 a down → a b | w2 a up → a b | w2 a down → b | w2 a up → b | w1 a up → a b",
		},
		{
			"who is dead does not vote",
			nil,
			"w1 a down → a b | w2 a up → a b | w3 a up → a b | w2 dies → a b | w3 dies → b",
		},
		{"levels", nil, "all a down → b | all b down → c | all c down →  | all b up → b | all a up → a b"},
		{
			"failback by hand",
			func(p *pool.PoolSpec) { p.Failback = pool.FailbackManual },
			"all a down → b | all b down → c | all a up → c | wait 24h → c | force a primary 1m → a | wait 2m → a",
		},
		{
			"failback later",
			func(p *pool.PoolSpec) {
				p.Failback = pool.FailbackDelayed
				p.FailbackAfter = entry.Duration(time.Minute)
			},
			"all a down → b | all b down → c | wait 1h → c | all a up → c | wait 59s → c | all a down → " +
				"c | all a up → c | wait 59s → c | wait 1s → a",
		},
		{
			"a failing level leaves no choice",
			func(p *pool.PoolSpec) { p.Failback = pool.FailbackManual },
			"all a down → b | all b down → c | all a up → c | all c down → a",
		},
		{
			"hold-down",
			func(p *pool.PoolSpec) { p.HoldDown = entry.Duration(time.Minute) },
			"all a down → b | all a up → b | wait 59s → b | wait 1s → a b",
		},
		{"all", func(p *pool.PoolSpec) { p.RoutingPolicy = pool.RoutingAll }, "w1 c up → a b c | all a down → b c"},
		{
			"forced",
			nil,
			"force a down 10m → b | wait 9m → b | wait 1m → a b | all b down → a | force b up → a b | " +
				"force b clear → a",
		},
		{"primary", nil, "force c primary → c | all c down → a b | all c up → c | force - clear → a b"},
		{"fencing takes precedence over an override", nil, "force a up → a b | h1 off → b | h1 on → a b"},
		{
			"too few to be true",
			failOpenBelow(2, pool.RoutingAll),
			"all a down → b c | all b down → a b c | all c down → a b c | h1 off → b c | force b down → c " +
				"| all b up → c | force b clear → b c | h1 on → a b c | all c up → b c",
		},
		{"too few of all levels", failOpenBelow(2, ""), "all a down → b | all b down → a b c | all a up → a"},
		{
			"too few, with an operator override",
			failOpenBelow(3, pool.RoutingAll),
			"force b primary → b | all b down → a b c | force b clear → a b c | all b up → a b c",
		},
		{"too few, and no other member is left", failOpenBelow(3, ""), "force a down → b | h1 off → b"},
		{
			"too few, before the first health check",
			func(p *pool.PoolSpec) { p.BelowMinUp, p.InitialState = pool.BelowMinUpAll, "down" },
			"wait 1s →  | all c down → c | all a up → a",
		},
		{"held", nil, "force - hold 10m → a b | all a down → a b | all b down → a b | wait 9m → a b | wait 1m → c"},
		{
			"held but for the proof that a host is off",
			nil,
			"all c up → a b | force - hold → a b | h1 off → b | all b down → b | force - release → c",
		},
		{
			"held until nothing is left of it",
			nil,
			"force b down → a | force - hold → a | all a down → a | h1 off → c | all c down → c | h1 on → c",
		},
		{
			"no check",
			func(p *pool.PoolSpec) { p.Check = pool.CheckSpec{Kind: pool.CheckNone} },
			"wait 1s → a b | force a down → b",
		},
		{
			"down until the first health check",
			func(p *pool.PoolSpec) { p.InitialState = "down" },
			"wait 1s →  | w1 b up →  | w2 b up → b",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := scenario.NewPool(t, tt.edit)
			for step := range strings.SplitSeq(tt.steps, " | ") {
				what, want, _ := strings.Cut(step, " → ")
				p.Step(what)
				if got := strings.Join(p.WebPool().Chosen, " "); got != strings.TrimSpace(want) {
					t.Fatalf("after %q: %q is answered, want %q; %s", what, got, want, p.WebPool().Reason)
				}
			}
			p.Restart()
			if p.WebPool().Spec == nil {
				t.Error("the pool has no declaration after a snapshot")
			}
		})
	}
}

// TestProbeResultsOfARemovedWitnessAreDeleted checks that the results of a removed witness are
// deleted, so that the state does not grow with each replacement. The decision must stay the same.
func TestProbeResultsOfARemovedWitnessAreDeleted(t *testing.T) {
	p := scenario.NewPool(t, nil)
	p.Step("all c down")
	results := func(want int) {
		t.Helper()
		c := p.WebPool().Targets[2]
		if len(c.Results) != want || c.Up {
			t.Errorf("%d results, want %d; up: %t", len(c.Results), want, c.Up)
		}
	}
	p.MustApply(membership.RecordChange{Op: membership.OpRemove, Name: "w3", By: "anna"})
	p.RunLeaderUntilIdle()
	results(2)
	p.MustApply(p.RestoreCommand("w9"))
	p.Alive = []string{"w9"}
	p.RunLeaderUntilIdle()
	results(1)
}

// TestPoolTTLAndSerial checks that the TTL is low during a failure and before a planned change, and
// that the DNS serial advances only when a response changes.
func TestPoolTTLAndSerial(t *testing.T) {
	p := scenario.NewPool(t, nil)
	p.RunLeaderUntilIdle()
	at := p.State().DNSIndex
	p.Step("w1 a down")
	if p.State().DNSIndex != at || p.WebPool().LowTTL {
		t.Error("one witness changed an answer")
	}
	p.Step("w2 a down")
	if p.State().DNSIndex == at || !p.WebPool().LowTTL {
		t.Error("a target fell, and the answer is the same")
	}
	p.Step("all a up")
	p.Step("force - prepare 10m")
	if !p.WebPool().LowTTL {
		t.Error("a change is coming, and the TTL is high")
	}
	p.Step("wait 10m")
	if web := p.WebPool(); web.LowTTL || len(web.Overrides) > 0 {
		t.Errorf("the change is over: %+v", web)
	}
}

// TestPoolHostThatIsOnAgain checks that the pool's health checks clear the fenced mark of a host
// that is in no cluster. Results from before the fencing must not count.
func TestPoolHostThatIsOnAgain(t *testing.T) {
	p := scenario.NewPool(t, nil)
	p.Step("all a up")
	p.Advance(time.Minute)
	p.MustApply(cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestConfirmOff, Host: "h1", By: "anna", Reason: "repair"},
	})
	p.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(witness.View{State: p.State()})})
	p.RunLeaderUntilIdle()
	expect := func(want string) {
		t.Helper()
		if got := strings.Join(p.WebPool().Chosen, " "); got != want {
			t.Errorf("%q is answered, want %q: %s", got, want, p.WebPool().Reason)
		}
	}
	expect("b")
	p.Advance(time.Minute)
	p.Step("all a down")
	p.Advance(time.Minute)
	p.Step("w1 a up")
	expect("b")
	p.Step("w2 a up")
	expect("a b")
	if p.State().Host("h1").Fenced {
		t.Error("h1 is still off")
	}
}

// TestPoolsAtRandom checks after random events that the leader stops proposing decisions, and that
// no fenced target is chosen. An unhealthy target may be chosen only during a hold or below min_up.
func TestPoolsAtRandom(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		p := scenario.NewPool(t, func(s *pool.PoolSpec) {
			s.RoutingPolicy = []string{"", pool.RoutingAll}[rnd.IntN(2)]
			s.Failback = []string{"", pool.FailbackDelayed, pool.FailbackManual}[rnd.IntN(3)]
			s.HoldDown = entry.Duration(rnd.IntN(3)) * entry.Duration(time.Minute)
			s.MinUp = rnd.IntN(4)
			s.BelowMinUp = []string{"", pool.BelowMinUpAll}[rnd.IntN(2)]
		})
		for range 200 {
			target := string(rune('a' + rnd.IntN(3)))
			updown := []string{"up", "down"}[rnd.IntN(2)]
			switch rnd.IntN(9) {
			case 0:
				p.Step(fmt.Sprintf("force %s %s %dm",
					target, []string{"up", "down", "primary", "clear"}[rnd.IntN(4)], rnd.IntN(5)))
			case 1:
				p.Step(fmt.Sprintf("wait %ds", rnd.IntN(200)))
			case 2:
				p.Alive = []string{"w1", "w2", "w3"}[rnd.IntN(3):]
			case 3:
				p.Step("h1 " + []string{"on", "off"}[rnd.IntN(2)])
			case 4:
				if p.WebPool().ActiveOverride(entry.OverrideHold, p.Now()) != nil {
					p.Step("force - release")
				} else {
					p.Step(fmt.Sprintf("force - hold %dm", rnd.IntN(5)))
				}
			default:
				p.Step(fmt.Sprintf("w%d %s %s", 1+rnd.IntN(3), target, updown))
			}
			p.RunLeaderUntilIdle()
			po := p.WebPool()
			up := 0
			for _, target := range po.Targets {
				if target.Up {
					up++
				}
			}
			isOnHold := po.ActiveOverride(entry.OverrideHold, p.Now()) != nil
			failsOpen := po.Spec.BelowMinUp == pool.BelowMinUpAll && up < max(po.Spec.MinUp, 1)
			mayChooseUnhealthy := isOnHold || failsOpen
			for _, name := range po.Chosen {
				i := slices.IndexFunc(po.Targets, func(t pool.TargetState) bool { return t.Name == name })
				if !po.Targets[i].Up && !mayChooseUnhealthy || p.State().IsTargetFenced(po.Spec.Target(name)) {
					t.Fatalf("seed %d: %s is answered and is not healthy: %s", seed, name, po.Reason)
				}
			}
			hasHealthy := up > 0
			hasChosen := len(po.Chosen) > 0
			if hasHealthy != hasChosen && (hasHealthy || !mayChooseUnhealthy) {
				t.Fatalf("seed %d: healthy targets %v, answered %v", seed, po.Targets, po.Chosen)
			}
		}
	}
}
