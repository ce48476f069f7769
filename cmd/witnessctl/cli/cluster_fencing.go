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
)

func (a *app) testFencingCommand() command {
	return command{
		use:      "test-fencing CLUSTER",
		short:    "Test the fence device of each host by power-cycling the host",
		args:     cobra.ExactArgs(1),
		complete: a.clusterNames,
		changes:  recorded,
		flags:    a.testFencing,
		long: `Verify that each fence device powers off the right host. The command cuts the power of
one replica at a time, powers the replica on, and waits until it has rejoined. The command
then switches over to a replica, tests the former primary's host, and switches back.

Run the test in a maintenance window. Each switchover interrupts writes, and commits wait
while a synchronous standby is off. If a fence device is misconfigured, the test can power
off the wrong machine.

Hosts that are already tested are skipped, so an interrupted test can be resumed.
For safety, the witnesses limit how many hosts of a cluster are powered off within the
period set by fence_window.
If that limit is reached, the command waits.

` + exitHelp,
		example: "  witnessctl cluster test-fencing demo --dry-run\n  witnessctl cluster test-fencing demo --yes",
	}
}

// The results of the fencing test of one host.
const (
	fencingPending = "not tested"
	fencingPassed  = "passed"
	fencingEarlier = "already tested"
	fencingFailed  = "failed"
)

// fencingReport is the output of `cluster test-fencing`.
type fencingReport struct {
	Cluster string        `json:"cluster"`
	Primary string        `json:"primary"` // when the test began
	Hosts   []fencingHost `json:"hosts"`   // in the order of the test
}

type fencingHost struct {
	Host    string   `json:"host"`
	Member  string   `json:"member"`
	Devices []string `json:"devices"`
	Result  string   `json:"result"`
}

// fencingTest is one run of `cluster test-fencing`.
type fencingTest struct {
	app     *app // writes to the error output, so that only the report is on standard output
	cluster string

	timeout    time.Duration
	override   []string
	switchBack bool
}

func (a *app) testFencing(c *cobra.Command) action {
	test := &fencingTest{}
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	dryRun := c.Flags().Bool("dry-run", false, "list the hosts in the order of the test, and change nothing")
	c.Flags().DurationVar(&test.timeout, "timeout", 20*time.Minute, "how long to wait for each step, such as a boot")
	c.Flags().BoolVar(&test.switchBack, "switch-back", true, "switch over to the original primary again after its host has been tested")
	c.Flags().StringSliceVar(&test.override, "override", nil,
		"safety limits to ignore, so that the test does not wait for them: fence.blast-radius (how many hosts "+
			"of a cluster may be powered off within fence_window), fence.rate (how often a host may be powered off)")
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
		report, err := test.plan(ctx)
		if err != nil {
			return err
		}
		if !*dryRun && len(report.pending()) > 0 {
			if err := a.confirmFencingTest(report, *yes); err != nil {
				return err
			}
			err = test.run(ctx, report)
		}
		if codeOf(err) != "" {
			err = &reported{err} // The report is the only document on standard output.
		}
		return errors.Join(err, a.print(report, report.write))
	}
}

