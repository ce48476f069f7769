//go:build integration

package whatif

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

const (
	// A measured time may differ by fixedTolerance plus relativeTolerance of the prediction. The
	// prediction is an average over the moment of the failure within a renewal interval, and does
	// not include the election of a new Raft leader.
	fixedTolerance    = 5.0
	relativeTolerance = 0.25
	// orderMargin is the difference in seconds from which two predicted times establish an order.
	orderMargin = 4.0

	// toleratedGap is the longest gap between two writes that does not count as an outage.
	toleratedGap = 4 * time.Second
	// leaseTime is longer than any lease here. Whatever a lost lease leads to has begun by then.
	leaseTime = 26 * time.Second
	// settleTime is how long the clients are observed after the last recovery.
	settleTime = 2 * time.Second
)

// failure is one case of the test.
type failure struct {
	name string
	lose func() []string // lose names the lost components, given the current primaries.
	// The case is meant to have this outcome for this cluster. The effects on the other cluster
	// are checked too.
	subject *database
	outcome forecast.Outcome
}

func components(names ...string) []string { return names }

// TestPatroniAndRedis has a synchronous Patroni cluster and a Redis cluster with self-fencing.
func TestPatroniAndRedis(t *testing.T) {
	t.Parallel()
	e := newEnvironment(t)
	orders, bootstrap := e.addPatroni(t, "orders")
	cache := e.addRedis(t, "cache", true)
	e.start(t, bootstrap)
	failures := []failure{
		{
			"site of the primaries", func() []string { return components("site:" + orders.primary.site) },
			orders, forecast.OutcomeFailsOver,
		},
		{
			"host of the synchronous standby", func() []string { return components(orders.standby().host()) },
			orders, forecast.OutcomePauses,
		},
		{
			"uplink of the primaries", func() []string { return components(cache.primary.uplink()) },
			cache, forecast.OutcomeFailsOver,
		},
		{
			"two witnesses", func() []string { return components("witness:w1", "witness:w3") },
			orders, forecast.OutcomeDegraded,
		},
		{
			"site of the standbys and a witness",
			func() []string { return components("site:"+orders.standby().site, "witness:w3") },
			orders, forecast.OutcomeStops,
		},
	}
	if !lab.IsFullRun() {
		failures = failures[:1]
	}
	e.checkFailures(t, failures)
}

// TestRedisWithAndWithoutSelfFencing has two Redis clusters, only one of which can fail over
// without its BMC.
func TestRedisWithAndWithoutSelfFencing(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=services")
	}
	t.Parallel()
	e := newEnvironment(t)
	queue, cache := e.addRedis(t, "queue", false), e.addRedis(t, "cache", true)
	e.start(t)
	e.checkFailures(t, []failure{
		{
			"tiebreaker site", func() []string { return components("site:site3") },
			queue, forecast.OutcomeUnaffected,
		},
		{
			"uplink of the replicas", func() []string { return components(queue.standby().uplink()) },
			queue, forecast.OutcomeDegraded,
		},
		{
			"host of a primary", func() []string { return components(queue.primary.host()) },
			queue, forecast.OutcomeFailsOver,
		},
		{
			"hypervisor of a primary", func() []string { return components(cache.primary.hypervisor()) },
			cache, forecast.OutcomeFailsOver,
		},
		{
			"power feed of the primaries", func() []string { return components(queue.primary.feed()) },
			queue, forecast.OutcomeStops,
		},
	})
}

