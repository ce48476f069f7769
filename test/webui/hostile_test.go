//go:build integration

package webui

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// hostileText returns a string that breaks a page which does not escape it. It contains HTML,
// quotes, a right-to-left override, a terminal escape sequence and a very long word, but is
// otherwise harmless. The tag identifies the field in which the string is used.
func hostileText(tag string) string {
	return "<i>" + tag + `</i><img>"'&amp;` + "\u202e\x1b[1m" + strings.Repeat("W", 60)
}

// hostilePrefix returns the beginning of hostileText, as a correct page must display it.
func hostilePrefix(tag string) string { return "<i>" + tag + `</i><img>"'&amp;` }

// longName pads a name to the maximum length that the configuration allows.
func longName(name string) string { return name + strings.Repeat("W", 63-len(name)) }

// TestHostileText puts hostile text into every field in which the witnesses accept text from
// others, and inspects each screen.
func TestHostileText(t *testing.T) {
	t.Parallel()
	l := lab.OpenLoopback(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{
		Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}` + "\nfencing: {allow_local: true}\nsite: " +
			longName("site") + "\n",
	})
	ipA := l.AddHost(t, "a", 21).IP()
	ipZ := l.AddHost(t, "z", 22).IP()
	clusterName := strings.ToLower(longName("db"))
	var link atomic.Pointer[string] // The link comes from the notification about the cluster.
	pager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ Data struct{ Title, Link string } }
		if json.NewDecoder(r.Body).Decode(&event) == nil && strings.Contains(event.Data.Title, "critical") {
			link.Store(&event.Data.Link)
		}
	}))
	t.Cleanup(pager.Close)
	w.Apply(t, strings.NewReplacer(
		"$SITE", longName("site"),
		"$A", longName("a"),
		"$Z", longName("z"),
		"$DB", clusterName,
		"$REGION", strconv.Quote(hostileText("region")),
		"$FEED", strconv.Quote(hostileText("feed")),
		"$HOW", strconv.Quote(hostilePrefix("how")),
		"$GATE", strconv.Quote(hostileText("gate")),
	).Replace(`
alerts: {external_url: "`+w.Nodes[0].URL()+`"}
receivers: [{name: $A, driver: webhook, settings: {url: "`+pager.URL+`"}}]
sites: [{name: $SITE, region: $REGION}]
devices: [{name: $A, driver: manual, power_feed: $FEED, settings: {instructions: $HOW}}, {name: $Z, driver: manual, power_feed: $FEED, settings: {instructions: $HOW}}]
hosts: [{name: $A, site: $SITE, addresses: [`+ipA+`], fence: [{level: 1, device: $A}]}, {name: $Z, site: $SITE, `+
		`addresses: [`+ipZ+`], fence: [{level: 1, device: $Z}]}]
clusters: [{name: $DB, kind: patroni, zone: db.test, members: [{name: $A, host: $A}, {name: $Z, host: $Z}]}]
zones: [{name: db.test, ns: [{name: ns.db.test, address: 127.0.0.1}], records: 'note TXT "<i>record</i><img>"'}]
witnesses: [{name: w1, uplink: $REGION, hypervisor: $REGION}, {name: w2, uplink: $REGION}]
plans: [{name: $A, clusters: [$DB], steps: [{id: ask, kind: approve, message: $GATE, approvers: [approver]}]}]
drills: [{name: $Z, kind: dry-run, cluster: $DB, scenario: $GATE}]`))
	member := func(member, address string, primary bool) (stop func()) {
		return startFakeMember(t, w, &fakepatroni.Member{
			Cluster: clusterName,
			Name:    member,
			Address: address,
			Primary: primary,
			TTL:     10 * time.Second,
		})
	}
	kill := member(longName("a"), ipA, true)
	b := startBrowser(t, w.Client, profile{})
	b.open(w.Nodes[0].URL() + "/#/clusters/" + clusterName)
	b.waitForText(longName("a") + " (for ")
	member(longName("z"), ipZ, false)
	member(strings.ReplaceAll(hostileText("member"), "/", ""), l.AddHost(t, "stranger", 23).IP(), false)

	b.visitScreen("/drills")
	b.activateElement("button", "Run plan")
	b.fillField("Your name", hostileText("by"))
	b.fillField("Reason", hostileText("reason"))
	// The ticket is sent in an HTTP header, which cannot contain control characters.
	b.fillField("Ticket", hostilePrefix("ticket"))
	b.submitDialog()
	b.waitForText(hostilePrefix("gate"), hostilePrefix("by"), hostilePrefix("reason"), hostilePrefix("ticket"))
	b.inspectScreen("execution")
	kill()

	inspectScreenAt := func(screen string, wantText ...string) {
		t.Helper()
		b.visitScreen(screen, wantText...)
		b.inspectScreen(fmt.Sprintf("screen%.9s", strings.ReplaceAll(screen, "/", "-")))
	}
	inspectScreenAt("/topology", longName("a"))
	inspectScreenAt("/infrastructure", "feed <i>f", "uplink "+hostilePrefix("region"), longName("a"))
	inspectScreenAt("/timeline", hostilePrefix("reason"))
	inspectScreenAt("/drills", longName("z"))
	b.visitScreen("/dns")
	b.activateElement("button", "Show the records")
	b.fillField("Name", "note.db.test")
	b.pressKeys("Tab", "ArrowDown", "ArrowDown", "ArrowDown", "Tab", "Enter")
	inspectScreenAt("/dns", "<i>record</i><img>", "NOERROR")
	b.visitScreen("/clusters/"+clusterName, "failover is blocked")
	b.activateElement(summaryRole, "Details")
	inspectScreenAt("/clusters/"+clusterName, "<i>member<i>", hostilePrefix("how"))
	inspectScreenAt("/", hostilePrefix("gate"), "What to do")
	lab.WaitFor(t, lab.DefaultTimeout, "a message", func() bool { return link.Load() != nil })
	b.open(*link.Load())
	b.activateElement("button", "Acknowledge")
	b.fillField("Your name", hostileText("by"))
	b.fillField("Reason", hostileText("reason"))
	b.submitDialog()
	b.waitForText(hostilePrefix("by"), "Runbook")
	b.inspectScreen("alert")

	// These values omit the terminal escape, because witnessctl sends them as HTTP headers.
	w.Ctl(t, "fence", "confirm-off", longName("a"), "--by", hostilePrefix("by"), "--reason",
		hostilePrefix("off")+"\u202e")
	b.visitScreen("/timeline")
	b.activateElement("link", "UTC")
	b.waitForText("Failover of", "promoted", hostilePrefix("by"))
	b.inspectScreen("run")
	inspectScreenAt("/audit", hostilePrefix("off"), hostilePrefix("reason"))

	w.AddPrincipal(t, longName("admin"), "admin")
	w.Ctl(t, "access", "token", "create", longName("admin"), "--description", hostilePrefix("token")+"\u202e")
	b.tolerateProblem("status of 401")
	b.signIn(w.Token)
	b.waitForText("Sign out")
	inspectScreenAt("/access", hostilePrefix("token"))
}

// startFakeMember runs a simulated Patroni member until the test ends or stop is called.
func startFakeMember(t *testing.T, w *lab.WitnessCluster, m *fakepatroni.Member) (stop func()) {
	m.Port = ports.Port(t)
	m.Servers = w.Addrs(lab.EtcdPort)
	m.LoopWait = time.Second
	return must.Run(t, func(ctx context.Context) error {
		err := fakepatroni.ServeProbes(ctx, m.Address, m.Port)
		m.Run(ctx)
		return err
	})
}
