package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

func (a *app) drillCommand() command {
	oneArg := cobra.ExactArgs(1)
	names := func(ctx context.Context) ([]string, error) {
		body, err := fetchJSON[api.DrillsBody](ctx, a, "/v1/drills")
		return mapSlice(body.Drills, func(d api.DrillView) string { return d.Name }), err
	}
	return command{
		use:     "drill",
		short:   "Run recovery drills and review their results",
		example: "  witnessctl drill list\n  witnessctl drill history",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/drills", writeDrills),
				short: "List drills with their next run and last result",
			},
			{
				use:      "run NAME",
				args:     oneArg,
				complete: names,
				changes:  reasonRequired,
				flags:    a.runDrill,
				short:    "Run a drill now and follow its progress",
				long: `Starts the drill now instead of at its scheduled time, and does not change the schedule.
The drill does not start during a change freeze, while a witness or a cluster is
unhealthy, or at a time that the drill's blackout_windows setting excludes. The exit code
is 0 only if the drill passes.

` + powerExitHelp,
				example: "  witnessctl drill run shop-move --reason 'after the upgrade' --ticket CHG-4711",
			},
			{
				use:      "skip NAME",
				args:     oneArg,
				complete: names,
				changes:  reasonRequired,
				run:      a.skipDrill,
				short:    "Skip the next scheduled run of a drill and record the reason",
				example:  "  witnessctl drill skip shop-move --reason 'half of the team is ill'",
			},
			{
				use:     "abort",
				changes: reasonRequired,
				flags:   a.abortDrill,
				short:   "Abort and roll back the running drill, even if the witnesses have no quorum",
				example: "  witnessctl drill abort --reason 'customers report errors'",
			},
			{
				use:      "history [NAME]",
				args:     cobra.MaximumNArgs(1),
				complete: names,
				flags:    a.showDrillHistory,
				short:    "Show drill results and trends, and list what has not been tested this year",
				example:  "  witnessctl drill history\n  witnessctl drill history shop-move --year 2027",
			},
		},
	}
}

// writeDrills prints each recovery drill with its next run and its last result, and explains why
// any drill is blocked.
func writeDrills(w io.Writer, body *api.DrillsBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Drill", "Kind", "Clusters", "Interval", "Next run", "Last result"}}
	for _, d := range body.Drills {
		next, last := "-", "-"
		if !d.From.IsZero() {
			next = formatTime(d.From)
		}
		if d.Running != 0 {
			next = fmt.Sprint("running as execution ", d.Running)
		}
		if r := d.LastResult; r != nil {
			last = fmt.Sprintf("%s, %s (%d)", r.Outcome, formatTime(r.Time), r.ID)
		}
		t.add(d.Name, d.Kind, orDash(textutil.JoinFirst(d.Clusters, 3)), orDash(d.Interval), next, last)
	}
	t.write(w)
	for _, d := range body.Drills {
		if d.BlockedReason != "" {
			fmt.Fprintf(w, "Drill %s is blocked and cannot start yet. Quorate retries until %s. Cause: %s\n",
				d.Name, formatTime(d.Until), d.BlockedReason)
		}
	}
}

// runDrill defines the flags of `drill run` and returns its action, which starts a drill and
// follows its execution. The action fails if the drill ends without passing.
func (a *app) runDrill(c *cobra.Command) action {
	options := &requestOptions{}
	options.addWaitFlags(c, 24*time.Hour)
	return func(ctx context.Context, args []string) error {
		var started api.CommitResponse
		request := postCall(apiPath("drills", args[0], "run"), api.DrillRequest{By: a.by, Reason: a.reason})
		if err := a.send(ctx, request, &started); err != nil {
			return err
		}
		var body api.ExecutionBody
		// The ID is the Raft log index of the start. The read waits until the witness has applied
		// that entry.
		params := buildQuery("index", fmt.Sprint(started.ID-1), "wait", "5s")
		if err := a.get(ctx, apiPath("executions", fmt.Sprint(started.ID)), params, &body); err != nil {
			return fmt.Errorf("the drill has started (execution ID %d), but its status cannot be read. "+
				"Check the drill with `witnessctl execution show %[1]d`. Cause: %[2]w",
				started.ID, withoutServerAdvice(err))
		}
		if err := a.followExecution(ctx, options, &body, true); err != nil || body.Execution.IsOpen() {
			return err
		}
		if verdict, why := body.Execution.Verdict, body.Execution.VerdictReason; verdict == drill.NotMeasured {
			return fmt.Errorf("the drill was completed, but does not count as passed. Reason: %s", why)
		} else if verdict != drill.Passed {
			return fmt.Errorf("the drill did not pass (result: %s). Reason: %s", verdict, why)
		}
		if a.format == formatTable {
			writeLinesf(a.out, "The drill passed. Save the report with `witnessctl report %d > report.html`.\n",
				started.ID)
		}
		return nil
	}
}

// drillResultTimeout limits the wait for the result of a drill whose execution has ended.
const drillResultTimeout = 30 * time.Second