// checkFailures asks for a prediction of each failure, injects the failure, and compares the
// prediction with what the clients then see.
func (e *environment) checkFailures(t *testing.T, failures []failure) {
	for i, f := range failures {
		e.waitReady(t)
		lost := f.lose()
		args := []string{"whatif"}
		for _, component := range lost {
			args = append(args, "--lose", component)
		}
		t.Logf("witnessctl %s\n%s", strings.Join(args, " "), e.witnesses.Ctl(t, args...))
		var predicted adminapi.WhatIfBody
		must.NoError(t, json.Unmarshal([]byte(e.witnesses.Ctl(t, append(args, "-o", "json")...)), &predicted))

		damage := e.damageOf(lost)
		failedAt := e.inject(t, damage)
		observed := e.observe(t, &predicted, damage, failedAt)
		t.Run(f.name, func(t *testing.T) {
			if got := findImpact(&predicted, "cluster:"+f.subject.name).Outcome; got != f.outcome {
				t.Errorf("the case is meant to have the outcome %s, but the prediction is %s", f.outcome, got)
			}
			for _, d := range e.databases {
				impact := findImpact(&predicted, "cluster:"+d.name)
				checkSuccessorAndDataLoss(t, d, &impact, observed["cluster:"+d.name])
			}
			checkOutages(t, &predicted, observed)
		})
		if i < len(failures)-1 {
			e.repair(t, damage)
		}
	}
}

// findImpact returns the prediction for a service or a cluster.
func findImpact(body *adminapi.WhatIfBody, component string) whatif.Impact {
	for _, impact := range slices.Concat(body.Services, body.Clusters) {
		if impact.Component == service.Component(component) {
			return impact
		}
	}
	return whatif.Impact{Effect: forecast.Effect{Outcome: forecast.OutcomeUnaffected, DataLoss: forecast.NoDataLoss()}}
}

// observation is what a client has seen. It cannot tell "degraded" from "unaffected".
type observation struct {
	outcome forecast.Outcome
	seconds float64
	primary *server // primary is the member that has acknowledged the last write.
}

// observe waits until the predicted recoveries have happened or are overdue, and returns the
// observation for each cluster and service. A cluster that is predicted to stop or to keep running
// gets enough time to do something else.
func (e *environment) observe(
	t *testing.T, predicted *adminapi.WhatIfBody, damage damage, failedAt time.Time,
) map[string]observation {
	for _, d := range e.databases {
		impact := findImpact(predicted, "cluster:"+d.name)
		if !impact.Outcome.RecoversAutomatically() {
			lab.Sleep(t, time.Until(failedAt.Add(leaseTime)))
			continue
		}
		overdue := failedAt.Add(time.Duration(2*impact.Seconds)*time.Second + leaseTime)
		// If the wait times out, the comparison reports what has happened instead.
		_ = lab.PollEvery(t.Context(), time.Until(overdue), pollEvery, "the recovery", func(context.Context) error {
			seen := d.observe(damage, failedAt)
			return lab.ErrorUnless(seen.outcome.RecoversAutomatically(), seen)
		})
	}
	lab.Sleep(t, settleTime)
	observed := map[string]observation{}
	shop := observation{outcome: forecast.OutcomeUnaffected}
	for _, d := range e.databases {
		seen := d.observe(damage, failedAt)
		observed["cluster:"+d.name] = seen
		observed["service:"+d.name] = seen
		shop.seconds = max(shop.seconds, seen.seconds)
		if seen.outcome.Rank() > shop.outcome.Rank() {
			shop.outcome = seen.outcome
		}
	}
	observed["service:shop"] = shop
	return observed
}

// observe derives the outcome from the writes that reachable members have acknowledged.
func (d *database) observe(damage damage, failedAt time.Time) observation {
	seen := observation{outcome: forecast.OutcomeUnaffected, primary: d.primary}
	last := failedAt
	for _, w := range d.client.Writes() {
		member := d.server(w.Member)
		if !w.Acked || w.End.Before(failedAt) || slices.Contains(damage.unreachable, member.Host) {
			continue
		}
		switch gap := w.End.Sub(last); {
		case member != seen.primary:
			seen = observation{forecast.OutcomeFailsOver, w.End.Sub(failedAt).Seconds(), member}
		case gap > toleratedGap && seen.outcome == forecast.OutcomeUnaffected:
			seen = observation{forecast.OutcomePauses, gap.Seconds(), member}
		case gap > toleratedGap:
			seen.seconds += gap.Seconds()
		}
		last = w.End
	}
	if time.Since(last) > toleratedGap {
		return observation{outcome: forecast.OutcomeStops}
	}
	return seen
}

