package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// LeaseGrantedAt is the snapshot record of the Raft index at which a lease was granted.
type LeaseGrantedAt struct {
	ID    int64  `json:"id"`
	Index uint64 `json:"index"`
	// Releasing is not 0 while the lease must not be renewed, because its owner has asked to delete
	// the leader key. It is the index of the latest entry of that release.
	Releasing uint64 `json:"releasing,omitempty"`
}

// Save returns the state that a snapshot stores in addition to the key-value store.
func (s *Registry) Save() ([]*Cluster, []*RemovedCluster, []*Action, []*Request, []LeaseGrantedAt, []RemainingTTL) {
	var grants []LeaseGrantedAt
	for id, index := range s.grantedAt.All() {
		releasing, _ := s.releasing.Get(id)
		grants = append(grants, LeaseGrantedAt{ID: id, Index: index, Releasing: releasing})
	}
	clusters := textutil.CollectValues(s.clusters.All())
	removed := textutil.CollectValues(s.removed.All())
	actions := textutil.CollectValues(s.actions.All())
	requests := textutil.CollectValues(s.requests.All())
	checkpoints := textutil.CollectValues(s.remaining.All())
	return clusters, removed, actions, requests, grants, checkpoints
}

// Load restores the state that [Registry.Save] returned, and rebuilds the indexes. The hosts must
// be loaded first. It returns an error if the snapshot contains a nil item or does not match the
// configuration.
func (s *Registry) Load(
	clusters []*Cluster,
	removed []*RemovedCluster,
	actions []*Action,
	requests []*Request,
	grants []LeaseGrantedAt,
	checkpoints []RemainingTTL,
) error {
	for _, c := range clusters {
		if c == nil || s.Config.Cluster(c.Name) == nil {
			return fmt.Errorf("the stored witness data is inconsistent. The configuration of one cluster is missing. " +
				"Replace this witness, or restore from a backup")
		}
		c.Spec = s.Config.Cluster(c.Name)
		c.kind = s.Kinds.Of(c.Spec)
		c.residency = s.residencies[c.Name]
		var kindState json.RawMessage
		if raw, ok := c.KindState.(*json.RawMessage); ok {
			kindState = *raw
		}
		c.KindState = nil
		if !c.kind.Load(c, kindState) {
			return fmt.Errorf("the stored data of cluster %s is damaged or was written for another cluster type. "+
				"Replace this witness, or restore from a backup", c.Name)
		}
		s.clusters = s.clusters.Set(c.Name, c)
		// Mark the cluster if the Raft leader has to evaluate it.
		Tx{State: s}.updateDirtySet(c)
	}
	// The indexes of actions and open requests are not stored, because they can be derived.
	for _, a := range actions {
		if a != nil {
			s.storeAction(a)
		}
	}
	for _, r := range requests {
		if r != nil && r.IsOpen() {
			s.openRequests = s.openRequests.Set(r.ID, struct{}{})
		}
	}
	for _, b := range grants {
		s.grantedAt = s.grantedAt.Set(b.ID, b.Index)
		if b.Releasing != 0 {
			s.releasing = s.releasing.Set(b.ID, b.Releasing)
		}
	}
	for _, r := range checkpoints {
		s.remaining = s.remaining.Set(r.ID, r)
	}
	// All three lists are loaded, and the first error is returned.
	actionsErr := entry.LoadMap(&s.actions, "action", actions, func(a *Action) string { return a.ID })
	requestsErr := entry.LoadMap(&s.requests, "request", requests, func(r *Request) uint64 { return r.ID })
	removedErr := entry.LoadMap(&s.removed, "removed cluster", removed, func(r *RemovedCluster) string {
		return r.Name
	})
	return cmp.Or(actionsErr, requestsErr, removedErr)
}

