package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// Tier is a class of clusters and services of equal importance. It sets their recovery objectives,
// and defines who may act on them and which actions need approval. See [Config.ClusterTier].
type Tier struct {
	Name string         `json:"name" yaml:"name"`
	RTO  entry.Duration `json:"rto,omitempty" yaml:"rto,omitempty"` // RTO is how long a failover may take.
	// RPO is the span of writes that may be lost. 0 allows no loss, and nil sets no objective.
	RPO *entry.Duration `json:"rpo,omitempty" yaml:"rpo,omitempty"`

	// Approval is the approval policy for the tier's clusters that do not set their own.
	Approval string `json:"approval,omitempty" yaml:"approval,omitempty"`
	// ApprovalTimeout is how long a request waits for approval, unless its cluster sets a timeout.
	ApprovalTimeout entry.Duration `json:"approval_timeout,omitempty" yaml:"approval_timeout,omitempty"`

	// AlertSeverity replaces the default severity of the warning and critical alerts about the
	// tier's clusters.
	AlertSeverity string `json:"alert_severity,omitempty" yaml:"alert_severity,omitempty"`
	// DrillInterval is the longest allowed time between two drills of each service.
	DrillInterval entry.Duration `json:"drill_interval,omitempty" yaml:"drill_interval,omitempty"`
	// MaxBackupAge is how old the newest backup may be, unless a backup check sets its own limit.
	MaxBackupAge entry.Duration `json:"max_backup_age,omitempty" yaml:"max_backup_age,omitempty"`
	// BackupRetention is how far back a restore must be possible.
	BackupRetention entry.Duration `json:"backup_retention,omitempty" yaml:"backup_retention,omitempty"`
	// MaxCommitDelay is the longest round trip to a synchronous standby that the risk analysis
	// accepts. A cluster does not inherit it, because the analysis compares it for each service.
	MaxCommitDelay entry.Duration `json:"max_commit_delay,omitempty" yaml:"max_commit_delay,omitempty"`

	// These lists restrict fencing, switchovers and approvals to the given roles. An empty list
	// allows every role that has the permission. Admins are always allowed.
	FenceRoles      []string `json:"fence_roles,omitempty" yaml:"fence_roles,omitempty"`
	SwitchoverRoles []string `json:"switchover_roles,omitempty" yaml:"switchover_roles,omitempty"`
	ApproveRoles    []string `json:"approve_roles,omitempty" yaml:"approve_roles,omitempty"`
}

// objectives returns what the tier requires of its services.
func (t *Tier) objectives() service.Objectives {
	return service.Objectives{
		RTO:             time.Duration(t.RTO),
		RPO:             (*time.Duration)(t.RPO),
		DrillInterval:   time.Duration(t.DrillInterval),
		MaxBackupAge:    time.Duration(t.MaxBackupAge),
		BackupRetention: time.Duration(t.BackupRetention),
	}
}

// Tier returns the configured tier with the given name, or nil.
func (c *Config) Tier(name string) *Tier {
	for i := range c.Tiers {
		if c.Tiers[i].Name == name {
			return &c.Tiers[i]
		}
	}
	return nil
}

// ApprovalPolicy returns which requests for a cluster need the approval of a second person, and how
// long they wait for it. Each value comes from the cluster, or else from [Config.ClusterTier], or
// else from the default.
func (c *Config) ApprovalPolicy(spec *cluster.ClusterSpec) (policy string, wait time.Duration) {
	policy = spec.Approval
	wait = time.Duration(spec.ApprovalTimeout)
	tier := c.ClusterTier(spec)
	if policy == "" {
		policy = tier.Approval
	}
	if wait <= 0 {
		wait = time.Duration(tier.ApprovalTimeout)
	}
	if policy == "" {
		policy = cluster.ApprovalNone
	}
	if wait <= 0 {
		wait = cluster.DefaultApprovalTimeout
	}
	return policy, min(wait, entry.Forever)
}

// TierAllows reports whether the tier of the named cluster lets a role use a permission on that
// cluster. A tier only restricts permissions, so the result is true if there is no such cluster or
// tier. The caller must check separately that the role has the permission.
func (s *State) TierAllows(name, role string, permission access.Permission) bool {
	spec := s.Config.Cluster(name)
	if spec == nil {
		return true
	}
	tier := s.Config.Tier(spec.Tier)
	if tier == nil || role == access.RoleAdmin {
		return true
	}
	var allowedRoles []string
	switch permission {
	case access.PermissionFence, access.PermissionConfirmOff:
		allowedRoles = tier.FenceRoles
	case access.PermissionSwitchover:
		allowedRoles = tier.SwitchoverRoles
	case access.PermissionApprove:
		allowedRoles = tier.ApproveRoles
	}
	return len(allowedRoles) == 0 || slices.Contains(allowedRoles, role)
}

// validateTiers adds to v the errors in the tiers, and an error for each cluster that refers to an
// unknown tier.
func validateTiers(v *host.Validator, cfg *Config) {
	seen := v.DefinedNames("tier")
	for i := range cfg.Tiers {
		tier := &cfg.Tiers[i]
		path := fmt.Sprintf("tiers[%d]", i)
		v.CheckName(seen, path+".name", tier.Name, "tier")
		v.OneOf(path+".approval", tier.Approval, "", cluster.ApprovalNone, cluster.ApprovalOverrides,
			cluster.ApprovalTwoPerson)
		v.OneOf(path+".alert_severity", tier.AlertSeverity, "", alert.Info, alert.Warning, alert.Critical)
		if tier.BackupRetention > 0 && tier.BackupRetention < tier.MaxBackupAge {
			v.Add(path+".backup_retention", "`backup_retention` of tier %q is shorter than its `max_backup_age`. The "+
				"newest backup could be deleted before the next backup is due. Increase `backup_retention` or reduce "+
				"`max_backup_age`", tier.Name)
		}
		for _, duration := range [...]struct {
			name string
			n    *entry.Duration
		}{
			{"rto", &tier.RTO},
			{"rpo", tier.RPO},
			{"approval_timeout", &tier.ApprovalTimeout},
			{"drill_interval", &tier.DrillInterval},
			{"max_backup_age", &tier.MaxBackupAge},
			{"backup_retention", &tier.BackupRetention},
			{"max_commit_delay", &tier.MaxCommitDelay},
		} {
			if duration.n != nil && *duration.n < 0 {
				v.Add(path+"."+duration.name, "`%s` of tier %q must not be negative", duration.name, tier.Name)
			}
		}
		for _, list := range [...]struct {
			name  string
			roles []string
			p     access.Permission
		}{
			{"fence_roles", tier.FenceRoles, access.PermissionFence},
			{"switchover_roles", tier.SwitchoverRoles, access.PermissionSwitchover},
			{"approve_roles", tier.ApproveRoles, access.PermissionApprove},
		} {
			for j, role := range list.roles {
				if !(access.Grant{Role: role}).Allows(list.p) {
					v.Add(fmt.Sprintf("%s.%s[%d]", path, list.name, j),
						"role %q cannot be listed in `%s`, because it lacks the required permission. Use one of %s",
						role, list.name,
						strings.Join(access.RolesWithPermission(list.p), ", "))
				}
			}
		}
	}
	for i := range cfg.Clusters {
		if c := &cfg.Clusters[i]; c.Tier != "" && !seen[c.Tier] {
			v.AddMissing("tier", c.Tier, fmt.Sprintf("clusters[%d].tier", i),
				"cluster %q refers to tier %q, which is not configured", c.Name, c.Tier)
		}
	}
}
