package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// Limits of a configuration.
const (
	maxClusters = 20000
	maxMembers  = 32
)

// Validate checks what all clusters have, and lets the kind of each check the rest.
func Validate(v *host.Validator, list []ClusterSpec, kinds Kinds) {
	seen := v.DefinedNames("cluster")
	if len(list) > maxClusters {
		v.Add("clusters", "the configuration has %d clusters, but the limit is %d", len(list), maxClusters)
	}
	for i := range list {
		c := &list[i]
		p := fmt.Sprintf("clusters[%d]", i)
		v.CheckName(seen, p+".name", c.Name, "cluster")
		v.CheckDNSPolicy(p+".primary_dns_policy", &c.PrimaryDNSPolicy, "last-good")
		replicas := c.ReplicaDNSPolicy
		if replicas.WhenEmpty == "last-good" {
			v.Add(p+".replica_dns_policy.when_empty",
				"`last-good` is not supported for replicas. The witnesses do not record which replicas were healthy. "+
					"Use `fixed` instead, and list servers that clients may read from even if the data there is stale")
			replicas.WhenEmpty = ""
		}
		v.CheckDNSPolicy(p+".replica_dns_policy", &replicas)
		kind := kinds.Of(c)
		if kind.Name() != c.Kind {
			v.Add(p+".kind", "cluster %q has the unknown kind %q. Use one of %s", c.Name, c.Kind,
				strings.Join(kinds.Names(), ", "))
		}
		kind.Validate(v, p, c)
		validatePowerOn(v, p, c, kind)
	}
	validateSharing(v, list, kinds)
}

// ValidateRequestPolicy checks the policies of fence orders.
func ValidateRequestPolicy(v *host.Validator, p string, c *ClusterSpec) {
	v.OneOf(p+".approval", c.Approval, "", ApprovalNone, ApprovalOverrides, ApprovalTwoPerson)
	for name, n := range map[string]int64{"fence_limit": int64(c.FenceLimit), "fence_window": int64(c.FenceWindow), "approval_timeout": int64(c.ApprovalTimeout)} {
		if n < 0 {
			v.Add(p+"."+name, "%s of cluster %q must not be negative", name, c.Name)
		}
	}
}

// ValidatePrefix refuses clusters whose keys cannot be told apart: the same prefix, or
// one below the other, where a leader key would belong to two clusters.
func ValidatePrefix(v *host.Validator, p string, c *ClusterSpec) {
	seen := v.Owners("prefix")
	own := c.Prefix()
	if above, group, ok := strings.Cut(strings.Trim(c.Scope, "/"), "/"); ok && above != "" && group != "" && !strings.Contains(group, "/") {
		ns := strings.Trim(c.Namespace, "/")
		v.Add(p+".scope",
			"the scope of cluster %q must not contain a slash. For a Citus group, use `namespace: %s/%s` and `scope: %q`",
			c.Name, textutil.Either(ns != "", ns, "service"), above, group)
		return
	}
	if strings.Contains(c.Scope, "/") || strings.Contains(own, "//") || strings.HasPrefix(own, "/./") || strings.Contains(own, "/../") {
		advice := "The prefix must not have an empty segment or a segment of dots. Check `namespace` and `scope`"
		if strings.Contains(c.Scope, "/") {
			advice = "`scope` must not contain a slash"
		}
		v.Add(p+".scope", "cluster %q has the invalid etcd key prefix %s. %s", c.Name, own, advice)
		return
	}
	if other, dup := seen[own]; dup {
		v.Add(p+".scope", "cluster %q has the same etcd key prefix %s as cluster %q. Give the clusters different scopes", c.Name, own, other)
		return
	}
	// Every proper prefix of the key path that ends in a slash is looked up both
	// ways, so that many clusters cost little.
	for i := 1; i < len(own)-1; i++ {
		if own[i] != '/' {
			continue
		}
		if other, ok := seen[own[:i+1]]; ok {
			v.Add(p+".scope",
				"the key prefix %s of cluster %q is inside the prefix of cluster %q. Give the clusters different scopes",
				own, c.Name, other)
			return
		}
	}
	if below, ok := seen["<"+own]; ok {
		v.Add(p+".scope",
			"the key prefix of cluster %q is inside the prefix %s of cluster %q. Give the clusters different scopes",
			below, own, c.Name)
		return
	}
	seen[own] = c.Name
	for i := 1; i < len(own)-1; i++ {
		if own[i] == '/' {
			seen["<"+own[:i+1]] = c.Name
		}
	}
}

