package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// executionHelp defines the term "execution" in the help of the `execution` commands.
const executionHelp = "An execution is one run of a recovery plan or drill."

func (a *app) executionCommand() command {
	one := cobra.ExactArgs(1)
	return command{
		use:     "execution",
		short:   "Inspect or control executions (runs of recovery plans or drills)",
		example: "  witnessctl execution list\n  witnessctl execution show 412",
		sub: []command{
			{
				use:     "list",
				short:   "List recent executions (runs of recovery plans or drills)",
				flags:   a.listExecutions,
				example: "  witnessctl execution list --cluster shop",
			},
			{
				use:     "show ID",
				args:    one,
				flags:   a.showExecution,
				short:   "Show the steps and results of an execution (one run of a recovery plan or drill)",
				example: "  witnessctl execution show 412 --follow",
			},
			{
				use:     "approve ID",
				args:    one,
				changes: reasonRequired,
				flags:   a.respondToApprovalStep("approve"),
				short:   "Approve a waiting step of a running recovery plan or drill",
				long: "Approve a waiting step, so that the execution can continue.\n" + executionHelp +
					"\n\nThe user who started the execution cannot approve its steps.\n\n" +
					"By default, the command then waits for the remaining steps. Its exit code can report that\n" +
					"a later step needs approval, or that a later power-off is unconfirmed.\n\n" +
					powerExitHelp,
				example: "  witnessctl execution approve 412 --reason 'checked the application' --ticket CHG-4711",
			},
			{
				use:     "deny ID",
				args:    one,
				changes: reasonRequired,
				flags:   a.respondToApprovalStep("deny"),
				short:   "Deny approval for a waiting step of a running recovery plan or drill",
				example: "  witnessctl execution deny 412 --reason 'not before the sale is over'",
			},
			{
				use:     "pause ID",
				args:    one,
				changes: reasonRequired,
				run:     a.pauseExecution,
				short:   "Pause a running recovery plan or drill for up to one hour",
				long: executionHelp + `

Running steps finish, but no new steps start. If a switchover is in progress or a proxy is
holding client connections, the pause is delayed until clients can reach the primary
again.

The execution is aborted if it has been paused for a total of one hour. It is also aborted
if one of its clusters fails over during the pause.`,
				example: "  witnessctl execution pause 412 --reason 'checking the dashboards'",
			},
			{
				use:     "resume ID",
				args:    one,
				changes: reasonRequired,
				flags:   a.resumeExecution,
				short:   "Resume a paused recovery plan or drill",
				long: "Continues a paused recovery plan or drill with its remaining steps.\n" +
					"Exit code 5 (unconfirmed power-off) is possible only if a step powers off a host.\n\n" +
					powerExitHelp,
				example: "  witnessctl execution resume 412 --reason 'dashboards look normal'",
			},
			{
				use:     "abort ID",
				args:    one,
				changes: reasonRequired,
				flags:   a.abortExecution,
				short:   "Abort a running recovery plan or drill, even if the witnesses have no quorum",
				long: executionHelp + `

A switchover or failover that has already started is allowed to finish. If the execution
has paused client connections at a proxy or lowered DNS TTLs, Quorate then resumes the
connections and restores the TTLs. The connections are resumed even if the witnesses have
no quorum.`,
				example: "  witnessctl execution abort 412 --rollback --reason 'errors in Dublin'",
			},
			{
				use:     "failback ID",
				args:    one,
				changes: reasonCheckedLater,
				flags:   a.failBack,
				short:   "Move clusters back to their original primaries after a recovery plan or drill",
				long:    executionHelp + "\n\n" + runHelp,
				example: "  witnessctl execution failback 412 --reason 'Cork has power again'",
			},
		},
	}
}

