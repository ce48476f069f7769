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
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

func (a *app) testFencingCommand() command {
	return command{
		use:      "test-fencing CLUSTER",
		short:    "Test the fence device of each host by power-cycling the host",
		args:     cobra.ExactArgs(1),
		complete: a.clusterNames,
		changes:  reasonOptional,
		flags:    a.testFencing,
		long: `Verify that each fence device powers off the right host. For one replica at a time, the
command powers the host off and on again, and waits until the replica has rejoined the
cluster. The command then switches over to a replica, tests the former primary's host, and
switches back.

Run the test in a maintenance window. Each switchover interrupts writes, and commits wait
while a synchronous standby is off. If a fence device is misconfigured, the test can power
off the wrong machine.

The command skips hosts that are already tested, so you can run it again to continue an
interrupted test. For safety, the witnesses limit how many hosts of a cluster are powered
off in a short time (the setting fence_window, 10 minutes by default). If that limit is
reached, the command waits until another power-off is allowed.

` + powerExitHelp,
		example: "  witnessctl cluster test-fencing demo --dry-run\n  witnessctl cluster test-fencing demo --yes",
	}
}

// These constants are the results of the fencing test of one host.
const (
	fencingPending       = "not tested"
	fencingPassed        = "passed"
	fencingAlreadyTested = "already tested"
	fencingFailed        = "failed"
)

// fencingReport is the output of `cluster test-fencing`.
type fencingReport struct {
	Cluster string        `json:"cluster"`
	Primary string        `json:"primary"` // Primary is the primary at the start of the test.
	Hosts   []fencingHost `json:"hosts"`   // Hosts is in the order of the test.
}

type fencingHost struct {
	Host    string   `json:"host"`
	Member  string   `json:"member"`
	Devices []string `json:"devices"`
	Result  string   `json:"result"`
}

// fencingTest is one run of `cluster test-fencing`. The test power-cycles one host at a time, to
// verify that each fence device controls the right machine.
type fencingTest struct {
	app     *app // app writes to the error output, so that only the report is on standard output.
	cluster string

	timeout    time.Duration
	override   []string
	switchBack bool
}

// testFencing defines the flags of `cluster test-fencing` and returns its action, which plans the
// test, asks for confirmation, runs the test, and prints the report.
func (a *app) testFencing(c *cobra.Command) action {
	test := &fencingTest{}
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	dryRun := c.Flags().Bool("dry-run", false, "list the hosts in the order of the test, and change nothing")
	c.Flags().DurationVar(&test.timeout, "timeout", 20*time.Minute, "how long to wait for each step, such as a boot")
	c.Flags().BoolVar(&test.switchBack, "switch-back", true,
		"switch back to the original primary after its host has been tested")
	c.Flags().StringSliceVar(&test.override, "override", nil,
		"speed up the test by ignoring safety rules. You can ignore 'fence.blast-radius' (limits how many hosts are "+
			"powered off) and 'fence.rate' (limits how often one host is powered off)")
	return func(ctx context.Context, args []string) error {
		if slices.ContainsFunc(test.override, func(rule string) bool { return !isRateLimit(rule) }) {
			return errors.New("--override accepts only fence.blast-radius and fence.rate")
		}
		progress := *a
		progress.out = a.err
		progress.format = formatTable
		if progress.reason == "" {
			progress.reason = "fencing test"
		}
		test.app = &progress
		test.cluster = args[0]
		report, err := test.planTest(ctx)
		if err != nil {
			return err
		}
		if !*dryRun && len(report.pendingHosts()) > 0 {
			if err := a.confirmFencingTest(report, *yes); err != nil {
				return err
			}
			err = test.run(ctx, report)
		}
		if apiErrorCode(err) != "" {
			err = &alreadyPrintedError{err} // The report is the only document on standard output.
		}
		return errors.Join(err, a.print(report, report.write))
	}
}

// pendingHosts returns the hosts that still have to be tested.
func (r *fencingReport) pendingHosts() []string {
	var hosts []string
	for _, h := range r.Hosts {
		if h.Result == fencingPending {
			hosts = append(hosts, h.Host)
		}
	}
	return hosts
}

func (r *fencingReport) write(w io.Writer) {
	t := &table{head: []string{"Host", "Member", "Devices", "Result"}}
	for _, h := range r.Hosts {
		t.add(h.Host, h.Member, strings.Join(h.Devices, ", "), h.Result)
	}
	t.write(w)
}

