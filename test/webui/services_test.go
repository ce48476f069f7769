//go:build integration

package webui

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/redfishtree"
	"github.com/quorate/quorate/witness/api"
)

// servicesConfig has a production cluster whose hosts share a power feed, and a cluster for drills.
// The state of the third party is unknown, because it has no health check.
const servicesConfig = `
sites: [{name: dublin, jurisdiction: IE, egress_price: {per_gib: 0.02, currency: EUR}}, {name: paris, jurisdiction: FR}]
devices:
  - {name: bmc1, driver: redfish, settings: $BMC}
  - {name: operator, driver: manual, settings: {instructions: Pull the plug.}}
hosts:
  - {name: db1, site: dublin, addresses: [$IP1], power_feeds: [$FEED], fence: [{level: 1, device: bmc1}]}
  - {name: db2, site: paris, addresses: [$IP2], power_feeds: [$FEED], fence: [{level: 1, device: operator}]}
  - {name: test1, site: paris, addresses: [10.9.0.1]}
  - {name: test2, site: paris, addresses: [10.9.0.2]}
clusters:
  - {name: orders, kind: patroni, members: [{name: pg1, host: db1}, {name: pg2, host: db2}], drift: {enabled: true}}
  - {name: staging, kind: patroni, fencing: self, members: [{name: pg1, host: test1}, {name: pg2, host: test2}]}
tiers: [{name: gold, rto: 1m, rpo: 1s, drill_interval: 90d, max_backup_age: 24h, backup_retention: 35d}]
third_parties: [{name: sso, kind: identity}]
services:
  - name: checkout
    owner: $OWNER
    tier: gold
    depends_on: [cluster:orders, third-party:sso]
    impact: {cost_per_hour: 50000, currency: EUR, operational: $IMPACT}
    escalation: [{contact: Payments on-call}, {contact: $CONTACT, after: 30m}]
    residency: {replicas: [IE, FR]}
  - {name: $LONG, depends_on: [third-party:sso]}
  - {name: preview, environment: non-production, depends_on: [cluster:staging]}
drills:
  - {name: isolate, kind: partition, cluster: staging}
  - {name: slow, kind: delay, cluster: staging, delay: 200ms}
hardware_health: {interval: 10s}
contracts:
  - {name: warranty, kind: warranty, vendor: $VENDOR, covers: [host:db1], ends: 2020-03-31, cost: 2400, currency: EUR}
  - {name: support, kind: support, ends: 2020-12-31}
`

// servicesFixture is a browser with witnesses that run [servicesConfig].
type servicesFixture struct {
	*browser
	witnesses *lab.WitnessCluster
}

// TestServices uses the screens for business services, risks, what-if analysis, drift, hardware and
// change review, with hostile text in their fields.
func TestServices(t *testing.T) {
	t.Parallel()
	f := startServices(t)
	f.checkCluster()
	f.checkHardware()
	f.checkRisksAndWhatIf()
	f.checkService()

	f.visitScreen("/drills", "isolate partition", "slow delay")
	f.activateElement("button", "Run drill isolate")
	f.waitForText("It isolates hosts")
	f.pressKeys("Escape")

	f.tolerateProblem("status of 401") // Open streams get this status when the user changes.
	f.checkChangeReview()
	f.checkRestrictedViewer()
}

func startServices(t *testing.T) *servicesFixture {
	l := lab.OpenLoopback(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + "\nfencing: {allow_local: true}\n"})
	bmc := redfishtree.Start(t, redfishtree.Dell(), nil)
	bmc.Set(redfishtree.DellPower, "PowerSupplies/0/Status", `{"Health": "Critical", "State": "UnavailableOffline"}`)
	bmc.Set(redfishtree.DellPower, "PowerSupplies/0/Name", strconv.Quote(hostilePrefix("supply")))
	ip1, ip2 := l.AddHost(t, "db1", 21).IP(), l.AddHost(t, "db2", 22).IP()
	w.Apply(t, strings.NewReplacer(
		"$BMC", string(must.Get(json.Marshal(bmc.Settings()))(t)),
		"$IP1", ip1,
		"$IP2", ip2,
		"$LONG", strings.ToLower(longName("login")),
		"$FEED", strconv.Quote(hostilePrefix("feed")),
		"$OWNER", strconv.Quote(hostileText("owner")),
		"$IMPACT", strconv.Quote(hostileText("impact")),
		"$CONTACT", strconv.Quote(hostileText("contact")),
		"$VENDOR", strconv.Quote(hostileText("vendor")),
	).Replace(servicesConfig))
	startFakeMember(t, w,
		&fakepatroni.Member{Cluster: "orders", Name: "pg1", Address: ip1, Primary: true, TTL: time.Minute})
	f := &servicesFixture{browser: startBrowser(t, w.Client, profile{}), witnesses: w}
	f.open(w.Nodes[0].URL() + "/#/clusters/orders")
	f.waitForText("pg1 (for ")
	startFakeMember(t, w, &fakepatroni.Member{Cluster: "orders", Name: "pg2", Address: ip2, TTL: time.Minute})
	return f
}