// listExecutions defines the flags of `execution list` and returns its action. An execution is one
// run of a recovery plan.
func (a *app) listExecutions(c *cobra.Command) action {
	plan := c.Flags().String("plan", "", "list only the runs of the given recovery plan")
	clusterName := c.Flags().String("cluster", "", "list only the runs that include the given cluster")
	limit := c.Flags().Int("limit", 20, "maximum number of runs to list")
	return func(ctx context.Context, _ []string) error {
		params := buildQuery("plan", *plan, "cluster", *clusterName, "limit", fmt.Sprint(*limit))
		return sendAndPrint(ctx, a, getCall("/v1/executions", params), func(w io.Writer, body *api.ExecutionsBody) {
			t := &table{
				head: []string{
					"Execution", "Plan", "Mode", "Target", "State", "Started", "Duration", "Started by", "Reason",
				},
			}
			for _, e := range body.Executions {
				duration := "-"
				if !e.IsOpen() {
					duration = textutil.FormatAge(e.Ended.Sub(e.Started))
				}
				state := formatExecutionState(e)
				started := formatTime(e.Started)
				startedBy := e.Who.String()
				t.add(fmt.Sprint(e.ID), e.Plan, e.Mode, orDash(e.To), state, started, duration, startedBy, e.Who.Reason)
			}
			t.write(w)
			writeReadOnlyNote(w, &body.Meta)
		})
	}
}

// formatExecutionState returns the state of an execution as it is shown to an operator. A completed
// execution has a Reason only if some of its steps have failed.
func formatExecutionState(e *api.Execution) string {
	if e.Paused != nil {
		return "paused"
	}
	if isWaitingForApproval(e) {
		return "waiting for approval"
	}
	if e.State == recovery.Completed && e.Reason != "" {
		return e.State + " with failures"
	}
	return e.State
}

// showExecution defines the flags of `execution show` and returns its action, which prints an
// execution or follows it until it ends.
func (a *app) showExecution(c *cobra.Command) action {
	follow := c.Flags().Bool("follow", false,
		"print each step as it finishes, until the run ends. The command keeps waiting if a step needs approval")
	return func(ctx context.Context, args []string) error {
		if !*follow {
			return sendAndPrint(ctx, a, getCall(apiPath("executions", args[0]), nil), writeExecution)
		}
		body, err := fetchJSON[api.ExecutionBody](ctx, a, apiPath("executions", args[0]))
		if err != nil {
			return err
		}
		return a.followExecution(ctx, &requestOptions{wait: true, timeout: entry.Forever}, body, true)
	}
}

// writeExecution prints an execution with its steps, the rules that were not met, the measured
// phases, the pauses, and the cause of a failure.
func writeExecution(w io.Writer, body *api.ExecutionBody) {
	e := body.Execution
	ticket := ""
	if e.Who.Ticket != "" {
		ticket = " [" + e.Who.Ticket + "]"
	}
	fmt.Fprintf(w, "Execution %d of plan %s (mode: %s): %s\nStarted %s by %s%s%s\n",
		e.ID, e.Plan, e.Mode, formatExecutionState(e),
		formatTime(e.Started), e.Who, formatReasonSuffix(e.Who.Reason), ticket)
	writeStepTable(w, body)
	writeUnmetRules(w, e)
	for _, s := range e.Steps {
		if m := s.Outcome.Measurement; m != nil && len(m.Phases) > 0 {
			writeLinesf(w, "Timeline of cluster %s, measured by step %q. Time 0 is the last successful write before "+
				"the outage:\n",
				s.Cluster, s.ID)
			for _, p := range m.Phases {
				name := p.Name
				if name == "decided" {
					name = "decided to change the primary"
				}
				fmt.Fprintf(w, "  %+7.2f s  %s\n", p.At.Std().Seconds(), name)
			}
		}
	}
	for _, p := range e.Pauses {
		offset := textutil.FormatAge(p.Started.Sub(e.Started))
		duration := textutil.FormatAge(p.Ended.Sub(p.Started))
		fmt.Fprintf(w, "Paused %s after the start. The pause lasted %s and was requested by %s%s\n",
			offset, duration, p.By, formatReasonSuffix(p.Reason))
	}
	if p := e.Paused; p != nil {
		writeLinesf(w,
			"Paused by %s%s\nThe execution will be aborted at %s unless you resume it. "+
				"To resume it, run `witnessctl execution resume %d --reason TEXT`.\n",
			p.By, formatReasonSuffix(p.Reason), formatTime(p.Until), e.ID)
	}
	if e.Reason != "" {
		fmt.Fprintf(w, "Cause: %s\nNext step: %s\n", e.Reason, orDash(e.NextStep))
	}
	writeReadOnlyNote(w, &body.Meta)
}

