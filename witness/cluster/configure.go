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

// IndexClusters makes the look-up tables for the clusters of a configuration.
// They are plain maps, made anew each time: configurations are rare, and each key that is written is looked up.
func (s *Registry) IndexClusters(specs []ClusterSpec) {
	s.Placements, s.bind = make(map[string]host.Placement, 2*len(specs)), make(map[string]string, len(specs))
	s.above, s.qnetd = map[string]bool{}, map[string]string{}
	s.shared, s.groups = map[string][]host.Placement{}, map[string][]string{}
	for i := range specs {
		c := &specs[i]
		s.place(c)
		prefix := s.Kinds.Prefix(c)
		if prefix == "" {
			s.qnetd[c.QnetdName()] = c.Name
			continue
		}
		s.bind[prefix] = c.Name
		for end := 1; end < len(prefix)-1; end++ {
			if prefix[end] == '/' {
				s.above[prefix[:end+1]] = true
			}
		}
	}
}

// CheckReconfigure refuses to take away what a holder or a running failover stands
// on.
// It runs before anything is changed, so that a configuration is taken whole or not at all.
func (tx Tx) CheckReconfigure(cfg Config, specs []ClusterSpec) *entry.Error {
	for name, c := range tx.State.clusters.All() {
		spec := cfg.Cluster(name)
		if err := tx.State.mayRedeclare(c, spec); err != nil {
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
				"cannot change the corosync cluster name of the existing cluster %s from %q to %q. "+
					"Configure a new cluster with another name instead",
				name, c.Spec.QnetdName(), spec.QnetdName())
		case spec != nil && spec.Prefix() != c.Spec.Prefix():
			return entry.Refusedf("config.rebind",
				"cannot change the `namespace` or `scope` of cluster %s. Its etcd keys would move from %s to %s. "+
					"Configure a new cluster with another name instead",
				name, c.Spec.Prefix(), spec.Prefix())
		case c.PendingFence != nil && (spec == nil || !tx.State.guarded(spec) || hostOf(spec, c.Primary) != c.PrimaryHost):
			return entry.Refusedf("config.failover-in-progress",
				"cannot apply this change while cluster %s is failing over. "+
					"Keep its fencing and its primary %s in the configuration until the failover has finished",
				name, c.Primary)
		case c.Primary != "" && (tx.State.guarded(spec) || c.Traits().AgentSessions) && (hostOf(spec, c.Primary) == "" || c.PrimaryHost != "" && hostOf(spec, c.Primary) != c.PrimaryHost):
			return entry.Refusedf("config.primary",
				"cannot remove %s or move it to another host, because it is the primary of %s. Switch over first",
				c.Primary, name)
		}
	}
	return cmp.Or(tx.mayGuard(specs), tx.mayAdopt(specs))
}

