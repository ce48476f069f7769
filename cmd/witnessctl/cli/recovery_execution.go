package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

func (a *app) executionCommand() command {
	one := cobra.ExactArgs(1)
	return command{
		use: "execution", short: "Inspect, approve, pause, abort or fail back runs (executions) of recovery plans", example: "  witnessctl execution list\n  witnessctl execution show 412",
		sub: []command{
			{use: "list", short: "List recent executions (runs of recovery plans)", flags: a.listExecutions, example: "  witnessctl execution list --cluster shop"},
			{use: "show ID", args: one, flags: a.showExecution, short: "Show the steps of an execution and their results", example: "  witnessctl execution show 412 --follow"},
			{
				use: "approve ID", args: one, changes: needsReason, flags: a.answerGate("approve"), short: "Approve the step that an execution is waiting at", long: "The user who started the execution cannot approve its steps.\n\n" + exitHelp,
				example: "  witnessctl execution approve 412 --reason 'the shop works from Dublin' --ticket CHG-4711",
			},
			{use: "deny ID", args: one, changes: needsReason, flags: a.answerGate("deny"), short: "Deny the approval that an execution is waiting for", example: "  witnessctl execution deny 412 --reason 'not before the sale is over'"},
			{
				use: "pause ID", args: one, changes: needsReason, run: a.pauseExecution, short: "Pause an execution for up to one hour",
				long: `Running steps finish, but no new steps start. However, if the execution is already holding
client connections or switching over, it continues until clients can reach the primary again.

The execution is aborted if it has been paused for a total of one hour. It is also aborted
if one of its clusters fails over during the pause.`,
				example: "  witnessctl execution pause 412 --reason 'checking the dashboards'",
			},
			{use: "resume ID", args: one, changes: needsReason, flags: a.resumeExecution, short: "Resume a paused execution", long: exitHelp, example: "  witnessctl execution resume 412 --reason 'dashboards look normal'"},
			{
				use: "abort ID", args: one, changes: needsReason, flags: a.abortExecution, short: "Abort an execution (works without a quorum)",
				long: `If a switchover or failover has already started, the abort lets it finish. The abort then
resumes any client connections that are paused at a proxy, and restores any lowered DNS TTLs.
The connections are resumed even if the witnesses have no quorum. In that case, the abort is
recorded once the quorum is back.`,
				example: "  witnessctl execution abort 412 --rollback --reason 'errors in Dublin'",
			},
			{
				use: "failback ID", args: one, changes: asksReason, flags: a.goBack, short: "Move the clusters of an execution back to their original primaries", long: runHelp,
				example: "  witnessctl execution failback 412 --reason 'Cork has power again'",
			},
		},
	}
}

func (a *app) listExecutions(c *cobra.Command) action {
	plan, name := c.Flags().String("plan", "", "list only executions of this plan"), c.Flags().String("cluster", "", "list only executions that include this cluster")
	limit := c.Flags().Int("limit", 20, "maximum number of executions to list")
	return func(ctx context.Context, _ []string) error {
		return do(ctx, a, get("/v1/executions", query("plan", *plan, "cluster", *name, "limit", fmt.Sprint(*limit))), func(w io.Writer, body *api.ExecutionsBody) {
			t := &table{head: []string{"Execution", "Plan", "Mode", "Target", "State", "Started", "Duration", "Started by", "Reason"}}
			for _, e := range body.Executions {
				t.add(fmt.Sprint(e.ID), e.Plan, e.Mode, dash(e.To), stateOf(e), when(e.Started), textutil.Either(e.IsOpen(), "-", textutil.FormatAge(e.Ended.Sub(e.Started))), e.Who.String(), e.Who.Reason)
			}
			t.write(w)
			readOnlyNote(w, &body.Meta)
		})
	}
}

func stateOf(e *api.Execution) string {
	if e.Paused != nil {
		return "paused"
	}
	if atGate(e) {
		return "waiting for approval"
	}
	return e.State + textutil.Either(e.State == recovery.Completed && e.Reason != "", " with failures", "")
}

