package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

func (a *app) planCommand() command {
	return command{
		use: "plan", short: "List, show and run recovery plans", example: "  witnessctl plan list\n  witnessctl plan run shop --to dublin --dry-run",
		long: "A recovery plan lists the steps of a switchover or failover. Quorate generates a plan\n" +
			"for each cluster and names it after the cluster. To cover several clusters or to add\n" +
			"your own steps, configure your own plan. See docs/guides/recovery-plans.md.",
		sub: []command{
			{use: "list", short: "List all recovery plans, including those that Quorate generates for each cluster", run: show(a, "/v1/plans", writePlans)},
			{
				use: "show PLAN", args: cobra.ExactArgs(1), complete: a.planNames, flags: a.showPlan, short: "Print a plan as YAML that you can edit and apply",
				example: "  witnessctl plan show shop --generated > shop-plan.yaml",
			},
			{
				use: "run PLAN", args: cobra.ExactArgs(1), complete: a.planNames, changes: asksReason, flags: a.runPlan, short: "Run a recovery plan", long: runHelp,
				example: "  witnessctl plan run site --to dublin --dry-run\n  witnessctl plan run site --to dublin --reason 'power work in Cork' --ticket CHG-4711\n  witnessctl plan run shop --failover --reason 'its storage hangs'",
			},
		},
	}
}

const runHelp = `The command first shows the planned steps, the duration of the last three executions
and the possible data loss. On a terminal, it asks for confirmation. It then prints each step
as it finishes. If you interrupt the command, the witnesses still run the remaining steps.

` + exitHelp

func (a *app) switchoverCommand() command {
	return command{
		use: "switchover CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: asksReason, flags: a.switchover, short: "Move the primary role gracefully to another member",
		long: "Runs the recovery plan that Quorate generates for the cluster. To see its steps, run\n" +
			"`witnessctl plan show CLUSTER`.\n\n" +
			"You do not need this command if the primary is down, because the witnesses then fail\n" +
			"over automatically. If that failover is delayed, run `witnessctl cluster explain CLUSTER`.\n\n" +
			"In a cluster that runs under witness-agent, the switchover is refused if no member has\n" +
			"all the writes of the most recent primary. To switch over anyway and lose those writes,\n" +
			"add --to MEMBER --override lease.behind.\n\n" + runHelp,
		example: "  witnessctl switchover demo --reason 'kernel update on db1'\n  witnessctl switchover shop --to dublin --dry-run\n  witnessctl switchover shop --to pg2 --reason 'new disks' --ticket CHG-4711",
	}
}

func (a *app) planNames(ctx context.Context) ([]string, error) {
	body, err := fetch[api.PlansBody](ctx, a, "/v1/plans")
	if err != nil {
		return nil, err
	}
	return each(body.Plans, func(p api.PlanView) string { return p.Name }), nil
}

func writePlans(w io.Writer, body *api.PlansBody) {
	t := &table{head: []string{"Plan", "Clusters", "Steps", "Last execution"}}
	for _, p := range body.Plans {
		t.add(p.Name, strings.Join(p.Clusters, ", "), textutil.Either(p.Generated, "generated", "custom"), textutil.Either(p.LastExecution == 0, "-", fmt.Sprint(p.LastExecution)))
	}
	t.write(w)
}

func (a *app) showPlan(c *cobra.Command) action {
	generated := c.Flags().Bool("generated", false, "show the default steps for the plan's clusters, even if the plan defines its own steps")
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get(path("plans", args[0]), query("generated", textutil.Either(*generated, "true", ""))), func(w io.Writer, body *adminapi.PlanBody) {
			p := body.Plan
			if slices.Contains(p.Clusters, p.Name) {
				fmt.Fprintf(w, "# Quorate generated this recovery plan for cluster %s. To customize the plan, edit it and apply it under a different name.\n", p.Name)
				p.Name += "-plan"
			}
			fmt.Fprintf(w, "plans:\n  - name: %s\n    clusters: %s\n", oneLine(p.Name), oneLine(p.Clusters))
			if p.TargetDuration != 0 {
				fmt.Fprintf(w, "    target_duration: %s\n", oneLine(p.TargetDuration))
			}
			fmt.Fprintln(w, "    steps:")
			for _, s := range p.Steps {
				fmt.Fprintf(w, "      - %s\n", oneLine(s))
			}
		})
	}
}

