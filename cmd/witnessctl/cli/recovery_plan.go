package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

func (a *app) planCommand() command {
	return command{
		use:     "plan",
		short:   "List, show and run recovery plans",
		example: "  witnessctl plan list\n  witnessctl plan run shop --to dublin --dry-run",
		long: "A recovery plan lists the steps of a switchover or failover. Quorate generates a plan\n" +
			"for each cluster and names it after the cluster. To cover several clusters or to add\n" +
			"your own steps, configure your own plan. See docs/guides/recovery-plans.md.",
		sub: []command{
			{
				use:   "list",
				short: "List all recovery plans, including those that Quorate generates for each cluster",
				run:   showPath(a, "/v1/plans", writePlans),
			},
			{
				use:      "show PLAN",
				args:     cobra.ExactArgs(1),
				complete: a.planNames,
				flags:    a.showPlan,
				short:    "Print a plan as YAML that you can edit and apply",
				example:  "  witnessctl plan show shop --generated > shop-plan.yaml",
			},
			{
				use:      "run PLAN",
				args:     cobra.ExactArgs(1),
				complete: a.planNames,
				changes:  reasonCheckedLater,
				flags:    a.runPlan,
				short:    "Run a recovery plan",
				long:     runHelp,
				example: "  witnessctl plan run site --to dublin --dry-run\n" +
					"  witnessctl plan run site --to dublin --reason 'power work in Cork' --ticket CHG-4711\n" +
					"  witnessctl plan run shop --failover --reason 'its storage hangs'",
			},
		},
	}
}

const runHelp = `The command first shows the planned steps, the possible data loss, and how long the last
three runs took. On a terminal, it asks for confirmation. It then prints each step as the
step finishes. If you interrupt the command, the witnesses still run the remaining steps.

` + powerExitHelp

func (a *app) switchoverCommand() command {
	return command{
		use:      "switchover CLUSTER",
		args:     cobra.ExactArgs(1),
		complete: a.clusterNames,
		changes:  reasonCheckedLater,
		flags:    a.runSwitchover,
		short:    "Move the primary role gracefully to another member",
		long: "Moves the primary role by running a sequence of steps that Quorate generates. To see\nthe steps, run " +
			"`witnessctl plan show CLUSTER`.\n\nYou do not need this command if the primary is down, because the " +
			"witnesses then fail\nover automatically. If that failover is delayed, run `witnessctl cluster explain " +
			"CLUSTER`.\n\nIn a cluster that is managed by witness-agent, the switchover is refused if every " +
			"candidate\nis missing some of the old primary's writes. To switch over anyway and lose those " +
			"writes,\nadd --to MEMBER --override lease.behind.\n\n" + runHelp,
		example: "  witnessctl switchover demo --reason 'kernel update on db1'\n" +
			"  witnessctl switchover shop --to dublin --dry-run\n" +
			"  witnessctl switchover shop --to pg2 --reason 'new disks' --ticket CHG-4711",
	}
}

// planNames returns the names of all recovery plans, for shell completion.
func (a *app) planNames(ctx context.Context) ([]string, error) {
	body, err := fetchJSON[api.PlansBody](ctx, a, "/v1/plans")
	if err != nil {
		return nil, err
	}
	return mapSlice(body.Plans, func(p api.PlanView) string { return p.Name }), nil
}

func writePlans(w io.Writer, body *api.PlansBody) {
	t := &table{head: []string{"Plan", "Clusters", "Steps", "Last execution"}}
	for _, p := range body.Plans {
		origin := "custom"
		if p.Generated {
			origin = "generated"
		}
		lastExecution := "-"
		if p.LastExecution != 0 {
			lastExecution = fmt.Sprint(p.LastExecution)
		}
		t.add(p.Name, strings.Join(p.Clusters, ", "), origin, lastExecution)
	}
	t.write(w)
}

