package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

func (a *app) whatIfCommand() command {
	return command{
		use:   "whatif",
		flags: a.showWhatIf,
		short: "Predict the impact of losing a site, host or other component",
		long: `Shows which services and clusters would stop or fail over, in which order they would
recover, how much data they would lose, and whether they would meet their RTO and RPO.
The witnesses simulate the failure with their real failover rules. Nothing is changed.

Write each component as KIND:NAME. KIND is site, host, feed, uplink, hypervisor, witness,
cluster, service or third-party. A feed is a power feed, and an uplink is a network link.
In the simulation, a host that loses all its uplinks is disconnected but keeps running.`,
		example: "  witnessctl whatif --lose site:dublin\n  witnessctl whatif --lose feed:dublin-a --lose witness:w3",
	}
}

// showWhatIf defines the flags of `witnessctl whatif` and returns its action.
func (a *app) showWhatIf(c *cobra.Command) action {
	lost := c.Flags().StringArray("lose", nil, "simulate the loss of the component `KIND:NAME` (can be repeated)")
	_ = c.MarkFlagRequired("lose")
	_ = c.RegisterFlagCompletionFunc("lose", a.completeFirstArg(a.componentNames))
	return func(ctx context.Context, _ []string) error {
		return sendAndPrint(ctx, a, getCall("/v1/whatif", url.Values{"lose": *lost}), writeWhatIf)
	}
}

// componentNames returns the components whose loss the user may simulate.
func (a *app) componentNames(ctx context.Context) ([]string, error) {
	body, err := fetchJSON[adminapi.WhatIfComponentsBody](ctx, a, "/v1/whatif/components")
	return mapSlice(body.Components, func(c service.Component) string { return string(c) }), err
}

// writeWhatIf prints the summary, a table each for the clusters and the services, and the reasons.
func writeWhatIf(w io.Writer, body *adminapi.WhatIfBody) {
	writeReadOnlyNote(w, &body.Meta)
	writeLine(w, body.Summary)
	if len(body.LostWitnesses) > 0 {
		fmt.Fprintln(w, "Lost witnesses:", strings.Join(body.LostWitnesses, ", "))
	}
	writeImpacts(w, "Cluster", body.Clusters)
	writeImpacts(w, "Service", body.Services)
	if body.UnaffectedClusters > 0 && len(body.Services) > 0 {
		fmt.Fprintln(w, textutil.FormatCount(body.UnaffectedClusters, "cluster"), "would be unaffected.")
	}
	// Many services can have the same reason, which is printed once.
	isShown := map[string]bool{}
	for _, impacts := range [][]whatif.Impact{body.Clusters, body.Services} {
		for i := range impacts {
			line := fmt.Sprintf("%s: %s.", impacts[i].Source, strings.TrimSuffix(impacts[i].Reason, "."))
			if impacts[i].Source != "" && !isShown[line] {
				isShown[line] = true
				writeLine(w, escape.Line(line))
			}
		}
	}
}

// writeImpacts prints one row for each impact, or nothing if there is none.
func writeImpacts(w io.Writer, heading string, impacts []whatif.Impact) {
	if len(impacts) == 0 {
		return
	}
	t := &table{head: []string{"Order", heading, "Outcome", "Outage", "Data loss", "RTO", "RPO", "Determined by"}}
	for _, impact := range impacts {
		order := "-"
		if impact.Order > 0 {
			order = strconv.Itoa(impact.Order)
		}
		t.add(order, impact.Component.Name(), string(impact.Outcome), formatOutage(&impact), impact.DataLoss.Text,
			formatVerdict(impact.RTO), formatVerdict(impact.RPO), orDash(string(impact.Source)))
	}
	t.write(w)
}

// formatOutage returns how long a service or a cluster would be unavailable.
func formatOutage(impact *whatif.Impact) string {
	switch {
	case !impact.HasOutage():
		return "none"
	case impact.Seconds > 0:
		return "about " + formatSeconds(max(math.Round(impact.Seconds), 1))
	case impact.Outcome == forecast.OutcomeUnknown || impact.Outcome.RecoversAutomatically():
		return "unknown"
	}
	return "until repaired"
}

// formatVerdict returns whether an objective would be met, followed by the objective.
func formatVerdict(o whatif.Objective) string {
	if o.Seconds == nil {
		return "-"
	}
	return fmt.Sprintf("%s (%s)", o.Verdict, formatSeconds(*o.Seconds))
}