// confirmFencingTest returns an error unless --yes was given or the operator types the name of the
// cluster.
func (a *app) confirmFencingTest(report *fencingReport, yes bool) error {
	if yes {
		return nil
	}
	impact := fmt.Sprintf("this test powers off %s, one host at a time. It interrupts writes to cluster %s",
		strings.Join(report.pendingHosts(), ", "), report.Cluster)
	if !isTerminal(a.stdin) {
		return fmt.Errorf("the test needs confirmation, but there is no terminal for the prompt. Warning: %s. "+
			"To confirm, add --yes", impact)
	}
	answer, err := a.promptLine("Warning: "+impact+".\nType the name of the cluster to continue: ", false)
	if err != nil || strings.TrimSpace(answer) != report.Cluster {
		return errors.New("you did not confirm the fencing test, so nothing was changed")
	}
	return nil
}

// fetchOverview returns the current state of the cluster. The read is consistent, so it requires a
// quorum.
func (t *fencingTest) fetchOverview(ctx context.Context) (*adminapi.ClusterOverview, error) {
	var body adminapi.ClusterOverview
	return &body, t.app.get(ctx, apiPath("clusters", t.cluster, "overview"), buildQuery("consistent", "1"), &body)
}

// planTest returns a report that lists the hosts that have a fence device, with the primary's host
// last. Hosts whose devices are already tested are marked as such.
func (t *fencingTest) planTest(ctx context.Context) (*fencingReport, error) {
	view, err := t.fetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	if !witness.Traits(&view.Cluster.Policy).SinglePrimary {
		return nil, fmt.Errorf("cannot test the fencing of cluster %s automatically. Quorate cannot move the "+
			"resources of a corosync cluster. Test one node at a time manually: put the node in standby, and then "+
			"run `witnessctl fence reboot HOST`", t.cluster)
	}
	report := &fencingReport{Cluster: t.cluster, Primary: view.Cluster.Primary}
	var last []fencingHost
	for _, m := range view.Cluster.Members {
		h := fencingHost{Host: m.Host, Member: m.Name, Result: fencingPending}
		var isTested bool
		if h.Devices, isTested = firstLevelDevices(view.FencePaths, m.Host); isTested {
			h.Result = fencingAlreadyTested
		}
		switch {
		case len(h.Devices) == 0:
		case m.Name == report.Primary:
			last = append(last, h)
		default:
			report.Hosts = append(report.Hosts, h)
		}
	}
	report.Hosts = append(report.Hosts, last...)
	if len(report.Hosts) == 0 && view.Cluster.Policy.DataOnCeph != "" {
		return nil, fmt.Errorf("cannot test the fencing of cluster %s automatically. No device can power its hosts "+
			"off. To test fencing through the Ceph blocklist, follow docs/guides/ceph-fencing.md", t.cluster)
	}
	if len(report.Hosts) == 0 {
		return nil, fmt.Errorf("there is nothing to test, because no host of cluster %s has a fence device", t.cluster)
	}
	return report, nil
}

// firstLevelDevices returns the devices that a power-off of a host tries first, and whether all of
// them are tested. It skips passive and Ceph devices, which cannot switch the power. paths must be
// sorted by fencing level.
func firstLevelDevices(paths []api.FencePathView, host string) (devices []string, isTested bool) {
	level := 0
	isTested = true
	for _, p := range paths {
		canSwitch := p.Device != "" && p.Status != "passive" && p.Driver != "ceph"
		if p.Host != host || !canSwitch {
			continue
		}
		if len(devices) > 0 && p.Level != level {
			break
		}
		level = p.Level
		devices = append(devices, p.Device)
		isTested = isTested && p.Tested
	}
	return devices, isTested
}

// run tests each pending host. It switches over before it tests the primary's host, and switches
// back at the end if requested. It stops at the first failure, so that at most one host is down.
func (t *fencingTest) run(ctx context.Context, report *fencingReport) error {
	var originalPrimary string
	for i := range report.Hosts {
		h := &report.Hosts[i]
		if h.Result != fencingPending {
			continue
		}
		view, err := t.awaitAllRunning(ctx)
		if err != nil {
			return err
		}
		if view.Cluster.Primary == h.Member {
			if err := t.switchOver(ctx, ""); err != nil {
				return err
			}
			originalPrimary = h.Member
		}
		if err := t.testHost(ctx, h); err != nil {
			return err
		}
	}
	if originalPrimary == "" || !t.switchBack {
		return nil
	}
	return t.switchOver(ctx, originalPrimary)
}

