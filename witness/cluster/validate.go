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

// Validate checks the settings that all clusters have, and lets the kind of each cluster check the
// rest. It adds all errors to v.
func Validate(v *host.Validator, list []ClusterSpec, kinds Kinds) {
	seen := v.DefinedNames("cluster")
	if len(list) > maxClusters {
		v.Add("clusters", "the configuration has %d clusters, but the limit is %d", len(list), maxClusters)
	}
	for i := range list {
		spec := &list[i]
		path := fmt.Sprintf("clusters[%d]", i)
		v.CheckName(seen, path+".name", spec.Name, "cluster")
		v.CheckDNSPolicy(path+".primary_dns_policy", &spec.PrimaryDNSPolicy, "last-good")
		replicas := spec.ReplicaDNSPolicy
		if replicas.WhenEmpty == "last-good" {
			v.Add(path+".replica_dns_policy.when_empty",
				"`replica_dns_policy` does not support `when_empty: last-good`. Use `when_empty: fixed` instead. "+
					"Under `fixed`, list only the addresses of servers on which "+
					"stale reads are acceptable")
			replicas.WhenEmpty = ""
		}
		v.CheckDNSPolicy(path+".replica_dns_policy", &replicas)
		kind := kinds.Of(spec)
		if kind.Name() != spec.Kind {
			v.Add(path+".kind", "cluster %q has the unknown kind %q. Use one of %s", spec.Name, spec.Kind,
				strings.Join(kinds.Names(), ", "))
		}
		kind.Validate(v, path, spec)
		v.OneOf(path+".guest_watchdog", spec.GuestWatchdog, "", GuestWatchdogIgnore, GuestWatchdogAssume)
		validatePowerOn(v, path, spec, kind)
		validateStorage(v, path, spec, kind)
		validateDrift(v, path, spec)
	}
	validateSharing(v, list, kinds)
}

// ValidateRequestPolicy checks the approval and rate limit settings of a cluster. The path is the
// position of the cluster in the configuration.
func ValidateRequestPolicy(v *host.Validator, path string, spec *ClusterSpec) {
	v.OneOf(path+".approval", spec.Approval, "", ApprovalNone, ApprovalOverrides, ApprovalTwoPerson)
	for name, n := range map[string]int64{
		"fence_limit":      int64(spec.FenceLimit),
		"fence_window":     int64(spec.FenceWindow),
		"approval_timeout": int64(spec.ApprovalTimeout),
	} {
		if n < 0 {
			v.Add(path+"."+name, "`%s` of cluster %q must not be negative", name, spec.Name)
		}
	}
}

// ValidatePrefix rejects a cluster whose etcd key prefix is malformed, equals that of an earlier
// cluster, or is nested with it. A leader key could otherwise belong to two clusters.
func ValidatePrefix(v *host.Validator, path string, spec *ClusterSpec) {
	seen := v.Owners("prefix")
	prefix := spec.Prefix()
	// Patroni shows a Citus group as "<scope>/<group>", so a scope of that form gets specific
	// advice.
	scope, group, hasSlash := strings.Cut(strings.Trim(spec.Scope, "/"), "/")
	hasTwoSegments := hasSlash && scope != "" && group != ""
	if hasTwoSegments && !strings.Contains(group, "/") {
		namespace := strings.Trim(spec.Namespace, "/")
		if namespace == "" {
			namespace = "service"
		}
		v.Add(path+".scope",
			"the scope of cluster %q must not contain a slash. "+
				"For a Citus group, use `namespace: %s/%s` and `scope: %q`",
			spec.Name, namespace, scope, group)
		return
	}
	hasDotSegment := strings.HasPrefix(prefix, "/./") || strings.Contains(prefix, "/../")
	hasBadSegment := strings.Contains(prefix, "//") || hasDotSegment
	if strings.Contains(spec.Scope, "/") || hasBadSegment {
		advice := "The prefix must not contain `//`, `/./` or `/../`. Check `namespace` and `scope`"
		if strings.Contains(spec.Scope, "/") {
			advice = fmt.Sprintf("`scope` must not contain a slash, but is %q", spec.Scope)
		}
		v.Add(path+".scope", "cluster %q has the invalid etcd key prefix %s. %s", spec.Name, prefix, advice)
		return
	}
	if other, dup := seen[prefix]; dup {
		v.Add(path+".scope",
			"cluster %q has the same etcd key prefix %s as cluster %q. Give the clusters different scopes",
			spec.Name, prefix, other)
		return
	}
	// The map contains the prefix of each earlier cluster, and each ancestor of such a prefix with
	// "<" in front. Nesting in either direction is thus found with a few lookups, even among many
	// clusters.
	for i := 1; i < len(prefix)-1; i++ {
		if prefix[i] != '/' {
			continue
		}
		if other, ok := seen[prefix[:i+1]]; ok {
			v.Add(path+".scope",
				"the key prefix %s of cluster %q is inside the prefix of cluster %q. "+
					"Give the clusters different scopes",
				prefix, spec.Name, other)
			return
		}
	}
	if below, ok := seen["<"+prefix]; ok {
		v.Add(path+".scope",
			"the key prefix of cluster %q is inside the prefix %s of cluster %q. Give the clusters different scopes",
			below, prefix, spec.Name)
		return
	}
	seen[prefix] = spec.Name
	for i := 1; i < len(prefix)-1; i++ {
		if prefix[i] == '/' {
			seen["<"+prefix[:i+1]] = spec.Name
		}
	}
}

