package whatif_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// The cluster orders replicates synchronously, and the other clusters asynchronously. The first
// member of each cluster is its primary.
const company = `
sites: [{name: north}, {name: south}, {name: west}]
witnesses:
  - {name: w1, site: north, uplink: wan-north, hypervisor: esx}
  - {name: w2, site: south, hypervisor: esx}
  - {name: w3, site: west}
devices:
  - {name: o1, driver: redfish}
  - {name: o2, driver: redfish}
  - {name: u1, driver: redfish}
  - {name: u1-pdu, driver: pdu, power_feed: ups}
  - {name: u2, driver: redfish}
  - {name: r1, driver: redfish}
  - {name: r2, driver: redfish}
hosts:
  - {name: o1, site: north, addresses: [10.0.0.1], fence: [{level: 1, device: o1}], power_feeds: [a, b]}
  - {name: o2, site: south, addresses: [10.0.0.2], fence: [{level: 1, device: o2}], depends_on: [third-party:ntp]}
  - name: u1
    site: north
    addresses: [10.0.0.3]
    fence: [{level: 1, device: u1}, {level: 2, device: u1-pdu}]
    power_feeds: [a]
    uplinks: [wan-north]
    depends_on: [third-party:dns]
  - {name: u2, site: south, addresses: [10.0.0.4], fence: [{level: 1, device: u2}]}
  - {name: r1, site: south, addresses: [10.0.0.5], fence: [{level: 1, device: r1}], uplinks: [tor], hypervisor: kvm}
  - {name: r2, site: north, addresses: [10.0.0.6], fence: [{level: 1, device: r2}]}
clusters:
  - {name: orders, kind: patroni, members: [{name: o1, host: o1}, {name: o2, host: o2}]}
  - {name: users, kind: patroni, members: [{name: u1, host: u1}, {name: u2, host: u2}]}
  - {name: reports, kind: patroni, depends_on: [orders], members: [{name: r1, host: r1}, {name: r2, host: r2}]}
tiers: [{name: gold, rto: 1m, rpo: 5s}, {name: bronze, rto: 8h}]
third_parties: [{name: okta, rto: 4h}, {name: dns}, {name: ntp}]
services:
  - {name: checkout, tier: gold, rto: 10s, rpo: 0s, depends_on: [cluster:orders, service:login]}
  - {name: login, tier: gold, depends_on: [cluster:users, third-party:okta]}
  - {name: finance, tier: bronze, depends_on: [cluster:reports, third-party:okta]}
`

// startClusters returns a view in which all clusters of a configuration run, with tested fence
// devices. The clusters whose names start with "orders" replicate synchronously.
func startClusters(t testing.TB, config string) witness.View {
	cfg, errs := manifest.Load("a.yaml", []byte(config), nil)
	must.Equal(t, len(errs), 0, errs)
	l := memlog.New("w1", "w2", "w3")
	l.FreezeClocks(time.UnixMilli(0))
	l.Must(t, witness.Configure{Config: *cfg})
	l.Must(t, memlog.MarkDevicesTested(l.State()))
	var lease int64
	for _, c := range cfg.Clusters {
		put := func(key, value string, lease int64) { l.Must(t, memlog.PutTxn(c.Prefix()+key, value, lease)) }
		isSynchronous := strings.HasPrefix(c.Name, "orders")
		put("config", fmt.Sprintf(`{"ttl":30,"loop_wait":10,"synchronous_mode":%t}`, isSynchronous), 0)
		for i, m := range c.Members {
			lease++
			l.Must(t, cluster.LeaseGrant{ID: lease, TTL: 30})
			role := "replica"
			if i == 0 {
				role = "primary"
			}
			put("members/"+m.Name, `{"conn_url":"postgres://10.0.0.1:5432/postgres","api_url":"http://10.0.0.1:8008",`+
				`"role":"`+role+`","state":"running","version":"4.0.4","xlog_location":5000,"timeline":1}`, lease)
			if i == 0 {
				put("leader", m.Name, lease)
			}
			l.Must(t, host.Observe{Witness: "w3", Items: []host.Observation{{Host: m.Host, Kind: host.SignalSession}}})
		}
		put("status", `{"optime":5000}`, 0)
		if isSynchronous {
			put("sync", fmt.Sprintf(`{"leader":%q,"sync_standby":%q}`, c.Members[0].Name, c.Members[1].Name), 0)
		}
	}
	l.Advance(time.Minute)
	return l.View()
}

