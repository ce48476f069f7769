package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

func (a *app) drillCommand() command {
	one, names := cobra.ExactArgs(1), func(ctx context.Context) ([]string, error) {
		body, err := fetch[api.DrillsBody](ctx, a, "/v1/drills")
		return each(body.Drills, func(d api.DrillView) string { return d.Name }), err
	}
	return command{
		use: "drill", short: "Run recovery drills and review their results", example: "  witnessctl drill list\n  witnessctl drill history",
		sub: []command{
			{use: "list", run: show(a, "/v1/drills", writeDrills), short: "List drills with their next run and last result"},
			{
				use: "run NAME", args: one, complete: names, changes: needsReason, flags: a.runDrill, short: "Run a drill now and follow its progress",
				long: `Starts the drill now instead of at its scheduled time, and does not change the schedule.
The drill does not start during one of its blackout windows, during a change freeze, or
while a witness or a cluster is unhealthy. The exit code is 0 only if the drill passes.

` + exitHelp,
				example: "  witnessctl drill run shop-move --reason 'after the upgrade' --ticket CHG-4711",
			},
			{
				use: "skip NAME", args: one, complete: names, changes: needsReason, run: a.skipDrill, short: "Skip the next scheduled run of a drill and record the reason",
				example: "  witnessctl drill skip shop-move --reason 'half of the team is ill'",
			},
			{
				use: "abort", changes: needsReason, flags: a.abortDrill, short: "Abort the running drill and roll it back (works without a quorum)",
				example: "  witnessctl drill abort --reason 'customers report errors'",
			},
			{
				use: "history [NAME]", args: cobra.MaximumNArgs(1), complete: names, flags: a.drillHistory, short: "Show drill results, trends, and what has not been tested this year",
				example: "  witnessctl drill history\n  witnessctl drill history shop-move --year 2027",
			},
		},
	}
}

func writeDrills(w io.Writer, body *api.DrillsBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Drill", "Kind", "Clusters", "Interval", "Next run", "Last result"}}
	for _, d := range body.Drills {
		next, last := textutil.Either(d.From.IsZero(), "-", when(d.From)), "-"
		if d.Running != 0 {
			next = fmt.Sprint("running as execution ", d.Running)
		}
		if r := d.LastResult; r != nil {
			last = fmt.Sprintf("%s, %s (%d)", r.Outcome, when(r.Time), r.ID)
		}
		t.add(d.Name, d.Kind, dash(textutil.JoinFirst(d.Clusters, 3)), dash(d.Interval), next, last)
	}
	t.write(w)
	for _, d := range body.Drills {
		if d.BlockedReason != "" {
			fmt.Fprintf(w, "Drill %s is blocked, and keeps trying to start until %s: %s\n", d.Name, when(d.Until), d.BlockedReason)
		}
	}
}

func (a *app) runDrill(c *cobra.Command) action {
	o := &ordering{}
	o.waitFlags(c, 24*time.Hour)
	return func(ctx context.Context, args []string) error {
		var begun api.CommitResponse
		if err := a.send(ctx, post(path("drills", args[0], "run"), api.DrillRequest{By: a.by, Reason: a.reason}), &begun); err != nil {
			return err
		}
		var body api.ExecutionBody
		if err := a.get(ctx, path("executions", fmt.Sprint(begun.ID)), query("index", fmt.Sprint(begun.ID-1), "wait", "5s"), &body); err != nil {
			return fmt.Errorf("the drill started as execution %d, but its status cannot be read. "+
				"Check the drill with `witnessctl execution show %[1]d`. Cause: %[2]w", begun.ID, err)
		}
		if err := a.followExecution(ctx, o, &body, true); err != nil || body.Execution.IsOpen() {
			return err
		}
		if verdict, why := body.Execution.Verdict, body.Execution.VerdictReason; verdict == drill.NotMeasured {
			return fmt.Errorf("the drill was completed, but %s", why)
		} else if verdict != drill.Passed {
			return fmt.Errorf("the drill did not pass (%s): %s", verdict, why)
		}
		if a.format == formatTable {
			fmt.Fprintf(a.out, "The drill passed. Save the report with `witnessctl report %d > report.html`.\n", begun.ID)
		}
		return nil
	}
}

func (a *app) skipDrill(ctx context.Context, args []string) error {
	all, err := fetch[api.DrillsBody](ctx, a, "/v1/drills")
	if err != nil {
		return err
	}
	order := api.DrillSkipRequest{DrillRequest: api.DrillRequest{By: a.by, Reason: a.reason}}
	if i := slices.IndexFunc(all.Drills, func(d api.DrillView) bool { return d.Name == args[0] }); i >= 0 {
		order.ScheduledAt = all.Drills[i].From
	}
	return do(ctx, a, post(path("drills", args[0], "skip"), order), func(w io.Writer, done *api.CommitResponse) {
		fmt.Fprintf(w, "Skipped the run of drill %s that was scheduled for %s (Raft log entry %d).\n",
			args[0], when(order.ScheduledAt), done.ID)
	})
}

func (a *app) abortDrill(c *cobra.Command) action {
	o := &ordering{}
	o.waitFlags(c, 30*time.Minute)
	return func(ctx context.Context, _ []string) error {
		all, err := fetch[api.DrillsBody](ctx, a, "/v1/drills")
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all.Drills, func(d api.DrillView) bool { return d.Running != 0 })
		if i < 0 {
			return errors.New("no running drill was found on witness " + all.Node + ". Drills that you are not permitted to view are not included")
		}
		return a.steer(ctx, o, post(path("executions", fmt.Sprint(all.Drills[i].Running), "abort"), api.AbortRequest{Rollback: true, By: a.by, Reason: a.reason}).repeatable(), true)
	}
}

func (a *app) drillHistory(c *cobra.Command) action {
	year, limit := c.Flags().Int("year", 0, "year to show results for (UTC)"), c.Flags().Int("limit", 20, "maximum number of recent results to list")
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get("/v1/drills/history", query("drill", optional(args, 0), "year", fmt.Sprint(*year))), func(w io.Writer, body *api.DrillHistoryBody) {
			readOnlyNote(w, &body.Meta)
			t := &table{head: []string{
				"ID", "Time", "Drill", "Result", "Automated time", "Manual time", "Recovery time", "Lost transactions", "Reason",
			}}
			span := func(is bool, d api.Duration) string { return textutil.Either(is, textutil.FormatAge(d.Std()), "-") }
			for _, r := range body.Results[max(0, len(body.Results)-max(*limit, 0)):] {
				t.add(fmt.Sprint(r.ID), when(r.Time), r.Drill, r.Outcome+textutil.Either(r.Repeats == 0, "", fmt.Sprintf(" %d times", r.Repeats+1)), span(r.Ran, r.AutomaticTime), span(r.ManualTime > 0, r.ManualTime),
					span(r.Measured, r.RecoveryTime), textutil.Either(r.LossMeasured, fmt.Sprint(r.LostTransactions), "-"), dash(r.Reason))
			}
			t.write(w)
			t = &table{head: []string{"Drill", "Results", "Trend", "Metric", "Median", "Worst", "Count"}}
			for _, d := range body.Drills {
				trend := d.Trend
				t.add(d.Drill, report.FormatOutcomeCounts(trend.Outcomes), dash(trend.Sparkline), trend.Metric, span(trend.Count > 0, trend.Median), span(trend.Count > 0, trend.Worst), fmt.Sprint(trend.Count))
			}
			t.write(w)
			for _, text := range body.NotTested {
				fmt.Fprintf(w, "Not tested in %d: %s\n", body.Year, text)
			}
		})
	}
}
