package pool

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Decision is the command in which the Raft leader sets the healthy targets of a pool, and those
// that DNS returns.
type Decision struct {
	Pool        string   `json:"pool"`
	BaseVersion uint64   `json:"parent"`           // BaseVersion is the Pool.Version for which the decision was made.
	Up          []string `json:"up,omitempty"`     // Up lists the healthy targets.
	Chosen      []string `json:"chosen,omitempty"` // Chosen lists the targets that DNS returns.
	// LowTTL selects the shorter TTL, for a failure or a planned change.
	LowTTL bool   `json:"low,omitempty"`
	Reason string `json:"why"`
}

// CommandName returns the name of the command in the Raft log.
func (Decision) CommandName() string { return "pool-verdict" }

// DecidePools returns a decision for each pool whose state differs from what it should be now.
func (v View) DecidePools() []Decision {
	var out []Decision
	for _, p := range v.State.Pools() {
		if next := Decide(v, p); !isDecisionApplied(v, p, &next) {
			out = append(out, next)
		}
	}
	return out
}

// isDecisionApplied reports whether applying a decision would change nothing of importance: the
// pool already has its healthy targets, its chosen targets and its TTL, and no expired override has
// to be removed.
func isDecisionApplied(v View, p *Pool, next *Decision) bool {
	for i := range p.Targets {
		if t := &p.Targets[i]; t.Up != slices.Contains(next.Up, t.Name) {
			return false
		}
	}
	if p.Index == 0 {
		return false // The pool has never had a decision.
	}
	isExpired := func(override entry.Override) bool { return override.IsExpired(v.Now) }
	hasSameResponse := slices.Equal(p.Chosen, next.Chosen) && p.LowTTL == next.LowTTL
	return hasSameResponse && !slices.ContainsFunc(p.Overrides, isExpired)
}

// Decide returns the decision that is correct for a pool now, whether or not the state already has
// it. The TTL is low while a target is down or an operator has announced a change.
func Decide(v View, p *Pool) Decision {
	next := Decision{Pool: p.Name, BaseVersion: p.Version}
	var down []string
	for i := range p.Targets {
		t := &p.Targets[i]
		if up, reason := evaluateTarget(v, p, t); up {
			next.Up = append(next.Up, t.Name)
		} else {
			down = append(down, "Target "+t.Name+" is marked down: "+reason)
		}
	}
	var reason string
	next.Chosen, reason = chooseTargets(v, p, next.Up)
	next.LowTTL = len(down) > 0 || p.ActiveOverride(entry.OverridePrepare, v.Now) != nil
	next.Reason = strings.Join(append([]string{reason}, down...), ". ")
	return next
}

// evaluateTarget reports whether a target is healthy. The reason is meaningful only if it is not.
//
// Fencing takes precedence over an operator's override, and an override over the health checks.
// Only the witnesses that the Raft leader can reach vote, and more than half of them must have a
// result. With fewer results, or with a tie, the target keeps its state.
func evaluateTarget(v View, p *Pool, t *TargetState) (up bool, reason string) {
	if v.State.IsTargetFenced(p.Spec.Target(t.Name)) {
		return false, "its host is fenced"
	}
	if override := p.overrideOf(t.Name, v.Now); override != nil && override.State != entry.OverridePrimary {
		return override.State == entry.OverrideUp, fmt.Sprintf("%s has overridden the health check (comment: %s)",
			override.By, override.Reason)
	}
	if p.Spec.Check.Kind == CheckNone {
		return true, ""
	}
	votes := 0
	downVotes := 0
	detail := ""
	for _, result := range t.Results {
		if !slices.Contains(v.Alive, result.Witness) {
			continue
		}
		votes++
		if result.Down {
			downVotes++
			detail = result.Detail
		}
	}
	up = t.Up
	switch {
	case len(t.Results) == 0:
		return p.Spec.InitialState != "down", "no health check has run yet"
	case 2*votes <= len(v.Alive):
		return up, "too few witnesses have reported a health check result"
	case 2*downVotes > votes:
		up = false
	case 2*downVotes < votes:
		up = true
	}
	// A target that an earlier decision marked as down must stay down for the time HoldDown. That
	// does not apply if it is down only because of its initial state, in which case Evaluated is
	// false.
	isRecovering := up && !t.Up && t.Evaluated
	if isRecovering && v.Now.Sub(t.Since) < time.Duration(p.Spec.HoldDown) {
		return false, fmt.Sprintf(
			"it passes health checks again, but stays down until the `hold_down` time of %s has passed",
			time.Duration(p.Spec.HoldDown),
		)
	}
	return up, fmt.Sprintf("the health check fails on %d of %d witnesses. Details: %s", downVotes, votes, detail)
}

