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

const practised = `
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

// office is a real Patroni cluster, and anna, an admin, who has its page open all the time.
type office struct {
	*browser
	w     *patroni.Witnesses
	db    *patroni.Cluster
	bmcs  map[string]*lab.BMC // by member
	bob   string              // the token of an approver
	token string              // that is signed in
}

func TestPatroni(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	o := &office{w: patroni.NewWitnesses(t, l, nil), bmcs: map[string]*lab.BMC{}}
	o.db = patroni.NewCluster(t, l, o.w.Client, patroni.Settings{Endpoints: o.w.Addrs(lab.EtcdPort), LoopWait: 2})
	for i, m := range o.db.Members {
		o.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	o.w.ApplyConfig(t, o.db, o.bmcs, patroni.Policy{FastFailover: "off", ClusterYAML: "tier: gold", ExtraYAML: practised})
	o.db.Bootstrap(t)
	o.db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	o.w.AddPrincipal(t, "anna", "admin")
	o.bob = o.w.AddPrincipal(t, "bob", "approver").Token
	o.browser = browse(t, o.w.Client, profile{})
	o.open(o.w.Nodes[0].URL())
	o.tolerate("status of 401") // a stream of whoever has signed out
	o.become(o.w.Token)
	o.record()

	o.drill()
	o.plan(o.order, func() {
		o.picture("now", tall)
		o.picture("phone", phone)
	})
	o.plan(o.copy, func() { o.inspect("gate") })
	o.others()
	o.calm()
	o.failover()
	must.Contain(t, o.recorded(), "In progress") // it was never loaded again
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
	b.waitGone("Loading the preview")
	b.press("Enter")
	lab.WaitFor(b.t, lab.DefaultTimeout, "the dialog to close", func() bool {
		if fault := js[string](b, "document.querySelector('dialog .fault[role=alert]')?.textContent ?? ''"); fault != "" {
			b.t.Fatal(fault)
		}
		return !js[bool](b, "!!document.querySelector('dialog')")
	})
}

// shell runs a command of the page as whoever has signed in, and returns its exit code and what it printed.
func (o *office) shell(command string) (int, string) {
	out, err := o.w.Client.Exec(o.t.Context(), lab.Command{
		Env:  []string{"PATH=/bin:" + filepath.Dir(o.w.CtlPath), "QUORATE_SERVER=" + o.w.URLs(), "QUORATE_TOKEN=" + o.token},
		Argv: []string{"timeout", "2m", "sh", "-c", command}, Combined: true,
	})
	return lab.ExitCode(err), out
}

// copy is order by the other way: it leaves the dialog unsent, and runs the command that it shows.
func (o *office) copy(button, reason string) {
	o.t.Helper()
	o.use("button", button)
	o.fill("Reason", reason)
	o.waitGone("--reason '…'")
	command := js[string](o.browser, "document.querySelector('dialog code').textContent")
	o.press("Escape")
	if code, out := o.shell(command); code != 0 && code != 3 { // 3: it waits at a gate
		o.t.Fatalf("%s: exit code %d: %s", command, code, out)
	}
}

// read runs the commands below the sections of a screen, but for those that never end or have a gap to fill in.
func (o *office) read() {
	o.t.Helper()
	for _, command := range js[[]string](o.browser, `[...document.querySelectorAll('section > .command:last-child')].map(e => e.textContent).filter(c => !/watch|--follow|NAME/.test(c))`) {
		if code, out := o.shell(command); code != 0 {
			o.t.Errorf("%s: exit code %d: %s", command, code, out)
		}
	}
}

func (o *office) become(token string) {
	o.t.Helper()
	if o.token != "" {
		o.use("button", "Sign out")
	}
	o.signIn(token)
	o.find("button", "Sign out")
	o.token = token
}

func (o *office) drill() {
	o.w.WaitCtlOutput(o.t, lab.DefaultTimeout, "partial: demo: ", "status")
	o.wait("never tested")
	o.use("link", "Drills")
	o.order("Run drill there-and-back", "The monthly practice")
	o.wait("of drill there-and-back", "running")
	o.find("link", "Signed report")
	text := o.wait("completed", "back:switchover-demo", "Recovery time", "0 transactions")
	// An execution with a failed step can also be "completed", and "10 transactions" also ends in "0 transactions".
	must.Equal(o.t, strings.Contains(text, "Problem and next step"), false, text)
	must.Equal(o.t, regexp.MustCompile(`\b0 transactions`).MatchString(text), true, text)
	o.inspect("drill")

	saved := o.t.TempDir()
	o.do("Page.setDownloadBehavior", object{"behavior": "allow", "downloadPath": saved}, nil)
	o.use("link", "Signed report")
	report := lab.WaitValue(o.t, lab.DefaultTimeout, "the download", func(context.Context) ([]string, error) {
		files, _ := filepath.Glob(saved + "/report-*.html")
		return files, lab.ErrorUnless(len(files) == 1, files)
	})[0]
	keys := lab.WriteFile(o.t, saved, "keys.json", o.w.Ctl(o.t, "audit", "keys", "-o", "json"))
	o.w.ExpectCtl(o.t, 0, "Verified: the report is signed by w", "", "audit", "verify", report, "--keys", keys)
}

// plan gives all orders about a plan in one way. seen is called when its first gate waits for bob.
func (o *office) plan(give func(button, reason string), seen func()) {
	o.w.WaitCtlOutput(o.t, lab.DefaultTimeout, "partial: demo: ", "status")
	o.use("link", "Drills")
	give("Run plan patch-day", "Kernel update")
	o.use("link", "Overview")
	o.use("link", "is waiting for approval at step agreed")
	o.find("button", "Pause")
	must.Equal(o.t, len(o.all("button", "Approve")), 0, "who asks may not approve")
	give("Pause", `Bob's "call" costs $5`)
	o.wait("Paused by", `anna: Bob's "call" costs $5`)
	give("Resume", "It is over")
	o.waitGone("Paused by")

	o.become(o.bob)
	o.use("link", "Overview")
	o.wait("The shop has agreed", "passed")
	seen()
	give("Approve", "They have")
	o.use("link", "is waiting for approval at step patched")
	o.find("button", "Approve")
	must.Equal(o.t, len(o.all("button", "Abort")), 0, "an approver may not abort")
	o.use("DisclosureTriangle", "agreed")
	o.wait("by bob: They have")

	o.become(o.w.Token)
	give("Abort", "The patch is late")
	o.wait("Problem and next step", "aborted", "The patch is late")
}