// ValidateMembers checks who is in a cluster, and the zone in which they are named. In a guarded one each needs a fence device.
func ValidateMembers(v *host.Validator, p string, c *ClusterSpec, guarded bool) {
	if c.Zone != "" && !v.DefinedNames("zone")[textutil.FQDN(c.Zone)] {
		v.AddMissing("zone", textutil.FQDN(c.Zone), p+".zone", "cluster %q refers to zone %s, which is not configured",
			c.Name, textutil.FQDN(c.Zone))
	}
	if len(c.Members) == 0 {
		v.Add(p+".members", "cluster %q has no members", c.Name)
	}
	if len(c.Members) > maxMembers {
		v.Add(p+".members", "cluster %q has %d members, but the limit is %d", c.Name, len(c.Members), maxMembers)
	}
	seen := map[string]bool{}
	for j, m := range c.Members {
		mp := fmt.Sprintf("%s.members[%d]", p, j)
		v.CheckName(seen, mp+".name", m.Name, "member")
		if !v.DefinedNames("host")[m.Host] {
			v.AddMissing("host", m.Host, mp+".host", "member %q refers to host %q, which is not configured", m.Name, m.Host)
			continue
		}
		if h := v.Config.Host(m.Host); guarded && len(h.Fence) == 0 {
			v.Add(mp+".host", "cluster %q has `fencing: required`, but host %q has no fence device", c.Name, m.Host)
		}
	}
}

// RejectInapplicable reports settings that mean nothing for the kind of a cluster.
func RejectInapplicable(v *host.Validator, p string, c *ClusterSpec, set map[string]string) {
	for _, key := range textutil.SortedKeys(set) {
		if set[key] != "" {
			v.Add(p+"."+key, "%s does not apply to a cluster of kind %s", key, c.Kind)
		}
	}
}

// ValidateAcceptedEvidence checks which evidence a cluster accepts.
func ValidateAcceptedEvidence(v *host.Validator, p string, c *ClusterSpec, traits Traits) {
	seen := map[host.Evidence]bool{}
	for i, g := range c.AcceptedEvidence {
		at := fmt.Sprintf("%s.accepted_evidence[%d]", p, i)
		switch {
		case !slices.Contains(unlockable, g):
			v.Add(at, "in `accepted_evidence`, %q is not one of %s, %s, %s, %s, %s", g, host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceSyncReplication, host.EvidenceSelfFenced, host.EvidenceOperator)
		case seen[g]:
			v.Add(at, "%q is listed twice in `accepted_evidence`", g)
		case g == host.EvidenceSyncReplication && !traits.SyncEvidence:
			v.Add(at, "the evidence %s is supported only for Patroni clusters. Remove it", g)
		}
		seen[g] = true
	}
	if len(c.AcceptedEvidence) == 0 {
		return
	}
	if c.Fencing == FencingNone {
		v.Add(p+".accepted_evidence", "`accepted_evidence` has no effect, because cluster %q has `fencing: none`. Remove `accepted_evidence`", c.Name)
	}
	byPowerOff := seen[host.EvidenceObservedOff] || seen[host.EvidenceFeedsOff]
	withoutPowerOff := seen[host.EvidenceSelfFenced] || seen[host.EvidenceSyncReplication] || c.AllowsAssumption()
	switch {
	case withoutPowerOff:
	case c.Fencing == FencingSelf:
		v.Add(p+".accepted_evidence",
			"with these settings, cluster %q can never fail over. With `fencing: self`, no fence device confirms that the primary is off. "+
				"Add %s to `accepted_evidence`",
			c.Name, host.EvidenceSelfFenced)
	case !byPowerOff:
		v.Add(p+".accepted_evidence",
			"with these settings, every failover of cluster %q needs an operator's confirmation. "+
				"To fail over automatically after a fence device powers the primary off, add %s or %s to `accepted_evidence`",
			c.Name, host.EvidenceObservedOff, host.EvidenceFeedsOff)
	}
}

