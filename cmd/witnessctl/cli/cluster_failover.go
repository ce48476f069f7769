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

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
)

func (a *app) failoverCommand() command {
	return command{
		use: "failover CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: reasonCheckedLater,
		flags: a.runFailover, short: "Fence the primary of a cluster and wait until a replica is promoted",
		long: `Power off the host of the primary, and wait until a replica is promoted. Writes that no
replica has received are lost. The command shows the host and the expected data loss,
and asks for confirmation. For a planned change, use "witnessctl switchover" instead.

What happens depends on the state of the cluster:
  healthy primary       refused, unless you pass --force
  suspect primary       the command powers off the host of the unresponsive or unhealthy primary
  writes are blocked    refused if the primary itself is running, unless you pass --force
  failover in progress  the command only waits for the new primary
  failover blocked      the command prints the cause and the next step

The command is refused if no replica can be promoted, or if the cluster is in maintenance
mode. It also exits with an error, and leaves the host on, if the host has no working fence
device or runs another cluster's primary.

The safety rule fence.primary normally forbids powering off a running primary. This command
overrides that rule, and records the override in the audit log. If no fence device confirms
the power-off, verify yourself that the host is off, and then run "witnessctl fence confirm-off".

A fence device that has never been tested might power off the wrong machine. With such a device,
the failover may therefore also wait for the primary's lease to expire. If the lease keeps being
renewed, the primary is still running, and the command fails.
The command also fails if the failover is blocked.

To choose the new primary, or to fail over a corosync cluster, use
"witnessctl plan run CLUSTER --failover --to TARGET".

Exit codes:
  0  a new primary was promoted, or --dry-run found no obstacle
  1  an error or a timeout occurred, you did not confirm the failover, or the old primary recovered
  2  refused, or blocked by a safety rule
  3  the power-off needs approval from a second user
  4  the witnesses have no quorum
  5  the power-off of the old primary is unconfirmed`,
		example: `  witnessctl failover demo --dry-run
  witnessctl failover demo --reason 'PostgreSQL on db1 hangs'
  witnessctl failover demo --force --yes --reason 'failover test' -o json`,
	}
}

const (
	// primaryRule is the safety rule that refuses to power off a primary whose lease is valid. A
	// manual failover overrides it.
	primaryRule          = "fence.primary"
	failoverPollInterval = 250 * time.Millisecond
)

// failoverResults names the result of a failover for each exit code. Scripts depend on the names.
var failoverResults = map[int]string{
	ExitOK: "promoted", ExitError: "failed", ExitRefused: "refused", ExitApprovalPending: "approval-required",
	ExitNoQuorum: "no-quorum", ExitUnconfirmed: "unconfirmed",
}

// failoverReport is the output of `witnessctl failover`.
type failoverReport struct {
	Cluster         string   `json:"cluster"`
	Result          string   `json:"result"` // Result is one of failoverResults, "blocked" or "dry-run".
	Error           string   `json:"error,omitempty"`
	PreviousPrimary string   `json:"previous_primary,omitempty"`
	Host            string   `json:"host,omitempty"` // Host is the host that the command fences, if any.
	Candidates      []string `json:"candidates,omitempty"`
	DataLoss        string   `json:"expected_data_loss,omitempty"`
	Request         uint64   `json:"request,omitempty"`
	// Primary is set only after an observed promotion.
	Primary   string       `json:"primary,omitempty"`
	Epoch     uint64       `json:"epoch"`
	NextSteps []api.Remedy `json:"next_steps,omitempty"`
}

// failoverRun is one run of `witnessctl failover`, which fences (powers off) the host of a primary
// and waits until a replica is promoted. The epoch of a cluster increases with every promotion, so
// the run compares epochs to detect a change of the primary.
type failoverRun struct {
	app                *app
	options            requestOptions
	force, yes, dryRun bool
	report             failoverReport
	// leaseDeadline is set while the power-off is unconfirmed. A primary that still has its lease
	// at that time is considered to be running.
	leaseDeadline time.Time
}

