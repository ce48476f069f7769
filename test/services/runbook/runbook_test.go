//go:build integration

package runbook

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/health"
)

const (
	diagnosis       = "Find the cause of an outage"
	exitApproval    = 3
	exitUnconfirmed = 5
)

// TestEveryCommand generates one runbook while the clusters are healthy, and then uses only that
// copy. The sign-off must stay current through all switchovers and failovers.
func TestEveryCommand(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=services")
	}
	cache, orders := startDatabases(t)
	witnesses := cache.witnesses
	generate := func() string { return witnesses.Ctl(t, "service", "runbook", "checkout", "--consistent") }
	markdown := generate()
	lab.WriteFile(t, witnesses.Lab.LogDir(), "checkout.md", markdown)
	if strings.Index(markdown, "### Cluster cache:") > strings.Index(markdown, "### Cluster orders:") {
		t.Error("the procedures for cache must come first, because orders depends on it")
	}
	must.Contain(t, markdown, "| host db3 | fails-over |", "| site site1 | stops |", "never been signed off")
	o := newOperator(t, witnesses, markdown)
	o.run(t, invocation{section: "Sign-off", part: "sign-off", wantText: "is signed off"})

	var clusters sync.WaitGroup
	for _, d := range []*database{cache, orders} {
		clusters.Go(func() {
			t.Run(d.name, func(t *testing.T) { procedures{t: t, operator: o, database: d}.runAll() })
		})
	}
	clusters.Wait()
	if t.Failed() {
		t.FailNow()
	}
	runCustomPlan(t, o, cache, orders)
	o.checkAllCommandsHaveRun(t)

	expectStatusMetric := func(status string) {
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			api := witnesses.Client.APIClient(lab.DefaultTimeout, nil)
			_, text, err := api.Call(ctx, "GET", witnesses.Nodes[2].URL()+"/metrics", "", nil)
			return text, err
		}, `quorate_service_runbook_status{service="checkout",status="`+status+`"} 1`,
			`quorate_service_runbook_sign_off_timestamp_seconds{service="checkout"} 1.`)
	}
	must.Contain(t, generate(), "This revision was signed off by anna")
	expectStatusMetric("current")
	witnesses.Apply(t, "third_parties: [{name: sso, contact: help@example.com}]")
	must.Contain(t, generate(), "| third-party:sso | contact | support@example.com | help@example.com |")
	expectStatusMetric("changed")
}

// runCustomPlan runs, approves, aborts and fails back the plan that moves both clusters. Both
// primaries are at site1 before and afterwards.
func runCustomPlan(t *testing.T, o *operator, cache, orders *database) {
	const section, rollback = "Run the recovery plan evacuate", "Roll back a recovery plan"
	expectPrimaries := func(index int) {
		cache.expectPrimary(t, cache.members[index])
		orders.expectPrimary(t, orders.members[index])
	}
	start := func(index int) (execution string) {
		part := "--to " + cache.members[index].site
		out := o.run(t, invocation{section: section, part: part, answer: "y", wantCode: exitApproval})
		expectPrimaries(index)
		return findNumber(t, "execution", out)
	}
	approve := func(execution string) {
		o.run(t, invocation{section: section, part: "execution approve", number: execution, user: "bob"})
		o.run(t, invocation{section: section, part: "execution show", number: execution, wantText: "): completed"})
	}
	first := start(1)
	approve(first)
	o.run(t, invocation{section: rollback, part: "execution abort", number: start(0)})
	expectPrimaries(1)
	// A failback repeats the approval steps of the original execution.
	out := o.run(t, invocation{section: rollback, part: "failback", number: first, answer: "y", wantCode: exitApproval})
	approve(findNumber(t, "execution approve", out))
	expectPrimaries(0)
}

// procedures follows the procedures for one cluster. Each method starts and ends with a healthy
// cluster, unless its comment says otherwise.
type procedures struct {
	t        *testing.T
	operator *operator
	*database
}