// oneLine returns a value as YAML in flow style.
func oneLine(v any) string {
	var n yaml.Node
	_ = n.Encode(v) // texts and numbers
	if n.Kind != yaml.ScalarNode {
		n.Style = yaml.FlowStyle
	}
	raw, _ := yaml.Marshal(&n)
	return strings.TrimSpace(string(raw))
}

// starting is how an execution is started.
type starting struct {
	*ordering
	api.StartExecutionRequest
	failover, yes bool
}

func startFlags(c *cobra.Command) *starting {
	o := &starting{ordering: orderFlags(c, 30*time.Minute)}
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the planned steps and anything that would block them, without changing anything")
	c.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	return o
}

func (o *starting) toFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.To, "to", "", "site or member to promote (default: the best replica)")
}

func (a *app) runPlan(c *cobra.Command) action {
	o := startFlags(c)
	o.toFlag(c)
	c.Flags().BoolVar(&o.failover, "failover", false, "power off the primaries instead of switching over gracefully. "+
		"Writes that no replica has received are lost")
	return func(ctx context.Context, args []string) error {
		return a.start(ctx, o, path("plans", args[0], "executions"))
	}
}

func (a *app) switchover(c *cobra.Command) action {
	o := startFlags(c)
	o.toFlag(c)
	return func(ctx context.Context, args []string) error {
		// A switchover that ends an outage bypasses the plan, so that it waits for no other step.
		if o.DryRun || !slices.Equal(o.override, []string{cluster.RuleBehind}) {
			return a.start(ctx, o, path("plans", args[0], "executions"))
		}
		return a.order(ctx, o.ordering, path("clusters", args[0], "switchover"), api.SwitchoverRequest{To: o.To, By: a.by, Reason: a.reason, IdempotencyKey: o.idempotencyKey(), Override: o.override})
	}
}

// start says what an execution would do, asks, starts exactly that, and follows it.
func (a *app) start(ctx context.Context, o *starting, target string) error {
	order := o.StartExecutionRequest
	order.By, order.Reason, order.Override, order.Mode, order.DryRun = a.by, a.reason, o.override, textutil.Either(o.failover, recovery.ModeFailover, ""), true
	if !o.DryRun && strings.TrimSpace(a.reason) == "" {
		return errNoReason
	}
	var body api.ExecutionBody
	if err := a.send(ctx, post(target, order).repeatable(), &body); err != nil && (o.key == "" || o.DryRun || codeOf(err) != api.CodeRefused) {
		return err
	} else if err == nil && (o.key == "" || o.DryRun || objection(&body) == nil) { // with its key it may have been started, and stand in its own way
		if err := a.foretell(o, &body); err != nil || o.DryRun {
			return err
		}
		order.Hash = body.Execution.Hash
	}
	order.DryRun, body = false, api.ExecutionBody{}
	c := post(target, order).repeatable()
	c.key = o.idempotencyKey()
	if err := a.send(ctx, c, &body); err != nil {
		return err
	}
	return a.followExecution(ctx, o.ordering, &body, false)
}