// runFailover defines the flags of `witnessctl failover` and returns its action.
func (a *app) runFailover(c *cobra.Command) action {
	f := &failoverRun{app: a}
	c.Flags().BoolVar(&f.force, "force", false, "fail over even if the primary is healthy")
	c.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "show what would happen, and change nothing")
	c.Flags().DurationVar(&f.options.timeout, "timeout", 5*time.Minute,
		"how long to wait for each of the two steps: powering off the primary, and promoting a replica")
	f.options.addKeyFlag(c)
	return func(ctx context.Context, args []string) error {
		a.consistent = true // A witness without a quorum may name a former primary.
		f.report.Cluster = args[0]
		view, err := f.fetchOverview(ctx)
		if err != nil {
			return err
		}
		return f.printReport(f.run(ctx, view))
	}
}

func (f *failoverRun) fetchOverview(ctx context.Context) (*adminapi.ClusterOverview, error) {
	return fetchJSON[adminapi.ClusterOverview](ctx, f.app, apiPath("clusters", f.report.Cluster, "overview"))
}

// writeProgress writes progress messages. With -o json or -o yaml they go to the error output, so
// that the report is the only document on standard output.
func (f *failoverRun) writeProgress(write func(io.Writer)) {
	dialog := app{format: formatTable, out: f.app.out}
	if f.app.format != formatTable {
		dialog.out = f.app.err
	}
	_ = dialog.print(nil, write) // A closed output must not interrupt a failover.
}

// run performs the failover. It fences the primary if one is active, and then waits for a
// promotion. If a failover is already in progress, it only waits. It refuses a corosync cluster,
// and a cluster that is down and needs an operator.
func (f *failoverRun) run(ctx context.Context, view *adminapi.ClusterOverview) error {
	c := &view.Cluster
	f.report.PreviousPrimary = cmp.Or(c.Primary, c.LastPrimary)
	f.report.Epoch = c.Epoch
	hasOnePrimary := witness.Traits(&c.Policy).SinglePrimary
	if hasOnePrimary && !hasActivePrimary(c) && c.Health.Status != health.Failover {
		return f.blockedError(c)
	}
	f.writeProgress(func(w io.Writer) { writeMessage(w, healthLabel(&c.Health), c.Health.Reason) })
	switch {
	case !hasOnePrimary:
		f.report.NextSteps = append(slices.Clone(c.Health.NextSteps), api.Remedy{
			Text: "the plan powers off the active node. To preview it, replace TARGET with the member or site that " +
				"should take over:",
			Command: "witnessctl plan run " + c.Name + " --failover --to TARGET --dry-run",
		})
		return failoverRefusal("this command cannot fail over cluster %s. It is a corosync cluster, so Pacemaker "+
			"decides where its resources run. Fail over with the cluster's recovery plan instead", c.Name)
	case hasActivePrimary(c):
		if err := f.fencePrimary(ctx, view); err != nil || f.dryRun {
			return err
		}
	case f.dryRun:
		return nil
	}
	return f.awaitPromotion(ctx)
}

// hasActivePrimary reports whether a primary has a valid lease and is not being fenced already.
// PendingFence is set from the loss of the lease until the primary is fenced.
func hasActivePrimary(c *adminapi.ClusterView) bool {
	return c.Primary != "" && c.PendingFence == nil && c.Health.Status != health.Failover
}

// isPrimaryFailing reports whether the primary itself is unresponsive or unhealthy. A cluster can
// also be suspect for other reasons, such as an unreachable replica.
func isPrimaryFailing(c *adminapi.ClusterView) bool {
	isUnhealthy := func(m api.MemberView) bool { return m.Name == c.Primary && !m.Ready }
	return c.Health.Cause == health.CausePrimaryUnresponsive || slices.ContainsFunc(c.Members, isUnhealthy)
}

// failoverRefusal returns an error with the exit code ExitRefused.
func failoverRefusal(format string, args ...any) error {
	return &exitError{ExitRefused, fmt.Errorf(format, args...)}
}

// blockedError records in the report that the failover cannot continue without an operator, and
// returns the error for that.
func (f *failoverRun) blockedError(c *adminapi.ClusterView) error {
	f.report.NextSteps = append(slices.Clone(c.Health.NextSteps), explainStep(c.Name))
	f.report.Result = "blocked"
	code := ExitRefused
	if c.Health.Cause == health.CauseFencingUnconfirmed {
		code = ExitUnconfirmed
	}
	return &exitError{
		code,
		fmt.Errorf("cannot fail over %s until an operator resolves this problem: %s", c.Name, c.Health.Reason),
	}
}

