package service_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/service"
)

// infrastructure has the clusters orders, which needs billing, and wiki. The host of billing needs
// the third party dns.
const infrastructure = `
sites: [{name: dublin, jurisdiction: IE}, {name: berlin, jurisdiction: DE}]
hosts:
  - {name: o1, addresses: [10.0.0.1]}
  - {name: b1, addresses: [10.0.0.2], depends_on: [third-party:dns]}
  - {name: w1, addresses: [10.0.0.3]}
clusters:
  - {name: orders, kind: patroni, fencing: none, depends_on: [billing], members: [{name: a, host: o1}]}
  - {name: billing, kind: patroni, fencing: none, members: [{name: a, host: b1}]}
  - {name: wiki, kind: patroni, fencing: none, members: [{name: a, host: w1}]}
tiers: [{name: gold, rto: 1m, rpo: 1s, drill_interval: 90d}, {name: tin, rto: 8h}]
third_parties: [{name: dns}, {name: sso, rto: 4h}]
`

// company has services that are listed before their dependencies. The service shop depends on a
// third party and on a service that recover more slowly than shop, which is valid.
const company = infrastructure + `
services:
  - {name: shop, tier: gold, rpo: 0s, depends_on: [service:login, cluster:orders]}
  - {name: login, tier: tin, depends_on: [third-party:sso]}
  - {name: help, depends_on: [cluster:wiki, service:shop]}
`

func loadConfig(t *testing.T, text string) *witness.Config {
	t.Helper()
	cfg, errs := manifest.Load("a.yaml", []byte(text), nil)
	must.Equal(t, len(errs), 0, errs)
	return cfg
}

func TestParseComponent(t *testing.T) {
	c := must.Get(service.ParseComponent("uplink:isp:1"))(t)
	must.Equal(t, c.Kind(), service.KindUplink)
	must.Equal(t, c.Name(), "isp:1")
	for _, text := range []string{"", "dublin", "site:", ":dublin", "town:dublin"} {
		_, err := service.ParseComponent(text)
		must.Contain(t, fmt.Sprint(err), "must have the form KIND:NAME")
	}
}

func TestGraph(t *testing.T) {
	g := loadConfig(t, company).ServiceGraph()
	must.Equal(t, fmt.Sprint(g.Dependencies("service:shop")),
		"[third-party:dns third-party:sso host:o1 host:b1 cluster:billing cluster:orders service:login]")
	must.Equal(t, fmt.Sprint(g.Dependents("third-party:dns")),
		"[host:b1 cluster:billing cluster:orders service:shop service:help]")
	must.Equal(t, fmt.Sprint(g.DirectDependents("cluster:billing")), "[cluster:orders]")
	must.Equal(t, fmt.Sprint(g.ClustersOf("help"), g.ServicesOf("billing")), "[billing orders wiki] [shop help]")
	must.Equal(t, len(g.Dependents("site:dublin")), 0)

	order := g.StartOrder()
	must.Equal(t, len(order), 11)
	for i, c := range order {
		for _, dependency := range g.DirectDependencies(c) {
			must.Equal(t, slices.Contains(order[:i], dependency), true, c, "starts before", dependency)
		}
	}

	objectives := g.Objectives("shop")
	must.Equal(t, objectives.RTO, time.Minute)
	must.Equal(t, *objectives.RPO, 0)
	must.Equal(t, objectives.DrillInterval, 90*24*time.Hour)
	must.Equal(t, g.Objectives("help"), service.Objectives{})
}

func TestViewingRequiresAllClusters(t *testing.T) {
	g := loadConfig(t, company).ServiceGraph()
	for readable, want := range map[string]string{
		"orders":              "",
		"orders,billing":      "shop",
		"orders,billing,wiki": "shop help",
		"":                    "shop login help", // The empty name stands for everything.
	} {
		canRead := func(cluster, _ string) bool { return slices.Contains(strings.Split(readable, ","), cluster) }
		isHidden := func(name string) bool { return !g.CanView(name, canRead) }
		visible := slices.DeleteFunc([]string{"shop", "login", "help", "missing"}, isHidden)
		must.Equal(t, strings.Join(visible, " "), want, readable)
	}
}