// runAll runs every procedure for each member. The primary is at site1 afterwards.
func (p procedures) runAll() {
	p.useMaintenanceMode()
	p.forceFailover()
	for range p.members {
		primary := p.waitHealthy(p.t)
		p.unblockFailover(primary)
		p.failBack(primary)
		p.switchOver(primary.peer)
	}
	for range p.members {
		p.promoteLaggingReplica(p.waitHealthy(p.t))
	}
	if !p.isPatroni() {
		p.runGeneratedPlan()
	}
	if p.waitHealthy(p.t) != p.members[0] {
		p.failBack(p.members[0])
	}
}

func (p procedures) isPatroni() bool { return p.members[0].patroniConfig != "" }

// run runs a command from one of the cluster's own sections.
func (p procedures) run(section string, in invocation) string {
	p.t.Helper()
	in.section = "Cluster " + p.name + ": " + section
	return p.operator.run(p.t, in)
}

// runWithApproval runs a command that needs approval in the Patroni cluster, and then approves it.
func (p procedures) runWithApproval(section string, in invocation) {
	p.t.Helper()
	if !p.isPatroni() {
		p.run(section, in)
		return
	}
	in.wantCode = exitApproval
	request := findNumber(p.t, "fence approve", p.run(section, in))
	p.operator.run(p.t, invocation{section: "Approve a request", part: "approve", number: request, user: "bob"})
}

// onHostOf returns an invocation that runs on the member's host if the member runs Patroni.
func onHostOf(m *member, in invocation) invocation {
	if m.patroniConfig != "" {
		in.host = m.host
		in.patroniConfig = m.patroniConfig
	}
	return in
}

// verifyPrimary checks that m has become the primary, and that the section's `cluster show` says so.
func (p procedures) verifyPrimary(section string, m *member) {
	p.t.Helper()
	p.waitPrimary(p.t, m)
	p.run(section, invocation{part: "cluster show", wantText: "primary " + m.name + " on " + m.host.Name()})
}

func (p procedures) useMaintenanceMode() {
	const section = "start or end maintenance mode"
	primary := p.waitHealthy(p.t)
	p.run(section, onHostOf(primary, invocation{part: " pause "}))
	p.waitView(p.t, "maintenance mode", func(v pairs.View) bool { return v.Health.Cause == health.CausePaused })
	p.run(section, onHostOf(primary, invocation{part: " resume "}))
	p.expectPrimary(p.t, primary)
}

func (p procedures) switchOver(to *member) {
	p.verifyPrimary("switch over", to.peer)
	p.run("switch over", invocation{part: "--to " + to.name + " ", answer: "y"})
	p.expectPrimary(p.t, to)
}

const rollbackSection = "return to the former primary"

func (p procedures) failBack(to *member) {
	p.verifyPrimary(rollbackSection, to.peer)
	p.run(rollbackSection, invocation{part: "--to " + to.name + " ", answer: "y"})
	p.expectPrimary(p.t, to)
}

// powerOn powers on the host of a former primary, and starts its software.
func (p procedures) powerOn(m *member) {
	must.Equal(p.t, m.bmc.Power(p.t), "Off")
	p.run(rollbackSection, invocation{part: "fence on " + m.host.Name()})
	must.Equal(p.t, m.bmc.Power(p.t), "On")
	lab.WaitFor(p.t, lab.DefaultTimeout, "the boot of "+m.host.Name(), func() bool { return !m.host.IsDown() })
	m.start(p.t)
}

func (p procedures) forceFailover() {
	const section = "force a failover"
	primary := p.waitHealthy(p.t)
	p.runWithApproval(section, invocation{part: "--force", answer: p.name})
	p.verifyPrimary(section, primary.peer)
	p.powerOn(primary)
	p.expectPrimary(p.t, primary.peer)
}

const blockedSection = "the failover is blocked"