// explainStep returns the advice to run `cluster explain` for a cluster.
func explainStep(name string) api.Remedy {
	return api.Remedy{Text: "to see the state and the safety rules:", Command: "witnessctl cluster explain " + name}
}

// checkFailoverAllowed returns an error if the active primary must not be fenced, together with the
// steps to take instead.
//
// A primary is powered off only if its fence device works and a replica would be promoted, because
// the cluster would otherwise be left without a primary. A primary that is not failing also needs
// force. The witnesses check the primary and its replicas again, under
// [cluster.RuleFailoverTarget].
func checkFailoverAllowed(view *adminapi.ClusterOverview, force bool) ([]api.Remedy, error) {
	c := &view.Cluster
	switchover := []api.Remedy{{
		Text:    "to move the primary gracefully instead, run a switchover:",
		Command: "witnessctl switchover " + c.Name + " --reason 'planned switchover'",
	}}
	// A user who may not see the host gets no fence paths. In that case only the witnesses check
	// the fence devices.
	paths := slices.DeleteFunc(slices.Clone(view.FencePaths), func(p api.FencePathView) bool {
		return p.Host != c.PrimaryHost
	})
	isUsable := func(p api.FencePathView) bool { return p.Status == "tested" || p.Status == "untested" }
	canFence := len(paths) == 0 || slices.ContainsFunc(paths, isUsable)
	switch {
	case c.Maintenance != nil || c.Health.Cause == health.CausePaused:
		return c.Health.NextSteps, failoverRefusal("cannot fail over %s in maintenance mode. "+
			"No replica would be promoted", c.Name)
	case c.Health.Status == health.Switchover:
		return nil, failoverRefusal("cannot fail over %s during a switchover. Wait until the switchover has ended",
			c.Name)
	case !witness.AllKinds.Of(&c.Policy).UsesFenceDevices(&c.Policy):
		return switchover, failoverRefusal("this command cannot fail over cluster %s. It would have to power off the "+
			"primary's host, but the cluster has the setting `fencing: %s`",
			c.Name, c.Policy.Fencing)
	case !canFence && slices.ContainsFunc(paths, func(p api.FencePathView) bool { return p.Status == "storage" }):
		return switchover, failoverRefusal("this command cannot fail over cluster %s. The primary runs on host %s, "+
			"and no fence device can power that host off. Quorate can only block the host's access to Ceph. It does "+
			"so automatically if the primary loses its lease", c.Name, c.PrimaryHost)
	case !canFence:
		check := api.Remedy{
			Text:    "to see the fence devices and their errors:",
			Command: "witnessctl fence status " + c.PrimaryHost,
		}
		return append(switchover, check),
			failoverRefusal("cannot fail over %s. The primary's host %s has no working fence device",
				c.Name, c.PrimaryHost)
	case view.Forecast.Outcome != forecast.Failover:
		return append(slices.Clone(c.Health.NextSteps), explainStep(c.Name)),
			failoverRefusal("cannot fail over cluster %s, because no replica would be promoted. %s",
				c.Name, forecastReason(view.Forecast.Summary))
	case c.Health.Status == health.Suspect && !isPrimaryFailing(c) && !force:
		return switchover, failoverRefusal("no failover was started, because the primary %s is still running. The "+
			"witnesses report this problem: %s. To fail over anyway, pass --force, which powers off host %s",
			c.Primary, c.Health.Reason, c.PrimaryHost)
	case c.Health.Status != health.Suspect && !force:
		return switchover, failoverRefusal("the primary %s of %s is healthy, so no failover was started. "+
			"Pass --force to power off %s anyway", c.Primary, c.Name, c.PrimaryHost)
	}
	return nil, nil
}

