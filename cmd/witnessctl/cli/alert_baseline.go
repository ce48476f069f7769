package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert/baseline"
)

func (a *app) baselineCommand() command {
	return command{
		use: "baselines [NAME]", args: cobra.MaximumNArgs(1), short: "Compare latency and lag with their usual values, and help choose a lease TTL",
		long: `Shows the latest value of each measurement next to its usual value (the baseline). The
values come from the witness that you contact. Give the NAME of a cluster, check, host or
witness to see only its measurements.

The Week column is a small bar chart of the baseline over a week. Each bar covers six
hours, starting on Monday at 00:00 UTC. A bar shows the highest median in that period, on
a logarithmic scale. A dot means that there is no data yet.

The output also helps you choose a lease TTL. If the TTL is too short, a late lease renewal
causes an unnecessary failover. For several TTL values, the output shows how often that would
have happened, based on the data of all witnesses.`,
		example: "  witnessctl check baselines\n  witnessctl check baselines shop",
		run: func(ctx context.Context, args []string) error {
			return do(ctx, a, get("/v1/baselines", query("name", strings.Join(args, ""))), writeBaselines)
		},
	}
}

func writeBaselines(w io.Writer, body *adminapi.BaselinesBody) {
	t := &table{head: []string{"Metric", "Subject", "Latest", "Median", "Threshold", "Week"}}
	for _, p := range body.Series {
		value := func(v float64) string { return textutil.Either(v == 0, "-", baseline.FormatValue(p.Unit, v)) }
		t.add(p.Metric, p.Name, value(p.Latest)+textutil.Either(p.Abnormal, ", abnormal", ""), value(p.Median), textutil.Either(p.Threshold == 0, "learning", value(p.Threshold)), sparkline(p.Week))
	}
	if len(body.Series) == 0 {
		fmt.Fprintf(w, "Witness %s has no matching measurements yet. It takes a sample every minute.\n", body.Node)
	} else {
		t.write(w)
	}
	if body.Omitted > 0 {
		fmt.Fprintf(w, "%d more measurements are not shown. Give the name of a cluster, check, host or witness to narrow the list.\n", body.Omitted)
	}
	for _, one := range body.TTLAnalyses {
		writeTimeouts(w, one)
	}
	if len(body.TTLAnalyses) > 0 && len(body.UnreachableWitnesses) > 0 {
		fmt.Fprintf(w, "\nThe lease statistics are incomplete, because there was no response from %s.\n", strings.Join(body.UnreachableWitnesses, " and "))
	}
}

func writeTimeouts(w io.Writer, t baseline.TTLAnalysis) {
	const day = 24 * 60 * 60
	if t.Observed == 0 {
		fmt.Fprintf(w, "\n%s: no lease renewal has been observed yet\n", t.Cluster)
		return
	}
	observed := textutil.Either(t.Observed < 2*day, since(t.Observed), fmt.Sprintf("%d days", int(t.Observed/day)))
	fmt.Fprintf(w, "\n%s: the longest delay of a lease renewal was %.1f s%s\n", t.Cluster, t.LongestDelay, textutil.Either(t.Observed < 14*day, " (less than 14 days of data, which is too little to justify a shorter TTL)", ""))
	for _, c := range t.Candidates {
		count := textutil.Either(c.Failovers == 0, "no unnecessary failover", textutil.Either(c.IsLowerBound, "at least ", "")+textutil.FormatCount(c.Failovers, "unnecessary failover"))
		fmt.Fprintf(w, "  lease TTL of %2g s, renewed every %.3g s%s: this TTL would have caused %s in %s\n",
			c.TTL, c.RenewInterval, textutil.Either(c.IsCurrent, " (current setting)", ""), count, observed)
	}
}

// sparkline draws a week. Its scale has a factor of 4 at least, so that noise stays flat.
func sparkline(week []float64) string {
	bars, low, high := []rune("▁▂▃▄▅▆▇█"), math.Inf(1), 0.0
	var parts []float64
	for hours := range slices.Chunk(week, 6) {
		v := slices.Max(hours)
		if parts = append(parts, v); v > 0 {
			low, high = min(low, v), max(high, v)
		}
	}
	var out strings.Builder
	for _, v := range parts {
		if v <= 0 {
			out.WriteRune('·')
		} else {
			out.WriteRune(bars[int(math.Round(7*math.Log(v/low)/math.Log(max(high/low, 4))))])
		}
	}
	return out.String()
}