// failAndConfirmOff fails the primary together with its BMC, diagnoses the outage, and confirms that
// the host is off. The host stays off, but its BMC works again.
func (p procedures) failAndConfirmOff(primary *member, wantExplanation string) {
	repairBMC := primary.failWithBMC(p.t)
	p.waitView(p.t, "the outage", func(v pairs.View) bool { return v.Health.Status == health.Down })
	for part, want := range map[string]string{
		"service show":              "| down | cluster " + p.name + ":",
		"witnessctl status":         "down",
		"cluster explain " + p.name: wantExplanation,
	} {
		p.operator.run(p.t, invocation{section: diagnosis, part: part, wantText: want})
	}
	p.run(blockedSection, invocation{part: "fence test " + primary.host.Name(), wantCode: exitUnconfirmed})
	if primary.peer.write(p.t.Context(), 1) == nil {
		p.t.Fatalf("%s was promoted before the confirmation", primary.peer.name)
	}
	p.runWithApproval(blockedSection, invocation{part: "confirm-off " + primary.host.Name()})
	repairBMC()
}

func (p procedures) unblockFailover(primary *member) {
	p.failAndConfirmOff(primary, "confirm-off "+primary.host.Name())
	p.verifyPrimary(blockedSection, primary.peer)
	p.powerOn(primary)
	p.expectPrimary(p.t, primary.peer)
}

// promoteLaggingReplica fails the primary after it has accepted writes that the replica lacks. A
// former Patroni primary also loses its control file, so that it has to be reinitialized.
func (p procedures) promoteLaggingReplica(primary *member) {
	const section = "no replica can be promoted"
	replica, network := primary.peer, p.witnesses.Lab
	network.Cut(p.t, primary.host, replica.host)
	must.NoError(p.t, primary.write(p.t.Context(), 3<<20)) // Patroni allows a lag of 1 MiB.
	p.waitView(p.t, "a lagging replica", func(v pairs.View) bool { return v.Health.Cause == health.CauseNoCandidate })
	p.failAndConfirmOff(primary, replica.name)
	network.Heal(p.t, replica.host)
	p.waitView(p.t, "the release of the primary", func(v pairs.View) bool { return v.Primary == "" })
	if replica.write(p.t.Context(), 1) == nil {
		p.t.Fatalf("%s was promoted although it lags", replica.name)
	}
	promotion := invocation{part: "--to " + replica.name + " "}
	if p.isPatroni() {
		promotion = invocation{part: "--candidate " + replica.name, answer: "y"}
	}
	p.run(section, onHostOf(replica, promotion))
	p.verifyPrimary(section, replica)

	if p.isPatroni() {
		must.NoError(p.t, os.Remove(filepath.Join(filepath.Dir(primary.patroniConfig), "data/global/pg_control")))
	}
	p.powerOn(primary)
	if p.isPatroni() {
		p.witnesses.WaitCtlOutput(p.t, lab.DefaultTimeout, `its state is "stopped"`, "cluster", "show", p.name)
		p.run(rollbackSection, onHostOf(replica, invocation{part: "reinit orders " + primary.name, answer: "y"}))
	}
	p.expectPrimary(p.t, replica)
}

// runGeneratedPlan moves the cluster to each site, first with a switchover and then with a failover.
func (p procedures) runGeneratedPlan() {
	const section = "Run the recovery plan move-cache"
	for _, isFailover := range []bool{false, false, true, true} {
		primary := p.waitHealthy(p.t)
		part := "--to " + primary.peer.site + " --reason"
		if isFailover {
			part = "--to " + primary.peer.site + " --failover"
		}
		out := p.operator.run(p.t, invocation{section: section, part: part, answer: "y"})
		execution := findNumber(p.t, "execution", out)
		p.waitPrimary(p.t, primary.peer)
		if isFailover {
			p.powerOn(primary)
		}
		p.expectPrimary(p.t, primary.peer)
		p.witnesses.Ctl(p.t, "execution", "show", execution, "--follow")
		show := invocation{section: section, part: "execution show", number: execution, wantText: "): completed"}
		p.operator.run(p.t, show)
	}
}
