//go:build integration

package webui

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// incidentFixture is a browser that shows the web UI of the witness at site3 of a [company].
type incidentFixture struct {
	*browser
	*company
}

// TestIncidents takes an installation from its first start through five situations, and performs
// every guided action against real Redis clusters. Each browser gets an installation of its own.
func TestIncidents(t *testing.T) {
	t.Parallel()
	starters := map[string]func(*testing.T, *lab.Host) *browser{
		"chromium": func(t *testing.T, host *lab.Host) *browser { return startBrowser(t, host, profile{}) },
		"firefox":  startFirefox,
	}
	for name, start := range starters {
		t.Run(name, func(t *testing.T) {
			c := startCompany(t)
			f := &incidentFixture{start(t, c.witnesses.Client), c}
			f.open(c.witnesses.Nodes[2].URL())
			f.checkFirstRun()
			f.checkHealthy()
			f.checkSimulation()
			f.checkMaintenance()
			f.checkSwitchover()
			f.checkHostFailure()
			f.checkBlockedFailover()
			f.checkSiteFailure()
			f.checkApprovedFailover()
			f.checkLostQuorum()
		})
	}
}

// inspectSituation checks the current screen, and saves it for the documentation.
func (f *incidentFixture) inspectSituation(name string) {
	f.t.Helper()
	f.waitUntilGone("Loading…")
	f.reportProblems(f.findRepeatedMessages())
	f.saveDocsScreenshot(name, docsViewport)
	f.inspectScreen(name)
}

// expectIncident waits until the overview shows only the card with this headline. It ignores the
// warning about lost writes, which can remain from an earlier failover with asynchronous replication.
func (f *incidentFixture) expectIncident(title string) {
	f.t.Helper()
	lab.Wait(f.t, lab.DefaultTimeout, "the incidents", func(context.Context) error {
		shown := mustEval[string](f.browser, `[...document.querySelectorAll('.incident h2')]
			.map(e => e.textContent).filter(text => !text.endsWith('missing data')).join('; ')`)
		return lab.ErrorUnless(shown == title, shown)
	})
}

// perform opens the dialog of an action, checks that it shows the consequences, and submits it. It
// ticks the checkbox with the given label first, unless the label is empty.
func (f *incidentFixture) perform(button, checkbox string, consequences ...string) {
	f.t.Helper()
	f.activateElement("button", button)
	f.waitForText(consequences...)
	if checkbox != "" {
		f.tabTo("checkbox", checkbox)
		f.pressKeys(" ")
	}
	if len(f.findAll("textbox", "Your name")) > 0 {
		f.fillField("Your name", "anna")
	}
	f.fillField("Reason", "test")
	f.submitDialog()
}

func (f *incidentFixture) expectNoButton(names ...string) {
	f.t.Helper()
	for _, name := range names {
		must.Equal(f.t, len(f.findAll("button", name)), 0, "buttons named ", name)
	}
}

func (f *incidentFixture) checkFirstRun() {
	f.waitForText("Protect your first cluster", "1 of 5 steps done", "cluster adopt db1.yml")
	f.activateElement("button", "Redis or Valkey")
	f.waitForText("cluster adopt --redis")
	f.inspectSituation("setup")
	f.visitScreen("/setup", "1 of 5 steps done")
	f.configure(f.t)
	f.waitForText("3 of 5 steps done")
}

func (f *incidentFixture) checkHealthy() {
	f.waitRedundant(f.t, "carts")
	f.waitRedundant(f.t, "sessions")
	f.visitScreen("/", "3 of 3 up", "2 of 2 up", "async · lag", " positions", "clients (DNS)", "checkout")
	f.expectIncident("No failure is detected")
	f.reportProblems(f.findRepeatedMessages())
	f.inspectScreen("overview")

	// A filter is part of the URL, so a link to it shows the same rows.
	f.visitScreen("/hosts?site=site2", "carts2", "sessions1")
	f.tabTo("searchbox", "Search")
	f.typeText("sess")
	f.waitUntilGone("carts2")
	must.Equal(f.t, mustEval[string](f.browser, "location.hash"), "#/hosts?site=site2&q=sess")
	f.inspectScreen("hosts")
	text := f.visitScreen("/devices?q=carts1", "bmc-carts1", "untested")
	must.Equal(f.t, strings.Contains(text, "bmc-carts2"), false)
	f.inspectScreen("devices")
	f.visitScreen("/clusters?status=down", "Nothing matches")
	f.visitScreen("/clusters", "carts1", "sessions1")
	f.inspectScreen("clusters")
	f.visitScreen("/services?tier=silver", "newsletter")
	f.waitUntilGone("checkout")
	f.visitScreen("/audit?to=2020-01-01T00:00", "No events match")
	f.visitScreen("/audit?from=2020-01-01T00:00&kind=promoted", "became the primary")

	f.visitScreen("/witnesses", "w1 latest", "w2 latest")
	f.expectTooltip("Round-trip times", `w1: [\d.]+ ms`)
	f.inspectScreen("witnesses")
}

