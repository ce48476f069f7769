package witness_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/manifest"
)

const servicesWithTiers = `
hosts:
  - {name: h1, addresses: [10.0.0.1]}
  - {name: h2, addresses: [10.0.0.2]}
  - {name: h3, addresses: [10.0.0.3]}
  - {name: h4, addresses: [10.0.0.4]}
clusters:
  - {name: shared, kind: patroni, fencing: none, members: [{name: a, host: h1}]}
  - {name: own, kind: patroni, tier: tin, fencing: none, members: [{name: a, host: h2}]}
  - {name: wiki, kind: patroni, fencing: none, members: [{name: a, host: h3}]}
  - {name: shard1, kind: lease, fencing: none, members: [{name: a, host: h4}]}
  - {name: shard2, kind: lease, fencing: none, members: [{name: a, host: h4}]}
tiers:
  - {name: gold, rto: 1m, rpo: 5s, alert_severity: critical, max_backup_age: 2d, fence_roles: [admin]}
  - {name: audited, rto: 1h, approval: two-person, max_backup_age: 1d, backup_retention: 35d}
  - {name: tin, alert_severity: warning}
services:
  - {name: books, tier: audited, rpo: 0s, depends_on: [cluster:shared, cluster:shard2]}
  - {name: shop, tier: gold, rto: 30s, depends_on: [cluster:shared, cluster:own, service:help]}
  - {name: help, tier: tin, depends_on: [cluster:wiki]}
alerts:
  severities: [{kinds: [lag-high], severity: info}]
`

// newStateWithServiceTiers returns a state with servicesWithTiers that was read from a snapshot.
func newStateWithServiceTiers(t *testing.T) *witness.State {
	cfg, errs := manifest.Load("a.yaml", []byte(servicesWithTiers), nil)
	must.Equal(t, len(errs), 0, errs)
	l := memlog.NewBootstrapped(t)
	l.MustApply(witness.Configure{Config: *cfg})
	return memlog.RoundTripState(t, l.State())
}

func TestClusterInheritsTheStrictestSettingsOfItsServices(t *testing.T) {
	s := newStateWithServiceTiers(t)
	unindexed := *s.Config
	for _, cfg := range []*witness.Config{s.Config, &unindexed} {
		for name, want := range map[string]string{
			"shared": "gold 30s two-person 24h0m0s",
			"own":    "tin 0s none 0s",
			"wiki":   "tin 0s none 0s",
			"shard1": " 0s two-person 0s", // A power-off of its host also stops shard2.
		} {
			spec := cfg.Cluster(name)
			objectives := cfg.Objectives(spec)
			approval, _ := cfg.ApprovalPolicy(spec)
			maxBackupAge := time.Duration(cfg.ClusterTier(spec).MaxBackupAge)
			must.Equal(t, fmt.Sprintf("%s %s %s %s", objectives.Tier, objectives.RTO, approval, maxBackupAge), want)
		}
		must.Equal(t, *cfg.Objectives(cfg.Cluster("shared")).RPO, 0)
	}
}

func TestPermissionsAreNotInheritedFromServices(t *testing.T) {
	s := newStateWithServiceTiers(t)
	tier, _, _ := s.TierAndSite("shared")
	must.Equal(t, tier, "")
	must.Equal(t, s.TierAllows("shared", "fencer", access.PermissionFence), true)
}

func TestTierSetsTheDefaultAlertSeverity(t *testing.T) {
	s := newStateWithServiceTiers(t)
	for _, tc := range []struct{ cluster, kind, want string }{
		{"shared", alert.Unprotected, alert.Critical},
		{"shared", alert.Switchover, alert.Info},
		{"shared", alert.LagHigh, alert.Info},
		{"wiki", alert.ClusterDown, alert.Warning},
		{"shard2", alert.ClusterDown, alert.Critical},
		{"shard2", alert.Unprotected, alert.Warning},
	} {
		tier := s.Config.ClusterTier(s.Config.Cluster(tc.cluster))
		conditions := []alert.Condition{{Kind: tc.kind, Cluster: tc.cluster, Tier: tier.Name}}
		new(alert.Tracker).Annotate(alert.View{State: &s.Alerts, Config: s.Config.AlertConfig()}, conditions)
		must.Equal(t, conditions[0].Severity, tc.want, tc)
	}
}