// fencePrimary shows the consequences, asks for confirmation, and powers off the host of the
// primary. The request names the current epoch, so the witnesses refuse it if the primary has
// changed.
//
// It also returns nil for an unconfirmed power-off that may have worked. leaseDeadline is set in
// that case.
func (f *failoverRun) fencePrimary(ctx context.Context, view *adminapi.ClusterOverview) error {
	a, current := f.app, &view.Cluster
	request := api.FenceRequest{
		Op:       "off",
		Host:     current.PrimaryHost,
		By:       a.by,
		Reason:   a.reason,
		Override: []string{primaryRule},
	}
	request.Failover = &api.FailoverTarget{Cluster: current.Name, Epoch: current.Epoch}
	if err := f.checkPowerOffAllowed(ctx, view, request); err != nil {
		return err
	}
	f.report.Host = current.PrimaryHost
	f.report.Candidates = view.Forecast.Candidates
	// The first scenario is the failure of the primary's host, which is what this command causes.
	if scenarios := view.Forecast.Scenarios; len(scenarios) > 0 {
		f.report.DataLoss = scenarios[0].LossText
	}
	f.writeProgress(func(w io.Writer) { f.writePlan(w, view) })
	switch {
	case f.dryRun:
		return nil
	case strings.TrimSpace(a.reason) == "":
		return errNoReason
	case !f.yes:
		if err := f.confirmAndRecheck(ctx, current, request); err != nil {
			return err
		}
	}

	f.writeProgress(func(w io.Writer) { fmt.Fprintf(w, "Fencing %s.\n", request.Host) })
	request.IdempotencyKey = f.options.idempotencyKey()
	var body adminapi.RequestStatusBody
	err := a.send(ctx, postCall("/v1/fences", request).asRepeatable(), &body)
	statusWait := promptResultWait
	if apiErrorCode(err) == api.CodeUnconfirmed {
		// Only the status shows whether the host may be off, which decides the next step.
		statusWait = max(statusWait, f.options.timeout)
	}
	err = a.fetchEndedRequest(ctx, err, statusWait, &body)
	if body.Request != nil {
		f.report.Request = body.Request.ID
	}
	if err != nil {
		return err
	}
	if err := a.awaitRequest(ctx, f.options.timeout, &body); err != nil {
		return err
	}
	if mayHavePoweredOff(&body) && view.Lease != nil {
		f.expectLeaseExpiry(body.Request, time.Duration(view.Lease.TTL)*time.Second)
		return nil
	}
	if err := requestOutcomeError(&body, f.options.timeout); err != nil {
		f.report.NextSteps = []api.Remedy{explainStep(current.Name)}
		return err
	}
	f.writeProgress(func(w io.Writer) { fmt.Fprintf(w, "%s is confirmed off.\n", request.Host) })
	return nil
}

// forecastReason returns the reason in the summary of a forecast, or the whole summary if it has no
// separate reason.
func forecastReason(summary string) string {
	start := max(0, strings.Index(summary, "Reason: "))
	return strings.TrimSuffix(summary[start:], ".")
}

// mayHavePoweredOff reports whether a request has failed although the host may be off.
func mayHavePoweredOff(body *adminapi.RequestStatusBody) bool {
	isUnknown := body.Action != nil && body.Action.Outcome == string(cluster.OutcomeUnknown)
	return isUnknown && body.Request.Status == cluster.StatusFailed
}

// expectLeaseExpiry continues after an unconfirmed power-off. If the host is off, its lease
// expires, and the witnesses then fence it again and fail over without a further request.
func (f *failoverRun) expectLeaseExpiry(request *api.Request, ttl time.Duration) {
	f.leaseDeadline = time.Now().Add(2 * ttl) // A new Raft leader restarts the TTL, so allow for one election.
	f.writeProgress(func(w io.Writer) {
		writeMessage(w, "",
			fmt.Sprintf("The power-off of %s is not confirmed yet: %s", request.Host, request.Message))
		fmt.Fprintf(w, "If %s is off, the lease of its primary %s will expire (TTL %s).\n"+
			"The witnesses then retry the failover automatically.\n"+
			"If %[2]s is still running and renews its lease, it remains the primary.\n",
			request.Host, f.report.PreviousPrimary, textutil.FormatAge(ttl))
	})
}

// unconfirmedError adds a next step to the report, and returns the error for a power-off that was
// never confirmed.
func (f *failoverRun) unconfirmedError(detail string) error {
	r := &f.report
	check := api.Remedy{
		Text:    "to see the fence devices and their errors:",
		Command: "witnessctl fence status " + r.Host,
	}
	r.NextSteps = append(r.NextSteps, check)
	return &exitError{ExitUnconfirmed, fmt.Errorf("the power-off of %s is unconfirmed, and %s has not failed over. %s",
		r.Host, r.Cluster, detail)}
}