func (r *fencingReport) pending() []string {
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

func (a *app) confirmFencingTest(report *fencingReport, yes bool) error {
	if yes {
		return nil
	}
	impact := fmt.Sprintf("this test powers off %s, one host at a time, and interrupts writes to %s",
		strings.Join(report.pending(), ", "), report.Cluster)
	if !isTerminal(a.stdin) {
		return fmt.Errorf("%s. There is no terminal to ask for confirmation, so add --yes", impact)
	}
	answer, err := a.line("Warning: "+impact+".\nType the name of the cluster to continue: ", false)
	if err != nil || strings.TrimSpace(answer) != report.Cluster {
		return errors.New("the fencing test was not confirmed, so nothing was changed")
	}
	return nil
}

func (t *fencingTest) overview(ctx context.Context) (*adminapi.ClusterOverview, error) {
	var body adminapi.ClusterOverview
	return &body, t.app.get(ctx, path("clusters", t.cluster, "overview"), query("consistent", "1"), &body)
}

// plan lists the hosts that have a fence device, the primary's host last.
func (t *fencingTest) plan(ctx context.Context) (*fencingReport, error) {
	view, err := t.overview(ctx)
	if err != nil {
		return nil, err
	}
	if !witness.Traits(&view.Cluster.Policy).SinglePrimary {
		return nil, fmt.Errorf("cannot test %s automatically, because Pacemaker moves its resources. Put one node at a time in standby "+
			"and run `witnessctl fence reboot HOST`", t.cluster)
	}
	report := &fencingReport{Cluster: t.cluster, Primary: view.Cluster.Primary}
	var last []fencingHost
	for _, m := range view.Cluster.Members {
		h := fencingHost{Host: m.Host, Member: m.Name, Result: fencingPending}
		var isTested bool
		if h.Devices, isTested = firstLevel(view.FencePaths, m.Host); isTested {
			h.Result = fencingEarlier
		}
		switch {
		case len(h.Devices) == 0:
		case m.Name == report.Primary:
			last = append(last, h)
		default:
			report.Hosts = append(report.Hosts, h)
		}
	}
	if report.Hosts = append(report.Hosts, last...); len(report.Hosts) == 0 {
		return nil, fmt.Errorf("there is nothing to test, because no host of %s has a fence device", t.cluster)
	}
	return report, nil
}

// firstLevel returns the devices that a power-off of a host tries first, and whether all of them
// are tested. paths is sorted by level.
func firstLevel(paths []api.FencePathView, host string) (devices []string, isTested bool) {
	level := 0
	isTested = true
	for _, p := range paths {
		canSwitch := p.Device != "" && p.Status != "passive"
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

// run stops at the first failure, so that at most one host is down.
func (t *fencingTest) run(ctx context.Context, report *fencingReport) error {
	var moved string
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
			moved = h.Member
		}
		if err := t.testHost(ctx, h); err != nil {
			return err
		}
	}
	if moved == "" || !t.switchBack {
		return nil
	}
	return t.switchOver(ctx, moved)
}

func (t *fencingTest) testHost(ctx context.Context, h *fencingHost) error {
	order := api.FenceRequest{Op: "reboot", Host: h.Host, By: t.app.by, Reason: t.app.reason, Override: t.override}
	if err := t.awaitRateLimit(ctx, order); err != nil {
		return err
	}
	// This check comes after the wait: with --override, no rule keeps a second host from going down.
	before, err := t.awaitAllRunning(ctx)
	if err != nil {
		return err
	}
	t.app.say("Power-cycling %s with the %s %s.", h.Host, textutil.Either(len(h.Devices) == 1, "fence device", "fence devices"), strings.Join(h.Devices, ", "))
	how := &ordering{wait: true, timeout: t.timeout}
	order.IdempotencyKey = how.idempotencyKey()
	if err := t.app.order(ctx, how, "/v1/fences", order); err != nil {
		if apiErr, ok := errors.AsType[*api.Error](err); ok && exitCodes[apiErr.Code] == ExitUnconfirmed {
			h.Result = fencingFailed
			t.app.say("The test of %s failed. Its fence device may have powered off another machine, so check the other hosts.", h.Host)
		}
		return err
	}
	after, err := t.overview(ctx)
	if err != nil {
		return err
	}
	if _, isTested := firstLevel(after.FencePaths, h.Host); !isTested {
		h.Result = fencingFailed
		return &exitError{ExitUnconfirmed, fmt.Errorf("the fence device %s is still untested. No witness saw %s go down during the power-off. "+
			"Run `witnessctl fence test %[2]s`, and check that the witnesses can reach the host",
			strings.Join(h.Devices, ", "), h.Host)}
	}
	h.Result = fencingPassed
	return t.awaitRejoin(ctx, h, before.Lease)
}

func isRateLimit(rule string) bool { return rule == "fence.blast-radius" || rule == "fence.rate" }

// awaitRateLimit waits while a limit that ends with time would refuse the power-off.
func (t *fencingTest) awaitRateLimit(ctx context.Context, order api.FenceRequest) error {
	order.DryRun = true
	return t.await(ctx, "the limit on power-offs to allow a test", func() (string, error) {
		var body adminapi.RequestStatusBody
		if err := t.app.send(ctx, post("/v1/fences", order).repeatable(), &body); err != nil {
			return "", err
		}
		if body.Preview != nil && isRateLimit(body.Preview.DecisiveRule) {
			return body.Preview.Summary, nil
		}
		return "", nil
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
	return t.await(ctx, h.Member+" to rejoin", func() (string, error) {
		view, err := t.overview(ctx)
		if err != nil {
			return "", err
		}
		isBack := slices.ContainsFunc(view.Cluster.Members, func(m api.MemberView) bool {
			return m.Name == h.Member && isRunning(&m)
		})
		if !isBack {
			staleUntil = time.Time{}
		}
		if !isBack || time.Now().Before(staleUntil) {
			return h.Host + " has not reported since its power-off", nil
		}
		return "", nil
	})
}

func isRunning(m *api.MemberView) bool {
	if m.Fenced || m.Role == api.RoleAbsent {
		return false
	}
	// A member with the tag nofailover runs, but is never ready.
	return m.Ready || (&cluster.Member{State: m.State}).Healthy()
}

func (t *fencingTest) awaitAllRunning(ctx context.Context) (view *adminapi.ClusterOverview, err error) {
	err = t.await(ctx, "all members to be running", func() (string, error) {
		if view, err = t.overview(ctx); err != nil {
			return "", err
		}
		if view.Cluster.Primary == "" || view.Cluster.PendingFence != nil {
			return t.cluster + " has no running primary", nil
		}
		for _, m := range view.Cluster.Members {
			if !isRunning(&m) {
				return m.Name + " is not running", nil
			}
		}
		return "", nil
	})
	return view, err
}

// switchOver runs the cluster's own switchover plan as soon as a standby can take over. An empty
// member means the best standby.
func (t *fencingTest) switchOver(ctx context.Context, member string) error {
	target := path("plans", t.cluster, "executions")
	options := &starting{ordering: &ordering{wait: true, timeout: t.timeout}, yes: true}
	options.To = member
	preview := api.StartExecutionRequest{To: member, By: t.app.by, Reason: t.app.reason, DryRun: true}
	err := t.await(ctx, "the switchover to become possible", func() (string, error) {
		var body api.ExecutionBody
		if err := t.app.send(ctx, post(target, preview).repeatable(), &body); err != nil {
			if apiErr, ok := errors.AsType[*api.Error](err); ok && apiErr.Code == api.CodeRefused {
				return apiErr.Message, nil
			}
			return "", err
		}
		if refusal := objection(&body); refusal != nil {
			return refusal.Message, nil
		}
		return "", nil
	})
	if err != nil {
		return err
	}
	t.app.say("Switching %s over to %s.", t.cluster, cmp.Or(member, "a replica"))
	quiet := *t.app
	quiet.out = io.Discard
	return quiet.start(ctx, options, target)
}

// await polls until check reports no obstacle. It prints the first obstacle.
func (t *fencingTest) await(ctx context.Context, what string, check func() (obstacle string, err error)) error {
	deadline := time.Now().Add(t.timeout)
	for isFirst := true; ; isFirst = false {
		obstacle, err := check()
		if err != nil || obstacle == "" {
			return err
		}
		if isFirst {
			t.app.say("Waiting for %s: %s.", what, obstacle)
		}
		if time.Now().After(deadline) || !retry.Sleep(ctx, min(time.Second, t.timeout)) {
			return fmt.Errorf("the fencing test stopped while waiting for %s: %s. Run the command again to resume",
				what, obstacle)
		}
	}
}