func (a *app) showExecution(c *cobra.Command) action {
	follow := c.Flags().Bool("follow", false, "print each step as it finishes, and keep waiting during approvals until the execution ends")
	return func(ctx context.Context, args []string) error {
		if !*follow {
			return do(ctx, a, get(path("executions", args[0]), nil), writeExecution)
		}
		body, err := fetch[api.ExecutionBody](ctx, a, path("executions", args[0]))
		if err != nil {
			return err
		}
		return a.followExecution(ctx, &ordering{wait: true, timeout: entry.Forever}, body, true)
	}
}

func writeExecution(w io.Writer, body *api.ExecutionBody) {
	e := body.Execution
	fmt.Fprintf(w, "Execution %d of plan %s (%s): %s\nStarted %s by %s%s%s\n", e.ID, e.Plan, e.Mode, stateOf(e),
		when(e.Started), e.Who, givenReason(e.Who.Reason), textutil.Either(e.Who.Ticket == "", "", " ["+e.Who.Ticket+"]"))
	t, notes := &table{head: []string{"Step", "State", "Start", "Duration", "Details"}}, slices.Clone(e.Preconditions)
	for _, s := range e.Steps {
		t.add(s.ID, s.State, textutil.Either(s.Dispatched, "+"+textutil.FormatAge(s.Started.Sub(e.Started)), "-"), textutil.Either(s.Dispatched && s.HasEnded(), textutil.FormatAge(s.Ended.Sub(s.Started)), "-"), cmp.Or(body.Waiting[s.ID], s.Outcome.Text, s.Description))
		notes = append(append(notes, s.Preconditions...), s.Outcome.Findings...)
	}
	t.write(w)
	for i, f := range notes {
		if f.Verdict != health.Yes && slices.Index(notes, f) == i {
			fmt.Fprintf(w, "Rule %s (result: %s): %s\n", f.Rule, f.Verdict, f.Text)
		}
	}
	for _, s := range e.Steps {
		if m := s.Outcome.Measurement; m != nil && len(m.Phases) > 0 {
			fmt.Fprintf(w, "Phases of %s (step %s), measured from the last write: %s\n", s.Cluster, s.ID, strings.Join(each(m.Phases, func(p api.MeasuredPhase) string {
				return p.Name + " " + textutil.FormatAge(p.At.Std().Abs()) + textutil.Either(p.At < 0, " before that write", "")
			}), ", "))
		}
	}
	for _, p := range e.Pauses {
		fmt.Fprintf(w, "Paused at +%s for %s by %s%s\n",
			textutil.FormatAge(p.Started.Sub(e.Started)), textutil.FormatAge(p.Ended.Sub(p.Started)), p.By, givenReason(p.Reason))
	}
	if p := e.Paused; p != nil {
		fmt.Fprintf(w, "Paused by %s%s\nThe execution is aborted at %s unless you run `witnessctl execution resume %d --reason TEXT`.\n",
			p.By, givenReason(p.Reason), when(p.Until), e.ID)
	}
	if e.Reason != "" {
		fmt.Fprintf(w, "Cause: %s\nNext step: %s\n", e.Reason, dash(e.NextStep))
	}
	readOnlyNote(w, &body.Meta)
}

func (a *app) answerGate(verb string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		o, step := &ordering{}, c.Flags().String("step", "", "ID of the approval step, if several are waiting")
		o.waitFlags(c, 30*time.Minute)
		return func(ctx context.Context, args []string) error {
			return a.steer(ctx, o, post(path("executions", args[0], verb), api.StepApprovalRequest{Step: *step, By: a.by, Reason: a.reason}), verb == "deny")
		}
	}
}

func (a *app) abortExecution(c *cobra.Command) action {
	o, rollback := &ordering{}, c.Flags().Bool("rollback", false, "move the clusters back to their original primaries, and power on the hosts that the execution has fenced")
	o.waitFlags(c, 30*time.Minute)
	return func(ctx context.Context, args []string) error {
		return a.steer(ctx, o, post(path("executions", args[0], "abort"), api.AbortRequest{Rollback: *rollback, By: a.by, Reason: a.reason}).repeatable(), true)
	}
}

