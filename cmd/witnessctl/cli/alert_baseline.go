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
		use: "baseline [NAME]", args: cobra.MaximumNArgs(1), short: "What is normal for each path and database, and what another TTL would have done",
		long: `baseline shows what the witness that answers has measured; NAME is a cluster, a check,
a host or a witness. The week has a bar for each six hours from Monday 00:00 UTC: the
highest median of these, on a scale of logarithms; a dot is a time that is not known yet.

The timeouts are by all witnesses. Each line says how often a holder that came back
would have lost its lease with that TTL.`,
		example: "  witnessctl baseline\n  witnessctl baseline shop",
		run: func(ctx context.Context, args []string) error {
			return do(ctx, a, get("/v1/baselines", query("name", strings.Join(args, ""))), writeBaselines)
		},
	}
}

func writeBaselines(w io.Writer, body *adminapi.BaselinesBody) {
	t := &table{head: []string{"Measure", "Of", "Latest", "Usual", "Limit", "Week"}}
	for _, p := range body.Series {
		value := func(v float64) string { return textutil.Either(v == 0, "-", baseline.Show(p.Unit, v)) }
		t.add(p.Measure, p.Name, value(p.Latest)+textutil.Either(p.Abnormal, ", abnormal", ""), value(p.Median), textutil.Either(p.Limit == 0, "learning", value(p.Limit)), sparkline(p.Week))
	}
	if len(body.Series) == 0 {
		fmt.Fprintf(w, "%s has measured nothing of that yet; it takes a sample each minute\n", body.Node)
	} else {
		t.write(w)
	}
	if body.Omitted > 0 {
		fmt.Fprintf(w, "and %d more: name one\n", body.Omitted)
	}
	for _, one := range body.Timeouts {
		writeTimeouts(w, one)
	}
	if len(body.Timeouts) > 0 && len(body.Silent) > 0 {
		fmt.Fprintf(w, "\nmissing: what was seen by %s, from which there is no answer\n", strings.Join(body.Silent, " and "))
	}
}

func writeTimeouts(w io.Writer, t baseline.Timeouts) {
	const day = 24 * 60 * 60
	if t.Observed == 0 {
		fmt.Fprintf(w, "\n%s: no renewal was seen yet\n", t.Cluster)
		return
	}
	observed := textutil.Either(t.Observed < 2*day, since(t.Observed), fmt.Sprintf("%d days", int(t.Observed/day)))
	fmt.Fprintf(w, "\n%s: a renewal was at most %.1f s late%s\n", t.Cluster, t.Latest, textutil.Either(t.Observed < 14*day, "; it is too early to shorten the TTL by this", ""))
	for _, c := range t.Candidates {
		count := textutil.Either(c.Failovers == 0, "no needless failover", textutil.Either(c.More, "at least ", "")+textutil.Count(c.Failovers, "needless failover"))
		fmt.Fprintf(w, "  ttl %2g s, renewed every %.3g s, would have caused %s in %s%s\n", c.TTL, c.Pause, count, observed, textutil.Either(c.Present, " (as it is)", ""))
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
