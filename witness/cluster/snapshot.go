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

// LeaseGrantedAt is the entry that granted a lease, as a snapshot has it.
type LeaseGrantedAt struct {
	ID    int64  `json:"id"`
	Index uint64 `json:"index"`
	// Releasing is the index of the latest entry of an unfinished release, or 0.
	Releasing uint64 `json:"releasing,omitempty"`
}

// Save returns what a snapshot keeps beside the key space.
func (s *Registry) Save() ([]*Cluster, []*RemovedCluster, []*Action, []*Request, []LeaseGrantedAt, []RemainingTTL) {
	var births []LeaseGrantedAt
	for id, index := range s.grantedAt.All() {
		releasing, _ := s.releasing.Get(id)
		births = append(births, LeaseGrantedAt{ID: id, Index: index, Releasing: releasing})
	}
	return textutil.CollectValues(s.clusters.All()), textutil.CollectValues(s.retired.All()), textutil.CollectValues(s.actions.All()), textutil.CollectValues(s.requests.All()), births, textutil.CollectValues(s.remaining.All())
}

// Load takes back what Save returned. The hosts must be there.
func (s *Registry) Load(clusters []*Cluster, retired []*RemovedCluster, actions []*Action, requests []*Request, births []LeaseGrantedAt, rests []RemainingTTL) error {
	for _, c := range clusters {
		if c == nil || s.Config.Cluster(c.Name) == nil {
			return fmt.Errorf("the snapshot contains a cluster that is not configured")
		}
		c.Spec = s.Config.Cluster(c.Name)
		c.kind = s.Kinds.Of(c.Spec)
		var own json.RawMessage
		if raw, ok := c.KindState.(*json.RawMessage); ok {
			own = *raw
		}
		if c.KindState = nil; !c.kind.Load(c, own) {
			return fmt.Errorf("the stored state of cluster %s does not match its kind", c.Name)
		}
		s.clusters = s.clusters.Set(c.Name, c)
		Tx{State: s}.attend(c)
	}
	// The lists of what is open are not stored: they follow from the rest.
	for _, a := range actions {
		if a != nil && a.Outcome == OutcomePending {
			s.pendingActions = s.pendingActions.Set(a.ID, struct{}{})
		}
	}
	for _, r := range requests {
		if r != nil && r.IsOpen() {
			s.openRequests = s.openRequests.Set(r.ID, struct{}{})
		}
	}
	for _, b := range births {
		s.grantedAt = s.grantedAt.Set(b.ID, b.Index)
		if b.Releasing != 0 {
			s.releasing = s.releasing.Set(b.ID, b.Releasing)
		}
	}
	for _, r := range rests {
		s.remaining = s.remaining.Set(r.ID, r)
	}
	return cmp.Or(
		entry.LoadMap(&s.actions, "action", actions, func(a *Action) string { return a.ID }),
		entry.LoadMap(&s.requests, "request", requests, func(r *Request) uint64 { return r.ID }),
		entry.LoadMap(&s.retired, "removed cluster", retired, func(r *RemovedCluster) string { return r.Name }),
	)
}

// Restore ends all that spoke of a moment: orders, leases, holders. Every epoch goes on from the index of this entry. from says
// in words what the state was made of.
func (tx Tx) Restore(from string) {
	tx.forgetOrders()
	tx.State.KV = tx.State.KV.Restore(int64(tx.Entry.Index), tx.State.stale)
	tx.State.grantedAt, tx.State.remaining = kv.Map[int64, uint64]{}, kv.Map[int64, RemainingTTL]{}
	tx.State.releasing = kv.Map[int64, uint64]{}
	for name, old := range tx.State.clusters.All() {
		next := *old
		tx.vacate(&next, from)
		tx.State.clusters = tx.State.clusters.Set(name, &next) // no step of a cluster that assertStep knows
		tx.attend(&next)
	}
	for name, old := range tx.State.retired.All() {
		next := *old
		next.Epoch = tx.Entry.Index
		tx.State.retired = tx.State.retired.Set(name, &next)
	}
}

// forgetOrders ends what was under way: it is not known whether it was done, and
// nobody does it now.
func (tx Tx) forgetOrders() {
	why := message.New("request.restored")
	for _, act := range tx.State.PendingActions() {
		next := *act
		next.EndedWall = tx.State.Wall
		next.Outcome, next.EvidenceKind, next.Reason, next.EndedAt, next.Cancelable = OutcomeUnknown, host.EvidenceUnknown, why, tx.State.Now, false
		tx.State.actions = tx.State.actions.Set(next.ID, &next)
		tx.State.pendingActions = tx.State.pendingActions.Delete(next.ID)
	}
	for id := range tx.State.openRequests.All() {
		tx.markBegun(id) // perhaps, after the backup was made
		tx.endRequest(id, StatusFailed, "", why)
	}
}

// stale names keys of Patroni that speak of a moment: an order to switch over, who
// was in sync, who took part in failsafe mode. Whoever leads writes them anew; old
// ones would keep the best replica from taking over, or move the primary.
func (s *Registry) stale(key string) bool {
	name, rest := s.ClusterOfKey(key)
	return name != "" && (rest == "failover" || rest == "sync" || rest == "failsafe" || rest == "leader" || strings.HasPrefix(rest, "members/"))
}

// vacate makes a cluster that nobody holds, under an epoch that nobody has seen.
func (tx Tx) vacate(c *Cluster, from string) {
	if run := c.CurrentTransition(); run != nil {
		tx.AddPhase(c, "restored", message.New("release.restored", "source", from))
		tx.editRun(c, func(r *Transition) { r.State = TransitionFailed })
	}
	c.Epoch, c.Version = tx.Entry.Index, tx.Entry.Index
	c.LastRelease = &Release{Epoch: c.Epoch, Member: c.Primary, Evidence: host.EvidenceRestored, Index: tx.Entry.Index, At: tx.State.Now, Reason: message.New("release.restored", "source", from)}
	if c.Primary != "" {
		c.LastPrimary = c.Primary
	}
	c.Primary, c.PrimaryHost, c.PrimaryLease, c.PrimarySince = "", "", 0, 0
	c.PendingFence, c.OverdueRenewal, c.DryRunEntry, c.Members = nil, nil, 0, nil
	c.FormerPrimaries = nil
	c.kind.Restore(tx, c)
}

// HighestRevisionOrEpoch returns the highest revision or epoch.
func (s *Registry) HighestRevisionOrEpoch() uint64 {
	top := uint64(s.KV.Revision())
	for _, c := range s.clusters.All() {
		top = max(top, c.Epoch)
	}
	for _, c := range s.retired.All() {
		top = max(top, c.Epoch)
	}
	return top
}