func (a *app) pauseExecution(ctx context.Context, args []string) error {
	return do(ctx, a, post(path("executions", args[0], "pause"), api.PauseRequest{By: a.by, Reason: a.reason}), writeExecution)
}

func (a *app) resumeExecution(c *cobra.Command) action {
	o := &ordering{}
	o.waitFlags(c, 30*time.Minute)
	return func(ctx context.Context, args []string) error {
		return a.steer(ctx, o, post(path("executions", args[0], "resume"), api.PauseRequest{By: a.by, Reason: a.reason}), false)
	}
}

// steer sends a word about an execution, and follows it. ends: that it does not complete is what was wanted.
func (a *app) steer(ctx context.Context, o *ordering, c call, ends bool) error {
	var body api.ExecutionBody
	if err := a.send(ctx, c, &body); err != nil {
		return err
	}
	if body.Queued {
		for _, server := range a.servers { // another one may have a leader, or be the next
			_ = a.only(server).send(ctx, c, new(api.ExecutionBody))
		}
		return a.print(body, func(w io.Writer) {
			fmt.Fprintf(w, "The abort is queued, because witness %s has no Raft leader. "+
				"If the execution has paused client connections, this witness resumes them without a leader. "+
				"The abort is recorded when a leader is elected.\n", body.Node)
		})
	}
	err := a.followExecution(ctx, o, &body, false)
	if e := body.Execution; ends && !e.IsOpen() && !slices.ContainsFunc(e.Steps, func(s *api.ExecutionStep) bool { return s.Undoes != "" && s.State == recovery.Failed }) {
		return nil
	}
	return err
}

func (a *app) goBack(c *cobra.Command) action {
	o := startFlags(c)
	return func(ctx context.Context, args []string) error {
		return a.start(ctx, o, path("executions", args[0], "failback"))
	}
}

// aftercare is how long a backup or a rejoin is waited for, once nothing else is left.
const aftercare = 20 * time.Second

// followExecution prints steps as they end, and makes the end of the execution that of the program. Unless it is patient, it returns
// where only people can go on, or only aftercare is left.
func (a *app) followExecution(ctx context.Context, o *ordering, body *api.ExecutionBody, patient bool) error {
	id, until, cared := body.Execution.ID, time.Now().Add(o.timeout), false
	out := news{textutil.Either(a.format == formatTable && o.wait, shown(a.out), io.Discard), map[string]time.Time{}}
	fmt.Fprintf(out, "Execution %d:\n", id)
	for {
		e := body.Execution
		out.write(body, lasting)
		if !patient && !cared && e.Finalizing {
			until, cared = time.Now().Add(min(aftercare, time.Until(until))), true
		}
		if !e.IsOpen() || !o.wait || !time.Now().Before(until) || !patient && (atGate(e) || e.Paused != nil) {
			out.write(body, 0)
			return a.concludeExecution(body, !o.wait || cared)
		}
		wait := min(time.Until(until), pollTime, textutil.Either(len(body.Waiting) > 0, lasting, pollTime))
		var next api.ExecutionBody
		err := a.send(ctx, call{
			method: http.MethodGet, path: path("executions", fmt.Sprint(id)), again: true, wait: wait,
			query: query("index", fmt.Sprint(body.Index), "wait", max(wait, time.Millisecond).Round(time.Millisecond).String(), "consistent", "1"),
		}, &next)
		switch {
		case err == nil:
			*body = next
		case ctx.Err() != nil:
			return fmt.Errorf("the command was interrupted, but execution %d is still running. "+
				"Check it with `witnessctl execution show %[1]d`, or stop it with `witnessctl execution abort %[1]d`", id)
		case codeOf(err) != "" && codeOf(err) != api.CodeNoQuorum && codeOf(err) != api.CodeExhausted:
			return err
		default: // perhaps the leader is changing
			retry.Sleep(ctx, time.Second)
		}
	}
}

