package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/kv"
)

// This file applies data residency: business services can limit the jurisdictions in which the
// primary of a cluster may run. Package service derives the limits from the configuration, and
// rejects a configuration that places a replica elsewhere than the services allow.
//
// Invariant: an excluded member is never promoted, and no override changes that. A member that is
// already running as the primary keeps its role, because stopping it would cause an outage.

// RuleResidency refuses the promotion of a member in a jurisdiction that is not allowed.
const RuleResidency = "promotion.residency"

// Residency describes which members of one cluster may become its primary. It is immutable.
//
// It names no service, because a user who may view the cluster may not be allowed to view the
// services that depend on it.
type Residency struct {
	// Allowed lists the jurisdictions that all services of the cluster allow for its primary.
	Allowed []string
	// Jurisdictions maps each configured member to the jurisdiction of its site.
	Jurisdictions map[string]string
}

// Allows reports whether a member may become the primary. A nil Residency allows every member. Any
// other excludes a member that is not configured, because its location is unknown.
func (r *Residency) Allows(member string) bool {
	return r == nil || slices.Contains(r.Allowed, r.Jurisdictions[member])
}

// Check returns an error unless [Residency.Allows] the member. The error refers to the member as
// "it".
func (r *Residency) Check(member string) error {
	if r.Allows(member) {
		return nil
	}
	jurisdiction := r.Jurisdictions[member]
	if jurisdiction == "" {
		return errors.New("its jurisdiction is unknown, so the data residency rules do not allow it to be the primary")
	}
	return fmt.Errorf("it is in the jurisdiction %s, but data residency allows the primary only in %s",
		jurisdiction, strings.Join(r.Allowed, " or "))
}

// CountAllowed returns how many members of a cluster may become its primary.
func (r *Residency) CountAllowed(spec *ClusterSpec) (count int) {
	for i := range spec.Members {
		if r.Allows(spec.Members[i].Name) {
			count++
		}
	}
	return count
}

// SetResidencies replaces the residency of all clusters, by name. It must be called with each new
// configuration, before the clusters are configured or loaded.
func (s *Registry) SetResidencies(byCluster map[string]*Residency) { s.residencies = byCluster }

// Residency returns the limits on the location of the primary, or nil if there are none.
func (c *Cluster) Residency() *Residency { return c.residency }

// CheckResidency returns an error if data residency forbids a member to become or stay the primary.
// runsAsPrimary reports that the member's database already accepts writes. Such a member may take a
// vacant leader key, which it has to do after a migration to the witnesses or after their restore.
func (c *Cluster) CheckResidency(member string, runsAsPrimary bool) error {
	if c.Primary == member || c.Primary == "" && runsAsPrimary {
		return nil
	}
	return c.residency.Check(member)
}

// CheckGroupResidency returns an error if data residency forbids the promotion of a replica, or keeps
// another cluster of its colocation group from following it to the same host.
func (s *Registry) CheckGroupResidency(c *Cluster, member string) error {
	target := c.Spec.Member(member)
	if err := c.CheckResidency(member, false); err != nil || target == nil {
		return err
	}
	for _, other := range s.ColocationGroup(c)[1:] { // The first element is c itself.
		follower := other.Spec.MemberOn(target.Host)
		if follower == nil {
			continue
		}
		if err := other.CheckResidency(follower.Name, false); err != nil {
			return fmt.Errorf("the colocated cluster %s would have to switch over too. "+
				"Its member %s cannot become the primary, because %w", other.Name, follower.Name, err)
		}
	}
	return nil
}

// ResidencyViolation describes a member that runs where data residency does not allow it.
type ResidencyViolation struct {
	Member    string
	IsPrimary bool
	Text      string // Text is one sentence that explains the violation.
	Remedy    api.Remedy
}