func readAll(string, string) bool { return true }

func parseComponents(text string) (components []service.Component) {
	for word := range strings.FieldsSeq(text) {
		components = append(components, service.Component(word))
	}
	return components
}

func newAnalyzer(v witness.View) *whatif.Analyzer {
	return whatif.NewAnalyzer(v, whatif.Options{StandbyLags: func(string) []recovery.StandbyLag {
		return []recovery.StandbyLag{{Member: "u2", Measured: true, Lag: time.Second}}
	}})
}

func TestImpact(t *testing.T) {
	a := newAnalyzer(startClusters(t, company))
	for _, c := range []struct{ lost, subject, want string }{
		{"feed:b", "cluster:orders", "unaffected   0s rto=met rpo=met"}, // The host has a second feed.
		{"feed:a feed:b", "cluster:orders", "fails-over primary-lost cluster:orders 7s rto=met rpo=met"},
		{"host:u1", "service:login", "fails-over primary-lost cluster:users 7s rto=met rpo=met"},
		// The BMC loses power with its host, and has to time out before the PDU is used.
		{"feed:a", "service:login", "fails-over primary-lost cluster:users 12s rto=met rpo=met"},
		{"feed:a", "service:checkout", "fails-over primary-lost cluster:users 12s rto=missed rpo=met"},
		{"feed:a feed:ups", "service:login", "stops no-fencing cluster:users 0s rto=missed rpo=met"},
		{"host:o2", "service:finance", "pauses sync-standby-lost cluster:orders 30s rto=met rpo=none"},
		{"host:o2 host:u1", "service:checkout", "fails-over sync-standby-lost cluster:orders 30s rto=missed rpo=met"},
		{"host:u2", "service:checkout", "degraded replica-lost cluster:users 0s rto=met rpo=met"},
		{"site:north", "cluster:orders", "fails-over primary-lost cluster:orders 7s rto=met rpo=met"},
		{"site:north", "service:checkout", "stops no-fencing cluster:users 0s rto=missed rpo=met"},
		{"site:west", "service:checkout", "unaffected   0s rto=met rpo=met"},
		{"site:west witness:w2", "cluster:orders", "stops witness-quorum cluster:orders 0s rto=missed rpo=met"},
		{"hypervisor:esx", "cluster:users", "stops witness-quorum cluster:users 0s rto=missed rpo=met"},
		{"hypervisor:kvm", "cluster:reports", "stops no-fencing cluster:reports 0s rto=missed rpo=none"},
		{"uplink:tor", "cluster:reports", "fails-over primary-lost cluster:reports 7s rto=met rpo=none"},
		// The site is cut off, and the isolated primary keeps writing for longer than the RPO.
		{"uplink:wan-north", "service:login", "stops no-fencing cluster:users 0s rto=missed rpo=missed"},
		{"third-party:okta", "service:finance", "stops lost third-party:okta 14400s rto=met rpo=none"},
		{"third-party:okta", "service:checkout", "stops lost third-party:okta 14400s rto=missed rpo=met"},
		{"third-party:dns", "service:login", "stops lost third-party:dns 0s rto=unknown rpo=met"},
		{"third-party:dns host:u1", "service:login", "fails-over primary-lost cluster:users 7s rto=met rpo=met"},
		{"third-party:ntp", "cluster:orders", "unaffected   0s rto=met rpo=met"},
		{"third-party:ntp host:o1", "cluster:orders", "stops lost third-party:ntp 0s rto=unknown rpo=met"},
		{"cluster:orders", "service:checkout", "stops lost cluster:orders 0s rto=missed rpo=unknown"},
		{"service:login", "service:checkout", "stops lost service:login 0s rto=missed rpo=met"},
		{"service:login", "cluster:users", "unaffected   0s rto=met rpo=met"},
	} {
		i := a.Lose(parseComponents(c.lost)...).Impact(service.Component(c.subject))
		got := fmt.Sprintf("%s %s %s %gs rto=%s rpo=%s", i.Outcome, i.Cause, i.Source, i.Seconds, i.RTO.Verdict,
			i.RPO.Verdict)
		if got != c.want {
			t.Errorf("%s without %s:\ngot  %s (%s)\nwant %s", c.subject, c.lost, got, i.Reason, c.want)
		}
	}
}