// showPlan defines the flags of `plan show` and returns its action, which prints a recovery plan as
// YAML that can be applied. A generated plan has the name of its cluster, so it is printed under a
// different name.
func (a *app) showPlan(c *cobra.Command) action {
	generated := c.Flags().Bool("generated", false,
		"show the steps that Quorate would generate for this plan, instead of the steps that you wrote")
	return func(ctx context.Context, args []string) error {
		params := url.Values{}
		if *generated {
			params.Set("generated", "true")
		}
		return sendAndPrint(ctx, a, getCall(apiPath("plans", args[0]), params),
			func(w io.Writer, body *adminapi.PlanBody) {
				startDocument(w)
				p := body.Plan
				if slices.Contains(p.Clusters, p.Name) {
					fmt.Fprintf(w, "# Quorate generated this recovery plan for cluster %s. "+
						"To customize the plan, edit it and apply it under a different name.\n", p.Name)
					p.Name += "-plan"
				}
				fmt.Fprintf(w, "plans:\n  - name: %s\n    clusters: %s\n",
					formatFlowYAML(p.Name), formatFlowYAML(p.Clusters))
				if p.TargetDuration != 0 {
					fmt.Fprintf(w, "    target_duration: %s\n", formatFlowYAML(p.TargetDuration))
				}
				fmt.Fprintln(w, "    steps:")
				for _, s := range p.Steps {
					fmt.Fprintf(w, "      - %s\n", formatFlowYAML(s))
				}
			})
	}
}

// formatFlowYAML formats a value as YAML in flow style, which fits on one line.
func formatFlowYAML(v any) string {
	var n yaml.Node
	_ = n.Encode(v) // The values consist of strings and numbers, which always encode.
	if n.Kind != yaml.ScalarNode {
		n.Style = yaml.FlowStyle
	}
	raw, _ := yaml.Marshal(&n)
	return strings.TrimSpace(string(raw))
}

// startOptions holds the flags of a command that starts an execution, which is one run of a
// recovery plan.
type startOptions struct {
	*requestOptions
	api.StartExecutionRequest
	failover, yes bool
}

// addStartFlags defines the flags that all commands that start an execution have.
func addStartFlags(c *cobra.Command) *startOptions {
	o := &startOptions{requestOptions: addRequestFlags(c, 30*time.Minute)}
	c.Flags().BoolVar(&o.DryRun, "dry-run", false,
		"show the planned steps and anything that would block them, without changing anything")
	c.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	return o
}

func (o *startOptions) addToFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.To, "to", "", "member to promote, or site in which to promote a member (default: the best "+
		"replica)")
}

// runPlan defines the flags of `plan run` and returns its action.
func (a *app) runPlan(c *cobra.Command) action {
	o := addStartFlags(c)
	o.addToFlag(c)
	c.Flags().BoolVar(&o.failover, "failover", false, "power off the primaries instead of switching over gracefully. "+
		"Writes that no replica has received are lost")
	return func(ctx context.Context, args []string) error {
		return a.startExecution(ctx, o, apiPath("plans", args[0], "executions"))
	}
}

// runSwitchover defines the flags of `witnessctl switchover` and returns its action, which normally
// runs the cluster's generated recovery plan. With exactly `--override lease.behind`, it requests
// the switchover directly. That override accepts the loss of writes in a cluster that has no
// primary, because no member has all the writes of the last one.
func (a *app) runSwitchover(c *cobra.Command) action {
	o := addStartFlags(c)
	o.addToFlag(c)
	return func(ctx context.Context, args []string) error {
		// A switchover that ends an outage bypasses the plan, so that it waits for no other step.
		if o.DryRun || !slices.Equal(o.override, []string{cluster.RuleBehind}) {
			return a.startExecution(ctx, o, apiPath("plans", args[0], "executions"))
		}
		return a.submitRequest(ctx, o.requestOptions, apiPath("clusters", args[0], "switchover"), api.SwitchoverRequest{
			To:             o.To,
			By:             a.by,
			Reason:         a.reason,
			IdempotencyKey: o.idempotencyKey(),
			Override:       o.override,
		})
	}
}