// ValidateTimedEvidence checks on_unconfirmed_fencing and self_fencing_margin of a Patroni or lease cluster.
func ValidateTimedEvidence(v *host.Validator, p string, c *ClusterSpec) {
	if c.OnUnconfirmedFencing == "release-after" {
		v.Add(p+".on_unconfirmed_fencing",
			"`release-after` is not supported, because a delay does not show that the primary has stopped. "+
				"Remove `on_unconfirmed_fencing` to rely on a watchdog or synchronous replication, "+
				"or set it to `%s` to accept the risk of split-brain", UnconfirmedLeaseExpiry)
		return
	}
	v.OneOf(p+".on_unconfirmed_fencing", c.OnUnconfirmedFencing, "", UnconfirmedBlock, UnconfirmedLeaseExpiry)
	delay := time.Duration(c.SelfFencingMargin)
	if delay < 0 || delay > time.Hour {
		v.Add(p+".self_fencing_margin", "self_fencing_margin of cluster %q must be between 0s and 1h", c.Name)
	}
	usesTime := c.AllowsAssumption() || c.AcceptsEvidence(host.EvidenceSelfFenced)
	switch {
	case c.Fencing == FencingNone && (c.AllowsAssumption() || delay != 0):
		v.Add(p+".fencing", "cluster %q has `fencing: none`, so it fails over as soon as its lease expires. "+
			"Remove `on_unconfirmed_fencing`, `self_fencing` and `self_fencing_margin`, which have no effect", c.Name)
	case delay != 0 && !usesTime:
		v.Add(p+".self_fencing_margin",
			"`self_fencing_margin` has no effect, because cluster %q never waits for self-fencing. "+
				"Remove the setting, or add %s to `accepted_evidence`",
			c.Name, host.EvidenceSelfFenced)
	case c.OnUnconfirmedFencing == UnconfirmedLeaseExpiry:
		if on, timeout := longestWatchdog(v.Config, c); delay < timeout {
			v.Add(p+".self_fencing_margin",
				"cluster %q could promote a replica before the old primary is reset. It would wait %s after the lease expires, "+
					"but the watchdog of %s needs %s. Set `self_fencing_margin` to at least %[4]s",
				c.Name, delay, on, timeout)
		}
	}
}

// longestWatchdog returns the host with the longest timeout among the devices with driver "watchdog".
func longestWatchdog(cfg host.Config, c *ClusterSpec) (on string, longest time.Duration) {
	for _, m := range c.Members {
		h := cfg.Host(m.Host)
		if h == nil {
			continue
		}
		for _, step := range h.Fence {
			device := cfg.Device(step.Device)
			if device == nil || device.Driver != "watchdog" {
				continue
			}
			if timeout, err := time.ParseDuration(device.Settings["timeout"]); err == nil && timeout > longest {
				on = m.Host
				longest = timeout
			}
		}
	}
	return on, longest
}

// RejectOtherKinds reports each setting that belongs to another kind. The argument own is the part of
// the ClusterSpec that belongs to the caller's kind, or nil.
func RejectOtherKinds(v *host.Validator, path string, c *ClusterSpec, own any) {
	for _, part := range []any{c.PatroniSpec, c.CorosyncSpec, c.LeaseSpec} {
		if part == own || reflect.ValueOf(part).IsZero() {
			continue
		}
		for field, value := range reflect.ValueOf(part).Fields() {
			if key, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); !value.IsZero() {
				RejectInapplicable(v, path, c, map[string]string{key: "set"})
			}
		}
	}
}