// testHost power-cycles one host, checks that its fence devices now count as tested, and waits
// until its member has rejoined. It records the result in h.
func (t *fencingTest) testHost(ctx context.Context, h *fencingHost) error {
	request := api.FenceRequest{Op: "reboot", Host: h.Host, By: t.app.by, Reason: t.app.reason, Override: t.override}
	if err := t.awaitRateLimit(ctx, request); err != nil {
		return err
	}
	// This check comes after the wait: with --override, no rule keeps a second host from going
	// down.
	before, err := t.awaitAllRunning(ctx)
	if err != nil {
		return err
	}
	noun := "fence devices"
	if len(h.Devices) == 1 {
		noun = "fence device"
	}
	t.app.printProgress("Power-cycling %s with the %s %s.", h.Host, noun, strings.Join(h.Devices, ", "))
	options := &requestOptions{wait: true, timeout: t.timeout}
	request.IdempotencyKey = options.idempotencyKey()
	if err := t.app.submitRequest(ctx, options, "/v1/fences", request); err != nil {
		if apiErr, ok := errors.AsType[*api.Error](err); ok && exitCodes[apiErr.Code] == ExitUnconfirmed {
			h.Result = fencingFailed
			// ExitUnconfirmed stands for a power-off that failed or timed out, as opposed to one
			// that was refused.
			t.app.printProgress("The test of %s failed, because its reboot was not confirmed. A misconfigured fence "+
				"device may have powered off another machine instead, so check the other hosts.", h.Host)
		}
		return err
	}
	after, err := t.fetchOverview(ctx)
	if err != nil {
		return err
	}
	if _, isTested := firstLevelDevices(after.FencePaths, h.Host); !isTested {
		h.Result = fencingFailed
		return &exitError{
			ExitUnconfirmed,
			fmt.Errorf("the test could not confirm that %[2]s lost power, because no witness saw it go down. The "+
				"fence device %[1]s may have powered off a different machine, so check the device's settings. Also "+
				"check that the witnesses can reach %[2]s. Then repeat this command",
				strings.Join(h.Devices, ", "), h.Host),
		}
	}
	h.Result = fencingPassed
	return t.awaitRejoin(ctx, h, before.Lease)
}

// isRateLimit reports whether a safety rule limits the number of power-offs in a period.
func isRateLimit(rule string) bool { return rule == "fence.blast-radius" || rule == "fence.rate" }

// awaitRateLimit repeats the power-off as a dry run until no rate limit would refuse it.
func (t *fencingTest) awaitRateLimit(ctx context.Context, request api.FenceRequest) error {
	request.DryRun = true
	return t.awaitCondition(ctx, "the safety limits to allow another power-off", func() (obstacle, error) {
		var body adminapi.RequestStatusBody
		if err := t.app.send(ctx, postCall("/v1/fences", request).asRepeatable(), &body); err != nil {
			return noObstacle, err
		}
		if body.Preview != nil && isRateLimit(body.Preview.DecisiveRule) {
			return obstacle(body.Preview.Summary), nil
		}
		return noObstacle, nil
	})
}

// awaitRejoin waits until a member runs again after its power-off. The state that the member
// reported before the power-off stays visible until its lease expires, so "running" counts only
// after the member was seen down, or after that lease must have expired.
func (t *fencingTest) awaitRejoin(ctx context.Context, h *fencingHost, lease *api.PrimaryLease) error {
	staleUntil := time.Now()
	if lease != nil {
		// A change of the Raft leader can extend a lease by one more ttl.
		staleUntil = staleUntil.Add(2 * time.Duration(lease.TTL) * time.Second)
	}
	return t.awaitCondition(ctx, h.Member+" to rejoin", func() (obstacle, error) {
		view, err := t.fetchOverview(ctx)
		if err != nil {
			return noObstacle, err
		}
		isBack := slices.ContainsFunc(view.Cluster.Members, func(m api.MemberView) bool {
			return m.Name == h.Member && isRunning(&m)
		})
		if !isBack {
			staleUntil = time.Time{}
		}
		if !isBack || time.Now().Before(staleUntil) {
			return obstacle("its host " + h.Host + " was power-cycled, and can take several minutes to boot"), nil
		}
		return noObstacle, nil
	})
}