// writeStepTable prints the steps of an execution. Start times are relative to the execution's
// start.
func writeStepTable(w io.Writer, body *api.ExecutionBody) {
	t := &table{head: []string{"Step", "State", "Start", "Duration", "Details"}, endsWithMessage: true}
	for _, s := range body.Execution.Steps {
		start, duration := "-", "-"
		// Dispatched is false for a step that has not started, or that a precondition has refused.
		if s.Dispatched {
			start = "+" + textutil.FormatAge(s.Started.Sub(body.Execution.Started))
		}
		if s.Dispatched && s.HasEnded() {
			duration = textutil.FormatAge(s.Ended.Sub(s.Started))
		}
		t.add(s.ID, s.State, start, duration, cmp.Or(body.Waiting[s.ID], s.Outcome.Text, s.Description))
	}
	t.write(w)
}

// writeUnmetRules prints each distinct finding of an execution and its steps whose result is not
// "yes".
func writeUnmetRules(w io.Writer, e *api.Execution) {
	results := slices.Clone(e.Preconditions)
	for _, s := range e.Steps {
		results = append(results, s.Preconditions...)
		results = append(results, s.Outcome.Findings...)
	}
	for i, f := range results {
		isFirstOccurrence := slices.Index(results, f) == i
		if f.Verdict != health.Yes && isFirstOccurrence {
			fmt.Fprintf(w, "Rule %s (result: %s): %s\n", f.Rule, f.Verdict, f.Text)
		}
	}
}

// respondToApprovalStep returns the flag definition and the action of `execution approve` or
// `execution deny`. verb is "approve" or "deny".
func (a *app) respondToApprovalStep(verb string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		o := &requestOptions{}
		step := c.Flags().String("step", "", "ID of the approval step, if several are waiting")
		o.addWaitFlags(c, 30*time.Minute)
		return func(ctx context.Context, args []string) error {
			return a.controlExecution(ctx, o,
				postCall(apiPath("executions", args[0], verb), api.StepApprovalRequest{
					Step:   *step,
					By:     a.by,
					Reason: a.reason,
				}), verb == "deny")
		}
	}
}

// abortExecution defines the flags of `execution abort` and returns its action.
func (a *app) abortExecution(c *cobra.Command) action {
	o := &requestOptions{}
	rollback := c.Flags().Bool("rollback", false,
		"move the clusters back to their original primaries. Also power on the hosts that the plan or drill has "+
			"powered off")
	o.addWaitFlags(c, 30*time.Minute)
	return func(ctx context.Context, args []string) error {
		request := postCall(apiPath("executions", args[0], "abort"), api.AbortRequest{
			Rollback: *rollback,
			By:       a.by,
			Reason:   a.reason,
		})
		return a.controlExecution(ctx, o, request.asRepeatable(), true)
	}
}

func (a *app) pauseExecution(ctx context.Context, args []string) error {
	return sendAndPrint(ctx, a,
		postCall(apiPath("executions", args[0], "pause"), api.PauseRequest{By: a.by, Reason: a.reason}), writeExecution)
}

// resumeExecution defines the flags of `execution resume` and returns its action.
func (a *app) resumeExecution(c *cobra.Command) action {
	o := &requestOptions{}
	o.addWaitFlags(c, 30*time.Minute)
	return func(ctx context.Context, args []string) error {
		return a.controlExecution(ctx, o,
			postCall(apiPath("executions", args[0], "resume"), api.PauseRequest{By: a.by, Reason: a.reason}), false)
	}
}

// controlExecution sends a request that approves, denies, resumes or aborts an execution, and then
// follows the execution.
//
// expectAbort is set if the request is meant to stop the execution. An execution that ends without
// completing then counts as success, unless one of its rollback steps has failed.
func (a *app) controlExecution(ctx context.Context, options *requestOptions, request apiCall, expectAbort bool) error {
	var body api.ExecutionBody
	if err := a.send(ctx, request, &body); err != nil {
		return err
	}
	if body.Queued {
		// The witness has no Raft leader and has queued the abort. All witnesses get the abort,
		// because another one may have a leader or may become the next leader.
		for _, server := range a.servers {
			_ = a.withServer(server).send(ctx, request, new(api.ExecutionBody))
		}
		return a.print(body, func(w io.Writer) {
			writeLinesf(w, "The abort is queued, because witness %s cannot reach the Raft leader. "+
				"The plan or drill will be aborted as soon as a leader is elected.\nIf the plan or drill has paused "+
				"client connections, %[1]s resumes them now.\n",
				body.Node)
		})
	}
	err := a.followExecution(ctx, options, &body, false)
	// A rollback step names the step that it reverses in Undoes.
	isFailedRollback := func(s *api.ExecutionStep) bool { return s.Undoes != "" && s.State == recovery.Failed }
	if expectAbort && !body.Execution.IsOpen() && !slices.ContainsFunc(body.Execution.Steps, isFailedRollback) {
		return nil
	}
	return err
}