// foretell shows a dry run, and returns why it must not be started, if so.
func (a *app) foretell(o *starting, body *api.ExecutionBody) error {
	refused, asks := objection(body), !o.yes && !o.DryRun && isTerminal(a.stdin)
	switch {
	case o.DryRun:
		if err := a.print(body, func(w io.Writer) { writeForecast(w, body) }); err != nil || refused == nil {
			return err
		}
		return &reported{refused}
	case refused != nil:
		return refused
	case a.format == formatTable:
		writeForecast(shown(a.out), body)
	case asks:
		writeForecast(shown(a.err), body)
	}
	cuts := slices.ContainsFunc(body.Execution.Steps, func(s *api.ExecutionStep) bool { return s.Disruptive && s.Kind != recovery.StepSwitchover })
	if !asks {
		return textutil.Either(cuts && !o.yes, errors.New("this plan powers hosts off and needs confirmation. There is no terminal to prompt on, so add --yes"), nil)
	}
	fmt.Fprint(a.err, "Continue? [y/N] ")
	if line, _ := a.readLine(); !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(line))) {
		return errors.New("the execution was not confirmed, and nothing was changed")
	}
	return nil
}

// objection returns all that a dry run has against an execution, or nil.
func objection(body *api.ExecutionBody) *api.Error {
	var texts, rules []string
	for _, f := range body.Execution.Preconditions {
		if f.Verdict == health.No {
			texts, rules = append(texts, f.Text), append(rules, f.Rule)
		}
	}
	for _, s := range body.Execution.Steps {
		if s.State == recovery.Failed && s.OnFailure != recovery.OnFailureContinue {
			texts, rules = append(texts, "step "+s.ID+" would fail: "+s.Outcome.Text), append(rules, cmp.Or(s.Outcome.Rule, "plan.check"))
		}
	}
	for i := 1; i < len(texts); i++ {
		texts[i] = "Also refused by rule " + rules[i] + ": " + texts[i]
	}
	if len(texts) == 0 {
		return nil
	}
	if own := slices.DeleteFunc(slices.Clone(rules), func(r string) bool { return !strings.HasPrefix(r, "freeze.") && !strings.HasPrefix(r, "rule.") }); len(own) > 0 {
		texts = append(texts, "To proceed anyway, add --override "+strings.Join(slices.Compact(sorted(own)), ","))
	}
	return &api.Error{Meta: body.Meta, Code: api.CodeRefused, Rule: rules[0], Message: strings.Join(texts, ". ")}
}

func writeForecast(w io.Writer, body *api.ExecutionBody) {
	e, spans := body.Execution, func(all []api.Duration) string {
		texts := each(all, func(d api.Duration) string { return textutil.FormatAge(d.Std()) })
		return cmp.Or(strings.Join(texts, ", "), "unknown")
	}
	fmt.Fprintf(w, "Steps of plan %s (%s):\n", e.Plan, e.Mode)
	for _, s := range e.Steps {
		fmt.Fprintf(w, "  %-24s %s%s\n", s.ID, s.Description, textutil.Either(s.Outcome.Text == "", "", " (now: "+s.Outcome.Text+")"))
	}
	for _, f := range e.Preconditions {
		verdict := map[string]string{"yes": "met", "no": "not met"}[string(f.Verdict)]
		fmt.Fprintf(w, "Precondition (%s): %s\n", cmp.Or(verdict, string(f.Verdict)), f.Text)
	}
	for _, f := range body.Forecasts {
		aim := e.Target(f.Cluster)
		fmt.Fprintf(w, "Cluster %s%s; downtime of previous primary changes: %s%s\n", f.Cluster, textutil.Either(aim.To == "", "", fmt.Sprintf(": the primary role moves from %s to %s", cmp.Or(aim.From, "its current primary"), aim.To)),
			spans(f.Outages), textutil.Either(aim.RTO == 0, "", fmt.Sprintf(" (RTO %s)", aim.RTO)))
		if f.TargetLag != nil {
			objective := ""
			if aim.RPO != nil {
				objective = fmt.Sprintf(" (RPO %s)", *aim.RPO)
			}
			fmt.Fprintf(w, "  %s%s: %s is %s\n", textutil.Either(e.Mode == recovery.ModeFailover, "expected data loss", "current replication lag"),
				objective, f.TargetLag.Member, f.TargetLag.Text)
		}
	}
	fmt.Fprintln(w, textutil.Either(len(body.PreviousDurations) == 0, "The duration is unknown, because this plan has not been completed before.", "Duration of the last executions: "+spans(body.PreviousDurations)))
}