// checkPowerOffAllowed returns an error if the command or the witnesses would refuse the power-off.
// It sends the request as a dry run, which changes nothing.
func (f *failoverRun) checkPowerOffAllowed(
	ctx context.Context, view *adminapi.ClusterOverview, request api.FenceRequest,
) error {
	var err error
	if f.report.NextSteps, err = checkFailoverAllowed(view, f.force); err != nil {
		return err
	}
	request.DryRun = true
	request.Reason = cmp.Or(strings.TrimSpace(request.Reason), "dry run")
	var body adminapi.RequestStatusBody
	if err := f.app.send(ctx, postCall("/v1/fences", request).asRepeatable(), &body); err != nil {
		return err
	}
	if body.Preview == nil {
		return errors.New("no failover was started. The witness did not report whether it is safe to power off the " +
			"primary. Run `witnessctl version` to check that witnessctl and the witnesses have the same version")
	}
	if plan := body.Preview.Decision; plan != nil && plan.Refuse {
		return &api.Error{Meta: body.Meta, Code: api.CodeRefused, Rule: plan.Rule, Message: plan.Reason}
	}
	return nil
}

// writePlan prints the host that will be powered off, the candidates for promotion and the expected
// data loss. It warns if the fence device is untested.
func (f *failoverRun) writePlan(w io.Writer, view *adminapi.ClusterOverview) {
	r := &f.report
	primary := "the primary"
	if r.PreviousPrimary != r.Host {
		primary += " " + r.PreviousPrimary
	}
	fmt.Fprintf(w, "Power off:           %s, which runs %s. The power is cut without a shutdown\n", r.Host, primary)
	fmt.Fprintf(w, "New primary:         %s\n", strings.Join(r.Candidates, " or "))
	fmt.Fprintf(w, "Expected data loss:  %s\n", cmp.Or(r.DataLoss, "unknown"))
	if devices, isTested := firstLevelDevices(view.FencePaths, r.Host); len(devices) > 0 && !isTested {
		ttl := ""
		if view.Lease != nil {
			ttl = " (TTL " + textutil.FormatAge(time.Duration(view.Lease.TTL)*time.Second) + ")"
		}
		writeLinesf(w, "warning: the fence device of %s is untested, so it might power off the wrong "+
			"machine\n", r.Host)
		writeLinesf(w,
			"warning: because the fence device is untested,\n  the failover may wait until the lease of %s has "+
				"expired%s\n",
			r.PreviousPrimary, ttl)
	}
}

// confirmAndRecheck asks for the name of the cluster. It then repeats the checks, because the
// prompt may have been open for a long time.
func (f *failoverRun) confirmAndRecheck(
	ctx context.Context, before *adminapi.ClusterView, request api.FenceRequest,
) error {
	if !isTerminal(f.app.stdin) {
		return fmt.Errorf("a failover powers off %s and needs confirmation. There is no terminal for the prompt, so "+
			"pass --yes",
			request.Host)
	}
	answer, err := f.app.promptLine("Type the name of the cluster to continue: ", false)
	if err != nil || strings.TrimSpace(answer) != before.Name {
		return errors.New("you did not confirm the failover, so nothing was changed")
	}
	view, err := f.fetchOverview(ctx)
	if err != nil {
		return err
	}
	if now := &view.Cluster; now.Epoch != before.Epoch || !hasActivePrimary(now) {
		return failoverRefusal("%s was not fenced, because the state of %s changed before you confirmed. "+
			"Run the command again",
			request.Host, before.Name)
	}
	return f.checkPowerOffAllowed(ctx, view, request)
}