func TestSiteFailureIsUnknownWithoutSites(t *testing.T) {
	a := newAnalyzer(startClusters(t, strings.Replace(company, "name: u2, site: south,", "name: u2,", 1)))
	login := a.Lose("site:west").Impact("service:login")
	must.Equal(t, fmt.Sprint(login.Outcome, " ", login.RTO.Verdict, " ", login.RPO.Verdict), "unknown unknown unknown")
	must.Contain(t, login.Reason, "u2")
	must.Equal(t, a.Lose("site:west").Impact("cluster:orders").Outcome, forecast.OutcomeUnaffected)
}

func TestDNSNameNeedsTheQuorum(t *testing.T) {
	const config = `
zones: [{name: db.test., ns: [{name: ns1.db.test., address: 10.9.0.1}]}]
hosts: [{name: h, addresses: [10.0.0.1]}]
clusters: [{name: c, kind: patroni, fencing: none, zone: db.test., members: [{name: m, host: h}], %s}]`
	for policy, want := range map[string]string{
		"max_stale: 10s": forecast.CauseNoDNS,
		"primary_dns_policy: {when_stale: last-good}": forecast.CauseWitnessQuorum,
	} {
		v := startClusters(t, fmt.Sprintf(config, policy))
		l := memlog.NewEmpty(t)
		l.SetState(v.State)
		l.Must(t, memlog.PutTxn("/service/c/config", `{"failsafe_mode":true}`, 0),
			memlog.PutTxn("/service/c/failsafe", `{"m":""}`, 0))
		v.State = l.State()
		impact := newAnalyzer(v).Lose("witness:w1", "witness:w2").Impact("cluster:c")
		must.Equal(t, impact.Cause, want, impact.Reason)
		must.Equal(t, impact.HasOutage(), want == forecast.CauseNoDNS)
	}
}

func TestCheckRPO(t *testing.T) {
	for _, c := range []struct {
		loss forecast.DataLoss
		rpo  time.Duration
		want string
	}{
		{forecast.DataLoss{Seconds: new(0.0)}, 0, whatif.VerdictMissed},
		{forecast.DataLoss{Seconds: new(2.0)}, time.Second, whatif.VerdictMissed},
		{forecast.DataLoss{Seconds: new(1.0)}, time.Second, whatif.VerdictMet},
		{forecast.DataLoss{Lag: new(int64(0))}, time.Hour, whatif.VerdictUnknown},
		{forecast.DataLoss{MaxSeconds: 30}, time.Minute, whatif.VerdictMet},
		{forecast.DataLoss{MaxSeconds: 30}, time.Second, whatif.VerdictUnknown},
		{forecast.DataLoss{IsolatedSeconds: 5}, time.Second, whatif.VerdictMissed},
	} {
		c.loss.Kind = forecast.LossPossible
		must.Equal(t, whatif.CheckRPO(c.loss, &c.rpo).Verdict, c.want, c)
	}
}

// describeResult lists the services and clusters of a result with their positions in the order of
// recovery.
func describeResult(r whatif.Result) (text string) {
	for _, i := range append(r.Clusters, r.Services...) {
		text += fmt.Sprint(i.Component.Name(), "=", i.Order, " ")
	}
	return text + r.Summary
}

func TestResultIsInOrderOfRecovery(t *testing.T) {
	v := startClusters(t, company)
	before := v.State.Hash()
	a := newAnalyzer(v)
	describe := func(lost string) string {
		return describeResult(must.Get(a.Lose(parseComponents(lost)...).Result(t.Context(), readAll))(t))
	}
	must.Contain(t, describe("feed:a feed:b"), "orders=1 reports=2 users=4 finance=3 login=5 checkout=6 "+
		"Of 3 services, 3 would fail over. 1 service would miss the RTO or the RPO.")
	must.Contain(t, describe("hypervisor:kvm host:u1"), "users=1 reports=4 login=2 checkout=3 finance=5 ")
	must.Equal(t, describe("witness:w3"), "checkout=0 finance=0 login=0 Of 3 services, 3 would be unaffected.")
	must.Contain(t, describe("hypervisor:esx"), "3 would stop.", "The witnesses would lose their quorum.")
	must.Equal(t, v.State.Hash(), before)
}

