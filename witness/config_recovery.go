package witness

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// RecoveryConfig returns the parts of the configuration that concern recovery plans.
func (c *Config) RecoveryConfig() recovery.Specs {
	return recovery.Specs{Plans: c.Plans, Endpoints: c.Endpoints, Freezes: c.Freezes, Rules: c.Rules}
}

// Objectives returns the RTO and the RPO of the cluster's own or inherited tier. See
// [Config.ClusterTier].
func (c *Config) Objectives(spec *cluster.ClusterSpec) recovery.Objectives {
	t := c.ClusterTier(spec)
	return recovery.Objectives{Tier: t.Name, RTO: time.Duration(t.RTO), RPO: (*time.Duration)(t.RPO)}
}

// PrimaryTTLs returns two TTLs, in seconds, for the DNS name of a cluster's primary: the usual TTL,
// and the low one that is used ahead of a switchover. Both are 0 if the cluster has no zone.
func (c *Config) PrimaryTTLs(spec *cluster.ClusterSpec) (usual, low uint32) {
	i := slices.IndexFunc(c.Zones, func(z zone.ZoneSpec) bool {
		return textutil.FQDN(z.Name) == textutil.FQDN(spec.Zone)
	})
	if i < 0 || spec.Zone == "" {
		return 0, 0
	}
	return spec.PrimaryDNSPolicy.TTLs(c.Zones[i].TTL)
}

// TTLDifference returns by how much the usual TTL of the primary's DNS name exceeds the low TTL. It
// is never negative.
func (c *Config) TTLDifference(spec *cluster.ClusterSpec) time.Duration {
	usual, low := c.PrimaryTTLs(spec)
	return time.Duration(usual-min(usual, low)) * time.Second
}

// Drill returns the configured drill with the given name, or nil.
func (c *Config) Drill(name string) *drill.Spec {
	return findNamed(c.Drills, nil, func(d *drill.Spec) string { return d.Name }, name)
}

// isPrimaryTracked reports whether the witnesses know which member is the primary of the named
// cluster. That is true for the cluster kinds that record their primary in a leader key.
func (c *Config) isPrimaryTracked(name string) bool {
	_, isKeyed := AllKinds.Of(c.Cluster(name)).(cluster.KeyedKind)
	return isKeyed
}

// Traits returns the properties of the kind of a cluster.
func Traits(spec *cluster.ClusterSpec) cluster.Traits { return AllKinds.Of(spec).Traits() }

// Traits implements [recovery.Config].
func (*Config) Traits(spec *cluster.ClusterSpec) cluster.Traits { return Traits(spec) }