// ValidateMembers checks the members and the DNS zone of a cluster. If needsFenceDevices is set,
// the host of each member must have a fence device.
func ValidateMembers(v *host.Validator, path string, spec *ClusterSpec, needsFenceDevices bool) {
	if spec.Zone != "" && !v.DefinedNames("zone")[textutil.FQDN(spec.Zone)] {
		v.AddMissing("zone", textutil.FQDN(spec.Zone), path+".zone",
			"cluster %q refers to zone %s, which is not configured",
			spec.Name, strings.TrimSuffix(textutil.FQDN(spec.Zone), "."))
	}
	if len(spec.Members) == 0 {
		v.Add(path+".members", "cluster %q has no members", spec.Name)
	}
	if len(spec.Members) > maxMembers {
		v.Add(path+".members", "cluster %q has %d members, but the limit is %d",
			spec.Name, len(spec.Members), maxMembers)
	}
	seen := map[string]bool{}
	for j, m := range spec.Members {
		memberPath := fmt.Sprintf("%s.members[%d]", path, j)
		v.CheckName(seen, memberPath+".name", m.Name, "member")
		if !v.DefinedNames("host")[m.Host] {
			v.AddMissing("host", m.Host, memberPath+".host", "member %q refers to host %q, which is not configured",
				m.Name, m.Host)
			continue
		}
		if h := v.Config.Host(m.Host); needsFenceDevices && len(h.Fence) == 0 {
			v.Add(memberPath+".host", "cluster %q has `fencing: required`, but host %q has no fence device",
				spec.Name, m.Host)
		}
	}
}

// RejectInapplicable reports each setting that has a value although it does not apply to the
// cluster's kind. The map contains the values by their configuration key.
func RejectInapplicable(v *host.Validator, path string, spec *ClusterSpec, set map[string]string) {
	for _, key := range textutil.SortedKeys(set) {
		if set[key] != "" {
			v.Add(path+"."+key, "the setting `%s` does not apply to a cluster of kind %s", key, spec.Kind)
		}
	}
}

// ValidateAcceptedEvidence checks the list accepted_evidence, which names the ways to establish
// that a failed primary has stopped. It also rejects a list with which no failover could be
// automatic.
func ValidateAcceptedEvidence(v *host.Validator, path string, spec *ClusterSpec, traits Traits) {
	seen := map[host.Evidence]bool{}
	for i, evidence := range spec.AcceptedEvidence {
		at := fmt.Sprintf("%s.accepted_evidence[%d]", path, i)
		switch {
		case !slices.Contains(configurableEvidence, evidence) && evidence != host.EvidenceStorage:
			v.Add(at, "in `accepted_evidence`, %q is unknown. Use one of %s, %s, %s, %s, "+
				"%s", evidence, host.EvidenceObservedOff,
				host.EvidenceFeedsOff, host.EvidenceSyncReplication, host.EvidenceSelfFenced, host.EvidenceOperator)
		case seen[evidence]:
			v.Add(at, "%q is listed twice in `accepted_evidence`", evidence)
		case evidence == host.EvidenceSyncReplication && !traits.SyncEvidence:
			v.Add(at, "`%s` is supported only for Patroni clusters. Remove it from `accepted_evidence`", evidence)
		}
		seen[evidence] = true
	}
	if len(spec.AcceptedEvidence) == 0 {
		return
	}
	if spec.Fencing == FencingNone {
		v.Add(path+".accepted_evidence",
			"`accepted_evidence` has no effect, because cluster %q has `fencing: none`. Remove `accepted_evidence`",
			spec.Name)
	}
	byPowerOff := seen[host.EvidenceObservedOff] || seen[host.EvidenceFeedsOff]
	withoutPowerOff := seen[host.EvidenceSelfFenced] || seen[host.EvidenceSyncReplication] || spec.AllowsAssumption()
	switch {
	case withoutPowerOff, seen[host.EvidenceStorage]:
	case spec.Fencing == FencingSelf:
		v.Add(path+".accepted_evidence",
			"with these settings, cluster %q can never fail over. It has `fencing: self`, "+
				"but does not accept self-fencing as evidence that the primary has stopped. "+
				"Add `%s` to `accepted_evidence`",
			spec.Name, host.EvidenceSelfFenced)
	case !byPowerOff:
		v.Add(path+".accepted_evidence",
			"cluster %q does not accept a power-off as fencing. Every failover therefore needs an operator's "+
				"confirmation. To fail over automatically, add `%s` (the host is reported off) or `%s` (its power "+
				"outlets are off) to `accepted_evidence`",
			spec.Name, host.EvidenceObservedOff, host.EvidenceFeedsOff)
	}
}

