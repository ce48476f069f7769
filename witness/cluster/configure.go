package cluster

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// IndexClusters builds the lookup tables that find a configured cluster by host, group, key prefix
// or corosync name. They are plain maps that are rebuilt each time, because the configuration
// rarely changes, while every key that is written needs a lookup.
//
// It also collects every path above a key prefix in ancestorPrefixes, so that access control can
// tell whether a path contains the keys of a configured cluster. A cluster without a key prefix is
// a corosync cluster.
func (s *Registry) IndexClusters(specs []ClusterSpec) {
	s.Placements = make(map[string]host.Placement, 2*len(specs))
	s.clusterByPrefix = make(map[string]string, len(specs))
	s.ancestorPrefixes = map[string]bool{}
	s.clusterByQnetdName = map[string]string{}
	s.extraPlacements = map[string][]host.Placement{}
	s.groups = map[string][]string{}
	for i := range specs {
		c := &specs[i]
		s.indexPlacements(c)
		prefix := s.Kinds.Prefix(c)
		if prefix == "" {
			s.clusterByQnetdName[c.QnetdName()] = c.Name
			continue
		}
		s.clusterByPrefix[prefix] = c.Name
		for end := 1; end < len(prefix)-1; end++ {
			if prefix[end] == '/' {
				s.ancestorPrefixes[prefix[:end+1]] = true
			}
		}
	}
}

// MemberRemovalChecker is a [Kind] whose safety can depend on members other than the primary.
type MemberRemovalChecker interface {
	// CheckMemberRemovals refuses the next configuration of a cluster if it removes such a member, or
	// moves it to another host. The argument next is not nil.
	CheckMemberRemovals(s *Registry, c *Cluster, next *ClusterSpec) *entry.Error
}

// KeyUpdater is a [Kind] that may have to write keys after a change of the configuration.
type KeyUpdater interface {
	// UpdateKeys is called after all clusters have been stored with their new configuration.
	UpdateKeys(tx Tx, name string)
}

// CheckReconfigure refuses a configuration that removes or changes something that a primary or a
// running failover depends on. It runs before any change is made, so that a configuration is
// applied completely or not at all.
func (tx Tx) CheckReconfigure(cfg Config, specs []ClusterSpec) *entry.Error {
	for name, c := range tx.State.clusters.All() {
		spec := cfg.Cluster(name)
		if err := tx.State.checkSuccessionPreserved(c, spec); err != nil {
			return err
		}
		if err := tx.State.checkNamedEvidence(c, spec); err != nil {
			return err
		}
		switch {
		case spec == nil && c.kind.CheckRemoval(c) != nil:
			return c.kind.CheckRemoval(c)
		case spec == nil && c.PendingFence == nil:
			continue
		case spec != nil && spec.Kind != c.Spec.Kind:
			return entry.Refusedf("config.rebind",
				"cannot change the kind of the existing cluster %s from %s to %s. "+
					"Configure a new cluster with another name instead",
				name, c.Spec.Kind, spec.Kind)
		case spec != nil && spec.QnetdName() != c.Spec.QnetdName():
			return entry.Refusedf("config.rebind",
				"cannot change the corosync cluster name of %s from %q to %q. "+
					"Configure a new cluster with another name instead",
				name, c.Spec.QnetdName(), spec.QnetdName())
		case spec != nil && spec.Prefix() != c.Spec.Prefix():
			return entry.Refusedf("config.rebind",
				"cannot change the `namespace` or `scope` of cluster %s. Its etcd keys would move from %s to %s. "+
					"Configure a new cluster with another name instead",
				name, c.Spec.Prefix(), spec.Prefix())
		case c.PendingFence != nil && !tx.State.keepsPrimaryFenceable(c, spec):
			return entry.Refusedf("config.failover-in-progress",
				"cannot apply this change while cluster %s is failing over. "+
					"The witnesses must remain able to fence the old primary %s. "+
					"Apply the change after the failover has finished",
				name, c.Primary)
		case tx.State.displacesPrimary(c, spec):
			return entry.Refusedf("config.primary",
				"cannot remove %s or move it to another host, because it is the primary of %s. Switch over first",
				c.Primary, name)
		}
		if checker, ok := c.kind.(MemberRemovalChecker); ok {
			if err := checker.CheckMemberRemovals(tx.State, c, spec); err != nil {
				return err
			}
		}
		if err := tx.State.checkRunningFencedKept(c, spec); err != nil {
			return err
		}
	}
	if err := tx.State.checkStorageDevicesKept(cfg); err != nil {
		return err
	}
	if err := tx.checkLeaderKeysProtectable(specs); err != nil {
		return err
	}
	return tx.checkAdoptions(specs)
}