// mayAdopt lets the kind of each new cluster refuse the keys that already exist below its prefix.
func (tx Tx) mayAdopt(specs []ClusterSpec) *entry.Error {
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

// mayGuard refuses fencing for clusters whose leader key, as it stands now,
// the witnesses could not guard.
func (tx Tx) mayGuard(specs []ClusterSpec) *entry.Error {
	leads := map[int64]string{}
	for i := range specs {
		spec := &specs[i]
		leader := tx.State.KV.Get(spec.Prefix() + "leader")
		if !tx.State.guarded(spec) || leader == nil || len(leader.Value) == 0 {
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
		if lease, ok := tx.State.KV.Lease(leader.Lease); !ok || lease.Dead && (c == nil || c.PendingFence == nil) {
			return entry.Refusedf("config.no-lease",
				"cannot enable fencing for cluster %s. Its leader key has no valid lease and would never expire. "+
					"Let Patroni rewrite the key, or delete it", spec.Name)
		}
		if tx.State.Host(host).Fenced && !tx.youngerThanProof(host, leader.Lease) {
			return entry.Refusedf("config.fenced-primary",
				"cannot enable fencing for cluster %s yet. Its leader key names %s as the primary, "+
					"but that member's host %s is fenced. Wait until the leader key has expired",
				spec.Name, textutil.ToValidUTF8(leader.Value), host)
		}
		if other, shared := leads[leader.Lease]; shared {
			return entry.Refusedf("config.shared-lease",
				"cannot enable fencing, because the leader keys of clusters %s and %s share a lease. "+
					"A failover of one cluster would revoke the lease of the other", other, spec.Name)
		}
		leads[leader.Lease] = spec.Name
	}
	return nil
}

// Configure gives every declared cluster its new spec, adds new ones from the
// keys that are there already, and drops those that are declared no more.
func (tx Tx) Configure(specs []ClusterSpec) {
	tx.State.answered = kv.Map[string, uint64]{}
	for name, c := range tx.State.clusters.All() {
		if tx.State.Config.Cluster(name) == nil {
			tx.endCluster(c)
		}
	}
	tx.forgetRuns()
	for i := range specs {
		spec := &specs[i]
		old := tx.State.Cluster(spec.Name)
		if old == nil {
			tx.adopt(spec)
			continue
		}
		c := *old
		c.Spec = spec
		// A member may have been declared, or moved, since it wrote its key.
		c.Members = append([]Member(nil), old.Members...)
		for j := range c.Members {
			c.Members[j].Host = ""
			if m := spec.Member(c.Members[j].Name); m != nil {
				c.Members[j].Host = m.Host
			}
		}
		c.redeclareEvidence()
		c.kind.Reconfigure(tx, &c)
		tx.Put(&c, true)
	}
}

// adopt starts to manage a cluster. Keys that Patroni wrote before are taken
// over as they are; the epochs go on where an earlier life of the name ended.
func (tx Tx) adopt(spec *ClusterSpec) {
	c := &Cluster{Name: spec.Name, Spec: spec, kind: tx.State.Kinds.Of(spec)}
	if old := tx.State.RemovedCluster(spec.Name); old != nil {
		// Somebody may still hold a token of the earlier life, and must not find it valid again.
		c.Epoch, c.Transitions = old.Epoch, old.Transitions
		c.LastRelease = &Release{Epoch: old.Epoch, Evidence: host.EvidenceUnfenced, Index: tx.Entry.Index, At: tx.State.Now, Reason: message.New("release.unmanaged")}
		tx.State.retired = tx.State.retired.Delete(spec.Name)
	}
	c.kind.Adopt(tx, c)
}

// RemovedCluster is what is kept of a cluster that is declared no more, so that its history still
// answers, and its epochs go on if it is declared again. It is immutable.
type RemovedCluster struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`

	Transitions []*Transition   `json:"runs,omitempty"`  // newest last
	Index       uint64          `json:"index,omitempty"` // of the entry that took it away
	Wall        int64           `json:"wall,omitempty"`  // Unix milliseconds of that
	By          message.Message `json:"by,omitzero"`     // who did it
}

// maxRetired bounds the clusters of the past whose runs are kept. Their epochs are kept for ever.
const maxRetired = 1000

// RemovedCluster returns what is kept of a cluster that is declared no more, or nil.
func (s *Registry) RemovedCluster(name string) *RemovedCluster { r, _ := s.retired.Get(name); return r }

// endCluster takes a cluster out of the state. A change that was under way has failed.
// Its keys stay, and behave as in etcd from here on.
func (tx Tx) endCluster(old *Cluster) {
	r := &RemovedCluster{Name: old.Name, Epoch: old.Epoch}
	c := *old
	if c.CurrentTransition() != nil {
		tx.AddPhase(&c, "removed", message.New("phase.removed"))
		tx.editRun(&c, func(run *Transition) { run.State = TransitionFailed })
	}
	r.Transitions, r.Index, r.Wall, r.By = c.Transitions, tx.Entry.Index, tx.State.Wall, message.New("log.requester", "by", tx.Author(), "reason", tx.ReasonSuffix(""))
	tx.Emit(entry.Event{
		Kind: "cluster-removed", Severity: entry.SeverityWarn, Cluster: c.Name, Epoch: c.Epoch,
		Message: message.New("cluster.removed", "cluster", c.Name, "by", r.By, "state", old.briefly()),
	})
	tx.State.retired = tx.State.retired.Set(old.Name, r)
	tx.State.clusters = tx.State.clusters.Delete(old.Name)
	tx.State.dirty = tx.State.dirty.Delete(old.Name)
}

// forgetRuns lets the runs of those clusters go that ended first, if there are too many.
func (tx Tx) forgetRuns() {
	var with []*RemovedCluster
	for _, r := range tx.State.retired.All() {
		if len(r.Transitions) > 0 {
			with = append(with, r)
		}
	}
	slices.SortStableFunc(with, func(a, b *RemovedCluster) int { return cmp.Compare(a.Index, b.Index) })
	for _, r := range with[:max(0, len(with)-maxRetired)] {
		next := *r
		next.Transitions = nil
		tx.State.retired = tx.State.retired.Set(next.Name, &next)
	}
}