// Restore resets the state after it was restored, for example from a backup. It ends everything
// that may have changed since then: requests, actions, leases and primaries. The argument from
// describes the source of the state for messages.
//
// The epoch of each cluster, which is its fencing token, continues from the index of this entry, so
// that no earlier epoch is used again.
func (tx Tx) Restore(from string) {
	tx.abortPendingWork()
	tx.State.KV = tx.State.KV.Restore(int64(tx.Entry.Index), tx.State.isTransientKey)
	// No lease survives a restore, so the creation index, the checkpoint and the release mark of
	// each one are dropped.
	tx.State.grantedAt = kv.Map[int64, uint64]{}
	tx.State.remaining = kv.Map[int64, RemainingTTL]{}
	tx.State.releasing = kv.Map[int64, uint64]{}
	for name, old := range tx.State.clusters.All() {
		next := *old
		tx.resetAfterRestore(&next, from)
		// This bypasses Tx.Put, because assertStep would reject the jump of the epoch.
		tx.State.clusters = tx.State.clusters.Set(name, &next)
		tx.updateDirtySet(&next)
	}
	for name, old := range tx.State.removed.All() {
		next := *old
		next.Epoch = tx.Entry.Index
		tx.State.removed = tx.State.removed.Set(name, &next)
	}
}

// abortPendingWork ends all pending actions and open requests after a restore. It is not known
// whether they were executed, and no witness may execute them now.
func (tx Tx) abortPendingWork() {
	reason := message.New("request.restored")
	for _, act := range tx.State.PendingActions() {
		next := *act
		next.EndedWall = tx.State.Wall
		next.Outcome = OutcomeUnknown
		next.EvidenceKind = host.EvidenceUnknown
		next.Reason = reason
		next.EndedAt = tx.State.Now
		next.Cancelable = false
		tx.State.storeAction(&next)
	}
	for id := range tx.State.openRequests.All() {
		tx.markStarted(id) // The request may have started after the backup was made.
		tx.endRequest(id, StatusFailed, "", reason)
	}
}

// isTransientKey reports whether a key of a configured cluster must be dropped by a restore,
// because it describes a past moment: the primary, the members, a requested switchover, the
// synchronous standbys, or the failsafe topology. Patroni writes these keys again. Outdated values
// could keep the best replica from taking over, or move the primary.
func (s *Registry) isTransientKey(key string) bool {
	name, rest := s.ClusterOfKey(key)
	if name == "" {
		return false
	}
	switch rest {
	case "failover", "sync", "failsafe", "leader":
		return true
	}
	return strings.HasPrefix(rest, "members/")
}

// resetAfterRestore leaves a copied cluster without a primary, in an epoch that has never been
// used. It marks a transition in progress as failed.
func (tx Tx) resetAfterRestore(c *Cluster, from string) {
	if transition := c.CurrentTransition(); transition != nil {
		tx.AddPhase(c, "restored", message.New("release.restored", "source", from))
		tx.editTransition(c, func(r *Transition) { r.State = TransitionFailed })
	}
	c.Epoch = tx.Entry.Index
	c.Version = tx.Entry.Index
	c.LastRelease = &Release{
		Epoch:    c.Epoch,
		Member:   c.Primary,
		Evidence: host.EvidenceRestored,
		Index:    tx.Entry.Index,
		At:       tx.State.Now,
		Reason:   message.New("release.restored", "source", from),
	}
	if c.Primary != "" {
		c.LastPrimary = c.Primary
	}
	c.Primary = ""
	c.PrimaryHost = ""
	c.PrimaryLease = 0
	c.PrimaryAddress = ""
	c.PrimarySince = 0
	c.PendingFence = nil
	c.OverdueRenewal = nil
	c.DryRunEntry = 0
	c.Members = nil
	c.FormerPrimaries = nil
	c.kind.Restore(tx, c)
}

// HighestRevisionOrEpoch returns the largest of the store's revision and the epochs of all current
// and removed clusters. The index of a restore's entry must be higher, because revisions and epochs
// continue from that index.
func (s *Registry) HighestRevisionOrEpoch() uint64 {
	top := uint64(s.KV.Revision())
	for _, c := range s.clusters.All() {
		top = max(top, c.Epoch)
	}
	for _, c := range s.removed.All() {
		top = max(top, c.Epoch)
	}
	return top
}
