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

// hostile would be markup, end a quotation, turn a line around, colour a terminal and burst a column. It does nothing else.
func hostile(tag string) string {
	return "<i>" + tag + `</i><img>"'&amp;` + "\u202e\x1b[1m" + strings.Repeat("W", 60)
}

// shown is how its beginning has to read.
func shown(tag string) string { return "<i>" + tag + `</i><img>"'&amp;` }

// long is the longest name that can be declared.
func long(name string) string { return name + strings.Repeat("W", 63-len(name)) }

// TestHostileText puts such text wherever the witnesses take text from others, and looks at each screen.
func TestHostileText(t *testing.T) {
	t.Parallel()
	l := lab.OpenLoopback(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}` + "\nfencing: {allow_local: true}\nsite: " + long("site") + "\n"})
	a, z, name := l.AddHost(t, "a", 21).IP(), l.AddHost(t, "z", 22).IP(), strings.ToLower(long("db"))
	var link atomic.Pointer[string] // in the message about the cluster
	pager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ Data struct{ Title, Link string } }
		if json.NewDecoder(r.Body).Decode(&event) == nil && strings.Contains(event.Data.Title, "critical") {
			link.Store(&event.Data.Link)
		}
	}))
	t.Cleanup(pager.Close)
	w.Apply(t, strings.NewReplacer(
		"$SITE", long("site"), "$A", long("a"), "$Z", long("z"), "$DB", name, "$REGION", strconv.Quote(hostile("region")), "$FEED", strconv.Quote(hostile("feed")),
		"$HOW", strconv.Quote(shown("how")), "$GATE", strconv.Quote(hostile("gate")),
	).Replace(`
alerts: {external_url: "`+w.Nodes[0].URL()+`"}
receivers: [{name: $A, driver: webhook, settings: {url: "`+pager.URL+`"}}]
sites: [{name: $SITE, region: $REGION}]
devices: [{name: $A, driver: manual, power_feed: $FEED, settings: {instructions: $HOW}}, {name: $Z, driver: manual, power_feed: $FEED, settings: {instructions: $HOW}}]
hosts: [{name: $A, site: $SITE, addresses: [`+a+`], fence: [{level: 1, device: $A}]}, {name: $Z, site: $SITE, addresses: [`+z+`], fence: [{level: 1, device: $Z}]}]
clusters: [{name: $DB, kind: patroni, zone: db.test, members: [{name: $A, host: $A}, {name: $Z, host: $Z}]}]
zones: [{name: db.test, ns: [{name: ns.db.test, address: 127.0.0.1}], records: 'note TXT "<i>record</i><img>"'}]
witnesses: [{name: w1, uplink: $REGION, hypervisor: $REGION}, {name: w2, uplink: $REGION}]
plans: [{name: $A, clusters: [$DB], steps: [{id: ask, kind: approve, message: $GATE, approvers: [approver]}]}]
drills: [{name: $Z, kind: dry-run, cluster: $DB, scenario: $GATE}]`))
	member := func(member, address string, primary bool) (stop func()) {
		return work(t, w, &fakepatroni.Member{Cluster: name, Name: member, Address: address, Primary: primary, TTL: 10 * time.Second})
	}
	kill := member(long("a"), a, true)
	b := browse(t, w.Client, profile{})
	b.open(w.Nodes[0].URL() + "/#/clusters/" + name)
	b.wait(long("a") + " (for ")
	member(long("z"), z, false)
	member(strings.ReplaceAll(hostile("member"), "/", ""), l.AddHost(t, "stranger", 23).IP(), false)

	b.visit("/drills")
	b.use("button", "Run plan")
	b.fill("Your name", hostile("by"))
	b.fill("Reason", hostile("reason"))
	b.fill("Ticket", shown("ticket")) // a header takes no control character
	b.submit()
	b.wait(shown("gate"), shown("by"), shown("reason"), shown("ticket"))
	b.inspect("execution")
	kill()

	look := func(screen string, says ...string) {
		t.Helper()
		b.visit(screen, says...)
		b.inspect(fmt.Sprintf("screen%.9s", strings.ReplaceAll(screen, "/", "-")))
	}
	look("/topology", "feed <i>f", "uplink "+shown("region"), long("a"))
	look("/timeline", shown("reason"))
	look("/drills", long("z"))
	b.visit("/dns")
	b.use("button", "Show the records")
	b.fill("Name", "note.db.test")
	b.press("Tab", "ArrowDown", "ArrowDown", "ArrowDown", "Tab", "Enter")
	look("/dns", "<i>record</i><img>", "NOERROR")
	look("/clusters/"+name, "<i>member<i>", shown("how"))
	look("/", shown("gate"), "Open alert")
	lab.WaitFor(t, lab.DefaultTimeout, "a message", func() bool { return link.Load() != nil })
	b.open(*link.Load())
	b.use("button", "Acknowledge")
	b.fill("Your name", hostile("by"))
	b.fill("Reason", hostile("reason"))
	b.submit()
	b.wait(shown("by"), "Runbook")
	b.inspect("alert")

	w.Ctl(t, "fence", "confirm-off", long("a"), "--by", shown("by"), "--reason", shown("off")+"\u202e") // witnessctl sends them as headers
	b.visit("/timeline")
	b.use("link", "UTC")
	b.wait("Failover of", "promoted", shown("by"))
	b.inspect("run")
	look("/audit", shown("off"), shown("reason"))

	w.AddPrincipal(t, long("admin"), "admin")
	w.Ctl(t, "access", "token", "create", long("admin"), "--description", shown("token")+"\u202e")
	b.tolerate("status of 401")
	b.signIn(w.Token)
	b.wait("Sign out")
	look("/access", shown("token"))
}

// work plays a member of Patroni, until the test ends or it is stopped.
func work(t *testing.T, w *lab.WitnessCluster, m *fakepatroni.Member) (stop func()) {
	m.Port, m.Servers, m.LoopWait = ports.Port(t), w.Addrs(lab.EtcdPort), time.Second
	return must.Run(t, func(ctx context.Context) error {
		err := fakepatroni.ServeProbes(ctx, m.Address, m.Port)
		m.Run(ctx)
		return err
	})
}
