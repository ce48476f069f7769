package witness

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/witness/cluster"
	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/member"
	"quorate/witness/pool"
	"quorate/witness/zone"
)

// pools is a state with one pool, a leader that decides at once, and a clock.
type pools struct {
	t     *testing.T
	s     *State
	now   entry.Time
	alive []string
}

func poolConfig(edit func(*pool.PoolSpec)) Config {
	p := pool.PoolSpec{Name: "web", Zone: "a.test", Check: pool.CheckSpec{Port: 80}, Targets: []pool.TargetSpec{
		{Name: "a", Host: "h1", Level: 1}, {Name: "b", Addresses: []string{"192.0.2.2"}, Level: 1}, {Name: "c", Addresses: []string{"192.0.2.3"}, Level: 2},
	}}
	if edit != nil {
		edit(&p)
	}
	return Config{
		Hosts: []host.Host{{Name: "h1", Addresses: []string{"192.0.2.1"}}},
		Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "192.0.2.53"}}}},
		Pools: []pool.PoolSpec{p},
	}
}

func newPools(t *testing.T, edit func(*pool.PoolSpec)) *pools {
	t.Helper()
	p := &pools{t: t, s: New(), alive: []string{"w1", "w2", "w3"}}
	p.must(entry.Bootstrap{ClusterID: 1, Level: entry.Level})
	p.must(Configure{Config: poolConfig(edit)})
	return p
}

func (p *pools) apply(c entry.Command) *entry.Error {
	var res Result
	p.s, res, _ = p.s.Apply(entry.Entry{Index: p.s.Index + 1, Term: 1, Stamp: entry.Stamp{Time: p.now}, Cmd: c})
	return res.Err
}

func (p *pools) must(c entry.Command) {
	p.t.Helper()
	if err := p.apply(c); err != nil {
		p.t.Fatalf("%s: %v", Kind(c), err)
	}
}

// settle lets the leader decide until nothing is left to say.
func (p *pools) settle() {
	p.t.Helper()
	for range 5 {
		next := DecidePools(View{State: p.s, Presence: host.Presence{Now: p.now, Voters: []string{"w1", "w2", "w3"}, Alive: p.alive}})
		if len(next) == 0 {
			return
		}
		for _, v := range next {
			p.must(v)
		}
	}
	p.t.Fatal("the leader does not come to rest")
}

// do reads a story: "w1 a down", "force a down 10m", "wait 30s", "w3 dies", "h1 off".
func (p *pools) do(what string) {
	p.t.Helper()
	f := strings.Fields(what)
	switch {
	case f[0] == "wait":
		d, err := time.ParseDuration(f[1])
		if err != nil {
			p.t.Fatal(err)
		}
		p.now += d
	case f[0] == "force":
		o := pool.PoolOrder{Pool: "web", State: f[2], Target: strings.Trim(f[1], "-"), By: "anna", Reason: "test", Anyway: true}
		if len(f) > 3 {
			o.For, _ = time.ParseDuration(f[3])
		}
		if err := p.apply(o); err != nil && err.Rule == "" { // rules are tested elsewhere
			p.t.Fatal(err)
		}
	case f[1] == "dies":
		p.alive = slices.DeleteFunc(slices.Clone(p.alive), func(w string) bool { return w == f[0] })
	case f[1] == "off", f[1] == "on":
		h := *p.s.Host(f[0])
		h.Fenced = f[1] == "off"
		host.Tx{State: &p.s.Inventory}.SetHost(&h)
	default:
		from := []string{f[0]}
		if f[0] == "all" {
			from = []string{"w1", "w2", "w3"}
		}
		for _, w := range from {
			p.must(host.Observe{Witness: w, Items: []host.Observation{{Kind: host.SignalCheck, Pool: "web", Target: f[1], Down: f[2] == "down", Detail: "refused"}}})
		}
	}
	p.settle()
}

// few doubts the checks when they leave fewer than n targets.
func few(n int, choice string) func(*pool.PoolSpec) {
	return func(p *pool.PoolSpec) { p.MinUp, p.BelowMinUp, p.Choice = n, pool.BelowAll, choice }
}

