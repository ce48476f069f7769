package pool

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Decision is what the leader decided about a pool.
type Decision struct {
	Pool        string   `json:"pool"`
	BaseVersion uint64   `json:"parent"`           // Pool.Version that it was made for
	Up          []string `json:"up,omitempty"`     // healthy targets
	Chosen      []string `json:"chosen,omitempty"` // those that are answered
	LowTTL      bool     `json:"low,omitempty"`    // with the TTL for bad days
	Reason      string   `json:"why"`
}

func (Decision) CommandName() string { return "pool-verdict" }

// DecidePools returns the verdicts that the state lacks.
func (v View) DecidePools() []Decision {
	var out []Decision
	for _, p := range v.State.Pools() {
		if next := Decide(v, p); !settled(v, p, &next) {
			out = append(out, next)
		}
	}
	return out
}

// settled says whether the state has what a verdict says.
func settled(v View, p *Pool, next *Decision) bool {
	for i := range p.Targets {
		if t := &p.Targets[i]; t.Up != slices.Contains(next.Up, t.Name) {
			return false
		}
	}
	over := func(f entry.Override) bool { return f.IsExpired(v.Now) }
	return p.Index != 0 && slices.Equal(p.Chosen, next.Chosen) && p.LowTTL == next.LowTTL && !slices.ContainsFunc(p.Overrides, over)
}

// Decide returns what the verdict on a pool should be now, whether the state has it or not.
func Decide(v View, p *Pool) Decision {
	next := Decision{Pool: p.Name, BaseVersion: p.Version}
	var down []string
	for i := range p.Targets {
		t := &p.Targets[i]
		if up, why := judgeTarget(v, p, t); up {
			next.Up = append(next.Up, t.Name)
		} else {
			down = append(down, t.Name+" is down: "+why)
		}
	}
	var why string
	next.Chosen, why = choose(v, p, next.Up)
	next.LowTTL = len(down) > 0 || p.ActiveOverride(entry.OverridePrepare, v.Now) != nil
	next.Reason = strings.Join(append([]string{why}, down...), "; ")
	return next
}

// judgeTarget says whether a target is healthy. The witnesses that the leader hears from
// vote, once more than half of them have looked; without a majority things stay as they
// are.
func judgeTarget(v View, p *Pool, t *TargetState) (up bool, why string) {
	if v.State.IsTargetFenced(p.Spec.Target(t.Name)) {
		return false, "its host is fenced"
	}
	if f := p.overrideOf(t.Name, v.Now); f != nil && f.State != entry.OverridePrimary {
		return f.State == entry.OverrideUp, fmt.Sprintf("overridden by %s (comment: %s)", f.By, f.Reason)
	}
	if p.Spec.Check.Kind == CheckNone {
		return true, ""
	}
	votes, against, detail := 0, 0, ""
	for _, s := range t.Results {
		if !slices.Contains(v.Alive, s.Witness) {
			continue
		}
		votes++
		if s.Down {
			against++
			detail = s.Detail
		}
	}
	up = t.Up
	switch {
	case len(t.Results) == 0:
		return p.Spec.InitialState != "down", "no health check has run yet"
	case 2*votes <= len(v.Alive):
		return up, "too few witnesses have reported a health check result"
	case 2*against > votes:
		up = false
	case 2*against < votes:
		up = true
	}
	if up && !t.Up && t.Evaluated && v.Now.Sub(t.Since) < time.Duration(p.Spec.HoldDown) {
		return false, fmt.Sprintf("it passes health checks again, but stays down until the `hold_down` time of %s has passed", time.Duration(p.Spec.HoldDown))
	}
	return up, fmt.Sprintf("the health check fails on %d of %d witnesses (%s)", against, votes, detail)
}

// choose returns the healthy targets that are answered.
func choose(v View, p *Pool, up []string) (chosen []string, why string) {
	if kept, f := keep(v, p); len(kept) > 0 {
		return kept, fmt.Sprintf("DNS keeps returning %s regardless of health checks because %s put the pool on hold (comment: %s)", strings.Join(kept, ", "), f.By, f.Reason)
	}
	for i := len(p.Overrides) - 1; i >= 0; i-- {
		f := &p.Overrides[i]
		if f.State == entry.OverridePrimary && !f.IsExpired(v.Now) && slices.Contains(up, f.Target) {
			return []string{f.Target}, fmt.Sprintf("DNS returns %s because of an override by %s (comment: %s)", f.Target, f.By, f.Reason)
		}
	}
	if doubted := doubt(v, p, len(up)); len(doubted) > len(up) {
		return doubted, fmt.Sprintf("DNS returns %s regardless of health checks. The number of healthy targets is %d of %d, but min_up requires %d",
			strings.Join(doubted, ", "), len(up), len(p.Targets), p.Spec.least())
	}
	if len(up) == 0 {
		return nil, "no target is healthy, so " + emptyText(p)
	}
	if p.Spec.RoutingPolicy != "" && p.Spec.RoutingPolicy != RoutingOrdered {
		return up, "DNS returns the healthy targets " + choiceText[p.Spec.RoutingPolicy]
	}
	level, why := chooseLevel(v, p, up)
	for _, name := range up {
		if p.Spec.Target(name).Priority == level {
			chosen = append(chosen, name)
		}
	}
	return chosen, "DNS returns " + strings.Join(chosen, ", ") + why
}