// ResidencyViolations returns the current violations of a cluster, starting with its primary. A
// member that reports to the witnesses without being configured counts too, because it may have a
// copy of the data in any jurisdiction.
func (c *Cluster) ResidencyViolations() (out []ResidencyViolation) {
	if c.residency == nil {
		return nil
	}
	if c.Spec.Member(c.Primary) != nil && !c.residency.Allows(c.Primary) {
		out = append(out, ResidencyViolation{
			Member:    c.Primary,
			IsPrimary: true,
			Text: fmt.Sprintf("primary %s of %s runs in %s. However, data residency allows the primary only in %s",
				c.Primary, c.Name,
				c.residency.Jurisdictions[c.Primary], strings.Join(c.residency.Allowed, " or ")),
			Remedy: api.Remedy{
				Text:    "switch over to a member in an allowed jurisdiction:",
				Command: "witnessctl switchover " + c.Name + " --reason 'data residency'",
			},
		})
	}
	for i := range c.Members {
		if m := &c.Members[i]; m.Host == "" {
			out = append(out, ResidencyViolation{
				Member:    m.Name,
				IsPrimary: m.Name == c.Primary,
				Text: fmt.Sprintf("%s is not a configured member of cluster %s, "+
					"so its data residency cannot be checked",
					m.Name, c.Name),
				Remedy: api.Remedy{Text: "add " + m.Name + " to `members`, or stop it and delete its data"},
			})
		}
	}
	return out
}

// withResidency lowers a good health status if the cluster violates data residency.
func withResidency(c *Cluster, h health.Health) health.Health {
	violations := c.ResidencyViolations()
	if len(violations) == 0 || h.Status != health.Protected && h.Status != health.Partial {
		return h
	}
	lowered := health.New(c.Name, health.CauseResidency, "", "%s", violations[0].Text)
	lowered.NextSteps = append([]api.Remedy{violations[0].Remedy}, h.NextSteps...)
	lowered.Scenarios = h.Scenarios
	return lowered
}

// AddResidencyStep adds the advice for a cluster that has no candidate for promotion, and in which
// data residency excludes a running member.
func (w *RemediationBuilder) AddResidencyStep(spec *MemberSpec) {
	w.AddStep(fmt.Sprintf("%s cannot be promoted, because the data residency rules do not allow its location. "+
		"Start or add a replica in %s. Alternatively, "+
		"allow the jurisdiction of %[1]s in the `residency` setting of the services that depend on cluster %[3]s",
		spec.Name, strings.Join(w.Cluster.residency.Allowed, " or "), w.Cluster.Name), "", "")
}

// ResidencyEnforcer is a kind whose members elect their primary through keys that they write
// themselves. Its methods must be deterministic. They are called only for a cluster with a
// [Residency], and whether or not the cluster uses fencing. key is relative to the cluster's prefix.
type ResidencyEnforcer interface {
	// CheckResidencyOfPut refuses a write that would promote an excluded member, or ask for that.
	CheckResidencyOfPut(c *Cluster, key string, value []byte) *entry.Error
	// RestrictValue returns the value to store instead of the one that a client writes.
	RestrictValue(c *Cluster, key string, value []byte) []byte
	// ApplyResidency adapts the existing keys to a new configuration.
	ApplyResidency(tx Tx, name string)
}

// residencyEnforcer returns nil unless the cluster has a residency, and its kind enforces the
// residency on keys.
func (c *Cluster) residencyEnforcer() ResidencyEnforcer {
	if c == nil || c.residency == nil {
		return nil
	}
	enforcer, _ := c.kind.(ResidencyEnforcer)
	return enforcer
}

// restrictPuts returns a transaction in which [ResidencyEnforcer.RestrictValue] has been applied to
// each put. It does not modify req.
func (s *Registry) restrictPuts(req kv.TxnRequest) kv.TxnRequest {
	if len(s.residencies) > 0 {
		req.Success = s.restrictOps(req.Success)
		req.Failure = s.restrictOps(req.Failure)
	}
	return req
}

// restrictOps is like restrictPuts for one branch of a transaction.
func (s *Registry) restrictOps(ops []kv.Op) []kv.Op {
	ops = slices.Clone(ops)
	for i, op := range ops {
		if op.Txn != nil {
			ops[i].Txn = new(s.restrictPuts(*op.Txn))
		}
		if op.Put == nil {
			continue
		}
		name, key := s.ClusterOfKey(string(op.Put.Key))
		if enforcer := s.Cluster(name).residencyEnforcer(); enforcer != nil {
			put := *op.Put
			put.Value = enforcer.RestrictValue(s.Cluster(name), key, put.Value)
			ops[i].Put = &put
		}
	}
	return ops
}