func TestPoolStories(t *testing.T) {
	for _, tt := range []struct {
		name  string
		edit  func(*pool.PoolSpec)
		story string // "what → answered"
	}{
		{"a majority decides", nil, "w1 a down → a b | w2 a down → b | w1 a up → b | w2 a up → a b"},
		{"a tie changes nothing", nil, "w3 dies → a b | w1 a down → a b | w2 a up → a b | w2 a down → b | w2 a up → b | w1 a up → a b"},
		{"who is dead does not vote", nil, "w1 a down → a b | w2 a up → a b | w3 a up → a b | w2 dies → a b | w3 dies → b"},
		{"levels", nil, "all a down → b | all b down → c | all c down →  | all b up → b | all a up → a b"},
		{"failback by hand", func(p *pool.PoolSpec) { p.Failback = pool.FailbackManual }, "all a down → b | all b down → c | all a up → c | wait 24h → c | force a primary 1m → a | wait 2m → a"},
		{"failback later", func(p *pool.PoolSpec) {
			p.Failback, p.FailbackAfter = pool.FailbackDelayed, entry.Duration(time.Minute)
		}, "all a down → b | all b down → c | wait 1h → c | all a up → c | wait 59s → c | all a down → c | all a up → c | wait 59s → c | wait 1s → a"},
		{"a failing level leaves no choice", func(p *pool.PoolSpec) { p.Failback = pool.FailbackManual }, "all a down → b | all b down → c | all a up → c | all c down → a"},
		{"hold-down", func(p *pool.PoolSpec) { p.HoldDown = entry.Duration(time.Minute) }, "all a down → b | all a up → b | wait 59s → b | wait 1s → a b"},
		{"all", func(p *pool.PoolSpec) { p.Choice = pool.ChoiceAll }, "w1 c up → a b c | all a down → b c"},
		{"forced", nil, "force a down 10m → b | wait 9m → b | wait 1m → a b | all b down → a | force b up → a b | force b clear → a"},
		{"primary", nil, "force c primary → c | all c down → a b | all c up → c | force - clear → a b"},
		{"proven off counts more than people", nil, "force a up → a b | h1 off → b | h1 on → a b"},
		{"too few to be true", few(2, pool.ChoiceAll), "all a down → b c | all b down → a b c | all c down → a b c | h1 off → b c | force b down → c | all b up → c | force b clear → b c | h1 on → a b c | all c up → b c"},
		{"too few of all levels", few(2, ""), "all a down → b | all b down → a b c | all a up → a"},
		{"too few, and a person knows better", few(3, pool.ChoiceAll), "force b primary → b | all b down → a b c | force b clear → a b c | all b up → a b c"},
		{"too few, and nobody else is there", few(3, ""), "force a down → b | h1 off → b"},
		{"too few, as nobody has looked yet", func(p *pool.PoolSpec) { p.BelowMinUp, p.Unknown = pool.BelowAll, "down" }, "wait 1s →  | all c down → c | all a up → a"},
		{"held", nil, "force - hold 10m → a b | all a down → a b | all b down → a b | wait 9m → a b | wait 1m → c"},
		{"held but for the proof that a host is off", nil, "all c up → a b | force - hold → a b | h1 off → b | all b down → b | force - release → c"},
		{"held until nothing is left of it", nil, "force b down → a | force - hold → a | all a down → a | h1 off → c | all c down → c | h1 on → c"},
		{"no check", func(p *pool.PoolSpec) { p.Check = pool.CheckSpec{Kind: pool.CheckNone} }, "wait 1s → a b | force a down → b"},
		{"down until somebody has looked", func(p *pool.PoolSpec) { p.Unknown = "down" }, "wait 1s →  | w1 b up →  | w2 b up → b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPools(t, tt.edit)
			for step := range strings.SplitSeq(tt.story, " | ") {
				what, want, _ := strings.Cut(step, " → ")
				p.do(what)
				if got := strings.Join(p.s.Pool("web").Chosen, " "); got != strings.TrimSpace(want) {
					t.Fatalf("after %q: %q is answered, want %q; %s", what, got, want, p.s.Pool("web").Why)
				}
			}
			raw, err := p.s.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			back, err := Unmarshal(raw)
			if err != nil || back.Hash() != p.s.Hash() || back.Pool("web").Spec == nil {
				t.Errorf("the state changed in a snapshot: %v", err)
			}
		})
	}
}

