package pairs

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

// TestViolations starts from a correct failover, and shows that each check of a campaign can fail.
func TestViolations(t *testing.T) {
	noFailover := func(o *outcome) {
		o.successor = ""
		o.resumed = false
	}
	standbyFault := func(o *outcome) {
		o.victim = "b"
		o.successor = ""
		o.poweredOff = nil
		o.release = nil
	}
	manual := func(o *outcome) { o.forecast.Outcome = forecast.Manual }
	brief := func(o *outcome) { o.brief = true }
	loss := func(o *outcome) { o.lost = 3 }
	asynchronous := func(o *outcome) { o.forecast.Loss = nil }
	type changes []func(*outcome)
	for i, c := range []struct {
		changes changes
		want    string
	}{
		{nil, ""},
		{changes{standbyFault}, ""},
		{changes{noFailover, manual}, ""},
		{changes{noFailover, brief}, ""},
		{changes{loss, asynchronous}, ""},
		{changes{func(o *outcome) { o.poweredOff = []string{"a", "b"} }}, "healthy host of b"},
		{changes{func(o *outcome) { o.fault.Effect = LosesServer }}, "healthy host of a"},
		{changes{func(o *outcome) { o.fencing = cluster.FencingSelf }}, "uses self-fencing"},
		{changes{func(o *outcome) { o.poweredOff = nil }}, ""}, // The host was off before it was fenced.
		{changes{func(o *outcome) { o.victimOff = false }}, "its BMC reports that it is on"},
		{changes{func(o *outcome) { o.bystanderStopped = true }}, "healthy server"},
		{changes{standbyFault, func(o *outcome) { o.successor = "b" }}, "the primary was healthy"},
		{changes{standbyFault, noFailover}, "stopped accepting writes"},
		{changes{standbyFault, loss, asynchronous}, "did not fail"},
		{changes{manual}, "required an operator"},
		{changes{manual, brief}, "required an operator"},
		{changes{noFailover}, "an automatic failover was forecast"},
		{changes{func(o *outcome) { o.forecast.Candidates = []string{"c"} }}, "the forecast named [c]"},
		{changes{func(o *outcome) { o.release.Evidence = "assumed" }}, "the evidence observed-off"},
		{changes{loss}, "no loss was forecast"},
		{changes{loss, asynchronous, func(o *outcome) { o.fault.Planned = true }}, "did not fail"},
	} {
		o := outcome{
			fault:   Fault{Effect: LosesHost, Scenario: cluster.ScenarioHost},
			fencing: cluster.FencingRequired, primary: "a", victim: "a", epoch: 7,
			forecast: forecast.Scenario{
				Outcome:    forecast.Automatic,
				Candidates: []string{"b"},
				Evidence:   host.EvidenceObservedOff,
				Loss:       new(0.0),
			},
			successor: "b", resumed: true, poweredOff: []string{"a"}, victimOff: true,
			release: &api.Release{Epoch: 7, Evidence: api.EvidenceObservedOff},
		}
		for _, change := range c.changes {
			change(&o)
		}
		got := strings.Join(o.findViolations(), "; ")
		isUnexpected := c.want == "" && got != ""
		if !strings.Contains(got, c.want) || isUnexpected {
			t.Errorf("case %d: want %q, got %q", i, c.want, got)
		}
	}
}
