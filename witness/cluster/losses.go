package cluster

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Losses adds what clusters that are in use would lose by the next configuration, which has these clusters.
func (s *Registry) Losses(to *host.LossCollector, next Config, specs []ClusterSpec) {
	l := clusterLosses{to, s, next}
	for name, c := range s.clusters.All() {
		if !c.kind.Status(c).InUse {
			continue
		}
		l.Kind, l.Name, l.CurrentState = "cluster", name, c.briefly().String()
		if spec := next.Cluster(name); spec == nil {
			l.removed(c)
		} else {
			l.changed(c, spec)
		}
	}
	l.renamed(specs)
}

type clusterLosses struct {
	*host.LossCollector
	s    *Registry
	next Config
}

// briefly says who holds a cluster and how many members are in touch.
func (c *Cluster) briefly() message.Message {
	return message.New("cluster.summary",
		"primary", c.Primary, "epoch", c.Epoch, "connected", c.kind.Status(c).ConnectedMembers,
		"members", len(c.Spec.Members))
}

func (c *Cluster) lastHolder() string {
	if c.Primary != "" {
		return c.Primary
	}
	return "the last primary"
}

// levels counts the ways to power a host off.
func levels(h *host.Host) int {
	if h == nil {
		return 0
	}
	return len(h.FenceLevels())
}

// removed says what the members meet when their cluster is declared no more.
func (l clusterLosses) removed(c *Cluster) {
	l.Add(host.LossVote, "%s", c.kind.RemovalEffect(l.s, c))
	if l.s.Kinds.Of(c.Spec).UsesFenceDevices(c.Spec) {
		l.Add(host.LossProtection, "the witnesses will no longer fence the cluster's hosts")
	}
	l.names(c.Spec)
}

// renamed finds databases that run here undeclared, and whose programs have the role of their
// scope: under another name that opens their keys no more.
func (l clusterLosses) renamed(specs []ClusterSpec) {
	for _, u := range l.s.UnconfiguredClusters() {
		own := &ClusterSpec{Name: u.Scope}
		for i := range specs {
			c := &specs[i]
			if c.Name == u.Scope || c.Scope != u.Scope || l.s.Kinds.Prefix(c) != own.Prefix() || !u.keeps(own.Prefix()) || !l.s.AccessChecker.RenameLosesAccess(u.Scope, c.Name) {
				continue
			}
			l.Kind, l.Name, l.CurrentState = "cluster", c.Name, u.Leader+" is primary, and the cluster is not configured yet"
			l.Add(host.LossVote,
				"Patroni will lose access to its etcd keys and stop the primary within seconds. "+
					"Patroni's credential has only the role cluster:%[1]s, but the new cluster requires the role cluster:%[2]s. "+
					"Grant that role first, or name the cluster %[1]s", u.Scope, c.Name)
		}
	}
}

func (l clusterLosses) names(spec *ClusterSpec) {
	if spec.Zone != "" {
		l.Add(host.LossNames, "the DNS names under %s.%s will no longer resolve", spec.Name, textutil.FQDN(spec.Zone))
	}
}

// changed looks only for less: fewer members in touch, fewer ways to power them off, fewer names.
func (l clusterLosses) changed(c *Cluster, spec *ClusterSpec) {
	for i := range c.Spec.Members {
		old := &c.Spec.Members[i]
		m := spec.Member(old.Name)
		if m == nil {
			if c.kind.MemberStatus(l.s, c, old.Name).Connected {
				l.Add(host.LossVote,
					"%s is connected but will no longer be a member. It will not be allowed to run as the primary of %s",
					old.Name, spec.Name)
			}
			continue
		}
		before, after := levels(l.s.HostSpec(old.Host)), levels(l.next.Host(m.Host))
		if l.s.Kinds.Of(spec).UsesFenceDevices(spec) && after < before {
			l.Add(host.LossProtection, "host %s has %s now, but will have only %d after this change", m.Host, textutil.FormatCount(before, "fencing level"), after)
		}
	}
	if l.s.Kinds.Of(c.Spec).UsesFenceDevices(c.Spec) && !l.s.Kinds.Of(spec).UsesFenceDevices(spec) {
		l.Add(host.LossProtection, "the witnesses will no longer fence the cluster's hosts")
	}
	if c.Spec.Zone != "" && (spec.Zone == "" || textutil.FQDN(spec.Zone) != textutil.FQDN(c.Spec.Zone)) {
		l.names(c.Spec)
	}
}