// waitForDrillResult waits until the leader has recorded the result of the drill that ran as the
// given execution. The leader does that shortly after the execution has ended. Until then, the drill
// has no report and the next drill is refused.
//
// A timeout causes only a warning, because the execution has already determined the result.
func (a *app) waitForDrillResult(ctx context.Context, execution uint64) {
	ctx, cancel := context.WithTimeout(ctx, drillResultTimeout)
	defer cancel()
	isUnrecorded := func(d api.DrillView) bool { return d.Running == execution }
	for ctx.Err() == nil {
		var body api.DrillsBody
		// Errors are retried, because the Raft leader may be changing.
		err := a.get(ctx, "/v1/drills", buildQuery("consistent", "1"), &body)
		if err == nil && !slices.ContainsFunc(body.Drills, isUnrecorded) {
			return
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
	fmt.Fprintln(a.err, "The drill has ended, but its result and report may not be available yet.\nRun `witnessctl "+
		"drill history` to see the result. If it is missing, check the witnesses with `witnessctl status`.")
}

// skipDrill runs `drill skip`. It looks up the next scheduled run of a drill, and asks the
// witnesses to skip that run.
func (a *app) skipDrill(ctx context.Context, args []string) error {
	all, err := fetchJSON[api.DrillsBody](ctx, a, "/v1/drills")
	if err != nil {
		return err
	}
	request := api.DrillSkipRequest{DrillRequest: api.DrillRequest{By: a.by, Reason: a.reason}}
	if i := slices.IndexFunc(all.Drills, func(d api.DrillView) bool { return d.Name == args[0] }); i >= 0 {
		request.ScheduledAt = all.Drills[i].From
	}
	return sendAndPrint(ctx, a, postCall(apiPath("drills", args[0], "skip"), request),
		func(w io.Writer, done *api.CommitResponse) {
			fmt.Fprintf(w, "Skipped the run of drill %s scheduled for %s (Raft log entry %d).\n",
				args[0], formatTime(request.ScheduledAt), done.ID)
		})
}

// abortDrill defines the flags of `drill abort` and returns its action, which finds the running
// drill, aborts it and rolls it back.
func (a *app) abortDrill(c *cobra.Command) action {
	options := &requestOptions{}
	options.addWaitFlags(c, 30*time.Minute)
	return func(ctx context.Context, _ []string) error {
		all, err := fetchJSON[api.DrillsBody](ctx, a, "/v1/drills")
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all.Drills, func(d api.DrillView) bool { return d.Running != 0 })
		if i < 0 {
			return errors.New("no running drill was found on witness " + all.Node +
				". If a drill is running, you may lack permission to view it")
		}
		target := apiPath("executions", fmt.Sprint(all.Drills[i].Running), "abort")
		request := postCall(target, api.AbortRequest{Rollback: true, By: a.by, Reason: a.reason})
		return a.controlExecution(ctx, options, request.asRepeatable(), true)
	}
}

// showDrillHistory defines the flags of `drill history` and returns its action.
func (a *app) showDrillHistory(c *cobra.Command) action {
	year := c.Flags().Int("year", 0, "year to show results for (UTC)")
	limit := c.Flags().Int("limit", 20, "maximum number of recent results to list")
	return func(ctx context.Context, args []string) error {
		request := getCall("/v1/drills/history", buildQuery("drill", optionalArg(args, 0), "year", fmt.Sprint(*year)))
		return sendAndPrint(ctx, a, request, func(w io.Writer, body *api.DrillHistoryBody) {
			writeDrillHistory(w, body, *limit)
		})
	}
}

// writeDrillHistory prints the last limit results of drills, the trend of each drill, and what has
// not been tested in the year.
func writeDrillHistory(w io.Writer, body *api.DrillHistoryBody, limit int) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{
		"ID", "Time", "Drill", "Result", "Automated time", "Manual time", "Recovery time", "Lost transactions",
		"Reason",
	}}
	first := max(0, len(body.Results)-max(limit, 0))
	for _, r := range body.Results[first:] {
		outcome := r.Outcome
		// Repeats counts earlier dry runs of the same month that had the same result and are not
		// stored separately.
		if r.Repeats != 0 {
			outcome += fmt.Sprintf(" %d times", r.Repeats+1)
		}
		lost := "-"
		if r.LossMeasured {
			lost = fmt.Sprint(r.LostTransactions)
		}
		automaticTime := formatDurationIfKnown(r.Ran, r.AutomaticTime)
		manualTime := formatDurationIfKnown(r.ManualTime > 0, r.ManualTime)
		recoveryTime := formatDurationIfKnown(r.Measured, r.RecoveryTime)
		id := fmt.Sprint(r.ID)
		t.add(id, formatTime(r.Time), r.Drill, outcome, automaticTime, manualTime, recoveryTime, lost, orDash(r.Reason))
	}
	t.write(w)

	t = &table{head: []string{"Drill", "Results", "Trend", "Metric", "Median", "Worst", "Count"}}
	for _, d := range body.Drills {
		trend := d.Trend
		outcomes := report.FormatOutcomeCounts(trend.Outcomes)
		median := formatDurationIfKnown(trend.Count > 0, trend.Median)
		worst := formatDurationIfKnown(trend.Count > 0, trend.Worst)
		t.add(d.Drill, outcomes, orDash(trend.Sparkline), trend.Metric, median, worst, fmt.Sprint(trend.Count))
	}
	t.write(w)
	for _, text := range body.NotTested {
		component, kinds, _ := strings.Cut(text, ": ")
		fmt.Fprintf(w, "In %d, %s has not passed these kinds of drill:\n  %s\n", body.Year, component, kinds)
	}
}

// formatDurationIfKnown formats a duration for a table cell, or returns a dash if it was not
// measured.
func formatDurationIfKnown(isKnown bool, d api.Duration) string {
	if !isKnown {
		return "-"
	}
	return textutil.FormatAge(d.Std())
}