func TestRestrictedUserLearnsNothingAboutOtherClusters(t *testing.T) {
	a := newAnalyzer(startClusters(t, company))
	// The cluster reports is hidden too, because its impact would reveal the state of orders.
	canRead := func(cluster, host string) bool { return cluster == "users" || cluster == "reports" || host == "u2" }
	r := must.Get(a.Lose("site:south").Result(t.Context(), canRead))(t)
	must.Equal(t, describeResult(r), "users=0 login=0 Of 1 service, 1 would be degraded.")
	must.Equal(t, r.UnaffectedClusters, 0)
	must.Equal(t, fmt.Sprint(a.Components(canRead)), "[cluster:users host:u2 service:login site:south "+
		"third-party:okta witness:w1 witness:w2 witness:w3]")
}

func TestComponents(t *testing.T) {
	v := startClusters(t, company)
	a := newAnalyzer(v)
	must.Equal(t, fmt.Sprint(a.HostComponents(v.State.Config.Cluster("orders"))),
		"[host:o1 site:north host:o2 site:south]")
	must.Equal(t, fmt.Sprint(a.HostComponents(v.State.Config.Cluster("reports"))),
		"[host:r1 site:south hypervisor:kvm uplink:tor host:r2 site:north]")
	must.Equal(t, fmt.Sprint(a.QuorumComponents()), "[hypervisor:esx]")
	must.Contain(t, fmt.Sprint(a.Components(readAll)), "feed:b feed:ups", "site:west", "third-party:ntp")
}

// startFleet returns a view with the given number of clusters, half of which are synchronous.
func startFleet(t testing.TB, clusters int) witness.View {
	var devices, hosts, specs strings.Builder
	for i := range clusters {
		var members []string
		for site := range 3 {
			name := fmt.Sprintf("h%d-%d", i, site)
			fmt.Fprintf(&devices, "- {name: %s, driver: redfish}\n", name)
			fmt.Fprintf(&hosts, "- {name: %s, site: s%d, addresses: [10.%d.%d.%d], "+
				"fence: [{level: 1, device: %[1]s}], power_feeds: [f%[3]d-%[4]d], uplinks: [u%[3]d-%[4]d]}\n",
				name, (i+site)%3, site, i/250, i%250+1)
			members = append(members, fmt.Sprintf("{name: %s, host: %[1]s}", name))
		}
		fmt.Fprintf(&specs, "- {name: %s%d, kind: patroni, members: [%s]}\n", []string{"orders", "users"}[i%2], i,
			strings.Join(members, ", "))
	}
	return startClusters(t, "sites: [{name: s0}, {name: s1}, {name: s2}]\n"+
		"witnesses: [{name: w1, site: s0}, {name: w2, site: s1}, {name: w3, site: s2}]\n"+
		"devices:\n"+devices.String()+"hosts:\n"+hosts.String()+"clusters:\n"+specs.String())
}

// analyzeFleet evaluates every component of every cluster, and counts the failovers.
func analyzeFleet(v witness.View, trials *forecast.TrialCache) (failovers int) {
	a := whatif.NewAnalyzer(v, whatif.Options{Trials: trials})
	for _, c := range v.State.Clusters() {
		for _, lost := range a.HostComponents(c.Spec) {
			if a.Lose(lost).ClusterEffect(c).Outcome == forecast.OutcomeFailsOver {
				failovers++
			}
		}
	}
	return failovers
}

func TestSimilarClustersShareTheirTrials(t *testing.T) {
	var few, many forecast.TrialCache
	analyzeFleet(startFleet(t, 2), &few)
	// A synchronous cluster survives all four failures of its primary, and another cluster two.
	must.Equal(t, analyzeFleet(startFleet(t, 20), &many), 10*4+10*2)
	must.Equal(t, many.Len(), few.Len())
}

func BenchmarkEveryComponentOfThousandClusters(b *testing.B) {
	v := startFleet(b, 1000)
	for b.Loop() {
		analyzeFleet(v, nil)
	}
}