// isRunning reports whether a member is present, is not fenced, and reports a healthy state.
func isRunning(m *api.MemberView) bool {
	if m.Fenced || m.Role == api.RoleAbsent {
		return false
	}
	// A member with the tag nofailover runs, but is never ready.
	return m.Ready || (&cluster.Member{State: m.State}).Healthy()
}

// awaitAllRunning waits until the cluster has a primary that is not about to be fenced and all
// members are running. It returns the last state that it has read.
func (t *fencingTest) awaitAllRunning(ctx context.Context) (view *adminapi.ClusterOverview, err error) {
	err = t.awaitCondition(ctx, "all members to be running", func() (obstacle, error) {
		if view, err = t.fetchOverview(ctx); err != nil {
			return noObstacle, err
		}
		if view.Cluster.Primary == "" || view.Cluster.PendingFence != nil {
			return obstacle(t.cluster + " has no running primary"), nil
		}
		for _, m := range view.Cluster.Members {
			if !isRunning(&m) {
				return obstacle(m.Name + " is not running"), nil
			}
		}
		return noObstacle, nil
	})
	return view, err
}

// switchoverGrace is how long a refused switchover counts as normal. A replica whose host has just
// booted needs time to catch up, and the refusal would advise a repair that is not needed.
const switchoverGrace = time.Minute

// switchOver runs the cluster's own switchover plan as soon as a standby can take over. An empty
// member means the best standby.
func (t *fencingTest) switchOver(ctx context.Context, member string) error {
	target := apiPath("plans", t.cluster, "executions")
	options := &startOptions{requestOptions: &requestOptions{wait: true, timeout: t.timeout}, yes: true}
	options.To = member
	preview := api.StartExecutionRequest{To: member, By: t.app.by, Reason: t.app.reason, DryRun: true}
	err := t.awaitWithGrace(ctx, "the cluster to be ready to move the primary",
		switchoverGrace, func() (obstacle, error) {
			var body api.ExecutionBody
			if err := t.app.send(ctx, postCall(target, preview).asRepeatable(), &body); err != nil {
				if apiErr, ok := errors.AsType[*api.Error](err); ok && apiErr.Code == api.CodeRefused {
					return obstacle(apiErr.Message), nil
				}
				return noObstacle, err
			}
			if refusal := dryRunRefusal(&body); refusal != nil {
				return obstacle(refusal.Message), nil
			}
			return noObstacle, nil
		})
	if err != nil {
		return err
	}
	t.app.printProgress("Switching %s over to %s.", t.cluster, cmp.Or(member, "a replica"))
	quiet := *t.app
	quiet.out = io.Discard
	return quiet.startExecution(ctx, options, target)
}

// obstacle describes a temporary state that keeps the fencing test from continuing. The test waits
// for an obstacle to go away, but stops at an error.
type obstacle string

// noObstacle means that the test can continue.
const noObstacle obstacle = ""

// awaitCondition polls until check returns noObstacle or an error, or until the timeout has passed.
// It prints the first obstacle. goal completes the phrase "waiting for".
func (t *fencingTest) awaitCondition(ctx context.Context, goal string, check func() (obstacle, error)) error {
	return t.awaitWithGrace(ctx, goal, 0, check)
}

// awaitWithGrace is like awaitCondition, but prints an obstacle only after the grace period.
func (t *fencingTest) awaitWithGrace(
	ctx context.Context, goal string, grace time.Duration, check func() (obstacle, error),
) error {
	start := time.Now()
	isExplained := false
	for isFirst := true; ; isFirst = false {
		current, err := check()
		if err != nil || current == noObstacle {
			return err
		}
		if !isExplained && time.Since(start) >= grace {
			isExplained = true
			t.app.printProgress("Waiting for %s. Status: %s.", goal, current)
		} else if isFirst {
			t.app.printProgress("Waiting for %s.", goal)
		}
		if time.Since(start) > t.timeout || !retry.Sleep(ctx, min(time.Second, t.timeout)) {
			return fmt.Errorf("the fencing test is incomplete. It stopped while waiting for %s. Last state: %s. "+
				"Run the command again to resume",
				goal, current)
		}
	}
}