// others gives the orders that are left.
func (o *office) others() {
	o.w.WaitCtlOutput(o.t, lab.DefaultTimeout, "partial: demo: ", "status")
	o.use("link", "Drills")
	o.order("Run plan patch-day", "Another try")
	o.order("Deny", "Not today")
	o.wait("Problem and next step", "Not today")

	o.w.Apply(o.t, "drills: [{name: yearly, kind: dry-run, cluster: demo, interval: 300d, announce_before: 24h}]")
	o.use("link", "Drills")
	o.order("Skip drill yearly", "Half of the team is ill")
	o.wait("skipped")

	var made struct{ Info struct{ ID string } }
	must.NoError(o.t, json.Unmarshal([]byte(o.w.Ctl(o.t, "access", "token", "create", "bob", "--description", "pasted into a chat", "-o", "json")), &made))
	o.use("link", "Access")
	o.order("Revoke token "+made.Info.ID, "It was in a chat")
	o.waitGone("pasted into a chat")

	if !full { // the drill has moved it twice, and the plan was started by the same dialog
		return
	}
	first := lab.WaitValue(o.t, lab.DefaultTimeout, "a leader", o.db.Leader)
	o.visit("/clusters/demo")
	o.order("Switch over", "New disks")
	o.wait(first.Name + " → ")
	o.order("Fail back", "They are in")
	o.wait("Failback of", " → "+first.Name)
	o.find("link", "Signed report")
	must.Equal(o.t, lab.WaitValue(o.t, lab.DefaultTimeout, "a leader", o.db.Leader).Name, first.Name)
	o.w.WaitCtlOutput(o.t, lab.DefaultTimeout, "partial: demo: ", "status")
}

// calm looks at all screens while nothing is wrong.
func (o *office) calm() {
	o.visit("/drills")
	o.use("button", "Run plan patch-day")
	o.wait("Steps: check, agreed, patched, away")
	o.inspect("dialog")
	o.press("Escape")
	o.visit("/clusters/demo", "would take over", "primary.demo.db.test")
	o.picture("cluster", tall)
	for _, screen := range []string{"/clusters/demo", "/", "/timeline", "/dns", "/drills", "/audit", "/access", "/topology?cluster=demo", "/topology?site=site1", "/topology"} {
		o.visit(screen)
		o.report(o.garbled())
		o.read()
	}
	o.w.Apply(o.t, "witnesses: [{name: w1, power_feed: A, uplink: fibre}, {name: w2, power_feed: B, uplink: fibre}, {name: w3, power_feed: C, uplink: radio}]")
	o.wait("w1 and w2 share")
	o.picture("map", tall)
}

// failover is held, since the BMC of the lost primary is cut off too: so it lasts for as long as the screens are looked at.
func (o *office) failover() {
	t := o.t
	old := lab.WaitValue(t, lab.DefaultTimeout, "a leader", o.db.Leader)
	o.visit("/", "partial")
	o.w.Lab.Isolate(t, o.bmcs[old.Name].Host)
	old.Host.KillAll(t)
	for _, s := range [][]string{
		{"/dns", "db.test"},
		{"/drills", "passed", "patch-day"},
		{"/access", "anna", "bob"}, // meanwhile its lease runs out
		{"/", "In progress", "failover of demo"},
		{"/timeline", "failover of demo"},
		{"/topology", old.Host.Name()},
		{"/audit", "The patch is late"},
		{"/clusters/demo", "Timeline of this failover", "confirm-off " + old.Host.Name()},
	} {
		o.visit(s[0], s[1:]...)
		o.inspect("failover" + strings.ReplaceAll(s[0], "/", "-"))
	}
	o.visit("/", "confirm-off")
	remedy := js[string](o.browser, `[...document.querySelectorAll('.command')].map(e => e.textContent).find(c => c.includes('confirm-off'))`)
	o.use("link", "failover of demo")
	o.find("DisclosureTriangle", "lease-lost")
	must.Equal(t, strings.Contains(o.wait(), "cause=lease-expired"), false)
	o.click("DisclosureTriangle", "lease-lost")
	o.wait("lease.alive", "cause=lease-expired")
	o.inspect("failover-run")

	o.read()
	code, out := o.shell(remedy)
	must.Equal(t, code, 0, out)
	o.wait("confirmed-by-operator", "Write downtime")
	next := lab.WaitValue(t, lab.DefaultTimeout, "the next leader", o.db.Leader)
	o.wait(old.Name + " → " + next.Name)
	o.use("link", "demo")
	o.wait("A "+next.Host.IP(), "fenced")
}