// failBack defines the flags of `execution failback` and returns its action, which starts a new
// execution that moves the clusters back to their original primaries.
func (a *app) failBack(c *cobra.Command) action {
	o := addStartFlags(c)
	return func(ctx context.Context, args []string) error {
		return a.startExecution(ctx, o, apiPath("executions", args[0], "failback"))
	}
}

// finalizingTimeout is how long the command waits once only steps that do not affect clients
// remain, such as a backup or a rejoin.
const finalizingTimeout = 20 * time.Second

// followExecution polls an execution, prints its steps as they end, and returns the error that
// determines the exit code. It updates body.
//
// If waitForEnd is set, it waits until the execution ends or the timeout passes. Otherwise it also
// returns when the execution needs an operator, and soon after only finalizing steps remain.
func (a *app) followExecution(
	ctx context.Context, options *requestOptions, body *api.ExecutionBody, waitForEnd bool,
) error {
	id := body.Execution.ID
	deadline := time.Now().Add(options.timeout)
	isFinalizing := false
	out := stepPrinter{io.Discard, map[string]time.Time{}}
	if a.format == formatTable && options.wait {
		out.Writer = newEscapingWriter(a.out)
	}
	fmt.Fprintf(out, "Execution %d:\n", id)
	for {
		e := body.Execution
		out.printSteps(body, waitReportDelay)
		if !waitForEnd && !isFinalizing && e.Finalizing {
			deadline = time.Now().Add(min(finalizingTimeout, time.Until(deadline)))
			isFinalizing = true
		}
		isDoneWaiting := !e.IsOpen() || !options.wait || !time.Now().Before(deadline)
		if isDoneWaiting || (!waitForEnd && needsOperator(e)) {
			out.printSteps(body, 0)
			if e.Drill != "" && !e.IsOpen() {
				a.waitForDrillResult(ctx, id)
			}
			return a.reportExecutionResult(body, !options.wait || isFinalizing)
		}
		wait := min(time.Until(deadline), longPollTimeout)
		if len(body.Waiting) > 0 {
			wait = min(wait, waitReportDelay) // The poll must return in time to report a step that keeps waiting.
		}
		waitParam := max(wait, time.Millisecond).Round(time.Millisecond).String()
		var next api.ExecutionBody
		err := a.send(ctx, apiCall{
			method: http.MethodGet, path: apiPath("executions", fmt.Sprint(id)), isRepeatable: true, wait: wait,
			query: buildQuery("index", fmt.Sprint(body.Index), "wait", waitParam, "consistent", "1"),
		}, &next)
		switch {
		case err == nil:
			*body = next
		case ctx.Err() != nil:
			return fmt.Errorf("the command was interrupted, but the plan or drill is still running. To check it, run "+
				"`witnessctl execution show %d`. To stop it, run `witnessctl execution abort %[1]d`",
				id)
		case apiErrorCode(err) != "" && apiErrorCode(err) != api.CodeNoQuorum && apiErrorCode(err) != api.CodeExhausted:
			return err
		default:
			// The Raft leader may be changing, so the poll is repeated.
			retry.Sleep(ctx, time.Second)
		}
	}
}

// needsOperator reports whether an execution is waiting for an approval or is paused.
func needsOperator(e *api.Execution) bool { return isWaitingForApproval(e) || e.Paused != nil }

// isWaitingForApproval reports whether an execution cannot make progress without an approval. That
// is the case if an approval step is running, and every other unfinished step is pending behind an
// unfinished step.
func isWaitingForApproval(e *api.Execution) bool {
	isOpenApproval := func(s *api.ExecutionStep) bool {
		return s.Kind == recovery.StepApprove && s.State == recovery.Running
	}
	if !slices.ContainsFunc(e.Steps, isOpenApproval) {
		return false
	}
	isUnfinished := func(id string) bool { return !e.Step(id).HasEnded() }
	for _, s := range e.Steps {
		if s.HasEnded() || isOpenApproval(s) {
			continue
		}
		isBlocked := s.State == recovery.Pending && slices.ContainsFunc(s.Needs, isUnfinished)
		if !isBlocked {
			return false
		}
	}
	return true
}

// waitReportDelay is how long a step must have waited before the reason is printed.
const waitReportDelay = 5 * time.Second