// expectTooltip selects the newest value of a chart with the keyboard.
func (b *browser) expectTooltip(chart, pattern string) {
	b.t.Helper()
	lab.Wait(b.t, lab.DefaultTimeout, "the tooltip of "+chart, func(context.Context) error {
		b.tabTo("image", chart)
		b.pressKeys("ArrowRight")
		text := mustEval[string](b, "document.querySelector('.tooltip')?.innerText ?? ''")
		return lab.ErrorUnless(regexp.MustCompile(pattern).MatchString(text), text)
	})
}

func (f *incidentFixture) checkSimulation() {
	f.visitScreen("/topology")
	f.activateElement("link", "site1")
	f.waitForText("Simulation: loss of site site1", "would fail over", "Would be promoted", "would be unaffected")
	f.inspectSituation("simulation")
	f.activateElement("button", "End the simulation")
	f.activateElement("link", "sessions2")
	f.waitForText("Simulation: loss of host sessions2", "would lose redundancy")
}

func (f *incidentFixture) checkMaintenance() {
	f.visitScreen("/clusters/carts")
	f.perform("Start maintenance", "", "Automatic failover stops")
	f.waitForText("Agent of carts1 paused", "Agent of carts2 paused")
	f.expectNoButton("Fail over", "Switch over")
	f.perform("End maintenance", "", "Automatic failover of cluster carts resumes")
	f.waitUntilGone("Maintenance mode was started")
	f.waitRedundant(f.t, "carts")
	f.waitForElement("button", "Fail over")
	f.waitForText("carts2 would take over")
	f.expectTooltip("Replication lag", `carts2: [\d,]+ position`)
	f.inspectSituation("cluster")
}

func (f *incidentFixture) checkSwitchover() {
	f.perform("Switch over", "", "carts1 → carts2")
	f.waitForElement("link", "Signed report")
	f.waitForText("completed")
	primary, _ := f.waitRedundant(f.t, "carts")
	must.Equal(f.t, primary.Name, "carts2")

	f.perform("Fail back", "", "carts2 → carts1")
	f.waitForText("Failback of")
	f.waitForElement("link", "Signed report")
}

// checkHostFailure lets the primary of sessions lose power while its BMC keeps working.
func (f *incidentFixture) checkHostFailure() {
	primary, replica := f.waitRedundant(f.t, "sessions")
	f.visitScreen("/")
	primary.Host.PowerOff(f.t)
	primary.BMC.SetPower(f.t, "Off")
	f.waitForText("Failed over from "+primary.Name+" to "+replica.Name, "no replica is left", "Still running")
	f.waitForText(primary.Name+" was fenced (powered off)", "How to copy the data first")
	f.expectIncident("Host " + primary.Name + " is fenced")
	f.waitForElement("button", "Acknowledge")
	f.inspectSituation("host-failure")
	f.perform("Acknowledge", "", "stops the escalation")
	f.waitForText("alert acknowledged by anna")
	f.visitScreen("/alerts?state=acknowledged", "by anna")
	f.inspectScreen("alerts")
	f.waitRedundant(f.t, "sessions")
}

// checkBlockedFailover lets the primary of sessions fail together with its BMC.
func (f *incidentFixture) checkBlockedFailover() {
	primary, replica := f.waitRedundant(f.t, "sessions")
	f.visitScreen("/")
	f.cutPower(f.t, primary.Host, primary.BMC.Host)
	f.waitForText("Failover is blocked", "Fence the old primary: blocked", "login, newsletter")
	f.waitForElement("button", "Confirm that "+primary.Name+" is off")
	text := f.waitForText("Host " + primary.Name + " is unreachable, and sessions is down")
	must.Equal(f.t, strings.Contains(text, primary.BMC.Host.IP()), false, "for whether a raw error is visible")
	f.inspectSituation("blocked-failover")
	f.saveDocsScreenshot("phone", viewport{phoneViewport.width, 900, "screen", "dark"})

	f.perform("Confirm that "+primary.Name, "I have checked", "split-brain", "A second user must approve")
	f.waitForText("Waiting for a second user")
	f.activateElement("button", "Approve")
	f.fillField("Your name", "bob")
	f.fillField("Reason", "I have seen it too")
	f.submitDialog()
	f.waitForText("Power-off confirmation done", "Primary\n"+replica.Name)
	f.inspectScreen("request")
	f.repair(primary)
	f.waitRedundant(f.t, "sessions")
	// Each witness remembers that the BMC has failed until it checks the BMC again.
	for _, n := range f.witnesses.Nodes {
		f.witnesses.Ctl(f.t, "fence", "test", primary.Name, "--server", n.URL())
	}
}