func onlyLeft(e *api.Execution, is func(*api.ExecutionStep) bool) bool {
	return !slices.ContainsFunc(e.Steps, func(s *api.ExecutionStep) bool { return !s.HasEnded() && !is(s) })
}

// atGate says whether nothing happens before somebody answers.
func atGate(e *api.Execution) bool {
	gate := func(s *api.ExecutionStep) bool { return s.Kind == recovery.StepApprove && s.State == recovery.Running }
	return slices.ContainsFunc(e.Steps, gate) && onlyLeft(e, func(s *api.ExecutionStep) bool {
		return gate(s) || s.State == recovery.Pending && slices.ContainsFunc(s.Needs, func(id string) bool { return !e.Step(id).HasEnded() })
	})
}

// lasting is after how long it is worth a line what a step waits for.
const lasting = 5 * time.Second

// news prints each line once.
type news struct {
	io.Writer
	since map[string]time.Time // when a line was first due; zero once it is printed
}

// write prints the steps that have ended, and what others have waited for since some time.
func (n news) write(body *api.ExecutionBody, waited time.Duration) {
	for _, s := range body.Execution.Steps {
		line := fmt.Sprintf("  %-24s %s: %s\n", s.ID, textutil.Either(s.HasEnded(), s.State, "waits"), cmp.Or(body.Waiting[s.ID], s.Outcome.Text))
		if _, known := n.since[line]; !known && cmp.Or(body.Waiting[s.ID], s.Outcome.Text) != "" {
			n.since[line] = time.Now()
		}
		if since := n.since[line]; !since.IsZero() && (s.HasEnded() || time.Since(since) >= waited) {
			n.since[line] = time.Time{}
			fmt.Fprint(n, line)
		}
	}
}

// concludeExecution turns how far an execution is into an exit code. left: it is as wanted that it goes on.
func (a *app) concludeExecution(body *api.ExecutionBody, left bool) error {
	e := body.Execution
	failed := slices.IndexFunc(e.Steps, func(s *api.ExecutionStep) bool { return s.State == recovery.Failed })
	if err := a.print(body, func(w io.Writer) {
		if e.IsOpen() {
			fmt.Fprintf(w, "Execution %d has not finished. Follow it with `witnessctl execution show %[1]d --follow`.\n", e.ID)
		} else {
			fmt.Fprintf(w, "Execution %d: %s after %s%s\n", e.ID, stateOf(e), textutil.FormatAge(e.Ended.Sub(e.Started)), textutil.Either(e.NextStep == "", "", "\nNext step: "+e.NextStep))
		}
	}); err != nil {
		return err
	}
	switch {
	case !e.IsOpen() && e.Reason == "", e.State == recovery.Running && left && failed < 0:
		return nil
	case e.Paused != nil:
		return &exitError{ExitApprovalPending, fmt.Errorf("%s has paused execution %d. Resume it with `witnessctl execution resume %[2]d --reason TEXT`", e.Paused.By, e.ID)}
	case atGate(e):
		return &exitError{ExitApprovalPending, fmt.Errorf("execution %d is waiting for approval. An approver must run `witnessctl execution approve %[1]d --reason TEXT`", e.ID)}
	case e.IsOpen() && (failed < 0 || !left):
		return textutil.Either(left, nil, fmt.Errorf("the command stopped waiting, but execution %d is still %s", e.ID, e.State))
	case failed >= 0 && e.Steps[failed].Outcome.Rule != "" && e.Steps[failed].Outcome.Rule != "step.timeout" && e.State != recovery.Completed && !e.IsOpen():
		return &reported{&api.Error{Meta: body.Meta, Code: api.CodeRefused, Rule: e.Steps[failed].Outcome.Rule, Message: e.Reason}}
	case e.Reason == "":
		return fmt.Errorf("step %s failed: %s", e.Steps[failed].ID, e.Steps[failed].Outcome.Text)
	}
	return fmt.Errorf("%s", e.Reason)
}