// stepPrinter prints the progress of an execution's steps, each line only once.
type stepPrinter struct {
	io.Writer
	// firstSeen maps a line to the time at which it first applied. The time is zero once the line
	// is printed.
	firstSeen map[string]time.Time
}

// printSteps prints the steps that have ended. It also prints what the other steps are waiting for,
// once that has not changed for minWait.
func (n stepPrinter) printSteps(body *api.ExecutionBody, minWait time.Duration) {
	for _, s := range body.Execution.Steps {
		state := "waits"
		if s.HasEnded() {
			state = s.State
		}
		detail := cmp.Or(body.Waiting[s.ID], s.Outcome.Text)
		line := fmt.Sprintf("  %-24s %s: %s", s.ID, state, detail)
		if _, known := n.firstSeen[line]; !known && detail != "" {
			n.firstSeen[line] = time.Now()
		}
		if seenAt := n.firstSeen[line]; !seenAt.IsZero() && (s.HasEnded() || time.Since(seenAt) >= minWait) {
			n.firstSeen[line] = time.Time{}
			fmt.Fprintln(n, usererror.Wrap(line))
		}
	}
}

// reportExecutionResult prints how far an execution has come, and returns the error that determines
// the exit code. mayContinue is set if the command was not meant to wait for the end, so that an
// execution that is still running is not an error.
func (a *app) reportExecutionResult(body *api.ExecutionBody, mayContinue bool) error {
	e := body.Execution
	if err := a.print(body, func(w io.Writer) { writeExecutionResult(w, e) }); err != nil {
		return err
	}
	var failedStep *api.ExecutionStep
	if i := slices.IndexFunc(e.Steps, func(s *api.ExecutionStep) bool { return s.State == recovery.Failed }); i >= 0 {
		failedStep = e.Steps[i]
	}
	// Reason says why an execution did not complete, or what failed in it. It is empty after a
	// success.
	hasSucceeded := !e.IsOpen() && e.Reason == ""
	isRunningAsExpected := e.State == recovery.Running && mayContinue && failedStep == nil
	hasEndedEarly := e.State != recovery.Completed && !e.IsOpen()
	switch {
	case hasSucceeded || isRunningAsExpected:
		return nil
	case e.Paused != nil:
		return &exitError{
			ExitApprovalPending,
			fmt.Errorf("%s has paused execution %d. Resume it with `witnessctl execution resume %[2]d --reason TEXT`",
				e.Paused.By, e.ID),
		}
	case isWaitingForApproval(e):
		return &exitError{
			ExitApprovalPending,
			fmt.Errorf("execution %d is waiting for approval. "+
				"An approver must run `witnessctl execution approve %[1]d --reason TEXT`", e.ID),
		}
	case e.IsOpen() && !mayContinue:
		return fmt.Errorf("the command stopped waiting, but execution %d is still %s", e.ID, e.State)
	case e.IsOpen() && failedStep == nil:
		return nil
	case hasEndedEarly && failedStep != nil && wasRefusedByRule(failedStep):
		return &alreadyPrintedError{
			&api.Error{Meta: body.Meta, Code: api.CodeRefused, Rule: failedStep.Outcome.Rule, Message: e.Reason},
		}
	case e.Reason == "":
		// The cases above leave only an open execution with a failed step.
		return fmt.Errorf("step %s failed: %s", failedStep.ID, failedStep.Outcome.Text)
	}
	return fmt.Errorf("%s", e.Reason)
}

// wasRefusedByRule reports whether a rule other than its timeout made a step fail.
func wasRefusedByRule(step *api.ExecutionStep) bool {
	return step.Outcome.Rule != "" && step.Outcome.Rule != "step.timeout"
}

// writeExecutionResult prints the final state of an execution, or how to follow one that has not
// ended.
func writeExecutionResult(w io.Writer, e *api.Execution) {
	if e.IsOpen() {
		writeLinesf(w, "Execution %d has not finished. Follow it with `witnessctl execution show %[1]d --follow`.\n",
			e.ID)
		return
	}
	nextStep := ""
	if e.NextStep != "" {
		nextStep = "\nNext step: " + e.NextStep
	}
	duration := textutil.FormatAge(e.Ended.Sub(e.Started))
	fmt.Fprintf(w, "Execution %d: %s after %s%s\n", e.ID, formatExecutionState(e), duration, nextStep)
}
