package cluster

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Losses adds to the collector what the clusters that are in use would lose under the next
// configuration, such as members, fencing or DNS names. The specs are the clusters of that
// configuration, and residencies has their limits on the location of the primary.
func (s *Registry) Losses(
	to *host.LossCollector, next Config, specs []ClusterSpec, residencies map[string]*Residency,
) {
	l := clusterLosses{to, s, next}
	for name, c := range s.clusters.All() {
		if !c.kind.Status(c).InUse {
			continue
		}
		l.Kind = "cluster"
		l.Name = name
		l.CurrentState = c.summaryMessage().String()
		if spec := next.Cluster(name); spec == nil {
			l.addRemovalLosses(c)
		} else {
			l.addChangeLosses(c, spec)
			l.addRoutingLosses(c.Spec, spec)
			l.addResidencyLoss(c, spec, residencies[name])
		}
	}
	l.addRenameLosses(specs)
}

// clusterLosses compares the current state with the next configuration, and collects the losses.
type clusterLosses struct {
	*host.LossCollector
	registry *Registry
	next     Config
}

// summaryMessage describes the primary and the epoch of a cluster, and how many members are
// connected.
func (c *Cluster) summaryMessage() message.Message {
	if !c.Traits().SinglePrimary {
		return message.New("cluster.summary-vote",
			"nodes", c.Primary, "connected", c.kind.Status(c).ConnectedMembers, "members", len(c.Spec.Members))
	}
	return message.New("cluster.summary",
		"primary", c.Primary, "epoch", c.Epoch, "connected", c.kind.Status(c).ConnectedMembers,
		"members", len(c.Spec.Members))
}

// describePrimary returns the name of the primary for a message, or a generic phrase if there is
// none.
func (c *Cluster) describePrimary() string {
	if c.Primary != "" {
		return c.Primary
	}
	return "the last primary"
}

// countFenceLevels returns the number of fencing levels of a host, or 0 if h is nil.
func countFenceLevels(h *host.Host) int {
	if h == nil {
		return 0
	}
	return len(h.FenceLevels())
}

// addRemovalLosses adds what a cluster loses when it is removed from the configuration.
func (l clusterLosses) addRemovalLosses(c *Cluster) {
	l.Add(host.LossVote, "%s", c.kind.RemovalEffect(l.registry, c))
	if l.registry.Kinds.Of(c.Spec).UsesFenceDevices(c.Spec) {
		l.Add(host.LossProtection, "the witnesses will no longer fence the cluster's hosts")
	}
	l.addDNSLoss(c.Spec)
	l.addRoutingLosses(c.Spec, &ClusterSpec{})
}

// addRoutingLosses adds the service addresses and the Sentinel name at which clients would no longer
// find the primary. A virtual IP is not a loss, because witness-agent holds it for as long as
// agent.yaml lists it.
func (l clusterLosses) addRoutingLosses(old, next *ClusterSpec) {
	for _, before := range old.ServiceAddresses {
		isKept := slices.ContainsFunc(next.ServiceAddresses, func(after ServiceAddress) bool {
			isSameAddress := host.CanonicalAddress(after.Address) == host.CanonicalAddress(before.Address)
			return isSameAddress && after.Method == before.Method
		})
		if before.Method == MethodBGP && !isKept {
			l.Add(host.LossNames, "the witnesses will no longer route the service address %s to the primary of %s",
				before.Address, old.Name)
		}
	}
	if old.SentinelName != "" && next.SentinelName != old.SentinelName {
		l.Add(host.LossNames, "Sentinel clients will no longer find the primary of %s under the master name %s",
			old.Name, old.SentinelName)
	}
}

// addRenameLosses adds a loss for each running, unconfigured Patroni cluster that is about to be
// configured under a name other than its scope. If Patroni's credential only has the role for the
// scope, it loses access to its keys.
func (l clusterLosses) addRenameLosses(specs []ClusterSpec) {
	for _, u := range l.registry.UnconfiguredClusters() {
		own := &ClusterSpec{Name: u.Scope}
		for i := range specs {
			c := &specs[i]
			isRenamed := c.Name != u.Scope && c.Scope == u.Scope
			if !isRenamed {
				continue
			}
			hasSameKeys := l.registry.Kinds.Prefix(c) == own.Prefix() && u.usesPrefix(own.Prefix())
			if !hasSameKeys || !l.registry.AccessChecker.RenameLosesAccess(u.Scope, c.Name) {
				continue
			}
			l.Kind = "cluster"
			l.Name = c.Name
			l.CurrentState = u.Leader + " is primary, and the cluster is not in Quorate's configuration yet"
			l.Add(host.LossVote,
				"Patroni will lose access to its etcd keys and stop the primary within seconds. The cluster's new "+
					"name, %[2]s, differs from Patroni's `scope`, %[1]s. Patroni would therefore need the role "+
					"cluster:%[2]s, but its credential has only the role cluster:%[1]s. Grant the role cluster:%[2]s "+
					"first, or name the cluster %[1]s", u.Scope, c.Name)
		}
	}
}

// addDNSLoss adds the loss of a cluster's DNS names, if it has any.
func (l clusterLosses) addDNSLoss(spec *ClusterSpec) {
	if spec.Zone != "" {
		zone := strings.TrimSuffix(textutil.FQDN(spec.Zone), ".")
		l.Add(host.LossNames, "the DNS names under %s.%s will no longer resolve", spec.Name, zone)
	}
}

// addChangeLosses adds what a cluster loses under its new spec: connected members, fencing levels,
// fencing as a whole, or DNS names.
func (l clusterLosses) addChangeLosses(c *Cluster, spec *ClusterSpec) {
	for i := range c.Spec.Members {
		old := &c.Spec.Members[i]
		m := spec.Member(old.Name)
		if m == nil {
			if c.kind.MemberStatus(l.registry, c, old.Name).Connected {
				l.Add(host.LossVote,
					"%s is connected but will no longer be a member. "+
						"It will not be allowed to run as the primary of %s",
					old.Name, spec.Name)
			}
			continue
		}
		before := countFenceLevels(l.registry.HostSpec(old.Host))
		after := countFenceLevels(l.next.Host(m.Host))
		if l.registry.Kinds.Of(spec).UsesFenceDevices(spec) && after < before {
			l.Add(host.LossProtection, "host %s has %s now, but will have only %d after this change",
				m.Host, textutil.FormatCount(before, "fencing level"), after)
		}
	}
	if l.registry.Kinds.Of(c.Spec).UsesFenceDevices(c.Spec) && !l.registry.Kinds.Of(spec).UsesFenceDevices(spec) {
		l.Add(host.LossProtection, "the witnesses will no longer fence the cluster's hosts")
	}
	if c.Spec.Zone != "" && (spec.Zone == "" || textutil.FQDN(spec.Zone) != textutil.FQDN(c.Spec.Zone)) {
		l.addDNSLoss(c.Spec)
	}
}

// addResidencyLoss adds a loss if data residency would leave a cluster with only one member that may
// become the primary.
func (l clusterLosses) addResidencyLoss(c *Cluster, spec *ClusterSpec, next *Residency) {
	if len(spec.Members) > 1 && next.CountAllowed(spec) == 1 && c.residency.CountAllowed(c.Spec) > 1 {
		l.Add(host.LossProtection, "the data residency rules will allow only one member to become the primary. "+
			"If that member fails, the cluster will stay down")
	}
}