// chooseTargets returns the targets that DNS should return, given the healthy targets in up, and an
// explanation for operators. The first rule that applies decides:
//
//   - A hold keeps the current targets.
//   - An operator has made a healthy target the primary.
//   - Too few targets are healthy, and the pool is set to ignore its checks in that case.
//   - The routing policy selects among the healthy targets.
func chooseTargets(v View, p *Pool, up []string) (chosen []string, reason string) {
	if kept, override := heldTargets(v, p); len(kept) > 0 {
		return kept, fmt.Sprintf(
			"DNS keeps returning %s regardless of health checks. "+
				"The pool is on hold at the request of %s (comment: %s)",
			strings.Join(kept, ", "), override.By, override.Reason,
		)
	}
	for i := len(p.Overrides) - 1; i >= 0; i-- {
		override := &p.Overrides[i]
		isActivePrimary := override.State == entry.OverridePrimary && !override.IsExpired(v.Now)
		if isActivePrimary && slices.Contains(up, override.Target) {
			return []string{override.Target}, fmt.Sprintf("DNS returns %s because of an override by %s. Comment: %s",
				override.Target, override.By, override.Reason)
		}
	}
	if fallback := failOpenTargets(v, p, len(up)); len(fallback) > len(up) {
		return fallback, fmt.Sprintf("DNS returns %s regardless of health checks. "+
			"This is a fallback, because too few targets are healthy (%d of %d, and min_up requires %d)",
			strings.Join(fallback, ", "), len(up), len(p.Targets), p.Spec.effectiveMinUp())
	}
	if len(up) == 0 {
		return nil, "no target is healthy. " + describeEmptyResponse(p)
	}
	if p.Spec.RoutingPolicy != "" && p.Spec.RoutingPolicy != RoutingOrdered {
		return up, "DNS returns the healthy targets " + routingDescriptions[p.Spec.RoutingPolicy]
	}
	priority, reason := choosePriority(v, p, up)
	for _, name := range up {
		if p.Spec.Target(name).Priority == priority {
			chosen = append(chosen, name)
		}
	}
	return chosen, "DNS directs clients to " + strings.Join(chosen, ", ") + reason
}

