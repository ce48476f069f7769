package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/service/risk"
)

// riskAnalysisTime is the additional time that a witness gets for a risk analysis.
const riskAnalysisTime = time.Minute

func (a *app) riskCommand() command {
	return command{
		use:   "risk",
		flags: a.showRisks,
		short: "Find what could stop a service or make it miss its objectives",
		long: `Finds the risks to the business services that you may view, such as single points of
failure, slow dependencies and untested backups. Each root cause is listed once, with a
remedy. The risks are ranked by the tier of the affected services, then by the cost of
downtime, and then by the number of affected services. Checks that could not run because
data is missing are listed under "Unknown".

To see which risks a change would add or remove, run "witnessctl apply --dry-run".`,
		example: "  witnessctl risk\n  witnessctl risk --service checkout -o json\n  witnessctl risk history",
		sub: []command{{
			use:   "history",
			run:   showPath(a, "/v1/risks/history", writeRiskHistory),
			short: "List when each risk appeared and when it was resolved",
		}},
	}
}

// showRisks defines the flags of `witnessctl risk` and returns its action.
func (a *app) showRisks(c *cobra.Command) action {
	var name string
	c.Flags().StringVar(&name, "service", "", "show only the risks to the given service")
	return func(ctx context.Context, _ []string) error {
		request := getCall("/v1/risks", buildQuery("service", name, "refresh", "true"))
		request.wait = riskAnalysisTime
		return sendAndPrint(ctx, a, request, writeRisks)
	}
}

// writeRisks prints the output of `witnessctl risk`.
func writeRisks(w io.Writer, body *adminapi.RisksBody) {
	writeReadOnlyNote(w, &body.Meta)
	if body.Services == 0 {
		writeLine(w, "No service is defined, or you are not permitted to view any. To define a service, see "+
			"docs/guides/services.md.")
		return
	}
	fmt.Fprintf(w, "Found %s in %s.", formatCount(len(body.Risks), "risk"), formatCount(body.Services, "service"))
	if len(body.Unknown) > 0 {
		fmt.Fprintf(w, " %s could not be assessed.", formatCount(len(body.Unknown), "other possible risk"))
	}
	fmt.Fprintln(w)
	for i := range body.Risks {
		writeRiskItem(w, strconv.Itoa(i+1)+".", &body.Risks[i])
	}
	if len(body.Unknown) > 0 {
		fmt.Fprintln(w, "\nUnknown:")
	}
	for i := range body.Unknown {
		writeRiskItem(w, "?", &body.Unknown[i])
	}
	if len(body.UnusedClusters) > 0 {
		fmt.Fprintf(w, "\nThese clusters were not analyzed, because no service depends on them: %s\n",
			textutil.JoinFirst(body.UnusedClusters, 10))
	}
}

// writeRiskItem prints one risk or unknown after a marker.
func writeRiskItem(w io.Writer, marker string, item *risk.Item) {
	fmt.Fprintf(w, "\n%-3s %s\n", marker, escape.Line(item.Text))
	field := func(label, value string) {
		if value != "" {
			fmt.Fprintf(w, "    %-9s%s\n", label, escape.Line(value))
		}
	}
	field("impact", describeRiskImpact(item))
	for _, detail := range item.Details {
		field("detail", detail)
	}
	var related []string
	for _, component := range item.Related {
		related = append(related, component.Describe())
	}
	if len(related) > 0 {
		lost := textutil.JoinFirst(related, 5)
		if len(related) > 1 {
			lost = "any one of " + lost
		}
		field("also", "the loss of "+lost+" has the same effect")
	}
	field("remedy", item.Remedy)
	field("command", item.Command)
}

// describeRiskImpact returns the values by which a risk is ranked.
func describeRiskImpact(item *risk.Item) string {
	parts := []string{"no tier"}
	if item.Tier != "" {
		parts[0] = "tier " + item.Tier
	}
	for _, currency := range textutil.SortedKeys(item.CostPerHour) {
		cost := strconv.FormatFloat(item.CostPerHour[currency], 'f', 0, 64)
		parts = append(parts, cost+" "+currency+" per hour of downtime")
	}
	return strings.Join(append(parts, formatCount(len(item.Services), "service")), ", ")
}

// writeRiskChange prints the risks that a configuration change adds and removes. change is nil if
// there are no services.
func writeRiskChange(w io.Writer, change *risk.Change) {
	if change == nil {
		return
	}
	fmt.Fprintf(w, "risks: %d added, %d removed, %s that cannot be assessed\n",
		len(change.Added), len(change.Removed), formatCount(len(change.Unknown), "new possible risk"))
	for _, item := range change.Added {
		fmt.Fprintf(w, "  + %s\n    %s\n", escape.Line(item.Text), escape.Line(item.Remedy))
	}
	for _, item := range change.Removed {
		fmt.Fprintf(w, "  - %s\n", escape.Line(item.Text))
	}
	for _, item := range change.Unknown {
		fmt.Fprintf(w, "  ? %s\n", escape.Line(item.Text))
	}
}

// writeRiskHistory prints the output of `risk history`.
func writeRiskHistory(w io.Writer, body *adminapi.RiskHistoryBody) {
	writeReadOnlyNote(w, &body.Meta)
	if len(body.Periods) == 0 {
		fmt.Fprintln(w, "No risk has been recorded. A risk is recorded after it has existed for one minute.")
		return
	}
	t := &table{head: []string{"Opened", "Closed", "Tier", "Risk"}}
	for _, period := range body.Periods {
		closed := "open"
		if !period.ClosedAt.IsZero() {
			closed = formatTime(period.ClosedAt)
		}
		t.add(formatTime(period.OpenedAt), closed, orDash(period.Tier), period.Text)
	}
	t.write(w)
	if !body.Complete {
		writeLine(w, "Some risks may be missing from this list. This can happen if the risk history has reached its "+
			"size limit, or if the witnesses were restored from a backup.")
	}
}