// What a witness saw goes with it, or the state would grow with each that is replaced; what was decided stays.
func TestSightsGoWithTheirWitness(t *testing.T) {
	p := newPools(t, nil)
	p.do("all c down")
	sights := func(want int) {
		t.Helper()
		c := p.s.Pool("web").Targets[2]
		if len(c.Sights) != want || c.Up {
			t.Errorf("%d sights, want %d; up: %t", len(c.Sights), want, c.Up)
		}
	}
	p.must(member.MemberCmd{Op: member.MemberRemove, Name: "w3", By: "anna"})
	p.settle()
	sights(2)
	p.must(Reborn{ClusterID: p.s.ClusterID + 1, Level: entry.Level, From: "a backup", Node: "w9", Public: "key"})
	p.alive = []string{"w9"}
	p.settle()
	sights(1)
}

// The TTL is low while something is wrong and ahead of a change, and the serial moves only
// when an answer does.
func TestPoolTTLAndSerial(t *testing.T) {
	p := newPools(t, nil)
	p.settle()
	at := p.s.DNSIndex
	p.do("w1 a down")
	if p.s.DNSIndex != at || p.s.Pool("web").Low {
		t.Error("one witness changed an answer")
	}
	p.do("w2 a down")
	if p.s.DNSIndex == at || !p.s.Pool("web").Low {
		t.Error("a target fell, and the answer is the same")
	}
	p.do("all a up")
	p.do("force - prepare 10m")
	if !p.s.Pool("web").Low {
		t.Error("a change is coming, and the TTL is high")
	}
	p.do("wait 10m")
	if pool := p.s.Pool("web"); pool.Low || len(pool.Forces) > 0 {
		t.Errorf("the change is over: %+v", pool)
	}
}

func TestPoolOrdersAreRefused(t *testing.T) {
	p := newPools(t, func(s *pool.PoolSpec) { s.MinUp = 2 })
	p.do("all c down")
	for _, tt := range []struct {
		order pool.PoolOrder
		want  string
	}{
		{pool.PoolOrder{Pool: "x", Target: "a", State: "down", By: "anna", Reason: "x"}, "no pool"},
		{pool.PoolOrder{Pool: "web", Target: "x", State: "down", By: "anna", Reason: "x"}, "no target"},
		{pool.PoolOrder{Pool: "web", Target: "a", State: "away", By: "anna", Reason: "x"}, "none of"},
		{pool.PoolOrder{Pool: "web", Target: "a", State: "down", By: "anna"}, "say who asks, and why"},
		{pool.PoolOrder{Pool: "web", Target: "a", State: "prepare", By: "anna", Reason: "x"}, "not for a target"},
		{pool.PoolOrder{Pool: "web", Target: "a", State: "down", By: "anna", Reason: "x"}, "2 must be left on"},
		{pool.PoolOrder{Pool: "web", Target: "a", State: "down", For: -1, By: "anna", Reason: "x"}, "negative"},
	} {
		if err := p.apply(tt.order); err == nil || !strings.Contains(err.Msg, tt.want) {
			t.Errorf("%+v: %v, want %q", tt.order, err, tt.want)
		}
	}
	if err := p.apply(pool.PoolVerdict{Pool: "web", Parent: 1}); entry.ErrorCode(err) != entry.CodeConflict {
		t.Errorf("a stale verdict: %v", err)
	}
	if err := p.apply(pool.PoolVerdict{Pool: "web", Parent: p.s.Pool("web").Version, Chosen: []string{"a"}}); entry.ErrorCode(err) != entry.CodeRefused {
		t.Errorf("a target that is not healthy: %v", err)
	}
}

