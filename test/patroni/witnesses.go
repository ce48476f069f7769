package patroni

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// zone is the DNS zone that the witnesses serve, primaryName the name in it that
// applications connect to.
const (
	zone        = "db.test."
	primaryName = "primary." + scope + "." + zone
)

// Witnesses are a trio as the store, and the name servers, of the database cluster.
type Witnesses struct{ *lab.WitnessCluster }

// NewWitnesses starts them; prepare may be nil.
func NewWitnesses(t testing.TB, l *lab.Lab, prepare func(*lab.Node)) *Witnesses {
	t.Helper()
	return &Witnesses{l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.EtcdConfig + lab.QnetdConfig + `dns: {listen: "$IP:53"}`, Prepare: prepare})}
}

// ClusterView is what GET /v1/clusters/{name} tells that the cases look at.
type ClusterView struct {
	lab.ClusterStatus
	Members []struct {
		Name          string
		Fenced, Ready bool
	}
}

// WaitView waits until the cluster, as a quorum of the witnesses knows it, looks as wanted.
func (w *Witnesses) WaitView(t testing.TB, what string, want func(ClusterView) bool) ClusterView {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, what, func(ctx context.Context) (ClusterView, error) {
		var body struct{ Cluster ClusterView }
		err := w.Get(ctx, "/v1/clusters/"+scope+"?consistent=true", &body)
		return body.Cluster, cmp.Or(err, lab.ErrorUnless(want(body.Cluster), body.Cluster))
	})
}

// Policy is what the cases vary of the cluster-wide configuration.
type Policy struct {
	FastFailover string // off, observe, on
	// WithCorosync declares a corosync cluster of two nodes besides, named [CorosyncClusterName].
	WithCorosync bool
	// ClusterYAML is one more line of the database cluster, and More are further sections of the manifest.
	ClusterYAML, ExtraYAML string
}

// CorosyncClusterName is the name of the corosync cluster that a policy may declare.
const CorosyncClusterName = "web"

// ApplyConfig declares the sites, the hosts with their BMCs, the cluster and the zone.
func (w *Witnesses) ApplyConfig(t testing.TB, c *Cluster, bmcs map[string]*lab.BMC, p Policy) {
	t.Helper()
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add("sites: [{name: site1}, {name: site2}, {name: site3}]")
	add("hosts:")
	for i, m := range c.Members {
		add("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc-%s}]}",
			m.Host.Name(), i+1, m.Host.IP(), m.Host.Name())
	}
	if p.WithCorosync {
		add("- {name: web1, addresses: [10.77.9.1]}")
		add("- {name: web2, addresses: [10.77.9.2]}")
	}
	add("devices:")
	for _, m := range c.Members {
		add("%s", bmcs[m.Name].DeviceYAML("bmc-"+m.Host.Name()))
	}
	add("clusters:")
	add("- name: %s", scope)
	add("  kind: patroni")
	add("  namespace: %s", namespace)
	add("  scope: %s", scope)
	add("  zone: %s", zone)
	add("  fencing: required")
	add("  fast_failover: %q", p.FastFailover)
	add("  on_unconfirmed_fencing: block")
	add("  power_on: manual") // These tests inspect the fenced host and bring it back themselves.
	add("  %s", p.ClusterYAML)
	add("  members:")
	for _, m := range c.Members {
		add("  - {name: %s, host: %s}", m.Name, m.Host.Name())
	}
	if p.WithCorosync {
		add("- {name: %s, kind: corosync, members: [{name: n1, host: web1, node_id: 1}, {name: n2, host: web2, node_id: 2}]}", CorosyncClusterName)
	}
	add("zones:")
	add("- name: %s", zone)
	add("  ttl: 5")
	add("  ns:")
	for i, n := range w.Nodes {
		add("  - {name: ns%d.%s, address: %s}", i+1, zone, n.Host.IP())
	}
	w.Apply(t, b.String()+p.ExtraYAML)
}
