package patroni

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// zone is the DNS zone that the witnesses serve. primaryName is the name in that zone to which
// applications connect.
const (
	zone        = "db.test."
	primaryName = "primary." + scope + "." + zone
)

// Witnesses is a witness cluster that serves as Patroni's store and as the name servers of the
// database cluster.
type Witnesses struct{ *lab.WitnessCluster }

// NewWitnesses starts the witnesses with their etcd, qnetd and DNS ports. prepare is passed to
// [lab.WitnessOptions], and may be nil.
func NewWitnesses(t testing.TB, l *lab.Lab, prepare func(*lab.Node)) *Witnesses {
	t.Helper()
	return &Witnesses{
		l.StartWitnesses(t, lab.WitnessOptions{
			Config:  lab.SeparateSitesConfig + lab.EtcdConfig + lab.QnetdConfig + `dns: {listen: "$IP:53"}`,
			Prepare: prepare,
		}),
	}
}

// ClusterView is the part of the response to GET /v1/clusters/{name} that the tests use.
type ClusterView struct {
	lab.ClusterStatus
	Members []struct {
		Name          string
		Fenced, Ready bool
	}
}

// WaitView waits until a consistent read of the cluster's status satisfies want, and returns that
// status. what describes the condition in the failure message.
func (w *Witnesses) WaitView(t testing.TB, what string, want func(ClusterView) bool) ClusterView {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, what, func(ctx context.Context) (ClusterView, error) {
		var body struct{ Cluster ClusterView }
		err := w.Get(ctx, "/v1/clusters/"+scope+"?consistent=true", &body)
		isWanted := want(body.Cluster)
		if err != nil {
			return body.Cluster, err
		}
		return body.Cluster, lab.ErrorUnless(isWanted, body.Cluster)
	})
}

// Policy is the part of the witnesses' configuration that the tests vary.
type Policy struct {
	FastFailover string // FastFailover is "off", "observe" or "on".
	// WithCorosync also configures a two-node corosync cluster, named [CorosyncClusterName].
	WithCorosync bool
	// AutoPowerOn lets the witnesses power a fenced host on again. By default, a test inspects the
	// fenced host and brings it back itself.
	AutoPowerOn bool
	// ClusterYAML is an additional line for the database cluster. ExtraYAML contains additional
	// sections of the manifest.
	ClusterYAML, ExtraYAML string
}

// CorosyncClusterName is the name of the corosync cluster that Policy.WithCorosync configures.
const CorosyncClusterName = "web"

// ApplyConfig configures the sites, the hosts with their BMCs, the cluster and the DNS zone on the
// witnesses. The keys of bmcs are member names.
func (w *Witnesses) ApplyConfig(t testing.TB, cluster *Cluster, bmcs map[string]*lab.BMC, policy Policy) {
	t.Helper()
	var manifest strings.Builder
	addLine := func(format string, args ...any) { fmt.Fprintf(&manifest, format+"\n", args...) }
	addLine("sites: [{name: site1}, {name: site2}, {name: site3}]")
	addLine("hosts:")
	for i, m := range cluster.Members {
		addLine("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc-%s}]}",
			m.Host.Name(), i+1, m.Host.IP(), m.Host.Name())
	}
	if policy.WithCorosync {
		addLine("- {name: web1, addresses: [10.77.9.1]}")
		addLine("- {name: web2, addresses: [10.77.9.2]}")
	}
	addLine("devices:")
	for _, m := range cluster.Members {
		addLine("%s", bmcs[m.Name].DeviceYAML("bmc-"+m.Host.Name()))
	}
	addLine("clusters:")
	addLine("- name: %s", scope)
	addLine("  kind: patroni")
	addLine("  namespace: %s", namespace)
	addLine("  scope: %s", scope)
	addLine("  zone: %s", zone)
	addLine("  fencing: required")
	addLine("  fast_failover: %q", policy.FastFailover)
	addLine("  on_unconfirmed_fencing: block")
	if !policy.AutoPowerOn {
		addLine("  power_on: manual")
	}
	addLine("  %s", policy.ClusterYAML)
	addLine("  members:")
	for _, m := range cluster.Members {
		addLine("  - {name: %s, host: %s}", m.Name, m.Host.Name())
	}
	if policy.WithCorosync {
		addLine("- {name: %s, kind: corosync, members: [{name: n1, host: web1, node_id: 1}, {name: n2, host: web2, "+
			"node_id: 2}]}", CorosyncClusterName)
	}
	addLine("zones:")
	addLine("- name: %s", zone)
	addLine("  ttl: 5")
	addLine("  ns:")
	for i, n := range w.Nodes {
		addLine("  - {name: ns%d.%s, address: %s}", i+1, zone, n.Host.IP())
	}
	w.Apply(t, manifest.String()+policy.ExtraYAML)
}