// What is held is changed by nobody else.
func TestHeldPool(t *testing.T) {
	p := newPools(t, nil)
	order := func(state, target string) pool.PoolOrder {
		return pool.PoolOrder{Pool: "web", State: state, Target: target, By: "anna", Reason: "the network is rebuilt"}
	}
	p.must(order(entry.ForceDown, "c"))
	p.must(order(entry.ForcePrepare, ""))
	p.must(order(entry.ForceHold, ""))
	for _, o := range []pool.PoolOrder{order(entry.ForceDown, "a"), order(entry.ForceClear, ""), order(entry.ForceClear, "c"), order(entry.ForcePrepare, ""), order(entry.ForcePrimary, "b")} {
		if err := p.apply(o); err == nil || err.Rule != "pool.held" || !strings.Contains(err.Msg, "anna") {
			t.Errorf("%s %s: %v", o.State, o.Target, err)
		}
	}
	if err := p.apply(order(entry.ForceHold, "a")); entry.ErrorCode(err) != entry.CodeInvalid {
		t.Errorf("a target is held: %v", err)
	}
	p.must(order(entry.ForceRelease, ""))
	if forces := p.s.Pool("web").Forces; len(forces) != 2 || forces[0].Target != "c" || forces[1].State != entry.ForcePrepare {
		t.Errorf("the end of a hold takes more with it: %+v", forces)
	}
	if err := p.apply(order(entry.ForceRelease, "")); entry.ErrorCode(err) != entry.CodeConflict {
		t.Errorf("what nobody holds is released: %v", err)
	}
}

func TestPoolFaults(t *testing.T) {
	cfg := poolConfig(func(p *pool.PoolSpec) {
		p.BelowMinUp = "some"
		p.Zone, p.Choice, p.Failback, p.MinUp, p.Check = "b.test", "best", "never", -1, pool.CheckSpec{Kind: "tcp", Path: "x", Interval: 1}
		p.Answers = host.AnswerPolicy{WhenEmpty: "fixed", WhenStale: "all", Fixed: nil}
		p.Targets = append(p.Targets, pool.TargetSpec{Name: "a", Host: "h9"}, pool.TargetSpec{Name: "d"}, pool.TargetSpec{Name: "e", Addresses: []string{"x"}, Networks: []string{"10.0.0.0"}})
	})
	var got []string
	for _, f := range cfg.Validate(nil) {
		got = append(got, f.String())
	}
	all := strings.Join(got, "\n")
	for _, want := range []string{
		"pools[0].zone", "pools[0].choice: \"best\"", "pools[0].failback", "negative min_up", "pools[0].below_min_up", "which port", "does not begin with a slash", "interval of 100ms",
		"answers.when_stale", "answers.fixed", `"a" is declared twice`, `"h9", which is not declared`, `"d" has no addresses`, `"x" is not an IP address`, "is not a network", "belong together",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("no fault %q in\n%s", want, all)
		}
	}
	cfg = poolConfig(func(p *pool.PoolSpec) {
		p.Check, p.Answers = pool.CheckSpec{Kind: pool.CheckNone}, host.AnswerPolicy{WhenEmpty: "fixed", Fixed: []string{"192.0.2.9"}}
		p.Targets = []pool.TargetSpec{{Name: "a", Data: map[string]string{"CNAME": "a.cdn.test."}}}
	})
	if faults := cfg.Validate(nil); len(faults) != 1 || !strings.Contains(faults[0].Msg, "never answers addresses") {
		t.Errorf("fixed addresses beside a CNAME: %v", faults)
	}
	cfg = poolConfig(func(p *pool.PoolSpec) { p.MinUp = 4 })
	if faults := cfg.Validate(nil); len(faults) != 1 || !strings.Contains(faults[0].String(), "cannot keep 4 targets on: it has 3") {
		t.Errorf("min_up that nothing can reach: %v", faults)
	}
	cfg = poolConfig(nil)
	if faults := cfg.Validate(nil); len(faults) > 0 {
		t.Error(faults)
	}
	if Needs(Configure{Config: cfg}) != 2 || Needs(host.Observe{Items: []host.Observation{{Kind: host.SignalCheck}}}) != 2 {
		t.Error("an older version would be asked for a pool")
	}
}

