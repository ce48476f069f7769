package witness

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// RecoveryConfig returns what is declared for plans.
func (c *Config) RecoveryConfig() recovery.Specs {
	return recovery.Specs{Plans: c.Plans, Endpoints: c.Endpoints, Freezes: c.Freezes, Rules: c.Rules}
}

// Objectives returns what the tier of a cluster promises.
func (c *Config) Objectives(spec *cluster.ClusterSpec) recovery.Objectives {
	t := cmp.Or(c.Tier(spec.Tier), &Tier{})
	return recovery.Objectives{Tier: t.Name, RTO: time.Duration(t.RTO), RPO: (*time.Duration)(t.RPO)}
}

// PrimaryTTLs returns the usual and the low TTL of a primary's name in seconds, or 0 without a zone.
func (c *Config) PrimaryTTLs(spec *cluster.ClusterSpec) (usual, low uint32) {
	i := slices.IndexFunc(c.Zones, func(z zone.ZoneSpec) bool { return textutil.FQDN(z.Name) == textutil.FQDN(spec.Zone) })
	if i < 0 || spec.Zone == "" {
		return 0, 0
	}
	return spec.PrimaryDNSPolicy.TTLs(c.Zones[i].TTL)
}

// TTLDifference returns the difference between the usual and the low TTL of a primary's name.
func (c *Config) TTLDifference(spec *cluster.ClusterSpec) time.Duration {
	usual, low := c.PrimaryTTLs(spec)
	return time.Duration(usual-min(usual, low)) * time.Second
}

// Drill returns the declared drill called name, or nil.
func (c *Config) Drill(name string) *drill.Spec {
	return findNamed(c.Drills, nil, func(d *drill.Spec) string { return d.Name }, name)
}

// leased says whether the witnesses know who holds a declared cluster.
func (c *Config) leased(name string) bool {
	_, is := AllKinds.Of(c.Cluster(name)).(cluster.KeyedKind)
	return is
}

// Traits returns the properties of the kind of a cluster.
func Traits(spec *cluster.ClusterSpec) cluster.Traits { return AllKinds.Of(spec).Traits() }

// Traits implements [recovery.Config].
func (*Config) Traits(spec *cluster.ClusterSpec) cluster.Traits { return Traits(spec) }
