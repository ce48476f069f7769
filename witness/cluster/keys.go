package cluster

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Txn changes the key space through the etcd API.
type Txn struct {
	Req kv.TxnRequest `json:"req"` // a put or a delete is a transaction without comparisons

	// Remote marks a request from a client, which may have stopped waiting for it. Such a request
	// deletes a guarded leader key only after an announcement; release.go explains why.
	Remote bool `json:"remote,omitempty"`
	// AnnouncedIndex is the index of the entry that announced this request, or 0 for the first attempt.
	AnnouncedIndex uint64 `json:"announced,omitempty"`
	// SourceAddress is the client's source address, or "" if it is not known.
	SourceAddress string `json:"from,omitempty"`
	// AllowedMembers lists, by cluster, the members to which the client's credential is limited.
	AllowedMembers map[string][]string `json:"members,omitempty"`
}

func (Txn) CommandName() string { return "txn" }

// txn applies a change of the key space, unless the guard forbids it.
// It is tried first, on the immutable key space, and judged by what it would change: a range or a nested transaction
// reaches the leader key without naming it.
func (tx Tx) txn(c Txn) {
	next, res, evs, err := tx.State.KV.Txn(c.Req)
	if err == nil && !tx.State.fits(next, evs) {
		err = kv.ErrNoSpace
	}
	if err != nil {
		tx.Err = entry.KVError(err)
		return
	}
	if refusal := tx.guard(&change{txn: &c, req: &c.Req, done: res.Succeeded, next: next, evs: evs}); refusal != nil {
		if isLostRace(refusal, &c.Req) {
			tx.Reply = &kv.TxnResult{Revision: tx.State.KV.Revision()}
			return
		}
		tx.Err = refusal
		return
	}
	var released []int64
	if c.Remote {
		released = tx.State.releasedLeases(evs)
	}
	if tx.Err = tx.checkAnnounced(c, released); tx.Err != nil {
		return
	}
	log, hosts, before := *tx.State.Log, *tx.State.Inventory, *tx.State // all that commit writes to: only afterwards is it known whether it can be paid for
	tx.commit(next, evs, Release{Evidence: host.EvidenceClean})
	if tx.State.DNSIndex != log.DNSIndex { // most writes change no answer, and are free
		if tx.Err = tx.payAnswers(evs); tx.Err != nil {
			*tx.State.Log, *tx.State.Inventory, *tx.State, tx.Events = log, hosts, before, nil
			return
		}
	}
	tx.markReleased(released)
	if c.SourceAddress != "" {
		tx.recordAddresses(c.SourceAddress, evs)
	}
	tx.Reply = &res
	tx.trimHistory()
}

// RuleStandbysAttached refuses the leader key until enough standbys have left the former primary.
const RuleStandbysAttached = "promotion.standbys-attached"

// isLostRace reports whether a refusal is answered as a failed comparison instead of an error.
// Patroni stops replicating from the former primary after a lost race, but not after an error.
func isLostRace(refusal *entry.Error, req *kv.TxnRequest) bool {
	isConditionalPut := len(req.Compare) > 0 && len(req.Failure) == 0
	return refusal != nil && refusal.Rule == RuleStandbysAttached && isConditionalPut
}

// commit makes next the key space and lets the clusters see what changed. how
// says under which grade a leader key that is now gone was given up.
// Every change of the key space goes through here, or holder and keys would differ.
func (tx Tx) commit(next *kv.Store, evs []kv.Event, how Release) {
	tx.State.KV = next
	for i := range evs {
		if name, rest := tx.State.ClusterOfKey(string(evs[i].KV.Key)); name != "" {
			tx.keyChanged(name, rest, &evs[i], how)
		} else {
			tx.undeclaredLeads(&evs[i])
		}
	}
}

// keyChanged follows a key of a cluster; rest is its name below the prefix.
func (tx Tx) keyChanged(name, rest string, ev *kv.Event, how Release) {
	switch {
	case rest != "leader":
		tx.State.Cluster(name).kind.(KeyedKind).KeyChanged(tx, name, rest, ev)
	case ev.Type != kv.Put:
		tx.leaderGone(name, how)
	case len(ev.KV.Value) == 0:
		tx.leaderGone(name, Release{Evidence: host.EvidenceUnfenced, Reason: message.New("release.key-emptied")})
	default:
		before := tx.State.Cluster(name)
		tx.leaderPut(name, textutil.ToValidUTF8(ev.KV.Value), ev.KV.Lease)
		kind, ok := before.kind.(SuccessionKind)
		adopting := before.Version == tx.Entry.Index && before.Primary == ""
		if ok && !adopting && before.PrimaryLease != ev.KV.Lease {
			kind.PrimaryLeaseChanged(tx, name)
		}
	}
}

// change is a transaction that would take effect.
type change struct {
	txn  *Txn
	req  *kv.TxnRequest
	done bool      // its comparisons held
	next *kv.Store // the key space after it
	evs  []kv.Event
}

// guard refuses a change of the leader key of a guarded cluster by which
// somebody could become holder before the present one is known to be gone.
func (tx Tx) guard(ch *change) *entry.Error {
	for i := range ch.evs {
		name, rest := tx.State.ClusterOfKey(string(ch.evs[i].KV.Key))
		if name == "" {
			continue
		}
		c := tx.State.Cluster(name)
		if !c.Traits().ClientsWriteKeys {
			return &entry.Error{
				Code: entry.CodeGuarded, Rule: "leader-key.read-only",
				Msg: fmt.Sprintf("the etcd keys of %s are read-only. Its members acquire and release the lease through /v1/leases/%[1]s", name),
			}
		}
		err := tx.State.checkSender(c, ch.txn, rest, &ch.evs[i])
		switch kind, guardsKeys := c.kind.(SuccessionKind); {
		case err != nil, !c.ProtectsLeaderKey():
		case rest == "leader":
			err = tx.guardKey(c, ch, &ch.evs[i])
		case guardsKeys:
			err = kind.CheckKeyChange(c, rest, ch.evs[i].KV.Value)
		}
		if isLostRace(err, ch.req) {
			return err
		}
		if err != nil {
			err.Code = entry.CodeGuarded
			tx.Emit(entry.Event{
				Kind: "leader-key-refused", Severity: entry.SeverityWarn, Cluster: name, Epoch: c.Epoch, Rule: err.Rule,
				Message: err.Cause(),
			})
			return err
		}
	}
	return nil
}