// checkCluster checks that drift and slots are unknown until the agents report, and that the screen
// then shows them without a reload.
func (f *servicesFixture) checkCluster() {
	f.waitForText("It is unknown whether the members differ", "no agent has recently reported the replication slots")
	report := func(ctx context.Context, host, value string, postgres *api.PostgresReport) error {
		items := []api.ConfigItem{{Name: "work_mem", Value: value}}
		body := must.Get(json.Marshal(api.MemberConfigReport{
			Host:     host,
			Digest:   host,
			Sources:  []api.ConfigSource{{Name: api.SourcePostgreSQL, Items: items}},
			Postgres: postgres,
		}))(f.t)
		url := f.witnesses.Nodes[0].URL() + "/v1/clusters/orders/member-config"
		return f.witnesses.Client.APIClient(lab.DefaultTimeout, nil).CallOK(ctx, "POST", url, string(body), nil)
	}
	slots := []api.ReportedSlot{{Name: hostilePrefix("slot"), Database: "shop", Plugin: "pgoutput"}}
	must.NoError(f.t, report(f.t.Context(), "db1", "4MB", &api.PostgresReport{Slots: slots}))
	must.NoError(f.t, report(f.t.Context(), "db2", hostileText("value"), &api.PostgresReport{InRecovery: true}))
	f.waitForText("1 unexpected difference", "postgresql:work_mem", "pg1: 4MB", "pg2: "+hostilePrefix("value"),
		hostilePrefix("slot"), "Newest backup\nunknown", "dublin → paris")
	f.inspectScreen("cluster")
}

func (f *servicesFixture) checkHardware() {
	f.visitScreen("/infrastructure")
	f.waitForText("dublin → paris")
	f.activateElement("link", "Hardware")
	f.waitForText("degraded", "the host has no fence device", hostilePrefix("vendor"), "expired",
		"2,400 EUR, unknown for 1 contract")
	f.inspectScreen("hardware")
	f.activateElement("link", "db1")
	f.waitForText(hostilePrefix("supply"), "critical")
	f.inspectScreen("host")
}

func (f *servicesFixture) checkRisksAndWhatIf() {
	f.visitScreen("/risks", hostilePrefix("feed"), "50,000 EUR per hour", "Not assessed")
	f.inspectScreen("risks")

	f.activateElement("link", "What-if")
	f.tabTo("combobox", "Component")
	f.pressKeys("ArrowDown", "Tab", "Enter") // The first component is the cluster orders.
	f.waitForText("1 would stop", "1. cluster orders", ". service checkout", "until repaired")
	f.selectOption("feed:" + hostilePrefix("feed"))
	f.activateElement("button", "Add")
	f.activateElement("button", "Remove cluster:orders")
	f.waitForText("1 would stop", "whatif --lose 'feed:<i>feed")
	f.inspectScreen("whatif")
}

// selectOption selects a value in the only list of the screen, and fails if it is not offered.
func (b *browser) selectOption(value string) {
	b.t.Helper()
	script := fmt.Sprintf("(list => (list.value = %q, list.value))(document.querySelector('select'))", value)
	must.Equal(b.t, mustEval[string](b, script), value)
}

