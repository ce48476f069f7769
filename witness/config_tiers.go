package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Tier says how much a kind of cluster matters: what is promised of it, and who
// has to agree to what is done to it.
type Tier struct {
	Name string         `json:"name" yaml:"name"`
	RTO  entry.Duration `json:"rto,omitempty" yaml:"rto,omitempty"` // how long a failover may take
	// RPO is the span of writes that may be lost. 0 allows no loss, and nil sets no objective.
	RPO *entry.Duration `json:"rpo,omitempty" yaml:"rpo,omitempty"`

	Approval        string         `json:"approval,omitempty" yaml:"approval,omitempty"`                 // of its clusters, unless they say otherwise
	ApprovalTimeout entry.Duration `json:"approval_timeout,omitempty" yaml:"approval_timeout,omitempty"` // as of a cluster

	// Roles that may do it; empty = all that can. An admin always may.
	FenceRoles      []string `json:"fence_roles,omitempty" yaml:"fence_roles,omitempty"`
	SwitchoverRoles []string `json:"switchover_roles,omitempty" yaml:"switchover_roles,omitempty"`
	ApproveRoles    []string `json:"approve_roles,omitempty" yaml:"approve_roles,omitempty"`
}

// Tier returns the declared tier called name, or nil.
func (c *Config) Tier(name string) *Tier {
	for i := range c.Tiers {
		if c.Tiers[i].Name == name {
			return &c.Tiers[i]
		}
	}
	return nil
}

// ApprovalPolicy returns which orders for a cluster need a second person, and how
// long they wait for one: as the cluster says, else as its tier does.
func (c *Config) ApprovalPolicy(spec *cluster.ClusterSpec) (policy string, wait time.Duration) {
	policy, wait = spec.Approval, time.Duration(spec.ApprovalTimeout)
	if t := c.Tier(spec.Tier); t != nil {
		if policy == "" {
			policy = t.Approval
		}
		if wait <= 0 {
			wait = time.Duration(t.ApprovalTimeout)
		}
	}
	if policy == "" {
		policy = cluster.ApprovalNone
	}
	if wait <= 0 {
		wait = cluster.DefaultApprovalTimeout
	}
	return policy, min(wait, entry.Forever)
}

// TierAllows says whether the tier of a cluster lets a role do something to it.
func (s *State) TierAllows(name, role string, p access.Permission) bool {
	spec := s.Config.Cluster(name)
	if spec == nil {
		return true
	}
	t := s.Config.Tier(spec.Tier)
	if t == nil || role == access.RoleAdmin {
		return true
	}
	var only []string
	switch p {
	case access.PermissionFence, access.PermissionConfirmOff:
		only = t.FenceRoles
	case access.PermissionSwitchover:
		only = t.SwitchoverRoles
	case access.PermissionApprove:
		only = t.ApproveRoles
	}
	return len(only) == 0 || slices.Contains(only, role)
}

func validateTiers(v *host.Validator, cfg *Config) {
	seen := v.DefinedNames("tier")
	for i := range cfg.Tiers {
		t := &cfg.Tiers[i]
		p := fmt.Sprintf("tiers[%d]", i)
		v.CheckName(seen, p+".name", t.Name, "tier")
		v.OneOf(p+".approval", t.Approval, "", cluster.ApprovalNone, cluster.ApprovalOverrides, cluster.ApprovalTwoPerson)
		for _, d := range [...]struct {
			name string
			n    *entry.Duration
		}{{"rto", &t.RTO}, {"rpo", t.RPO}, {"approval_timeout", &t.ApprovalTimeout}} {
			if d.n != nil && *d.n < 0 {
				v.Add(p+"."+d.name, "%s of tier %q must not be negative", d.name, t.Name)
			}
		}
		for _, l := range [...]struct {
			name  string
			roles []string
			p     access.Permission
		}{{"fence_roles", t.FenceRoles, access.PermissionFence}, {"switchover_roles", t.SwitchoverRoles, access.PermissionSwitchover}, {"approve_roles", t.ApproveRoles, access.PermissionApprove}} {
			for j, role := range l.roles {
				if !(access.Grant{Role: role}).Allows(l.p) {
					v.Add(fmt.Sprintf("%s.%s[%d]", p, l.name, j),
						"role %q cannot be listed here. A tier cannot give a role a permission that the role lacks. Use one of %s", role,
						strings.Join(access.RolesWithPermission(l.p), ", "))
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
