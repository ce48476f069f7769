package synthetic

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// fixedNode is a witness with a fixed state, whose log time equals the client's time.
type fixedNode struct {
	witness.Node
	state  *witness.State
	origin time.Time
}

func (n fixedNode) State() *witness.State             { return n.state }
func (n fixedNode) ElapsedAt(at time.Time) entry.Time { return entry.Time(at.Sub(n.origin)) }

// The primary accepts no writes from second 10 to second 13.
func TestRecoveryTimeIncludesDrains(t *testing.T) {
	const s = time.Second
	step := func(endpoint, action string, began, tookEffect time.Duration) *recovery.Step {
		spec := recovery.StepSpec{Kind: recovery.StepDrain, Endpoint: endpoint, Action: action}
		return &recovery.Step{
			StepSpec: spec,
			State:    recovery.Done,
			Started:  entry.Time(began),
			Outcome:  recovery.Outcome{EffectDelay: tookEffect},
		}
	}
	pause, resume := step("pool", recovery.DrainBegin, 7*s, s), step("pool", recovery.DrainEnd, 28*s, s)
	route := step("proxy", recovery.DrainEnd, 14*s, s)
	unconfirmed := step("pool", recovery.DrainEnd, 15*s, s)
	unconfirmed.Outcome.Unconfirmed = true
	for name, c := range map[string]struct {
		address string
		steps   []*recovery.Step
		want    time.Duration
		verdict string
	}{
		"a paused pooler": {"", []*recovery.Step{pause, route, resume}, 21 * s, health.No},
		"a paused pooler and an address": {
			"10.0.0.9:5432",
			[]*recovery.Step{pause, route, resume},
			21 * s,
			health.No,
		},
		"a pooler that was not paused": {
			"",
			[]*recovery.Step{route, step("pool", recovery.DrainEnd, 15*s, 0)},
			5 * s,
			health.Yes,
		},
		"an unconfirmed pooler":      {"", []*recovery.Step{route, unconfirmed}, 6 * s, health.Wait},
		"a plan without drains":      {"", nil, 3 * s, health.Wait},
		"an address and no drains":   {"10.0.0.9:5432", nil, 3 * s, health.Yes},
		"a pause that has not ended": {"10.0.0.9:5432", []*recovery.Step{pause, route}, 5 * s, health.Wait},
		"a pause that ended before the move": {
			"10.0.0.9:5432",
			[]*recovery.Step{pause, step("pool", recovery.DrainEnd, 9*s, 1)},
			3 * s,
			health.Yes,
		},
	} {
		state := witness.New()
		state.Config = &witness.Config{Endpoints: []recovery.EndpointSpec{
			{Name: "pool", Driver: recovery.DriverPgBouncer, Cluster: "demo"},
			{Name: "proxy", Driver: recovery.DriverHAProxy, Cluster: "demo"},
		}}
		client := New(Env{}, "demo", Settings{Address: c.address}, nil, "")
		client.Node = fixedNode{state: state, origin: client.origin}
		o := Outage{LastBefore: Attempt{Ended: 10 * s}, FirstAfter: Attempt{Ended: 13 * s}}
		client.includeDrains(PrimaryChange{
			Execution:  &recovery.Execution{Steps: c.steps},
			startedAt:  entry.Time(10 * s),
			finishedAt: entry.Time(13 * s),
		}, &o)
		if f := o.CheckObjectives(recovery.Objectives{RTO: 10 * s})[0]; o.RecoveryTime != c.want ||
			f.Verdict != c.verdict {
			t.Errorf("%s: %s (%s), want %s (%s)", name, o.Describe(), f.Verdict, c.want, c.verdict)
		}
	}
}

func TestAnRPOOfZeroAllowsNoLoss(t *testing.T) {
	for want, loss := range map[string]recovery.Loss{
		health.Yes:  {},
		health.No:   {Transactions: 1},
		health.Wait: {IsLowerBound: true, UpperBound: time.Second},
	} {
		o := Outage{Measurement: recovery.Measurement{Loss: &loss}}
		if found := o.CheckObjectives(recovery.Objectives{RPO: new(time.Duration(0))}); len(found) != 1 ||
			found[0].Verdict != want {
			t.Errorf("%+v: %+v, want %s", loss, found, want)
		}
		if found := o.CheckObjectives(recovery.Objectives{}); len(found) > 0 {
			t.Errorf("without an objective: %+v", found)
		}
	}
}