// keepsPrimaryFenceable reports whether the next configuration of a cluster still uses fencing and
// keeps the primary on its current host. The argument next is nil if the cluster is being removed.
func (s *Registry) keepsPrimaryFenceable(c *Cluster, next *ClusterSpec) bool {
	return next != nil && s.protectsLeaderKey(next) && hostOf(next, c.Primary) == c.PrimaryHost
}

// displacesPrimary reports whether the next configuration removes the primary or moves it to
// another host, in a cluster that uses fencing or agents. The argument next must not be nil.
func (s *Registry) displacesPrimary(c *Cluster, next *ClusterSpec) bool {
	if c.Primary == "" {
		return false
	}
	if !s.protectsLeaderKey(next) && !c.Traits().AgentSessions {
		return false
	}
	nextHost := hostOf(next, c.Primary)
	isMoved := c.PrimaryHost != "" && nextHost != c.PrimaryHost
	return nextHost == "" || isMoved
}

// checkAdoptions lets the kind of each new cluster refuse the keys that already exist below its
// prefix.
func (tx Tx) checkAdoptions(specs []ClusterSpec) *entry.Error {
	for i := range specs {
		spec := &specs[i]
		kind, checks := tx.State.Kinds.Of(spec).(interface {
			CheckAdoption(*Registry, *ClusterSpec) *entry.Error
		})
		if checks && tx.State.Cluster(spec.Name) == nil {
			if err := kind.CheckAdoption(tx.State, spec); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLeaderKeysProtectable refuses to enable fencing for a cluster whose existing leader key
// could not be protected. The key must name a configured member whose host is not fenced, and it
// must have a lease of its own, because the end of that lease is what starts a failover.
func (tx Tx) checkLeaderKeysProtectable(specs []ClusterSpec) *entry.Error {
	clusterByLease := map[int64]string{}
	for i := range specs {
		spec := &specs[i]
		leader := tx.State.KV.Get(spec.Prefix() + "leader")
		if !tx.State.protectsLeaderKey(spec) || leader == nil || len(leader.Value) == 0 {
			continue
		}
		host := hostOf(spec, textutil.ToValidUTF8(leader.Value))
		if host == "" {
			return entry.Refusedf("config.unknown-primary",
				"cannot enable fencing for cluster %s. "+
					"Its primary %s is not a configured member and could not be fenced. Add the primary to `members`",
				spec.Name, textutil.ToValidUTF8(leader.Value))
		}
		c := tx.State.Cluster(spec.Name)
		lease, hasLease := tx.State.KV.Lease(leader.Lease)
		awaitsFence := c != nil && c.PendingFence != nil // Only then is a dead lease expected.
		if !hasLease || (lease.Dead && !awaitsFence) {
			return entry.Refusedf("config.no-lease",
				"cannot enable fencing for cluster %s. Its leader key has no valid lease, so the witnesses could not "+
					"detect a failure of the primary. If a primary is running, wait until Patroni rewrites the key, "+
					"and try again. If no member runs as primary, delete the key", spec.Name)
		}
		if h := tx.State.Host(host); h.Fenced && (h.IsBlocklisted() || !tx.isLeaseNewerThanFence(host, leader.Lease)) {
			return entry.Refusedf("config.fenced-primary",
				"cannot enable fencing for cluster %s yet. Member %s has the leader key, but its "+
					"host %s was fenced earlier. A fenced host must not run the primary. Make sure that Patroni is "+
					"stopped on that host, and try again when the leader key has expired",
				spec.Name, textutil.ToValidUTF8(leader.Value), host)
		}
		if other, shared := clusterByLease[leader.Lease]; shared {
			return entry.Refusedf("config.shared-lease",
				"cannot enable fencing, because the leader keys of clusters %s and %s share a lease. "+
					"A failover in either cluster would delete both leader keys", other, spec.Name)
		}
		clusterByLease[leader.Lease] = spec.Name
	}
	return nil
}

// Configure applies a new configuration. It removes the clusters that are no longer configured,
// creates new clusters from the keys that already exist, and gives all others their new spec.
func (tx Tx) Configure(specs []ClusterSpec) {
	// Forget which entry last changed the DNS answers of each cluster. A new configuration counts
	// as a change of all answers.
	tx.State.dnsChangedAt = kv.Map[string, uint64]{}
	for name, c := range tx.State.clusters.All() {
		if tx.State.Config.Cluster(name) == nil {
			tx.removeCluster(c)
		}
	}
	tx.pruneRemovedHistories()
	for i := range specs {
		spec := &specs[i]
		old := tx.State.Cluster(spec.Name)
		if old == nil {
			tx.adoptCluster(spec)
			continue
		}
		c := *old
		c.Spec = spec
		c.residency = tx.State.residencies[spec.Name]
		// A member may have been configured or moved since it wrote its key.
		c.Members = append([]Member(nil), old.Members...)
		for j := range c.Members {
			c.Members[j].Host = ""
			if m := spec.Member(c.Members[j].Name); m != nil {
				c.Members[j].Host = m.Host
			}
		}
		c.dropObsoleteEvidence()
		c.kind.Reconfigure(tx, &c)
		tx.Put(&c, true)
	}
	for i := range specs {
		if enforcer := tx.State.Cluster(specs[i].Name).residencyEnforcer(); enforcer != nil {
			enforcer.ApplyResidency(tx, specs[i].Name)
		}
		if updater, ok := tx.State.Kinds.Of(&specs[i]).(KeyUpdater); ok {
			updater.UpdateKeys(tx, specs[i].Name)
		}
	}
}

// adoptCluster starts to manage a newly configured cluster. Keys that Patroni wrote earlier are
// taken over unchanged. If a cluster of this name was removed before, its epochs and history
// continue.
func (tx Tx) adoptCluster(spec *ClusterSpec) {
	c := &Cluster{Name: spec.Name, Spec: spec, kind: tx.State.Kinds.Of(spec)}
	c.residency = tx.State.residencies[spec.Name]
	if old := tx.State.RemovedCluster(spec.Name); old != nil {
		// A token from before the removal may still exist, and must not become valid again.
		c.Epoch = old.Epoch
		c.Transitions = old.Transitions
		c.LastRelease = &Release{
			Epoch:    old.Epoch,
			Evidence: host.EvidenceUnfenced,
			Index:    tx.Entry.Index,
			At:       tx.State.Now,
			Reason:   message.New("release.unmanaged"),
		}
		tx.State.removed = tx.State.removed.Delete(spec.Name)
	}
	c.kind.Adopt(tx, c)
}

// RemovedCluster is what remains of a cluster that is no longer configured. It keeps the history
// available, and lets the epochs continue if the cluster is configured again. It is immutable.
type RemovedCluster struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`

	Transitions []*Transition `json:"runs,omitempty"`  // Transitions has the newest item last.
	Index       uint64        `json:"index,omitempty"` // Index is the Raft index of the removal.
	// Wall is the time of the removal in Unix milliseconds.
	Wall int64           `json:"wall,omitempty"`
	By   message.Message `json:"by,omitzero"` // By names the author of the removal.
}

// maxRemovedHistories limits the number of removed clusters whose transitions are kept. Their
// epochs are kept forever.
const maxRemovedHistories = 1000

// RemovedCluster returns what remains of a cluster that is no longer configured, or nil.
func (s *Registry) RemovedCluster(name string) *RemovedCluster { r, _ := s.removed.Get(name); return r }

// removeCluster replaces a cluster by a [RemovedCluster], and marks a transition in progress as
// failed. The cluster's keys stay, and behave like ordinary etcd keys from now on.
func (tx Tx) removeCluster(old *Cluster) {
	r := &RemovedCluster{Name: old.Name, Epoch: old.Epoch}
	c := *old
	if c.CurrentTransition() != nil {
		tx.AddPhase(&c, "removed", message.New("phase.removed"))
		tx.editTransition(&c, func(transition *Transition) { transition.State = TransitionFailed })
	}
	r.Transitions = c.Transitions
	r.Index = tx.Entry.Index
	r.Wall = tx.State.Wall
	r.By = message.New("log.requester", "by", tx.Author(), "reason", tx.ReasonSuffix(""))
	tx.Emit(entry.Event{
		Kind: "cluster-removed", Severity: entry.SeverityWarn, Cluster: c.Name, Epoch: c.Epoch,
		Message: message.New("cluster.removed", "cluster", c.Name, "by", r.By, "state", old.summaryMessage()),
	})
	tx.State.removed = tx.State.removed.Set(old.Name, r)
	tx.State.clusters = tx.State.clusters.Delete(old.Name)
	// The dirty set lists the clusters that the Raft leader has to evaluate.
	tx.State.dirty = tx.State.dirty.Delete(old.Name)
}

// pruneRemovedHistories drops the transitions of the clusters that were removed first, until at
// most maxRemovedHistories removed clusters have any.
func (tx Tx) pruneRemovedHistories() {
	var withHistory []*RemovedCluster
	for _, r := range tx.State.removed.All() {
		if len(r.Transitions) > 0 {
			withHistory = append(withHistory, r)
		}
	}
	slices.SortStableFunc(withHistory, func(a, b *RemovedCluster) int { return cmp.Compare(a.Index, b.Index) })
	for _, r := range withHistory[:max(0, len(withHistory)-maxRemovedHistories)] {
		next := *r
		next.Transitions = nil
		tx.State.removed = tx.State.removed.Set(next.Name, &next)
	}
}
