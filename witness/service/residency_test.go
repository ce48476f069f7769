package service_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/manifest"
)

// twoCountries has the cluster orders, which needs billing. Both have members in IE and in DE.
const twoCountries = `
sites:
  - {name: dublin, jurisdiction: IE}
  - {name: berlin, jurisdiction: DE}
  - {name: paris, jurisdiction: FR}
  - {name: cloud}
hosts:
  - {name: o1, site: dublin, addresses: [10.0.0.1]}
  - {name: o2, site: berlin, addresses: [10.0.0.2]}
  - {name: b1, site: dublin, addresses: [10.0.0.3]}
  - {name: b2, site: berlin, addresses: [10.0.0.4]}
  - {name: x1, site: dublin, addresses: [10.0.0.5]}
  - {name: x2, site: berlin, addresses: [10.0.0.6]}
clusters:
  - name: orders
    kind: patroni
    fencing: none
    depends_on: [billing]
    members: [{name: a, host: o1}, {name: b, host: o2}]
  - {name: billing, kind: patroni, fencing: none, members: [{name: a, host: b1}, {name: b, host: b2}]}
`

func TestResidencyAppliesToIndirectDependencies(t *testing.T) {
	cfg := loadConfig(t, twoCountries+`
services:
  - {name: portal, depends_on: [service:shop], residency: {primary: [IE, FR]}}
  - {name: shop, depends_on: [cluster:orders], residency: {replicas: [IE, DE]}}
`)
	for _, name := range []string{"orders", "billing"} {
		r := cfg.Residencies()[name]
		must.Equal(t, fmt.Sprint(r.Allowed, r.Allows("a"), r.Allows("b"), r.Allows("c")), "[IE] true false false", name)
	}
	must.Equal(t, len(loadConfig(t, twoCountries).Residencies()), 0)
}

func TestResidencyErrors(t *testing.T) {
	const inIreland = "services: [{name: s, depends_on: [cluster:orders], residency: {primary: [IE]}}]\n"
	const ownCluster = "services: [{name: s, depends_on: [cluster:x], residency: {primary: [IE]}}]\n"
	const members = "members: [{name: a, host: x1}, {name: b, host: x2}]"
	for want, file := range map[string]string{
		`"b" of cluster "orders" has no jurisdiction`: inIreland + "hosts: [{name: o2, addresses: [10.0.0.2]}]",
		`"b" of cluster "billing" has no jurisdiction`: inIreland + `
hosts: [{name: b2, site: cloud, addresses: [10.0.0.4]}]`,
		`is in jurisdiction DE, where service "s" does not allow replicas`: `
services: [{name: s, depends_on: [cluster:billing], residency: {replicas: [IE]}}]`,
		`cluster "billing" has no member in a jurisdiction that is allowed for its primary`: `
services: [{name: s, depends_on: [cluster:billing], residency: {primary: [FR]}}]`,
		`the primary of cluster "billing" cannot run anywhere`: `
services:
  - {name: s, depends_on: [cluster:orders], residency: {primary: [IE]}}
  - {name: t, depends_on: [cluster:billing], residency: {primary: [DE]}}`,
		"allows primaries but no replicas in the jurisdiction FR": `
services: [{name: s, depends_on: [cluster:billing], residency: {primary: [IE, FR], replicas: [IE, DE]}}]`,
		"cannot prevent Pacemaker": ownCluster + `
clusters: [{name: x, kind: corosync, members: [{name: a, host: x1, node_id: 1}, {name: b, host: x2, node_id: 2}]}]`,
		`prefers site "berlin"`: ownCluster + `
clusters: [{name: x, kind: lease, fencing: none, preferred_site: berlin, ` + members + `}]`,
		`the primaries of colocation group "g"`: `
services:
  - {name: s, depends_on: [cluster:x], residency: {primary: [IE]}}
  - {name: t, depends_on: [cluster:y], residency: {primary: [DE]}}
clusters:
  - {name: x, kind: lease, fencing: none, colocation_group: g, ` + members + `}
  - {name: y, kind: lease, fencing: none, colocation_group: g, ` + members + `}`,
		`the target "berlin" cannot become the primary`: inIreland + `
plans: [{name: p, clusters: [orders], steps: [{id: a, kind: switchover, cluster: orders, to: berlin}]}]`,
		`the target "b" cannot become the primary`: inIreland + `
drills: [{name: d, kind: switchover, cluster: orders, to: b}]`,
	} {
		source := manifest.Source{Name: "b.yaml", Raw: []byte(file)}
		_, errs := manifest.Read(source).MergeInto(loadConfig(t, twoCountries), manifest.Checks{})
		must.Equal(t, len(errs), 1, want, errs)
		must.Contain(t, errs.Error(), want)
	}
}