// startExecution starts an execution at the API path target and follows it. It first makes a dry
// run, shows the result and asks for confirmation. The real request includes the hash of that dry
// run, so the witnesses start only what was shown.
func (a *app) startExecution(ctx context.Context, options *startOptions, target string) error {
	request := options.StartExecutionRequest
	request.By = a.by
	request.Reason = a.reason
	request.Override = options.override
	request.Mode = ""
	if options.failover {
		request.Mode = recovery.ModeFailover
	}
	request.DryRun = true
	if !options.DryRun && strings.TrimSpace(a.reason) == "" {
		return errNoReason
	}
	var body api.ExecutionBody
	err := a.send(ctx, postCall(target, request).asRepeatable(), &body)
	// With --key, an earlier run of this command may have started the execution, which then causes
	// the dry run to be refused. Such a refusal is ignored, and the witnesses decide on the real
	// request.
	mayBeRetry := options.key != "" && !options.DryRun
	switch {
	case err != nil:
		if !mayBeRetry || apiErrorCode(err) != api.CodeRefused {
			return err
		}
	case !mayBeRetry || dryRunRefusal(&body) == nil:
		if err := a.previewAndConfirm(options, &body); err != nil || options.DryRun {
			return err
		}
		request.Hash = body.Execution.Hash
	}
	request.DryRun = false
	body = api.ExecutionBody{}
	c := postCall(target, request).asRepeatable()
	c.idempotencyKey = options.idempotencyKey()
	if err := a.send(ctx, c, &body); err != nil {
		return err
	}
	return a.followExecution(ctx, options.requestOptions, &body, false)
}

// previewAndConfirm prints the result of a dry run, and asks for confirmation on a terminal unless
// `--yes` or `--dry-run` is set. It returns an error if the execution must not start: it would be
// refused, the operator has declined, or it powers hosts off and cannot be confirmed.
func (a *app) previewAndConfirm(options *startOptions, body *api.ExecutionBody) error {
	refused := dryRunRefusal(body)
	shouldPrompt := !options.yes && !options.DryRun && isTerminal(a.stdin)
	switch {
	case options.DryRun:
		if err := a.print(body, func(w io.Writer) { writeExecutionForecast(w, body) }); err != nil || refused == nil {
			return err
		}
		return &alreadyPrintedError{refused}
	case refused != nil:
		return refused
	case a.format == formatTable:
		writeExecutionForecast(newEscapingWriter(a.out), body)
	case shouldPrompt:
		writeExecutionForecast(newEscapingWriter(a.err), body)
	}
	// A disruptive step either changes a primary gracefully (a switchover) or powers a host off.
	powersOff := slices.ContainsFunc(body.Execution.Steps, func(s *api.ExecutionStep) bool {
		return s.Disruptive && s.Kind != recovery.StepSwitchover
	})
	if !shouldPrompt {
		if powersOff && !options.yes {
			return errors.New("this plan powers hosts off and needs confirmation. " +
				"There is no terminal to prompt on, so add --yes")
		}
		return nil
	}
	fmt.Fprint(a.err, "Continue? [y/N] ")
	if line, _ := a.readLine(); !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(line))) {
		return errors.New("the plan was not started, because you did not confirm it. Nothing was changed")
	}
	return nil
}

