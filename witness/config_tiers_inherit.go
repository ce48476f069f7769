package witness

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
)

// These lists order the values of a tier's settings from the least strict to the strictest. A tier
// without an alert severity keeps outages critical, so it is stricter than one that lowers them.
var (
	approvalsByStrictness  = []string{"", cluster.ApprovalNone, cluster.ApprovalOverrides, cluster.ApprovalTwoPerson}
	severitiesByStrictness = []string{alert.Info, alert.Warning, "", alert.Critical}
)

// ClusterTier returns the tier settings that apply to a cluster. The result is empty if there are
// none.
//
// A cluster without its own tier inherits from the services that list the cluster in depends_on.
// Each setting has the strictest value among those services. The name is that of the tier of the
// service with the shortest RTO.
//
// Access control does not use this method, and the lists of roles are never inherited. A new service
// must not widen a role that is limited to a tier. Nor must it stop a fence agent from requesting a
// power-off, which would block a failover.
func (c *Config) ClusterTier(spec *cluster.ClusterSpec) Tier {
	if spec.Tier != "" {
		return c.tierOrEmpty(spec.Tier)
	}
	if index := c.validIndex(); index.owner != nil {
		return index.inheritedTiers[spec.Name]
	}
	return c.inheritTiers()[spec.Name]
}

// tierOrEmpty returns a copy of the named tier, or an empty tier if there is no such tier.
func (c *Config) tierOrEmpty(name string) Tier {
	if t := c.Tier(name); t != nil {
		return *t
	}
	return Tier{}
}

// inheritTiers returns the settings that each cluster would inherit from its services, by the name
// of the cluster. See [Config.ClusterTier].
func (c *Config) inheritTiers() map[string]Tier {
	if len(c.Services) == 0 {
		return nil
	}
	inherited := map[string]Tier{}
	for i := range c.Services {
		tier := c.inheritableTier(&c.Services[i])
		for _, name := range c.Services[i].OwnClusters() {
			if earlier, ok := inherited[name]; ok {
				inherited[name] = mergeStrictest(earlier, tier)
			} else {
				inherited[name] = tier
			}
		}
	}
	c.shareApprovalsOnHosts(inherited)
	return inherited
}

// inheritableTier returns the tier of a service without its lists of roles, and with the service's
// own RTO and RPO.
func (c *Config) inheritableTier(s *service.Spec) Tier {
	tier := c.tierOrEmpty(s.Tier)
	objectives := s.Objectives(tier.objectives())
	tier.RTO = entry.Duration(objectives.RTO)
	tier.RPO = (*entry.Duration)(objectives.RPO)
	tier.FenceRoles, tier.SwitchoverRoles, tier.ApproveRoles = nil, nil, nil
	return tier
}

// shareApprovalsOnHosts gives each cluster the strictest inherited approval policy of the clusters
// with which it shares a host. A power-off stops all clusters on the host, but the policy of only
// one of them decides whether the power-off needs approval.
func (c *Config) shareApprovalsOnHosts(inherited map[string]Tier) {
	byHost := map[string]string{}
	for i := range c.Clusters {
		approval := inherited[c.Clusters[i].Name].Approval
		for _, m := range c.Clusters[i].Members {
			if approval != "" {
				byHost[m.Host] = stricterValue(approvalsByStrictness, byHost[m.Host], approval)
			}
		}
	}
	for i := range c.Clusters {
		name := c.Clusters[i].Name
		for _, m := range c.Clusters[i].Members {
			if approval, ok := byHost[m.Host]; ok {
				tier := inherited[name]
				tier.Approval = stricterValue(approvalsByStrictness, tier.Approval, approval)
				inherited[name] = tier
			}
		}
	}
}

// mergeStrictest returns a tier in which each setting has the stricter value of two tiers.
func mergeStrictest(a, b Tier) Tier {
	out := Tier{
		Name:            cmp.Or(a.Name, b.Name),
		RTO:             shorterLimit(a.RTO, b.RTO),
		RPO:             cmp.Or(a.RPO, b.RPO),
		Approval:        stricterValue(approvalsByStrictness, a.Approval, b.Approval),
		ApprovalTimeout: shorterLimit(a.ApprovalTimeout, b.ApprovalTimeout),
		AlertSeverity:   stricterValue(severitiesByStrictness, a.AlertSeverity, b.AlertSeverity),
		DrillInterval:   shorterLimit(a.DrillInterval, b.DrillInterval),
		MaxBackupAge:    shorterLimit(a.MaxBackupAge, b.MaxBackupAge),
		BackupRetention: max(a.BackupRetention, b.BackupRetention),
	}
	if out.RTO != a.RTO {
		out.Name = cmp.Or(b.Name, a.Name)
	}
	if b.RPO != nil && *b.RPO < *out.RPO {
		out.RPO = b.RPO
	}
	return out
}

// stricterValue returns the one of two values that comes later in order.
func stricterValue(order []string, a, b string) string {
	if slices.Index(order, b) > slices.Index(order, a) {
		return b
	}
	return a
}

// shorterLimit returns the shorter of two durations, of which 0 means that there is no limit.
func shorterLimit(a, b entry.Duration) entry.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// clusterAlertSeverity returns the alert severity of the named cluster's tier, or "".
func (c *Config) clusterAlertSeverity(name string) string {
	if spec := c.Cluster(name); spec != nil {
		return c.ClusterTier(spec).AlertSeverity
	}
	return ""
}