// awaitPromotion polls the cluster until the failover has ended or the timeout has passed. It
// returns nil only after it has seen a working primary other than the previous one.
func (f *failoverRun) awaitPromotion(ctx context.Context) error {
	r := &f.report
	f.writeProgress(func(w io.Writer) { fmt.Fprintln(w, "Waiting for a replica to be promoted.") })
	deadline := time.Now().Add(f.options.timeout)
	var last health.Health
	for {
		view, err := f.fetchOverview(ctx)
		if err == nil { // An error may be caused by a Raft election, so the loop continues.
			c := &view.Cluster
			if isOver, err := f.checkOutcome(c); isOver {
				return err
			}
			if last.Cause != "" && last.Cause != c.Health.Cause {
				f.writeProgress(func(w io.Writer) { writeMessage(w, healthLabel(&c.Health), c.Health.Reason) })
			}
			last = c.Health
		}
		if time.Now().Before(deadline) && retry.Sleep(ctx, failoverPollInterval) {
			continue
		}
		r.NextSteps = append(slices.Clone(last.NextSteps), explainStep(r.Cluster))
		if err != nil && ctx.Err() == nil {
			return err
		}
		if !f.leaseDeadline.IsZero() {
			return f.unconfirmedError("The command stopped waiting, but the failover can still complete. Last state: " +
				cmp.Or(last.Reason, "unknown"))
		}
		return fmt.Errorf("the command stopped waiting before %s had a new primary. The failover was not canceled. "+
			"Last state: %s",
			r.Cluster, cmp.Or(last.Reason, "unknown"))
	}
}

// checkOutcome reports whether the failover has ended. If it has, err is nil only if a different
// member is the primary and is ready. In that case the new primary is recorded in the report.
func (f *failoverRun) checkOutcome(c *adminapi.ClusterView) (isOver bool, err error) {
	r := &f.report
	// Promoted marks the primary once it has reported that its promotion is complete.
	isReady := slices.ContainsFunc(c.Members, func(m api.MemberView) bool { return m.Promoted && m.Ready })
	if c.Primary != r.PreviousPrimary || c.Epoch != r.Epoch {
		f.leaseDeadline = time.Time{} // The old epoch has ended, so the power-off is no longer in question.
	}
	switch {
	// The primary has lost its lease and is not fenced, but no failover is making progress.
	case c.PendingFence != nil && c.Health.Status != health.Failover:
		return true, f.blockedError(c)
	case hasActivePrimary(c) && !f.leaseDeadline.IsZero():
		if time.Now().Before(f.leaseDeadline) {
			return false, nil
		}
		return true, f.unconfirmedError(fmt.Sprintf("The primary %s is still renewing its lease, so its host is "+
			"probably running. Check that the fence device works, and that it controls host %s", c.Primary, r.Host))
	case !hasActivePrimary(c) || !isReady:
		return false, nil
	case c.Primary == r.PreviousPrimary && c.Epoch == r.Epoch:
		return true, fmt.Errorf("cluster %s did not fail over. %s is still the primary", c.Name, c.Primary)
	case c.Primary == r.PreviousPrimary:
		return true, fmt.Errorf("cluster %s did not fail over. Member %s lost the primary role, but then became the "+
			"primary again. Run `witnessctl events` to see what happened", c.Name, c.Primary)
	}
	r.Primary = c.Primary
	r.Epoch = c.Epoch
	if r.Host != "" {
		r.NextSteps = []api.Remedy{{
			Text:    cluster.DescribeRejoinLoss(r.PreviousPrimary) + ". When you are ready, power on " + r.Host + ":",
			Command: "witnessctl fence on " + r.Host + " --reason 'back in service'",
		}}
	}
	return true, nil
}

// printReport prints the report and returns the error with which the program exits.
func (f *failoverRun) printReport(err error) error {
	r := &f.report
	switch {
	case err != nil:
		r.Error = err.Error()
	case f.dryRun:
		r.Result = "dry-run"
	}
	r.Result = cmp.Or(r.Result, failoverResults[exitCode(err)])
	if apiErrorCode(err) != "" {
		err = &alreadyPrintedError{err} // The report is the only document on standard output.
	}
	printErr := f.app.print(r, func(w io.Writer) {
		switch {
		case err != nil:
		case f.dryRun && r.Host == "":
			fmt.Fprintln(w, "Dry run: the failover is already in progress, so the command would only wait for it.")
		case f.dryRun:
			fmt.Fprintln(w, "Dry run: nothing was changed.")
		default:
			fmt.Fprintf(w, "Failover completed: %s is the primary of %s (epoch %d).\n", r.Primary, r.Cluster, r.Epoch)
			doctor.WriteRemedies(w, r.NextSteps)
		}
	})
	if err == nil {
		return printErr
	}
	code := f.app.reportError(err) // The next steps belong below the error.
	doctor.WriteRemedies(f.app.err, r.NextSteps)
	return &exitError{code: code}
}