// dryRunRefusal returns an error that lists every unmet precondition and every failing step of a
// dry run, or nil if the execution could start. For change freezes and user-defined rules, it adds
// the `--override` flag that would skip them.
func dryRunRefusal(body *api.ExecutionBody) *api.Error {
	var texts, rules []string
	for _, f := range body.Execution.Preconditions {
		if f.Verdict == health.No {
			texts = append(texts, f.Text)
			rules = append(rules, f.Rule)
		}
	}
	for _, s := range body.Execution.Steps {
		if s.State == recovery.Failed && s.OnFailure != recovery.OnFailureContinue {
			texts = append(texts, "step "+s.ID+" would fail: "+s.Outcome.Text)
			rules = append(rules, cmp.Or(s.Outcome.Rule, "plan.check"))
		}
	}
	for i := 1; i < len(texts); i++ {
		texts[i] = "Also refused by rule " + rules[i] + ": " + texts[i]
	}
	if len(texts) == 0 {
		return nil
	}
	var overridable []string
	for _, rule := range rules {
		if strings.HasPrefix(rule, "freeze.") || strings.HasPrefix(rule, "rule.") {
			overridable = append(overridable, rule)
		}
	}
	if len(overridable) > 0 {
		distinct := slices.Compact(sortInPlace(overridable))
		texts = append(texts, "To proceed anyway, add --override "+strings.Join(distinct, ","))
	}
	return &api.Error{Meta: body.Meta, Code: api.CodeRefused, Rule: rules[0], Message: strings.Join(texts, ". ")}
}

// writeExecutionForecast prints the result of a dry run: the steps, the preconditions, the expected
// effect on each cluster, and the duration of earlier executions.
func writeExecutionForecast(w io.Writer, body *api.ExecutionBody) {
	e := body.Execution
	fmt.Fprintf(w, "Steps of plan %s (mode: %s):\n", e.Plan, e.Mode)
	for _, s := range e.Steps {
		current := ""
		if s.Outcome.Text != "" {
			current = " (now: " + s.Outcome.Text + ")"
		}
		fmt.Fprintln(w, usererror.Wrap(fmt.Sprintf("  %-24s %s%s", s.ID, s.Description, current)))
	}
	for _, f := range e.Preconditions {
		result := string(f.Verdict)
		switch result {
		case "yes":
			result = "met"
		case "no":
			result = "not met"
		}
		writeLinesf(w, "Precondition (%s): %s\n", result, f.Text)
	}
	for _, f := range body.Forecasts {
		writeClusterImpact(w, e, f)
	}
	if len(body.PreviousDurations) == 0 {
		fmt.Fprintln(w, "The duration is unknown, because this plan has not been completed before.")
	} else {
		fmt.Fprintln(w, "Duration of the last runs of this plan: "+formatDurations(body.PreviousDurations))
	}
}

// writeClusterImpact prints where an execution would move the primary of one cluster. It compares
// earlier downtimes and the possible data loss with the cluster's objectives (RTO and RPO).
func writeClusterImpact(w io.Writer, e *api.Execution, f api.PlanForecast) {
	target := e.Target(f.Cluster)
	move := ""
	if target.To != "" && target.From != "" {
		move = fmt.Sprintf(": the primary role moves from %s to %s", target.From, target.To)
	} else if target.To != "" {
		move = ": the primary role moves to " + target.To
	}
	rto := ""
	if target.RTO != 0 {
		rto = fmt.Sprintf(" (RTO %s)", target.RTO)
	}
	changes := "switchovers"
	if e.Mode == recovery.ModeFailover {
		changes = "failovers"
	}
	fmt.Fprintf(w, "Cluster %s%s\n  downtime of the last %s: %s%s\n",
		f.Cluster, move, changes, formatDurations(f.Outages), rto)
	if f.TargetLag == nil {
		return
	}
	label := "current replication lag"
	if e.Mode == recovery.ModeFailover {
		label = "expected data loss"
	}
	rpo := ""
	if target.RPO != nil {
		rpo = fmt.Sprintf(" (RPO %s)", *target.RPO)
	}
	fmt.Fprintf(w, "  %s%s: %s is %s\n", label, rpo, f.TargetLag.Member, f.TargetLag.Text)
}

// formatDurations formats durations as a comma-separated list, or returns "unknown" if there are
// none.
func formatDurations(durations []api.Duration) string {
	texts := mapSlice(durations, func(d api.Duration) string { return textutil.FormatAge(d.Std()) })
	return cmp.Or(strings.Join(texts, ", "), "unknown")
}