// emptyText says what is answered while no target is.
func emptyText(p *Pool) string {
	last := p.Chosen
	if len(last) == 0 {
		last = p.LastChosen
	}
	switch policy := p.Spec.DNSPolicy.WhenEmpty; {
	case policy == "last-good" && len(last) > 0:
		return "DNS keeps returning " + strings.Join(last, ", ") + " (when_empty: last-good)"
	case policy == "all":
		return "DNS returns all targets that are not fenced (when_empty: all)"
	case policy == "fixed":
		return "DNS returns " + strings.Join(p.Spec.DNSPolicy.Fixed, ", ") + " (when_empty: fixed)"
	case policy == "servfail":
		return "DNS returns SERVFAIL (when_empty: servfail)"
	}
	return "DNS returns no address"
}

var choiceText = map[string]string{
	RoutingAll: "to all clients", RoutingWeighted: "by weight, one per client network", RoutingNetwork: "according to the client's network",
}

// chooseLevel returns the level of an ordered pool that is answered: the best one, unless
// the policy of going back to it says not yet.
func chooseLevel(v View, p *Pool, up []string) (level int, why string) {
	best, present, healthy := 1<<30, 1<<30, false
	for _, name := range up {
		l := p.Spec.Target(name).Priority
		best = min(best, l)
		if slices.Contains(p.Chosen, name) {
			present, healthy = min(present, l), true
		}
	}
	if !healthy || best >= present || p.Index == 0 {
		return best, fmt.Sprintf(" (priority %d, the best priority with healthy targets)", best)
	}
	switch p.Spec.Failback {
	case FailbackManual:
		return present, fmt.Sprintf(" (priority %d; priority %d is healthy again, but failback is manual)", present, best)
	case FailbackDelayed:
		after := time.Duration(p.Spec.FailbackAfter)
		if after == 0 {
			after = failbackDefault
		}
		steady := func(t TargetState) bool {
			return t.Up && p.Spec.Target(t.Name).Priority == best && v.Now.Sub(t.Since) >= after
		}
		if !slices.ContainsFunc(p.Targets, steady) {
			return present, fmt.Sprintf(" (priority %d; priority %d is healthy again, but failback waits until it has been healthy for %s)", present, best, after)
		}
	}
	return best, fmt.Sprintf(" (failback to priority %d, which is healthy again)", best)
}

// Two rules stand above the checks of a pool: at least some targets are answered, and what is
// held does not change. Neither answers a host that is proven off.

// least is how many targets of a pool should be on.
func (p *PoolSpec) least() int { return max(p.MinUp, 1) }

// ActiveOverride returns the order of a state for the pool as a whole that is not over, or nil.
func (p *Pool) ActiveOverride(state string, now entry.Time) *entry.Override {
	for i := range p.Overrides {
		if f := &p.Overrides[i]; f.State == state && !f.IsExpired(now) {
			return f
		}
	}
	return nil
}

// mayBeOn says whether nothing but checks speaks against a target.
func mayBeOn(s *Table, p *Pool, target string, now entry.Time) bool {
	f := p.overrideOf(target, now)
	return !s.IsTargetFenced(p.Spec.Target(target)) && (f == nil || f.State != entry.OverrideDown)
}

// keep returns what stays answered because somebody holds the pool.
func keep(v View, p *Pool) ([]string, *entry.Override) {
	f := p.ActiveOverride(entry.OverrideHold, v.Now)
	if f == nil {
		return nil, nil
	}
	return slices.DeleteFunc(slices.Clone(p.Chosen), func(name string) bool { return !mayBeOn(v.State, p, name, v.Now) }), f
}

// doubt returns the targets that are answered instead of the healthy ones if the checks leave too few: so
// many do not fall at once, and the few would not bear the load of all.
func doubt(v View, p *Pool, up int) (out []string) {
	if p.Spec.BelowMinUp != BelowMinUpAll || up >= p.Spec.least() {
		return nil
	}
	for i := range p.Targets {
		t := &p.Targets[i]
		waits := p.Spec.InitialState == "down" && len(t.Results) == 0 // there is no check to doubt
		if !waits && mayBeOn(v.State, p, t.Name, v.Now) {
			out = append(out, t.Name)
		}
	}
	return out
}

// mayAnswer says whether a verdict may answer a target that it calls healthy or not. A hold that has ended
// since the verdict still counts: the next one follows at once.
func (s *Table) mayAnswer(p *Pool, target string, up []string) bool {
	t := p.Spec.Target(target)
	if t == nil || s.IsTargetFenced(t) {
		return false
	}
	held := slices.ContainsFunc(p.Overrides, func(f entry.Override) bool { return f.State == entry.OverrideHold }) && slices.Contains(p.Chosen, target)
	return slices.Contains(up, target) || held || p.Spec.BelowMinUp == BelowMinUpAll && len(up) < p.Spec.least()
}