// Whatever happens: two witnesses with the same log have the same state, nothing that is
// down or fenced is answered, and the leader comes to rest.
func TestPoolsAtRandom(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		p := newPools(t, func(s *pool.PoolSpec) {
			s.Choice = []string{"", pool.ChoiceAll}[rnd.IntN(2)]
			s.Failback = []string{"", pool.FailbackDelayed, pool.FailbackManual}[rnd.IntN(3)]
			s.HoldDown = entry.Duration(rnd.IntN(3)) * entry.Duration(time.Minute)
			s.MinUp, s.BelowMinUp = rnd.IntN(4), []string{"", pool.BelowAll}[rnd.IntN(2)]
		})
		for range 200 {
			target, updown := string(rune('a'+rnd.IntN(3))), []string{"up", "down"}[rnd.IntN(2)]
			switch rnd.IntN(9) {
			case 0:
				p.do(fmt.Sprintf("force %s %s %dm", target, []string{"up", "down", "primary", "clear"}[rnd.IntN(4)], rnd.IntN(5)))
			case 1:
				p.do(fmt.Sprintf("wait %ds", rnd.IntN(200)))
			case 2:
				p.alive = []string{"w1", "w2", "w3"}[rnd.IntN(3):]
			case 3:
				p.do("h1 " + []string{"on", "off"}[rnd.IntN(2)])
			case 4:
				if p.s.Pool("web").Forced(entry.ForceHold, p.now) != nil {
					p.do("force - release")
				} else {
					p.do(fmt.Sprintf("force - hold %dm", rnd.IntN(5)))
				}
			default:
				p.do(fmt.Sprintf("w%d %s %s", 1+rnd.IntN(3), target, updown))
			}
			p.settle()
			po := p.s.Pool("web")
			up := 0
			for _, target := range po.Targets {
				if target.Up {
					up++
				}
			}
			loose := po.Forced(entry.ForceHold, p.now) != nil || po.Spec.BelowMinUp == pool.BelowAll && up < max(po.Spec.MinUp, 1)
			for _, name := range po.Chosen {
				i := slices.IndexFunc(po.Targets, func(t pool.TargetState) bool { return t.Name == name })
				if !po.Targets[i].Up && !loose || p.s.TargetOff(po.Spec.Target(name)) {
					t.Fatalf("seed %d: %s is answered and is not healthy: %s", seed, name, po.Why)
				}
			}
			if healthy := slices.ContainsFunc(po.Targets, func(t pool.TargetState) bool { return t.Up }); healthy != (len(po.Chosen) > 0) && (healthy || !loose) {
				t.Fatalf("seed %d: healthy targets %v, answered %v", seed, po.Targets, po.Chosen)
			}
		}
	}
}

// A host that is in no cluster shows by the checks of its pool that somebody has switched it on again. What a
// witness saw before the proof says nothing.
func TestPoolHostThatIsOnAgain(t *testing.T) {
	p := newPools(t, nil)
	p.do("all a up")
	p.now += time.Minute
	p.must(cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestConfirmOff, Host: "h1", By: "anna", Reason: "repair"}})
	p.must(cluster.PlanCmd{Plan: *Decide(View{State: p.s})})
	p.settle()
	expect := func(want string) {
		t.Helper()
		if got := strings.Join(p.s.Pool("web").Chosen, " "); got != want {
			t.Errorf("%q is answered, want %q: %s", got, want, p.s.Pool("web").Why)
		}
	}
	expect("b")
	p.now += time.Minute
	p.do("all a down")
	p.now += time.Minute
	p.do("w1 a up")
	expect("b")
	p.do("w2 a up")
	expect("a b")
	if p.s.Host("h1").Fenced {
		t.Error("h1 is still off")
	}
}