// Each line of the file has the errors that its comment lists, and no others.
func TestAllErrorsAreReportedWithTheirLines(t *testing.T) {
	const file = `services:
  - {name: a, depends_on: [service:b]} # service:a -> service:b -> service:a
  - {name: b, depends_on: [service:a]} # service:b -> service:a -> service:b
  - {name: c, depends_on: [service:c]} # service:c -> service:c.
  - {name: d, depends_on: [service:a]}
  - {name: e, depends_on: [cluster:orders]} # e -> cluster:orders -> cluster:billing -> host:b1 -> service:e
  - {name: e, depends_on: [cluster:wiki]} # defined twice
  - {name: f, tier: lead} # tier "lead", which is not | has no dependencies
  - {name: g, depends_on: [wiki, host:w1]} # "wiki" must have the form | "host:w1" must have the form
  - {name: h, depends_on: [third-party:x, cluster:wiki, cluster:wiki]} # third party "x", which | listed twice
  - {name: i, tier: gold, rto: 2m, rpo: 2s, depends_on: &w [cluster:wiki]} # RTO of service "i" is 2m0s | RPO of
  - {name: j, rto: -1s, rpo: -1s, environment: test, depends_on: *w} # "test" is not | negative | negative
  - {name: k, tier: tin, availability_target: 99.9, depends_on: *w} # at most 44m38.4s of downtime
  - {name: l, availability_target: 100, depends_on: *w} # must be a percentage
  - {name: m, availability_target: .nan, depends_on: *w} # must be a number
  - {name: n, objectives_agreed: {on: May}, depends_on: *w} # must not be empty | must be a date
  - {name: o, impact: {cost_per_hour: -5}, depends_on: *w} # negative | three-letter code
  - {name: p, escalation: [{contact: x, after: 1h}, {after: 1m}], depends_on: *w} # empty | value than the previous step
  - {name: q, residency: {primary: [IE], replicas: [US]}, depends_on: *w} # no site has the jurisdiction "US" | but no replicas
  - {name: r, residency: {primary: [DE]}, depends_on: *w} # cluster (q) allow only IE
hosts:
  - {name: b1, addresses: [10.0.0.2], depends_on: [service:e, service:z]} # host "b1" has a circular | service "z"
third_parties:
  - {name: s, kind: bank, check: nothing} # "bank" is not | check "nothing"
  - {name: t, check: lag} # monitor only database clusters
checks: [{name: lag, driver: lag, cluster: wiki}]
tiers:
  - {name: u, alert_severity: loud, max_backup_age: 2d, backup_retention: 1d} # "loud" is not | is shorter than
  - {name: v, drill_interval: 1.5d} # is not a duration
`
	source := manifest.Source{Name: "b.yaml", Raw: []byte(file)}
	_, errs := manifest.Read(source).MergeInto(loadConfig(t, infrastructure), manifest.Checks{})
	byLine := map[int][]string{}
	for _, err := range errs {
		must.Equal(t, err.File, "b.yaml", err)
		byLine[err.Line] = append(byLine[err.Line], err.Message)
	}
	for i, line := range strings.Split(file, "\n") {
		var want []string
		if _, comment, ok := strings.Cut(line, " # "); ok {
			want = strings.Split(comment, " | ")
		}
		got := byLine[i+1]
		isMissing := func(part string) bool { return !strings.Contains(strings.Join(got, "\n"), part) }
		if len(got) != len(want) || slices.ContainsFunc(want, isMissing) {
			t.Errorf("line %d has the errors %q, want %q", i+1, got, want)
		}
	}
}

func TestLongCycleHasShortErrors(t *testing.T) {
	const count = 1000
	var cfg witness.Config
	for i := range count {
		next := service.KindService.Named(fmt.Sprint("s", (i+1)%count))
		spec := service.Spec{Name: fmt.Sprint("s", i), DependsOn: []service.Component{next}}
		cfg.Services = append(cfg.Services, spec)
	}
	errs := cfg.Validate(nil)
	must.Equal(t, len(errs), count)
	must.Contain(t, errs[0].Msg, "service:s0 -> service:s1 -> ... -> service:s0")
	must.Contain(t, errs[count-1].Msg, "service:s999 -> service:s0 -> ... -> service:s999")
}

func TestExampleCanBeRenderedComparedAndRemoved(t *testing.T) {
	text := string(must.ReadFile(t, "../../examples/services/quorate.yaml"))
	cfg := loadConfig(t, text)
	rendered := string(must.Get(manifest.Render(cfg))(t))
	must.Equal(t, reflect.DeepEqual(loadConfig(t, rendered), cfg), true, rendered)

	changed := loadConfig(t, strings.NewReplacer("50000", "1250.5", "rto: 4h", "rto: 2h").Replace(text))
	must.Equal(t, fmt.Sprint(manifest.Diff(cfg, changed)),
		"[~ third-party sso: rto: 4h0m0s → 2h0m0s ~ service checkout, impact: cost_per_hour: 50000 → 1250.5]")

	_, errs := manifest.RemoveObjects(cfg, []string{"third-party/sso"}, manifest.Checks{})
	must.Contain(t, errs.Error(), `service "checkout" depends on third party "sso"`)
	rest, errs := manifest.RemoveObjects(cfg, []string{"third-party/sso", "service/checkout"}, manifest.Checks{})
	must.Equal(t, len(errs), 0, errs)
	must.Equal(t, len(rest.Services), 1)
}