func isWithinTolerance(measured, predicted float64) bool {
	return math.Abs(measured-predicted) <= fixedTolerance+relativeTolerance*predicted
}

// checkOutages compares the outcome, the duration, the RTO verdict and the order of recovery of
// every cluster and service.
func checkOutages(t *testing.T, predicted *adminapi.WhatIfBody, observed map[string]observation) {
	for component, seen := range observed {
		impact := findImpact(predicted, component)
		want := impact.Outcome
		if want == forecast.OutcomeDegraded {
			want = forecast.OutcomeUnaffected
		}
		if strings.HasPrefix(component, "cluster:") {
			t.Logf("%s: predicted %s %.1f s, observed %s %.1f s",
				component, impact.Outcome, impact.Seconds, seen.outcome, seen.seconds)
		}
		if seen.outcome != want {
			t.Errorf("%s: predicted %s (%s), but observed %s", component, impact.Outcome, impact.Reason, seen.outcome)
			continue
		}
		if rto := impact.RTO; rto.Seconds != nil {
			wasMet := seen.outcome != forecast.OutcomeStops && seen.seconds <= *rto.Seconds
			must.Equal(t, rto.Verdict == whatif.VerdictMet, wasMet, "for the RTO of", component)
		}
		if !seen.outcome.RecoversAutomatically() {
			continue
		}
		if !isWithinTolerance(seen.seconds, impact.Seconds) {
			t.Errorf("%s: predicted %.1f s, but the outage took %.1f s", component, impact.Seconds, seen.seconds)
		}
		for name, otherSeen := range observed {
			other := findImpact(predicted, name)
			isLater := other.Outcome.RecoversAutomatically() && other.Seconds >= impact.Seconds+orderMargin
			if isLater && (other.Order < impact.Order || otherSeen.seconds < seen.seconds) {
				t.Errorf("%s (position %d) recovered after %.1f s, and %s (position %d) after %.1f s",
					component, impact.Order, seen.seconds, name, other.Order, otherSeen.seconds)
			}
		}
	}
}

// checkSuccessorAndDataLoss checks which member is the primary, and which acknowledged rows that
// member lacks.
func checkSuccessorAndDataLoss(t *testing.T, d *database, impact *whatif.Impact, seen observation) {
	if seen.outcome == forecast.OutcomeStops {
		return
	}
	if seen.outcome == forecast.OutcomeFailsOver && !slices.Equal(impact.Candidates, []string{seen.primary.Name}) {
		t.Errorf("%s: predicted the successor %v, but %s took over", d.name, impact.Candidates, seen.primary.Name)
	}
	writes := d.client.Writes() // These writes were all acknowledged before the rows are read.
	rows := must.Get(d.service.Rows(t.Context(), seen.primary.Member))(t)
	slices.Sort(rows)
	var missing []time.Time
	for _, w := range writes {
		_, exists := slices.BinarySearch(rows, w.Row)
		if w.Acked && !exists && w.End.After(d.readySince) {
			missing = append(missing, w.End)
		}
	}
	seconds := 0.0
	if len(missing) > 0 {
		seconds = missing[len(missing)-1].Sub(missing[0]).Seconds()
	}
	loss := impact.DataLoss
	t.Logf("%s: predicted the data loss %q, observed %d rows in %.1f s", d.name, loss.Text, len(missing), seconds)
	switch {
	case loss.Kind == forecast.LossUnknown:
		t.Errorf("%s: the data loss was not predicted", d.name)
	case loss.Kind == forecast.LossNone && len(missing) > 0:
		t.Errorf("%s: predicted no data loss, but %d rows are missing", d.name, len(missing))
	case !isWithinTolerance(seconds, loss.IsolatedSeconds), loss.IsolatedSeconds > 0 && len(missing) == 0:
		t.Errorf("%s: predicted a loss of %.1f s, but %.1f s are missing", d.name, loss.IsolatedSeconds, seconds)
	}
}