// repair reconnects a host that has lost power and its BMC, and boots the host.
func (f *incidentFixture) repair(m *pairs.Member) {
	f.lab.Heal(f.t, m.Host)
	f.lab.Heal(f.t, m.BMC.Host)
	m.BMC.RestorePower(f.t)
}

func (f *incidentFixture) checkSiteFailure() {
	primary, replica := f.waitRedundant(f.t, "carts")
	must.Equal(f.t, primary.Name, "carts1")
	witness := f.witnesses.Nodes[0]
	f.visitScreen("/")
	f.cutPower(f.t, witness.Host, primary.Host, primary.BMC.Host)
	f.waitForText("Failed over from carts1 to "+replica.Name, "Site down", "witness w1 unreachable", "site1 down")
	f.waitForText("carts1 is only assumed to have stopped",
		"Unreplicated writes may have been lost", "unfenced former primary (carts1)", "copy the data of each")
	f.expectIncident("Site site1 is down")
	f.inspectSituation("site-failure")
	f.saveDocsScreenshot("site-failure", viewport{docsViewport.width, 1500, "screen", "light"})

	f.lab.Heal(f.t, witness.Host)
	witness.Host.PowerOn(f.t)
	f.witnesses.Start(f.t, witness)
	f.repair(primary)
	f.waitRedundant(f.t, "carts")

	f.visitScreen("/services/checkout", "Availability while observed")
	f.expectTooltip("Observed downtime", `Observed downtime: [1-9]`)
	f.inspectScreen("availability")
}

// checkApprovedFailover lets a user who is limited to sessions request a failover, which a second
// user approves.
func (f *incidentFixture) checkApprovedFailover() {
	primary, replica := f.waitRedundant(f.t, "sessions")
	f.tolerateProblem("status of 401") // Open streams get this status when the user changes.
	f.witnesses.AddPrincipal(f.t, "anna", "admin")
	approver := f.witnesses.AddPrincipal(f.t, "bob", "approver")
	f.witnesses.Ctl(f.t, "access", "grant", "olga", "fencer", "--cluster", "sessions", "--reason", "test")
	f.signIn(regexp.MustCompile(`qt_\S+`).FindString(f.witnesses.Ctl(f.t, "access", "token", "create", "olga")))
	f.waitForText("olga (via token)")
	for _, screen := range []string{"/", "/topology", "/clusters", "/services", "/hosts", "/devices", "/alerts"} {
		text := f.visitScreen(screen)
		must.Equal(f.t, regexp.MustCompile("carts|checkout").MatchString(text), false, screen, " shows ", text)
	}

	f.visitScreen("/clusters/sessions")
	f.perform("Fail over", "is healthy", "will be powered off", "A second user must approve", replica.Name)
	f.waitForText("Waiting for a second user")
	f.expectNoButton("Approve")
	must.Equal(f.t, primary.Host.IsDown(), false, "for whether the host is off before the approval")

	f.signInAgain(approver.Token)
	f.visitScreen("/", "Approval required")
	f.inspectScreen("approval")
	f.perform("Approve", "", "is waiting for approval")
	f.waitForText("Approved", "Power-off done", "Primary\n"+replica.Name)
	must.Equal(f.t, primary.Host.IsDown(), true, "for whether the host is off after the approval")
	f.visitScreen("/clusters/carts", "Replication lag")
	f.expectNoButton("Fail over", "Switch over", "Start maintenance")
	f.waitRedundant(f.t, "sessions")
}

func (f *incidentFixture) checkLostQuorum() {
	f.visitScreen("/")
	f.cutPower(f.t, f.witnesses.Nodes[0].Host, f.witnesses.Nodes[1].Host)
	f.waitForText("No quorum", "Either w1 and w2 are down", "last known: primary",
		"failsafe mode (last known): carts")
	f.expectIncident("Witness w3 has lost the quorum")
	f.expectNoButton("Acknowledge")
	f.inspectSituation("lost-quorum")
}