// describeEmptyResponse describes what DNS returns while no target is chosen, according to the
// pool's when_empty policy.
func describeEmptyResponse(p *Pool) string {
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

var routingDescriptions = map[string]string{
	RoutingAll:      "to all clients",
	RoutingWeighted: "by weight (each client subnet gets one target)",
	RoutingNetwork:  "according to each client's subnet",
}

// choosePriority returns the priority whose targets DNS should return for an ordered pool, and a
// suffix for the explanation. A lower number is better. The result is the best priority with a
// healthy target, unless a currently chosen target is still healthy and the failback policy does
// not allow the change yet.
func choosePriority(v View, p *Pool, up []string) (priority int, reason string) {
	best := 1 << 30
	current := 1 << 30
	isCurrentHealthy := false
	for _, name := range up {
		targetPriority := p.Spec.Target(name).Priority
		best = min(best, targetPriority)
		if slices.Contains(p.Chosen, name) {
			current = min(current, targetPriority)
			isCurrentHealthy = true
		}
	}
	// Before the pool's first decision (Index 0), there is no earlier choice to keep.
	if !isCurrentHealthy || best >= current || p.Index == 0 {
		return best, fmt.Sprintf(" (priority %d, the best among the healthy targets)", best)
	}
	switch p.Spec.Failback {
	case FailbackManual:
		return current, fmt.Sprintf(" (priority %d). A target with the preferred priority %d is healthy again. "+
			"DNS does not switch back automatically, because failback is manual",
			current, best)
	case FailbackDelayed:
		after := time.Duration(p.Spec.FailbackAfter)
		if after == 0 {
			after = failbackDefault
		}
		isStable := func(t TargetState) bool {
			return t.Up && p.Spec.Target(t.Name).Priority == best && v.Now.Sub(t.Since) >= after
		}
		if !slices.ContainsFunc(p.Targets, isStable) {
			return current, fmt.Sprintf(
				" (priority %d). A target with the preferred priority %d is healthy again. DNS switches back once "+
					"that target has been healthy for %s",
				current, best, after,
			)
		}
	}
	return best, fmt.Sprintf(". This is a failback to the preferred priority %d, which is healthy again", best)
}

// Two rules take precedence over the health checks of a pool. With "below_min_up: all", DNS keeps
// returning enough targets, and a hold freezes the current targets. Neither rule ever returns a
// host that is fenced (confirmed off).

// effectiveMinUp returns the number of targets that should be healthy, which is at least one.
func (p *PoolSpec) effectiveMinUp() int { return max(p.MinUp, 1) }

// failsOpen reports whether the pool ignores its health checks when only upCount targets are
// healthy.
func (p *PoolSpec) failsOpen(upCount int) bool {
	return p.BelowMinUp == BelowMinUpAll && upCount < p.effectiveMinUp()
}

// ActiveOverride returns the first unexpired override with the given state, or nil. It is meant for
// the states that apply to the whole pool, such as entry.OverrideHold.
func (p *Pool) ActiveOverride(state string, now entry.Time) *entry.Override {
	for i := range p.Overrides {
		if override := &p.Overrides[i]; override.State == state && !override.IsExpired(now) {
			return override
		}
	}
	return nil
}

// isEligible reports whether DNS may return a target regardless of its health checks: its host is
// not fenced, and no operator has marked it as down.
func isEligible(s *Table, p *Pool, target string, now entry.Time) bool {
	override := p.overrideOf(target, now)
	return !s.IsTargetFenced(p.Spec.Target(target)) && (override == nil || override.State != entry.OverrideDown)
}

// heldTargets returns the currently chosen targets that are still eligible, and the override that
// has put the pool on hold. Both are nil if the pool is not on hold.
func heldTargets(v View, p *Pool) ([]string, *entry.Override) {
	override := p.ActiveOverride(entry.OverrideHold, v.Now)
	if override == nil {
		return nil, nil
	}
	return slices.DeleteFunc(slices.Clone(p.Chosen), func(name string) bool {
		return !isEligible(v.State, p, name, v.Now)
	}), override
}

// failOpenTargets returns all eligible targets if the pool has "below_min_up: all" and fewer than
// min_up targets are healthy. Otherwise it returns nil. So many targets are unlikely to fail at
// once, and the few healthy ones could not bear the whole load.
func failOpenTargets(v View, p *Pool, up int) (out []string) {
	if !p.Spec.failsOpen(up) {
		return nil
	}
	for i := range p.Targets {
		t := &p.Targets[i]
		// A target that starts as down and has never been checked has no failed check to ignore.
		awaitsFirstCheck := p.Spec.InitialState == "down" && len(t.Results) == 0
		if !awaitsFirstCheck && isEligible(v.State, p, t.Name, v.Now) {
			out = append(out, t.Name)
		}
	}
	return out
}

// mayChooseTarget reports whether a decision with the healthy targets in up may choose a target. A
// target on a fenced host is never allowed, so that DNS sends no client to a host that is off. An
// unhealthy target is allowed only if a hold keeps it or the pool ignores its checks. A hold that
// has expired since the decision was made still counts, because the next decision follows at once.
func (s *Table) mayChooseTarget(p *Pool, target string, up []string) bool {
	t := p.Spec.Target(target)
	if t == nil || s.IsTargetFenced(t) {
		return false
	}
	isHold := func(override entry.Override) bool { return override.State == entry.OverrideHold }
	isHeld := slices.ContainsFunc(p.Overrides, isHold) && slices.Contains(p.Chosen, target)
	return slices.Contains(up, target) || isHeld || p.Spec.failsOpen(len(up))
}
