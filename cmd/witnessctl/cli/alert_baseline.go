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
		use:   "baselines [NAME]",
		args:  cobra.MaximumNArgs(1),
		short: "Compare current latency and replication lag with their usual values",
		long: `Each witness measures network latency, replication lag and the duration of health checks.
It learns the usual value of each measurement, called the baseline, for every hour of the
week. This command shows the measurements of the witness that you contact. Give the NAME of
a cluster, health check, host or witness to see only its measurements.

The main columns are:
  Latest     the most recent value
  Median     the usual value at this hour of the week
  Threshold  values above this are abnormal ("learning" until there is enough data)
  Week       a bar chart of the usual values, from Monday 00:00 UTC to Sunday

In the chart, each bar covers six hours, and a taller bar means a higher value (on a
logarithmic scale). A dot means that there is no data yet.

The output also helps you choose a cluster's lease TTL (its failover timeout). If the
primary does not renew its lease with the witnesses within that time, the cluster fails
over. If the TTL is too short, a brief delay causes an unnecessary failover. For several
possible TTLs, the output shows how many unnecessary failovers the measured delays would
have caused.`,
		example: "  witnessctl check baselines\n  witnessctl check baselines shop",
		run: func(ctx context.Context, args []string) error {
			params := buildQuery("name", strings.Join(args, ""))
			return sendAndPrint(ctx, a, getCall("/v1/baselines", params), writeBaselines)
		},
	}
}

// writeBaselines prints the latest value of each measurement next to its usual value (its
// baseline), followed by the analysis of lease TTLs for each cluster.
func writeBaselines(w io.Writer, body *adminapi.BaselinesBody) {
	t := &table{head: []string{"Metric", "Subject", "Latest", "Median", "Threshold", "Week"}}
	for _, series := range body.Series {
		formatValue := func(v float64) string {
			if v == 0 {
				return "-"
			}
			return baseline.FormatValue(series.Unit, v)
		}
		latest := formatValue(series.Latest)
		if series.Abnormal {
			latest += ", abnormal"
		}
		threshold := "learning"
		if series.Threshold != 0 {
			threshold = formatValue(series.Threshold)
		}
		t.add(series.Metric, series.Name, latest, formatValue(series.Median), threshold, drawSparkline(series.Week))
	}
	if len(body.Series) == 0 {
		fmt.Fprintf(w, "Witness %s has no measurements to show yet. It takes a sample every minute.\n", body.Node)
	} else {
		t.write(w)
	}
	if body.Omitted > 0 {
		writeLinesf(w, "This list omits %s. "+
			"Give the name of a cluster, check, host or witness to narrow the list.\n",
			formatCount(body.Omitted, "measurement"))
	}
	for _, analysis := range body.TTLAnalyses {
		writeTTLAnalysis(w, analysis)
	}
	if len(body.TTLAnalyses) > 0 && len(body.UnreachableWitnesses) > 0 {
		writeLinesf(w, "\nThe lease TTL analysis above is incomplete. It needs the measurements of every witness, "+
			"but %s did not respond.\n",
			strings.Join(body.UnreachableWitnesses, " and "))
	}
}

// writeTTLAnalysis prints the longest observed delay of a cluster's lease renewals. For each
// candidate TTL, it prints how many unnecessary failovers the observed delays would have caused.
func writeTTLAnalysis(w io.Writer, analysis baseline.TTLAnalysis) {
	const day = 24 * 60 * 60
	if analysis.Observed == 0 {
		fmt.Fprintf(w, "\n%s: no lease TTL analysis yet, because no lease renewal by the primary has been "+
			"observed\n", analysis.Cluster)
		return
	}
	observed := fmt.Sprintf("%d days", int(analysis.Observed/day))
	if analysis.Observed < 2*day {
		observed = formatSeconds(analysis.Observed)
	}
	caveat := ""
	if analysis.Observed < 14*day {
		caveat = ". Do not shorten the TTL until there are 14 days of data."
	}
	fmt.Fprintf(w, "\n%s: the longest delay of a lease renewal was %.1f s%s\n",
		analysis.Cluster, analysis.LongestDelay, caveat)
	for _, c := range analysis.Candidates {
		failovers := textutil.FormatCount(c.Failovers, "unnecessary failover")
		switch {
		case c.Failovers == 0:
			failovers = "no unnecessary failover"
		case c.IsLowerBound:
			failovers = "at least " + failovers
		}
		currentMark := ""
		if c.IsCurrent {
			currentMark = " (current setting)"
		}
		fmt.Fprintf(w,
			"  a lease TTL of %2g s, renewed every %.3g s%s, would have caused %s in %s\n",
			c.TTL, c.RenewInterval, currentMark, failovers, observed)
	}
}

// drawSparkline draws the hourly values of a week as a bar chart. Each bar shows the maximum of six
// hours, and a dot means no data. The scale is logarithmic and spans at least a factor of 4, so
// that noise looks flat.
func drawSparkline(week []float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	low, high := math.Inf(1), 0.0
	var parts []float64
	for hours := range slices.Chunk(week, 6) {
		v := slices.Max(hours)
		parts = append(parts, v)
		if v > 0 {
			low = min(low, v)
			high = max(high, v)
		}
	}
	var out strings.Builder
	for _, v := range parts {
		if v <= 0 {
			out.WriteRune('·')
		} else {
			height := 7 * math.Log(v/low) / math.Log(max(high/low, 4))
			out.WriteRune(bars[int(math.Round(height))])
		}
	}
	return out.String()
}