func (f *servicesFixture) checkService() {
	f.visitScreen("/services", hostilePrefix("owner"), `Third party "sso": no health check`, "Report as HTML")
	f.inspectScreen("services")
	f.activateElement("link", "checkout")
	f.waitForText("50,000 EUR", hostilePrefix("impact"), hostilePrefix("contact"), "after 30m\n", "IE, FR",
		"Regulatory\nunknown", hostilePrefix("feed"), "never been signed off", "Report as HTML")
	for link, want := range map[string]string{
		"Download as HTML":     "<html",
		"Download as Markdown": "## Sign-off",
		"Report as HTML":       "<html",
		"Report as CSV":        "checkout",
	} {
		url := mustEval[string](f.browser,
			fmt.Sprintf("[...document.querySelectorAll('a[download]')].find(a => a.text == %q).href", link))
		must.Contain(f.t, "status "+f.fetchFromPage("GET", url, ""), "status 200 ", want)
	}
	f.activateElement("button", "Sign off")
	f.fillField("Your name", hostileText("by"))
	f.fillField("Reason", hostileText("reason"))
	f.submitDialog()
	f.waitForText("has not changed since its sign-off", hostilePrefix("by"), hostilePrefix("reason"))
}

// checkChangeReview lets the approver ben decide about three changes by the admin anna.
func (f *servicesFixture) checkChangeReview() {
	w := f.witnesses
	w.AddPrincipal(f.t, "installer", "admin")
	anna, ben := w.AddPrincipal(f.t, "anna", "admin"), w.AddPrincipal(f.t, "ben", "approver")
	w.Apply(f.t, "change_review: {approval: two-person}")
	const exitPending = 3
	submit := func(exitCode int, settings string, flags ...string) {
		config := fmt.Sprintf("third_parties: [{name: sso, kind: identity, %s}]", settings)
		args := append([]string{"apply", "-f", "-", "--reason", hostilePrefix("why")}, flags...)
		anna.ExpectCtl(f.t, exitCode, "", config, args...)
	}
	openNewest := func(status string) {
		f.visitScreen("/changes", status)
		f.activateElement("link", "change ")
		f.waitForText("Differences", hostilePrefix("why"))
	}
	decide := func(button, status string) {
		f.activateElement("button", button+" change")
		f.fillField("Reason", "checked")
		f.submitDialog()
		f.waitForText(status, "ben: checked")
	}

	submit(exitPending, "rto: 4h, contact: "+strconv.Quote(hostileText("new")))
	f.signIn(anna.Token)
	f.waitForText("Sign out")
	openNewest("pending")
	f.waitForText("You are the author")
	must.Equal(f.t, len(f.findAll("button", "Approve")), 0, "the author must not be able to approve")
	f.signInAgain(ben.Token)
	f.waitForText("4h", hostilePrefix("new"))
	f.inspectScreen("change")
	decide("Approve", "applied")
	f.visitScreen("/services/checkout", "has changed since its sign-off", "third-party:sso", hostilePrefix("new"))
	f.inspectScreen("service")

	submit(exitPending, "rto: 5h")
	openNewest("pending")
	decide("Reject", "rejected")
	submit(0, "rto: 6h", "--emergency")
	f.visitScreen("/", "Show the changes")
	openNewest("unreviewed")
	decide("Review", "reviewed")
	f.visitScreen("/changes", "applied", "rejected", "emergency")
	f.inspectScreen("changes")
}

// checkRestrictedViewer visits the screens as a viewer of one cluster. A forbidden request would fail
// the test, because the browser logs it.
func (f *servicesFixture) checkRestrictedViewer() {
	f.witnesses.Ctl(f.t, "access", "grant", "tess", "viewer", "--cluster", "staging", "--reason", "test")
	f.visitScreen("/services")
	f.signInAgain(regexp.MustCompile(`qt_\S+`).FindString(f.witnesses.Ctl(f.t, "access", "token", "create", "tess")))
	for screen, want := range map[string]string{
		"/services":         "preview",
		"/services/preview": "never been signed off",
		"/risks":            "in 1 service",
		"/whatif":           "service:preview",
		"/hardware":         "test1",
	} {
		text := f.visitScreen(screen, want)
		for _, hidden := range []string{"checkout", "orders", "db1", "Sign off", "level reports", "Warranties"} {
			must.Equal(f.t, strings.Contains(text, hidden), false, screen, " shows ", hidden)
		}
	}
}

// signInAgain signs the current user out, and signs in with another token.
func (b *browser) signInAgain(token string) {
	b.t.Helper()
	b.activateElement("button", "Sign out")
	b.signIn(token)
	b.waitForText("Sign out")
}
