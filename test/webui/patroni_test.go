//go:build integration

package webui

import (
	"context"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
)

const drillsAndPlansConfig = `
tiers: [{name: gold, rto: 1m, rpo: 1s}]
endpoints: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres}}]
drills: [{name: there-and-back, kind: switchover, cluster: demo}]
plans:
- name: patch-day
  clusters: [demo]
  steps:
  - {id: check, kind: check, cluster: demo}
  - {id: agreed, kind: approve, message: The shop has agreed to the patch day, approvers: [approver]}
  - {id: patched, kind: approve, message: The standby is patched, approvers: [approver]}
  - {id: away, kind: switchover, cluster: demo}
`

// patroniFixture is a real Patroni cluster, and a browser in which the admin anna keeps the web UI
// open.
type patroniFixture struct {
	*browser
	witnesses     *patroni.Witnesses
	db            *patroni.Cluster
	bmcs          map[string]*lab.BMC // The key is the name of the member.
	approverToken string              // approverToken belongs to the user bob.
	currentToken  string              // currentToken is the token that is signed in.
}

// TestPatroni operates a real Patroni cluster through the web UI: a drill, a plan with approvals,
// the remaining actions, and a failover.
func TestPatroni(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	r := &patroniFixture{witnesses: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	r.db = patroni.NewCluster(t, l, r.witnesses.Client, patroni.Settings{
		Endpoints: r.witnesses.Addrs(lab.EtcdPort),
		LoopWait:  2,
	})
	for i, m := range r.db.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.witnesses.ApplyConfig(t, r.db, r.bmcs, patroni.Policy{
		FastFailover: "off",
		ClusterYAML:  "tier: gold",
		ExtraYAML:    drillsAndPlansConfig,
	})
	r.db.Bootstrap(t)
	r.db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	r.witnesses.AddPrincipal(t, "anna", "admin")
	r.approverToken = r.witnesses.AddPrincipal(t, "bob", "approver").Token
	r.browser = startBrowser(t, r.witnesses.Client, profile{})
	r.open(r.witnesses.Nodes[0].URL())
	r.tolerateProblem("status of 401") // An open stream gets this status after its user has signed out.
	r.switchUser(r.witnesses.Token)
	r.startRecording()

	r.testDrill()
	r.testDrillChart()
	r.testPlanActions(r.submitAction, func() {})
	r.testPlanActions(r.runActionInShell, func() { r.inspectScreen("gate") })
	r.testOtherActions()
	r.testHealthyScreens()
	r.testBlockedFailover()
	// The recording has survived, so the page was never reloaded.
	must.Contain(t, r.recordedText(), "In progress")
}

// submitAction presses a button, enters a reason in its dialog, and submits the dialog.
func (b *browser) submitAction(button, reason string) {
	b.t.Helper()
	b.activateElement("button", button)
	b.fillField("Reason", reason)
	b.submitDialog()
}

// submitDialog waits for the dialog's preview, if there is one, presses Enter, and waits until the
// dialog closes. An error message in the dialog ends the test.
func (b *browser) submitDialog() {
	b.t.Helper()
	b.waitUntilGone("Loading the preview")
	b.pressKeys("Enter")
	lab.WaitFor(b.t, lab.DefaultTimeout, "the dialog to close", func() bool {
		if problem := mustEval[string](b,
			"document.querySelector('dialog .error[role=alert]')?.textContent ?? ''"); problem != "" {
			b.t.Fatal(problem)
		}
		return !mustEval[bool](b, "!!document.querySelector('dialog')")
	})
}

// runShell runs a command that the page shows, as the user who is signed in. It returns the exit
// code and the output.
func (r *patroniFixture) runShell(command string) (int, string) {
	out, err := r.witnesses.Client.Exec(r.t.Context(), lab.Command{
		Env: []string{
			"PATH=/bin:" + filepath.Dir(r.witnesses.CtlPath),
			"QUORATE_SERVER=" + r.witnesses.URLs(),
			"QUORATE_TOKEN=" + r.currentToken,
		},
		Argv: []string{"timeout", "2m", "sh", "-c", command}, Combined: true,
	})
	return lab.ExitCode(err), out
}

// runActionInShell is the command-line counterpart of submitAction. It fills in the dialog, closes
// it without submitting, and runs the equivalent command that the dialog showed.
func (r *patroniFixture) runActionInShell(button, reason string) {
	r.t.Helper()
	r.activateElement("button", button)
	r.fillField("Reason", reason)
	r.waitUntilGone("--reason '…'")
	command := mustEval[string](r.browser, "document.querySelector('dialog code').textContent")
	r.pressKeys("Escape")
	// Exit code 3 means that the execution waits for an approval.
	if code, out := r.runShell(command); code != 0 && code != 3 {
		r.t.Fatalf("%s: exit code %d: %s", command, code, out)
	}
}

// runSectionCommands runs the commands that are shown below the sections of the current screen. It
// skips commands that never exit or that contain a placeholder.
func (r *patroniFixture) runSectionCommands() {
	r.t.Helper()
	for _, command := range mustEval[[]string](r.browser, `[...document.querySelectorAll('section > `+
		`.command:last-child')].map(e => e.textContent).filter(c => !/watch|--follow|NAME/.test(c))`) {
		if code, out := r.runShell(command); code != 0 {
			r.t.Errorf("%s: exit code %d: %s", command, code, out)
		}
	}
}

// switchUser signs the current user out, if there is one, and signs in with token.
func (r *patroniFixture) switchUser(token string) {
	r.t.Helper()
	if r.currentToken != "" {
		r.activateElement("button", "Sign out")
	}
	r.signIn(token)
	r.waitForElement("button", "Sign out")
	r.currentToken = token
}

// testDrill runs a switchover drill, and downloads and verifies its signed report.
func (r *patroniFixture) testDrill() {
	r.witnesses.WaitCtlOutput(r.t, lab.DefaultTimeout, "partial: demo: ", "status")
	r.visitScreen("/clusters", "never tested")
	r.activateElement("link", "Drills")
	r.submitAction("Run drill there-and-back", "The monthly practice")
	r.waitForText("of drill there-and-back", "running")
	r.waitForElement("link", "Signed report")
	text := r.waitForText("completed", "back:switchover-demo", "Recovery time", "0 transactions")
	// An execution with a failed step can also be "completed", and "10 transactions" also ends in
	// "0 transactions".
	must.Equal(r.t, strings.Contains(text, "Problem and next step"), false, text)
	must.Equal(r.t, regexp.MustCompile(`\b0 transactions`).MatchString(text), true, text)
	r.inspectScreen("drill")

	saved := r.t.TempDir()
	r.mustCall("Page.setDownloadBehavior", object{"behavior": "allow", "downloadPath": saved}, nil)
	r.activateElement("link", "Signed report")
	report := lab.WaitValue(r.t, lab.DefaultTimeout, "the download", func(context.Context) ([]string, error) {
		files, _ := filepath.Glob(saved + "/report-*.html")
		return files, lab.ErrorUnless(len(files) == 1, files)
	})[0]
	keys := lab.WriteFile(r.t, saved, "keys.json", r.witnesses.Ctl(r.t, "audit", "keys", "-o", "json"))
	r.witnesses.ExpectCtl(r.t, 0, "Verified: the report is signed by w", "", "audit", "verify", report, "--keys", keys)
}

// testDrillChart checks that the measurements of the drill appear next to the objectives.
func (r *patroniFixture) testDrillChart() {
	r.visitScreen("/drills", "Current RTO 60 s", "Current RPO 1 s")
	r.expectTooltip("Recovery time of demo", `Recovery time: [\d.]+ m?s`)
}

// testPlanActions starts, pauses, resumes, approves and aborts a plan, performing each action with
// act. It calls atFirstApproval while the first approval step waits for bob.
func (r *patroniFixture) testPlanActions(act func(button, reason string), atFirstApproval func()) {
	r.witnesses.WaitCtlOutput(r.t, lab.DefaultTimeout, "partial: demo: ", "status")
	r.activateElement("link", "Drills")
	act("Run plan patch-day", "Kernel update")
	r.activateElement("link", "Overview")
	r.activateElement("link", `is waiting for approval at step "agreed"`)
	r.waitForElement("button", "Pause")
	must.Equal(r.t, len(r.findAll("button", "Approve")), 0, "the requester must not be able to approve")
	act("Pause", `Bob's "call" costs $5`)
	r.waitForText("Paused by", `anna: Bob's "call" costs $5`)
	act("Resume", "It is over")
	r.waitUntilGone("Paused by")

	r.switchUser(r.approverToken)
	r.activateElement("link", "Overview")
	r.waitForText("Approval required", "The shop has agreed")
	atFirstApproval()
	act("Approve", "They have")
	r.activateElement("link", `is waiting for approval at step "patched"`)
	r.waitForElement("button", "Approve")
	must.Equal(r.t, len(r.findAll("button", "Abort")), 0, "an approver may not abort")
	r.activateElement("DisclosureTriangle", "agreed")
	r.waitForText("by bob: They have")

	r.switchUser(r.witnesses.Token)
	act("Abort", "The patch is late")
	r.waitForText("Problem and next step", "aborted", "The patch is late")
}

// testOtherActions denies an approval, skips a drill and revokes a token. A full run also switches
// over and fails back.
func (r *patroniFixture) testOtherActions() {
	r.witnesses.WaitCtlOutput(r.t, lab.DefaultTimeout, "partial: demo: ", "status")
	r.activateElement("link", "Drills")
	r.submitAction("Run plan patch-day", "Another try")
	r.submitAction("Deny", "Not today")
	r.waitForText("Problem and next step", "Not today")

	r.witnesses.Apply(r.t,
		"drills: [{name: yearly, kind: dry-run, cluster: demo, interval: 300d, announce_before: 24h}]")
	r.activateElement("link", "Drills")
	r.submitAction("Skip drill yearly", "Half of the team is ill")
	r.waitForText("skipped")

	var created struct{ Info struct{ ID string } }
	must.NoError(r.t, json.Unmarshal([]byte(r.witnesses.Ctl(r.t, "access", "token", "create", "bob", "--description",
		"pasted into a chat", "-o", "json")), &created))
	r.activateElement("link", "Access")
	r.submitAction("Revoke token "+created.Info.ID, "It was in a chat")
	r.waitUntilGone("pasted into a chat")

	// The short run stops here. The drill has already switched over twice, and the plan was started
	// through the same dialog.
	if !isFullRun {
		return
	}
	first := lab.WaitValue(r.t, lab.DefaultTimeout, "a leader", r.db.Leader)
	r.visitScreen("/clusters/demo")
	r.submitAction("Switch over", "New disks")
	r.waitForText(first.Name + " → ")
	r.submitAction("Fail back", "They are in")
	r.waitForText("Failback of", " → "+first.Name)
	r.waitForElement("link", "Signed report")
	must.Equal(r.t, lab.WaitValue(r.t, lab.DefaultTimeout, "a leader", r.db.Leader).Name, first.Name)
	r.witnesses.WaitCtlOutput(r.t, lab.DefaultTimeout, "partial: demo: ", "status")
}

// testHealthyScreens visits every screen while the cluster is healthy, and checks its text and its
// commands.
func (r *patroniFixture) testHealthyScreens() {
	r.visitScreen("/drills")
	r.activateElement("button", "Run plan patch-day")
	r.waitForText("Steps: check, agreed, patched, away")
	r.inspectScreen("dialog")
	r.pressKeys("Escape")
	r.visitScreen("/clusters/demo", "would take over", "primary.demo.db.test")
	for _, screen := range []string{
		"/clusters/demo", "/", "/timeline", "/dns", "/drills", "/audit", "/access", "/clusters", "/hosts", "/devices",
		"/alerts", "/witnesses", "/topology", "/infrastructure?cluster=demo", "/infrastructure?site=site1",
		"/infrastructure",
	} {
		r.visitScreen(screen)
		r.reportProblems(r.findGarbledText())
		r.runSectionCommands()
	}
	r.witnesses.Apply(r.t, "witnesses: [{name: w1, power_feed: A, uplink: fibre}, {name: w2, power_feed: B, "+
		"uplink: fibre}, {name: w3, power_feed: C, uplink: radio}]")
	r.waitForText("w1 and w2 share")
	r.saveDocsScreenshot("map", tallViewport)
}

// testBlockedFailover kills the primary and isolates its BMC. The host cannot be fenced, so the
// failover stays in progress while the screens are inspected. The test then unblocks it with the
// confirm-off command that the page suggests.
func (r *patroniFixture) testBlockedFailover() {
	t := r.t
	oldPrimary := lab.WaitValue(t, lab.DefaultTimeout, "a leader", r.db.Leader)
	r.visitScreen("/", "partial")
	r.witnesses.Lab.Isolate(t, r.bmcs[oldPrimary.Name].Host)
	oldPrimary.Host.KillAll(t)
	// In a full run, later events have moved this one off the first page.
	r.visitScreen("/audit?q=late", "The patch is late")
	for _, s := range [][]string{
		{"/dns", "db.test"},
		{"/drills", "passed", "patch-day"},
		{"/access", "anna", "bob"}, // The lease of the primary expires meanwhile.
		{"/", "Failover is blocked"},
		{"/timeline", "failover of demo"},
		{"/topology", oldPrimary.Host.Name()},
		{"/audit", "lease-lost"},
		{"/clusters/demo", "Timeline of this failover", "confirm-off " + oldPrimary.Host.Name()},
	} {
		r.visitScreen(s[0], s[1:]...)
		r.inspectScreen("failover" + strings.ReplaceAll(s[0], "/", "-"))
	}
	remedy := mustEval[string](r.browser,
		`[...document.querySelectorAll('.command')].map(e => e.textContent).find(c => c.includes('confirm-off'))`)
	r.activateElement("link", "Timeline of this failover")
	r.waitForElement("DisclosureTriangle", "lease-lost")
	must.Equal(t, strings.Contains(r.waitForText(), "cause=lease-expired"), false)
	r.click("DisclosureTriangle", "lease-lost")
	r.waitForText("lease.alive", "cause=lease-expired")
	r.inspectScreen("failover-run")

	r.runSectionCommands()
	code, out := r.runShell(remedy)
	must.Equal(t, code, 0, out)
	r.waitForText("its host is off, as confirmed by", "Write downtime")
	newPrimary := lab.WaitValue(t, lab.DefaultTimeout, "the next leader", r.db.Leader)
	r.waitForText(oldPrimary.Name + " → " + newPrimary.Name)
	r.activateElement("link", "demo")
	r.waitForText("A "+newPrimary.Host.IP(), "fenced")
}