// ValidateTimedEvidence checks on_unconfirmed_fencing and self_fencing_margin of a Patroni or lease
// cluster.
func ValidateTimedEvidence(v *host.Validator, path string, spec *ClusterSpec) {
	if spec.OnUnconfirmedFencing == "release-after" {
		v.Add(path+".on_unconfirmed_fencing",
			"`on_unconfirmed_fencing: release-after` is not supported. Waiting for a fixed time does not prove that "+
				"the old primary has stopped. Remove the setting, so that a failover waits for fencing, a watchdog "+
				"or synchronous replication. If you accept the risk of split-brain, set it to `%s` "+
				"instead", UnconfirmedLeaseExpiry)
		return
	}
	v.OneOf(path+".on_unconfirmed_fencing", spec.OnUnconfirmedFencing, "", UnconfirmedBlock, UnconfirmedLeaseExpiry)
	delay := time.Duration(spec.SelfFencingMargin)
	if delay < 0 || delay > time.Hour {
		v.Add(path+".self_fencing_margin", "self_fencing_margin of cluster %q must be between 0s and 1h", spec.Name)
	}
	// A timer is involved if the cluster relies on a watchdog, or on the assumption that the
	// primary has stopped by then.
	usesTime := spec.AllowsAssumption() || spec.AcceptsEvidence(host.EvidenceSelfFenced)
	switch {
	case spec.Fencing == FencingNone && (spec.AllowsAssumption() || delay != 0):
		v.Add(path+".fencing", "cluster %q has `fencing: none`, but also has fencing settings, which have no effect. "+
			"Remove `on_unconfirmed_fencing`, `self_fencing` and `self_fencing_margin`. Without fencing, the cluster "+
			"fails over as soon as its lease expires",
			spec.Name)
	case delay != 0 && !usesTime:
		v.Add(path+".self_fencing_margin",
			"`self_fencing_margin` has no effect, because cluster %q never waits for self-fencing. "+
				"Remove the setting, or add `%s` to `accepted_evidence`",
			spec.Name, host.EvidenceSelfFenced)
	case spec.OnUnconfirmedFencing == UnconfirmedLeaseExpiry:
		if on, timeout := longestWatchdog(v.Config, spec); delay < timeout {
			v.Add(path+".self_fencing_margin",
				"`self_fencing_margin` of cluster %q is too short (%s). The watchdog of host %s needs %s to reset "+
					"the host, so a replica could be promoted while the old primary still runs. Set "+
					"`self_fencing_margin` to at least %[4]s",
				spec.Name, delay, on, timeout)
		}
	}
}

// longestWatchdog returns the longest timeout among the cluster's devices with the driver
// "watchdog", and the host of that device.
func longestWatchdog(cfg host.Config, spec *ClusterSpec) (on string, longest time.Duration) {
	for _, m := range spec.Members {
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

// RejectOtherKinds reports each setting that belongs to another kind. The argument own is the part
// of the ClusterSpec that belongs to the caller's kind, or nil.
func RejectOtherKinds(v *host.Validator, path string, spec *ClusterSpec, own any) {
	for _, part := range []any{spec.PatroniSpec, spec.CorosyncSpec, spec.LeaseSpec} {
		if part == own || reflect.ValueOf(part).IsZero() {
			continue
		}
		for field, value := range reflect.ValueOf(part).Fields() {
			if key, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); !value.IsZero() {
				RejectInapplicable(v, path, spec, map[string]string{key: "set"})
			}
		}
	}
}
