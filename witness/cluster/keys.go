package cluster

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// This file applies the key changes of etcd clients such as Patroni. The key "leader" below a
// cluster's prefix is its leader key, and names the primary. In a cluster that uses fencing, the
// leader key is protected: no client can hand it to another member before the primary is known to
// have stopped.

// Txn is the Raft log command that changes keys through the etcd API.
type Txn struct {
	// Req is the transaction. A put or a delete is a transaction without comparisons.
	Req kv.TxnRequest `json:"req"`

	// Remote marks a request from a client, which may have stopped waiting for it. Such a request
	// deletes a protected leader key only after an announcement. See release.go for the reason.
	Remote bool `json:"remote,omitempty"`
	// AnnouncedIndex is the index of the entry that announced this request, or 0 for the first
	// attempt.
	AnnouncedIndex uint64 `json:"announced,omitempty"`
	// SourceAddress is the client's source address, or "" if it is not known.
	SourceAddress string `json:"from,omitempty"`
	// AllowedMembers lists, by cluster, the members to which the client's credential is limited.
	AllowedMembers map[string][]string `json:"members,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (Txn) CommandName() string { return "txn" }

// applyTxn applies a transaction, unless it exceeds a quota or a rate limit, or breaks a rule about
// the keys of a cluster.
//
// The transaction first runs on the immutable store, and the rules then examine the changes that it
// would make. Examining the request would not be enough, because a range or a nested transaction
// can reach the leader key without naming it.
func (tx Tx) applyTxn(cmd Txn) {
	cmd.Req = tx.State.restrictPuts(cmd.Req)
	next, res, events, err := tx.State.KV.Txn(cmd.Req)
	if err == nil && !tx.State.fitsQuota(next, events) {
		err = kv.ErrNoSpace
	}
	if err != nil {
		tx.Err = entry.KVError(err)
		return
	}
	change := &keyChange{txn: &cmd, req: &cmd.Req, comparisonsHeld: res.Succeeded, next: next, events: events}
	if refusal := tx.checkKeyChanges(change); refusal != nil {
		if isLostRace(refusal, &cmd.Req) {
			tx.Reply = &kv.TxnResult{Revision: tx.State.KV.Revision()}
			return
		}
		tx.Err = refusal
		return
	}
	// A client's deletion of a protected leader key takes more than one entry. The first only
	// announces it and blocks renewals of the lease, so that a deletion that commits late cannot
	// take effect after the primary has resumed. markReleased below records the entry that actually
	// deletes the key.
	var released []int64
	if cmd.Remote {
		released = tx.State.releasedLeases(events)
	}
	if tx.Err = tx.checkAnnounced(cmd, released); tx.Err != nil {
		return
	}
	// Only the commit shows whether the DNS rate limit applies, so save all that it writes to.
	savedLog := *tx.State.Log
	savedInventory := *tx.State.Inventory
	savedRegistry := *tx.State
	tx.commitKeys(next, events, Release{Evidence: host.EvidenceClean})
	// Most writes change no DNS answer, and are not rate limited.
	if tx.State.DNSIndex != savedLog.DNSIndex {
		if tx.Err = tx.chargeDNSChanges(events); tx.Err != nil {
			*tx.State.Log = savedLog
			*tx.State.Inventory = savedInventory
			*tx.State = savedRegistry
			tx.Events = nil
			return
		}
	}
	tx.markReleased(released)
	if cmd.SourceAddress != "" {
		tx.recordAddresses(cmd.SourceAddress, events)
	}
	tx.Reply = &res
	tx.trimHistory()
}

// RuleStandbysAttached refuses the leader key until enough standbys have left the former primary.
const RuleStandbysAttached = "promotion.standbys-attached"

// isLostRace reports whether a refusal is answered as a failed comparison instead of an error.
// Patroni stops replicating from the former primary after a lost race, but not after an error.
func isLostRace(refusal *entry.Error, req *kv.TxnRequest) bool {
	if refusal == nil {
		return false
	}
	isConditionalPut := len(req.Compare) > 0 && len(req.Failure) == 0
	return isConditionalPut && (refusal.Rule == RuleStandbysAttached || refusal.Rule == RuleResidency)
}

// commitKeys installs next as the key-value store, and updates the clusters whose keys have
// changed. If a leader key was deleted, the release says on which evidence.
//
// Every change of a key must go through this method. Otherwise Cluster.Primary and the leader key
// could disagree.
func (tx Tx) commitKeys(next *kv.Store, events []kv.Event, release Release) {
	tx.State.KV = next
	for i := range events {
		if name, rest := tx.State.ClusterOfKey(string(events[i].KV.Key)); name != "" {
			tx.onKeyChanged(name, rest, &events[i], release)
		} else {
			tx.reportUnconfiguredLeader(&events[i])
		}
	}
}

// onKeyChanged updates the named cluster after one of its keys has changed. The argument rest is
// the name of the key below the cluster's prefix. An empty leader key counts as deleted.
func (tx Tx) onKeyChanged(name, rest string, ev *kv.Event, release Release) {
	switch {
	case rest != "leader":
		tx.State.Cluster(name).kind.(KeyedKind).KeyChanged(tx, name, rest, ev)
	case ev.Type != kv.Put:
		tx.onLeaderKeyDeleted(name, release)
	case len(ev.KV.Value) == 0:
		tx.onLeaderKeyDeleted(name, Release{
			Evidence: host.EvidenceUnfenced,
			Reason:   message.New("release.key-emptied"),
		})
	default:
		before := tx.State.Cluster(name)
		tx.onLeaderKeyPut(name, textutil.ToValidUTF8(ev.KV.Value), ev.KV.Lease)
		kind, ok := before.kind.(SuccessionKind)
		// A new cluster that adopts an existing leader key replays that key as a put. No client has
		// changed the lease in that case.
		adopting := before.Version == tx.Entry.Index && before.Primary == ""
		if ok && !adopting && before.PrimaryLease != ev.KV.Lease {
			kind.PrimaryLeaseChanged(tx, name)
		}
	}
}

// keyChange is a transaction that has run on a copy of the store, and is not committed yet.
type keyChange struct {
	txn             *Txn
	req             *kv.TxnRequest
	comparisonsHeld bool      // comparisonsHeld reports that all comparisons succeeded.
	next            *kv.Store // next is the store after the transaction.
	events          []kv.Event
}

// checkKeyChanges refuses a transaction that writes read-only keys, acts in the name of another
// member, violates data residency, or would let a member become primary before the current primary
// is known to have stopped. All but the first refusal emit an event, except for the routine wait of
// [RuleStandbysAttached].
func (tx Tx) checkKeyChanges(change *keyChange) *entry.Error {
	for i := range change.events {
		name, rest := tx.State.ClusterOfKey(string(change.events[i].KV.Key))
		if name == "" {
			continue
		}
		c := tx.State.Cluster(name)
		if !c.Traits().ClientsWriteKeys {
			return &entry.Error{
				Code: entry.CodeLeaderKeyProtected, Rule: "leader-key.read-only",
				Msg: fmt.Sprintf("the etcd keys of cluster %s are read-only. "+
					"That name belongs to a cluster that uses the lease API (/v1/leases/%[1]s). "+
					"Give your etcd client another cluster name (`scope` in Patroni)", name),
			}
		}
		err := tx.State.checkSender(c, change.txn, rest, &change.events[i])
		if enforcer := c.residencyEnforcer(); err == nil && enforcer != nil && change.events[i].Type == kv.Put {
			err = enforcer.CheckResidencyOfPut(c, rest, change.events[i].KV.Value)
		}
		if err == nil && c.ProtectsLeaderKey() {
			if rest == "leader" {
				err = tx.checkLeaderKeyChange(c, change, &change.events[i])
			} else if kind, ok := c.kind.(SuccessionKind); ok {
				err = kind.CheckKeyChange(c, rest, change.events[i].KV.Value)
			}
		}
		if isLostRace(err, change.req) && err.Rule == RuleStandbysAttached {
			return err
		}
		if err != nil {
			err.Code = entry.CodeLeaderKeyProtected
			tx.Emit(entry.Event{
				Kind: "leader-key-refused", Severity: entry.SeverityWarn, Cluster: name, Epoch: c.Epoch, Rule: err.Rule,
				Message: err.Cause(),
			})
			return err
		}
	}
	return nil
}

// checkLeaderKeyChange checks one change of a protected leader key. While the cluster has a
// primary, only that member may be written to the key, and the key may be deleted only by a
// compare-and-delete while its lease is valid. This prevents two primaries.
//
// It does not rely on clients to compare before a put, because Patroni 3.0.2 puts the key without a
// comparison.
func (tx Tx) checkLeaderKeyChange(c *Cluster, change *keyChange, ev *kv.Event) *entry.Error {
	if ev.Type == kv.Delete {
		switch {
		case c.Primary == "":
			return nil
		case c.PendingFence != nil: // The client cannot know that the primary has stopped.
			return entry.Refuse("leader-key.fencing",
				message.New("promotion.awaits-fencing", "cluster", c.Name, "member", c.Primary))
		case !change.comparisonsHeld || !comparesKey(change.req, ev.KV.Key):
			return entry.Refuse("leader-key.unconditional-delete",
				message.New("promotion.unconditional-delete", "cluster", c.Name, "member", c.Primary))
		}
		return nil
	}
	value := textutil.ToValidUTF8(ev.KV.Value)
	// The end of the lease starts a failover, so the key needs a valid lease that no other leader
	// key shares.
	lease, ok := change.next.Lease(ev.KV.Lease)
	if !ok || lease.Dead {
		return entry.Refuse("leader-key.no-lease", message.New("promotion.no-lease", "cluster", c.Name))
	}
	if other := tx.State.OtherClusterOfLease(lease, c.Name); other != "" {
		return entry.Refuse("leader-key.shared-lease",
			message.New("promotion.shared-lease", "cluster", c.Name, "other", other))
	}
	if c.Primary == "" {
		return tx.State.CheckPromotion(c, value)
	}
	switch {
	case value != c.Primary:
		return entry.Refuse("leader-key.taken", message.New("promotion.key-taken",
			"primary", c.Primary, "cluster", c.Name, "epoch", c.Epoch, "member", textutil.TruncateName(value)))
		// The command may have reached the device. A primary that returned now would be powered off
		// while it accepts writes.
	case c.PendingFence != nil && c.PendingFence.Action != "":
		return entry.Refuse("leader-key.fencing",
			message.New("promotion.primary-powering-off", "member", c.Primary, "cluster", c.Name))
	}
	return nil
}

// CheckPromotion returns an error if a member must not take the vacant leader key. The member must
// be configured, its host must not be fenced or being powered off, and no earlier primary may still
// be able to commit. There are deliberately few rules, because the members choose the best
// candidate among themselves.
//
// CheckFencedHosts covers an earlier primary whose host is running although it was reported off.
// checkSuccession covers one that was released without a power-off.
func (s *Registry) CheckPromotion(c *Cluster, member string) *entry.Error {
	spec := c.Spec.Member(member)
	if spec == nil {
		return entry.Refuse("promotion.unknown-member",
			message.New("promotion.unknown-member", "member", textutil.TruncateName(member), "cluster", c.Name))
	}
	if s.Host(spec.Host).IsBlocklisted() {
		return entry.Refuse("promotion.fenced",
			message.New("promotion.blocklisted", "member", member, "host", spec.Host))
	}
	if h := s.Host(spec.Host); h.Fenced {
		return entry.Refuse("promotion.fenced", message.New("promotion.fenced", "member", member, "host", spec.Host))
	}
	if err := s.CheckFencedHosts(c, member); err != nil {
		return err
	}
	if err := s.checkNotPoweringOff(member, spec.Host); err != nil {
		return err
	}
	if err := s.checkSuccession(c, spec); err != nil {
		return err
	}
	return c.kind.(KeyedKind).CheckPromotion(s, c, member)
}

// comparesKey reports whether a transaction depends on the current content of a key. A comparison
// of the version does not count, because the version starts at 1 again with each primary.
func comparesKey(req *kv.TxnRequest, key []byte) bool {
	for i := range req.Compare {
		c := &req.Compare[i]
		targetsKey := string(c.Key) == string(key) && len(c.RangeEnd) == 0
		if targetsKey && c.Result == kv.Equal && c.Target != kv.CompareVersion {
			return true
		}
	}
	return false
}

// OtherClusterOfLease returns a cluster, other than the named one, whose protected leader key is
// attached to the lease. It returns "" if there is none.
func (s *Registry) OtherClusterOfLease(lease *kv.Lease, name string) string {
	for _, key := range lease.Keys() {
		other, rest := s.ClusterOfKey(key)
		isOtherLeaderKey := other != "" && other != name && rest == "leader"
		if isOtherLeaderKey && s.Cluster(other).ProtectsLeaderKey() {
			return other
		}
	}
	return ""
}

// chargeDNSChanges counts a transaction that changed a DNS answer against the rate limit of the
// first cluster whose keys it touched. The end of a lease is never charged, because it only undoes
// writes that were charged before.
func (tx Tx) chargeDNSChanges(events []kv.Event) *entry.Error {
	for i := range events {
		if name, rest := tx.State.ClusterOfKey(string(events[i].KV.Key)); name != "" {
			// One charge covers all keys. Otherwise many keys could never be deleted together.
			return tx.ChargeDNSChange(name, rest == "leader")
		}
	}
	return nil
}

// ChargeDNSChange counts one change of a DNS answer against a cluster's rate limit, and returns an
// error if the limit is exceeded. Changes of the primary have a separate limit from other changes.
//
// The error has entry.CodeLeaderKeyProtected, which is the only refusal that Patroni never mistakes
// for a success, and that it retries.
func (tx Tx) ChargeDNSChange(name string, changesPrimary bool) *entry.Error {
	if !tx.State.Config.HasDNSNames() {
		return nil
	}
	limit := entry.MemberChangeLimit
	if changesPrimary {
		limit = entry.LeaderChangeLimit
	}
	if limitName, ok := tx.TakeToken(limit, "cluster "+name); !ok {
		return &entry.Error{
			Code: entry.CodeLeaderKeyProtected, Rule: "budget.answers",
			Msg: fmt.Sprintf("there were too many %s. The rate limit is one per second. "+
				"Find out which etcd client is making these changes",
				limitName),
		}
	}
	return nil
}

// Compact is the Raft log command that drops the key history below Rev.
type Compact struct {
	Rev int64 `json:"rev"` // Rev is the oldest revision that can still be read.
}

// CommandName returns the name of the command in the Raft log.
func (Compact) CommandName() string { return "compact" }

// applyCompact drops the key history below the given revision, as etcd's compaction does.
func (tx Tx) applyCompact(cmd Compact) {
	next, err := tx.State.KV.Compact(cmd.Rev)
	if tx.Err = entry.KVError(err); err == nil {
		tx.State.KV = next
	}
}
