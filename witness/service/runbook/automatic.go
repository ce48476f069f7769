package runbook

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// maxFailures limits the what-if analyses of one runbook.
const maxFailures = 60

// addAutomaticBehavior adds the what-if result for the loss of each component that can affect the
// service.
func (b *builder) addAutomaticBehavior(ctx context.Context) error {
	b.addSection("Automatic behavior")
	b.addText("This table predicts what happens to the service if one component fails and no operator acts. "+
		"The predictions are estimates for the state on %s, and change when a primary moves.", formatTime(b.Now))
	b.addText("The estimated data loss includes only the clusters on which the service depends directly.")
	components := b.findFailingComponents()
	table := b.addTable("Lost component", "Service", "Outage", "Data loss", "Objectives", "Explanation")
	for _, c := range components[:min(len(components), maxFailures)] {
		if err := ctx.Err(); err != nil {
			return err
		}
		impact := b.WhatIf.Lose(c).Impact(service.KindService.Named(b.Service.Name))
		table.addRow(c.Describe(), string(impact.Outcome), describeOutage(&impact), impact.DataLoss.Text,
			describeVerdicts(&impact), explainImpact(&impact))
	}
	if omitted := len(components) - maxFailures; omitted > 0 {
		b.addWarning("The table omits %s. To see what happens if an omitted component fails, run `witnessctl whatif`.",
			textutil.FormatCount(omitted, "more component"))
	}
	return nil
}

// findFailingComponents returns the components whose loss alone can affect the service. Sites and
// third parties come first, and the numerous hosts come last.
func (b *builder) findFailingComponents() []service.Component {
	var components []service.Component
	for _, name := range service.NamesOf(service.KindThirdParty, b.dependencies) {
		components = append(components, service.KindThirdParty.Named(name))
	}
	for _, name := range b.clusters {
		components = append(components, b.WhatIf.HostComponents(b.config.Cluster(name))...)
	}
	if len(b.clusters) > 0 && b.CanRead("", "") {
		components = append(components, b.WhatIf.QuorumComponents()...)
	}
	order := []service.Kind{
		service.KindSite, service.KindThirdParty, service.KindWitness, service.KindFeed, service.KindUplink,
		service.KindHypervisor, service.KindHost,
	}
	slices.Sort(components)
	slices.SortStableFunc(components, func(x, y service.Component) int {
		return slices.Index(order, x.Kind()) - slices.Index(order, y.Kind())
	})
	return slices.Compact(components)
}

func describeOutage(impact *whatif.Impact) string {
	switch {
	case !impact.HasOutage():
		return "none"
	case impact.Seconds > 0:
		return "about " + textutil.FormatAge(time.Duration(impact.Seconds*float64(time.Second)))
	case impact.Outcome == forecast.OutcomeStops:
		return "until an operator repairs the fault or intervenes"
	}
	return "unknown"
}

func describeVerdicts(impact *whatif.Impact) string {
	var verdicts []string
	if impact.RTO.Verdict != whatif.VerdictNone {
		verdicts = append(verdicts, "RTO "+impact.RTO.Verdict)
	}
	if impact.RPO.Verdict != whatif.VerdictNone {
		verdicts = append(verdicts, "RPO "+impact.RPO.Verdict)
	}
	return textutil.OrDefault(strings.Join(verdicts, ", "), "none set")
}

// explainImpact returns the reason for an outcome, and names the cluster to which it refers.
func explainImpact(impact *whatif.Impact) string {
	if impact.Source.Kind() != service.KindCluster {
		return impact.Reason
	}
	return fmt.Sprintf("%s: %s", impact.Source.Describe(), impact.Reason)
}
