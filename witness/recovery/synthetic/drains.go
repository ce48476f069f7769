package synthetic

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/recovery"
)

// includeDrains extends an outage to what the clients behind the cluster's poolers and load
// balancers saw. They wait from the moment a pooler is paused until the last endpoint sends them to
// the new primary. If an endpoint has not confirmed that moment, the measurement gets a caveat,
// which makes it a lower bound.
//
// A synthetic client with a configured address already takes the same route as the applications.
// Only a paused pooler is then added, in case that address bypasses it.
//
// The EffectDelay of a drain step is how long after its start the step held clients back or let
// them through. It is 0 if the step changed nothing for them.
func (c *Client) includeDrains(change PrimaryChange, o *Outage) {
	isDirect := c.Address == ""
	from, until := o.LastBefore.Ended, o.FirstAfter.Ended
	var bypassed, included []string
	config := c.Node.State().Config.RecoveryConfig()
	for _, e := range config.EndpointsOf(c.Cluster, recovery.DriverHAProxy, recovery.DriverPgBouncer) {
		begin, end := change.drainSteps(e.Name)
		wasPaused := begin != nil && begin.Outcome.EffectDelay > 0
		if wasPaused {
			from = min(from, c.toClientTime(begin.Started.Add(begin.Outcome.EffectDelay)))
		}
		if !isDirect && !wasPaused {
			continue
		}
		if end == nil || isDirect && end.Outcome.Unconfirmed {
			bypassed = append(bypassed, e.Name)
		}
		if end != nil && end.Outcome.EffectDelay > 0 {
			until = max(until, c.toClientTime(end.Started.Add(end.Outcome.EffectDelay)))
			included = append(included, e.Name)
		}
	}
	o.RecoveryTime = until - from
	if len(bypassed) > 0 {
		o.Caveat = "Quorate's test client bypassed the proxy named " + strings.Join(bypassed, " and ")
	}
	if len(included) > 0 {
		o.Method += fmt.Sprintf(". The recovery time includes the period in which the proxy named %s blocked clients",
			strings.Join(included, " or "))
		o.Phases = append(o.Phases, recovery.Phase{
			Name: "clients resumed",
			At:   (until - o.LastBefore.Ended).Round(time.Millisecond),
		})
		slices.SortStableFunc(o.Phases, func(a, b recovery.Phase) int { return cmp.Compare(a.At, b.At) })
	}
}

// drainSteps returns the finished steps that began and ended the drain of an endpoint around the
// primary change. Each is nil if there is none.
func (m PrimaryChange) drainSteps(endpoint string) (begin, end *recovery.Step) {
	steps := slices.SortedStableFunc(slices.Values(m.Execution.Steps), func(a, b *recovery.Step) int {
		return cmp.Compare(a.Started, b.Started)
	})
	for _, s := range steps {
		switch {
		case s.Kind != recovery.StepDrain || s.Endpoint != endpoint || s.State != recovery.Done:
		case s.Action == recovery.DrainBegin && s.Started <= m.finishedAt:
			begin = cmp.Or(begin, s)
		case s.Action != recovery.DrainEnd:
		case s.Started < m.startedAt: // This step has ended an earlier drain.
			begin = nil
		default:
			return begin, s
		}
	}
	return begin, nil
}
