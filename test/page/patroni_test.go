//go:build integration

package page

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"quorate/test/lab"
	"quorate/test/must"
	"quorate/test/patroni"
)

const practised = `
tiers: [{name: gold, rto: 1m, rpo: 1s}]
endpoints: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres}}]
drills: [{name: there-and-back, kind: switchover, cluster: demo}]
plans:
- name: patch-day
  clusters: [demo]
  steps:
  - {id: check, kind: check, cluster: demo}
  - {id: agreed, kind: approve, text: The shop has agreed to the patch day, approvers: [approver]}
  - {id: patched, kind: approve, text: The standby is patched, approvers: [approver]}
  - {id: away, kind: switchover, cluster: demo}
`

// office is a real Patroni cluster, and anna, an admin, who has its page open all the time.
type office struct {
	*browser
	w    *patroni.Witnesses
	db   *patroni.Cluster
	bmcs map[string]*lab.BMC // by member
	bob  *lab.Trio           // an approver
}

func TestPatroni(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	o := &office{w: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	o.db = patroni.NewCluster(t, l, o.w.Client, patroni.Settings{Endpoints: o.w.Addrs(lab.EtcdPort), Loop: 2})
	for i, m := range o.db.Members {
		o.bmcs[m.Name] = l.BMC(t, i+1, m.Host)
	}
	o.w.Declare(t, o.db, o.bmcs, patroni.Policy{Fast: "off", Cluster: "tier: gold", More: practised})
	o.db.Bootstrap(t)
	o.db.Exec(t, lab.PageBlock(t, "measuring.md", "## The role and its table", "sql"))
	o.w.Grant(t, "anna", "admin")
	o.bob = o.w.Grant(t, "bob", "approver")
	o.browser = browse(t, o.w.Client, profile{})
	o.open(o.w.Nodes[0].URL())
	o.enter(o.w.Token)
	o.record()

	o.drill()
	o.plan()
	o.visit("/map", "site3")
	o.w.Apply(t, "witnesses: [{name: w1, feed: A, uplink: fibre}, {name: w2, feed: B, uplink: fibre}, {name: w3, feed: C, uplink: radio}]")
	o.wait("w1 and w2 share")
	o.picture("map", tall)
	o.failover()
	must.Contain(t, o.recorded(), "Under way") // it was never loaded again
}

// enter signs in by a token.
func (b *browser) enter(token string) {
	b.t.Helper()
	b.fill("Token", token)
	b.press("Enter")
	b.find("button", "Sign out")
}

// order presses a button, gives a reason in the dialog, and sends that.
func (b *browser) order(button, reason string) {
	b.t.Helper()
	b.use("button", button)
	b.fill("Reason", reason)
	b.submit()
}

// submit waits for the preview that a dialog may have, presses Enter, and waits until it closes.
func (b *browser) submit() {
	b.t.Helper()
	b.waitGone("Asking what that would do")
	b.press("Enter")
	lab.WaitFor(b.t, lab.Bound, "the dialog to close", func() bool {
		if fault := js[string](b, "document.querySelector('dialog .fault[role=alert]')?.textContent ?? ''"); fault != "" {
			b.t.Fatal(fault)
		}
		return !js[bool](b, "!!document.querySelector('dialog')")
	})
}

// copy leaves the dialog of a button unsent, and runs the command that it shows in a shell instead.
func (b *browser) copy(as *lab.Trio, button, reason string) {
	b.t.Helper()
	b.use("button", button)
	b.fill("Reason", reason)
	b.wait("--reason '" + reason[:3])
	command := js[string](b, "document.querySelector('dialog code').textContent")
	b.press("Escape")
	out, err := as.Client.Exec(b.t.Context(), lab.Command{
		Env: []string{"PATH=/bin:" + filepath.Dir(as.Control), "QUORATE_SERVER=" + as.URLs(), "QUORATE_TOKEN=" + as.Token}, Argv: []string{"sh", "-c", command},
	})
	if err != nil && lab.ExitCode(err) != 3 { // 3: it waits at a gate
		b.t.Fatal(err, out)
	}
}

func (o *office) drill() {
	o.w.WaitSays(o.t, lab.Bound, "all clusters (1) are protected", "status")
	o.wait("never tested")
	o.use("link", "Drills")
	o.order("Run drill there-and-back", "The monthly practice")
	o.wait("of drill there-and-back", "running")
	o.find("link", "Signed report")
	o.wait("completed", "back:switchover-demo", "Recovery time", "0 transactions")
	o.inspect("drill")

	saved := o.t.TempDir()
	o.do("Page.setDownloadBehavior", object{"behavior": "allow", "downloadPath": saved}, nil)
	o.use("link", "Signed report")
	report := lab.Await(o.t, lab.Bound, "the download", func(context.Context) ([]string, error) {
		files, _ := filepath.Glob(saved + "/report-*.html")
		return files, lab.Unless(len(files) == 1, files)
	})[0]
	keys := lab.Write(o.t, saved, "keys.json", o.w.Ctl(o.t, "audit", "keys", "-o", "json"))
	o.w.Expect(o.t, 0, "proven: w", "", "audit", "verify", report, "--keys", keys)
}

// plan gives each order by keyboard, and then again by the command that the page shows for it.
func (o *office) plan() {
	o.w.WaitSays(o.t, lab.Bound, "all clusters (1) are protected", "status")
	o.use("link", "Drills")
	o.use("button", "Run plan patch-day")
	o.fill("Reason", "Kernel update")
	o.wait("Steps: check, agreed, patched, away")
	o.inspect("dialog")
	o.reach("textbox", "Reason")
	o.submit()
	o.wait("Gate agreed waits for an approval")
	must.Equal(o.t, len(o.all("button", "Approve")), 0, "who asks may not approve")
	execution := js[string](o.browser, "location.hash")
	o.order("Pause", "Lunch")
	o.wait("Paused by", "anna: Lunch")
	o.order("Resume", "Back from lunch")
	o.waitGone("Paused by")
	o.copy(o.w.Trio, "Pause", `Bob's "call" costs $5`)
	o.wait(`anna: Bob's "call" costs $5`)
	o.copy(o.w.Trio, "Resume", "It is over")
	o.waitGone("Paused by")

	o.visit("/clusters/demo", "would take over", "primary.demo.db.test")
	o.picture("cluster", tall)
	o.use("button", "Sign out")
	o.enter(o.bob.Token)
	o.visit("/", "The shop has agreed", "passed")
	o.picture("now", tall)
	o.picture("phone", phone)
	o.order("Approve", "They have")
	o.visit(execution, "Gate patched waits")
	must.Equal(o.t, len(o.all("button", "Abort")), 0, "an approver may not abort")
	o.inspect("gate")
	o.use("DisclosureTriangle", "agreed")
	o.wait("by bob: They have")

	o.use("button", "Sign out")
	o.enter(o.w.Token)
	o.order("Abort", "The patch is late")
	o.wait("Why it did not complete", "aborted", "The patch is late")
	o.tolerate("status of 401") // a stream of whoever has signed out
}

// failover is held, since the BMC of the lost primary is cut off too: so it lasts for as long as the screens are looked at.
func (o *office) failover() {
	t := o.t
	old := lab.Await(t, lab.Bound, "a leader", o.db.Leader)
	o.visit("/", "protected")
	o.w.Lab.Isolate(t, o.bmcs[old.Name].Host)
	old.Host.KillAll(t)
	for _, s := range [][]string{
		{"/dns", "db.test"},
		{"/drills", "passed", "patch-day"},
		{"/access", "anna", "bob"}, // meanwhile its lease runs out
		{"/", "Under way", "failover of demo"},
		{"/timeline", "failover of demo"},
		{"/map", old.Host.Name()},
		{"/audit", "The patch is late"},
		{"/clusters/demo", "The timeline of this failover", "confirm-off " + old.Host.Name()},
	} {
		o.visit(s[0], s[1:]...)
		o.inspect("failover" + strings.ReplaceAll(s[0], "/", "-"))
	}
	o.visit("/", "confirm-off")
	o.use("link", "failover of demo")
	o.find("DisclosureTriangle", "lease-dead")
	must.Equal(t, strings.Contains(o.wait(), "cause=lease-expired"), false)
	o.click("DisclosureTriangle", "lease-dead")
	o.wait("lease.alive", "cause=lease-expired")
	o.inspect("failover-run")

	o.w.Lab.Heal(t, o.bmcs[old.Name].Host)
	o.wait("proven-off", "Clients could not write for")
	next := lab.Await(t, lab.Bound, "the next leader", o.db.Leader)
	o.wait(old.Name + " → " + next.Name)
	o.use("link", "demo")
	o.wait("A "+next.Host.IP(), "fenced")
}