// guardKey judges one change of a leader key. It does not trust clients to compare: Patroni 3.0.2 puts the key without.
func (tx Tx) guardKey(c *Cluster, ch *change, ev *kv.Event) *entry.Error {
	if ev.Type == kv.Delete {
		switch {
		case c.Primary == "":
			return nil
		case c.PendingFence != nil: // whoever deletes it cannot know that the holder has stopped
			return entry.Refuse("leader-key.fencing", message.New("promotion.awaits-fencing", "cluster", c.Name, "member", c.Primary))
		case !ch.done || !compares(ch.req, ev.KV.Key):
			return entry.Refuse("leader-key.unconditional-delete", message.New("promotion.unconditional-delete", "cluster", c.Name, "member", c.Primary))
		}
		return nil
	}
	value := textutil.ToValidUTF8(ev.KV.Value)
	// The end of the lease is what starts a failover, so the key needs one, and one of its own.
	lease, ok := ch.next.Lease(ev.KV.Lease)
	if !ok || lease.Dead {
		return entry.Refuse("leader-key.no-lease", message.New("promotion.no-lease", "cluster", c.Name))
	}
	if other := tx.State.OtherClusterOfLease(lease, c.Name); other != "" {
		return entry.Refuse("leader-key.shared-lease", message.New("promotion.shared-lease", "cluster", c.Name, "other", other))
	}
	if c.Primary == "" {
		return tx.State.CheckPromotion(c, value)
	}
	switch {
	case value != c.Primary:
		return entry.Refuse("leader-key.taken", message.New("promotion.key-taken",
			"primary", c.Primary, "cluster", c.Name, "epoch", c.Epoch, "member", value))
	// The order may have reached the device: a holder that came back now would be switched off while it writes.
	case c.PendingFence != nil && c.PendingFence.Action != "":
		return entry.Refuse("leader-key.fencing", message.New("promotion.primary-powering-off", "member", c.Primary, "cluster", c.Name))
	}
	return nil
}

// CheckPromotion says whether a member may take the vacant leader key.
// The rules of the grant are few, on purpose: who is best is for the members to find out.
func (s *Registry) CheckPromotion(c *Cluster, member string) *entry.Error {
	spec := c.Spec.Member(member)
	if spec == nil {
		return entry.Refuse("promotion.unknown-member", message.New("promotion.unknown-member", "member", member, "cluster", c.Name))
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
	if err := s.maySucceed(c, spec); err != nil {
		return err
	}
	return c.kind.(KeyedKind).CheckPromotion(s, c, member)
}

// compares says whether a transaction depends on the present content of a key.
// A version does not count: it begins at 1 again with each holder.
func compares(req *kv.TxnRequest, key []byte) bool {
	for i := range req.Compare {
		c := &req.Compare[i]
		if string(c.Key) == string(key) && len(c.RangeEnd) == 0 && c.Result == kv.Equal && c.Target != kv.CompareVersion {
			return true
		}
	}
	return false
}

// OtherClusterOfLease names a guarded cluster other than name whose leader key hangs on
// the lease.
func (s *Registry) OtherClusterOfLease(lease *kv.Lease, name string) string {
	for _, key := range lease.Keys() {
		if other, rest := s.ClusterOfKey(key); other != "" && other != name && rest == "leader" && s.Cluster(other).ProtectsLeaderKey() {
			return other
		}
	}
	return ""
}

// payAnswers charges clusters for keys that have changed what DNS answers. The end of a lease is free: it only takes back
// what was paid for. The code is the one refusal that Patroni never takes for a success, and asks again after.
func (tx Tx) payAnswers(evs []kv.Event) *entry.Error {
	for i := range evs {
		if name, rest := tx.State.ClusterOfKey(string(evs[i].KV.Key)); name != "" {
			return tx.ChargeDNSChange(name, rest == "leader") // once for all its keys, or many of them could never be deleted together
		}
	}
	return nil
}

// ChargeDNSChange charges a cluster for one change of its holder, or of something else, or refuses that.
func (tx Tx) ChargeDNSChange(name string, holder bool) *entry.Error {
	if !tx.State.Config.HasDNSNames() {
		return nil
	}
	if budget, ok := tx.TakeToken(textutil.Either(holder, entry.LeaderChangeLimit, entry.MemberChangeLimit), "cluster "+name); !ok {
		return &entry.Error{
			Code: entry.CodeGuarded, Rule: "budget.answers",
			Msg: fmt.Sprintf("the write was refused by a rate limit. There are too many %s. "+
				"The limit is one per second, because each change updates DNS. Find out which client is writing these keys", budget),
		}
	}
	return nil
}

// Compact drops key history below Rev.
type Compact struct {
	Rev int64 `json:"rev"` // the oldest revision that can still be read
}

func (Compact) CommandName() string { return "compact" }

func (tx Tx) compact(c Compact) {
	next, err := tx.State.KV.Compact(c.Rev)
	if tx.Err = entry.KVError(err); err == nil {
		tx.State.KV = next
	}
}
