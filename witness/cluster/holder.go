package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// leaseExpire ends leases whose time the leader has watched. One that was granted anew under the same id is another one,
// and stays.
func (tx Tx) leaseExpire(c LeaseExpire) {
	if c.Term != tx.Entry.Term { // safety rule 4
		return // a leader of an earlier term watched this deadline: void
	}
	for i, id := range c.IDs {
		lease, ok := tx.State.KV.Lease(id)
		if !ok || i < len(c.Epochs) && c.Epochs[i] != lease.Epoch {
			continue
		}
		switch {
		case !lease.Dead:
			tx.endLease(lease, causeExpired)
		case tx.State.AwaitsExpiry(id):
			tx.recordExpiry(tx.State.guardedBy(lease))
		}
	}
}

// endLease ends a lease. If it carries the leader key of a guarded cluster it
// is dead from now on, but its keys stay: the holder must be proven off first.
func (tx Tx) endLease(lease *kv.Lease, cause string) {
	if c := tx.State.guardedBy(lease); c != nil { // however it ended, the holder may not know
		tx.startPendingFence(c, cause)
		return
	}
	next, evs, err := tx.State.KV.Revoke(lease.ID)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot revoke the valid lease %d: %v", lease.ID, err))
	}
	tx.forgetLease(lease.ID)
	tx.commit(next, evs, Release{Evidence: host.EvidenceUnfenced, Reason: message.Text(cause)})
}

// guardedBy returns the guarded cluster whose holder lives by this lease.
func (s *Registry) guardedBy(lease *kv.Lease) *Cluster {
	for _, key := range lease.Keys() {
		name, rest := s.ClusterOfKey(key)
		if name == "" || rest != "leader" {
			continue
		}
		if c := s.Cluster(name); c.ProtectsLeaderKey() && c.PrimaryLease == lease.ID {
			return c
		}
	}
	return nil
}

// leads says whether a lease carries the leader key of a guarded cluster.
func (tx Tx) leads(id int64) bool {
	lease, ok := tx.State.KV.Lease(id)
	return ok && tx.State.OtherClusterOfLease(lease, "") != ""
}

// startPendingFence kills the holder's lease and keeps its keys.
// From here on renewals fail, so a holder that lives steps down; the key that stays keeps the others from racing. cause is
// kept, since it says whether the holder may believe in its lease for a whole TTL more.
func (tx Tx) startPendingFence(old *Cluster, cause string) {
	next, err := tx.State.KV.MarkLeaseDead(old.PrimaryLease)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot end the primary's lease %d: %v", old.PrimaryLease, err))
	}
	tx.State.KV = next
	tx.State.remaining = tx.State.remaining.Delete(old.PrimaryLease) // should it live again, then with its full time
	c := *old
	c.PendingFence = &PendingFence{Since: tx.State.Now, Index: tx.Entry.Index, Cause: cause, Host: c.PrimaryHost}
	text := message.New("cluster.lease-expired",
		"member", c.Primary, "cause", cause, "host", c.PrimaryHost)
	tx.StartTransition(&c, Transition{Kind: TransitionFailover, From: c.Primary})
	tx.suspected(&c)
	tx.AddPhase(&c, "lease-lost", text)
	tx.Emit(entry.Event{
		Kind: "lease-lost", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: text,
	})
	tx.Put(&c, true)
}

// provenOff marks a host as fenced and releases the cluster whose holder ran
// on it.
// The mark stays until the host shows that it is on. So long DNS leaves it out, and no member on it is granted.
func (tx Tx) provenOff(host string, how Release) {
	h := *tx.State.Host(host)
	h.Fenced, h.FencedAt, h.FencedIndex, h.Evidence = true, tx.State.Now, tx.Entry.Index, how.Evidence
	h.SignOfLife = message.None
	h.SignOfLifeIndex = 0
	tx.SetHost(&h)
	tx.trackFenced(host)
	tx.State.DNSIndex = tx.Entry.Index
	for c, member := range tx.State.MembersOnHost(host) {
		c.kind.OnFenceConfirmed(tx, c, member, how)
	}
}

// release ends the epoch of a guarded holder: its leader key, its member key
// and the leases of both go in this very entry.
// A member key that the kind has already detached from the member stays.
func (tx Tx) release(name string, how Release) {
	c := tx.State.Cluster(name)
	tx.ResetRateLimits(name)
	prefix := c.Spec.Prefix()
	leases := []int64{c.PrimaryLease}
	// Not a lease that leads another cluster: its end would release that one without a proof.
	if m := tx.State.KV.Get(prefix + "members/" + c.Primary); m != nil && m.Lease != 0 && m.Lease != c.PrimaryLease && !tx.leads(m.Lease) {
		leases = append(leases, m.Lease)
	}
	for _, id := range leases {
		next, evs, err := tx.State.KV.Revoke(id)
		if err != nil {
			continue // the lease is gone already; its keys are deleted below
		}
		tx.forgetLease(id)
		tx.commit(next, evs, how)
	}
	// Keys that hang on no lease, or on one that had to stay.
	keys := []string{"leader"}
	if c.MemberNamed(c.Primary) != nil || !c.Traits().ClientsWriteKeys {
		keys = append(keys, "members/"+c.Primary)
	}
	for _, rest := range keys {
		key := []byte(prefix + rest)
		if tx.State.KV.Get(string(key)) == nil {
			continue
		}
		tx.write(kv.DeleteTxn(kv.DeleteRequest{Key: key}), how)
	}
}

// leaderGone follows a deleted leader key.
// how says why that was safe; only the caller knows whether a client, an expiry or a proof deleted it.
func (tx Tx) leaderGone(name string, how Release) {
	c := tx.CopyCluster(name)
	if c.Primary == "" {
		return
	}
	tx.endEpoch(c, how)
	tx.Put(c, true)
}

// endEpoch makes a copied cluster vacant, and records why that was safe: assertStep lets no grant follow without it.
func (tx Tx) endEpoch(c *Cluster, how Release) {
	how.Epoch, how.Member, how.Index, how.At = c.Epoch, c.Primary, tx.Entry.Index, tx.State.Now
	c.LastRelease = &how
	text := message.New("cluster.released",
		"member", c.Primary, "epoch", c.Epoch, "cluster", c.Name, "how", how.Describe())
	tx.AddPhase(c, "released", text)
	tx.Emit(entry.Event{Kind: "released", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Message: text})
	c.LastPrimary, c.Primary, c.PrimaryHost, c.PrimaryLease = c.Primary, "", "", 0
	c.PrimaryAddress = ""
	c.PendingFence, c.OverdueRenewal, c.DryRunEntry = nil, nil, 0
}

// leaderPut follows a written leader key.
// The guard has judged it before, so whoever stands in it is allowed to.
func (tx Tx) leaderPut(name, member string, lease int64) {
	c := tx.CopyCluster(name)
	switch c.Primary {
	case "":
		tx.grant(c, member, lease)
	case member:
		if c.PendingFence != nil {
			tx.reinstate(c)
		}
		c.PrimaryLease = lease // Patroni takes a new lease when it restarts, or its TTL changes
		c.OverdueRenewal = nil
		tx.Put(c, true)
	default: // only without guard: see guardKey
		tx.endEpoch(c, Release{Evidence: host.EvidenceUnfenced, Reason: message.New("release.key-overwritten")})
		tx.Put(c, true)
		tx.grant(tx.CopyCluster(name), member, lease)
	}
}

// grant begins a new epoch.
func (tx Tx) grant(c *Cluster, member string, lease int64) {
	tx.endSuccession(c, member)
	c.ForgetFenced(member)
	tx.State.releasing = tx.State.releasing.Delete(lease)
	c.Epoch++ // the fencing token: whoever shows an older one can be refused
	c.Primary, c.PrimaryLease, c.PrimarySince = member, lease, tx.State.Now
	c.PrimaryHost = ""
	if spec := c.Spec.Member(member); spec != nil {
		c.PrimaryHost = spec.Host
		tx.clearKeepOff(spec.Host)
	}
	c.PendingFence, c.OverdueRenewal, c.DryRunEntry, c.SettleUntil, c.NeverHadPrimary = nil, nil, 0, 0, false
	text := message.New("cluster.promoted", "member", member, "cluster", c.Name, "epoch", c.Epoch)
	// Nobody has begun a record, so the holder gave up by itself.
	if run := c.CurrentTransition(); run == nil && c.LastPrimary != "" && c.LastPrimary != member {
		tx.StartTransition(c, Transition{Kind: TransitionHandover, From: c.LastPrimary, Reason: string(c.LastRelease.Evidence)})
		c.Transitions[len(c.Transitions)-1].Epoch = c.Epoch - 1
		tx.lastWrite(c, c.Epoch-1)
	}
	tx.AddPhase(c, "promoted", message.New("phase.promoted", "promotion", text))
	tx.EndTransition(c, TransitionCompleted, member)
	c.LastPrimary = "" // DNS has no use for the holder before any more
	tx.Emit(entry.Event{Kind: "promoted", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Message: text})
	tx.Put(c, true)
}

// reinstate gives the key back to a holder that returned while it was held and
// nobody was powering it off: the same holder, the same epoch. The lease that
// it lost lives again and ends as any other, with the keys that it still has.
func (tx Tx) reinstate(c *Cluster) {
	if next, err := tx.State.KV.ReviveLease(c.PrimaryLease); err == nil {
		tx.State.KV = next
	}
	text := message.New("cluster.reinstated", "member", c.Primary, "cluster", c.Name, "epoch", c.Epoch)
	c.PendingFence = nil
	tx.AddPhase(c, "reinstated", text)
	tx.EndTransition(c, TransitionCompleted, c.Primary)
	tx.Emit(entry.Event{
		Kind: "reinstated", Severity: entry.SeverityWarn, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: text,
	})
}

// RecordHostRunning ends the "fenced" mark of a host whose Patroni writes with a lease
// that is younger than the proof: somebody has powered it on again. An older
// lease shows the same when it is still used long after the proof, which was
// then itself older than the lease.
func (tx Tx) RecordHostRunning(host string, lease int64) {
	old := tx.State.Host(host)
	if !old.Fenced || !tx.youngerThanProof(host, lease) && tx.State.Now.Sub(old.FencedAt) <= MaxWriteDelay {
		return
	}
	tx.noteRunning(host, message.New("host.member-reports"))
	h := *tx.State.Host(host)
	h.Fenced = false
	tx.SetHost(&h)
	tx.State.DNSIndex = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "host-returned", Host: host, Message: message.New("host.returned", "host", host)})
}

// youngerThanProof says whether a lease was granted after the host was proven
// off. Only a program that runs on it can know and use such a lease.
func (tx Tx) youngerThanProof(host string, lease int64) bool {
	born, ok := tx.State.grantedAt.Get(lease)
	return ok && born > tx.State.Host(host).FencedIndex
}

// IsFencingPrimary says whether a lease is that of a guarded holder whose host is
// being powered off now.
// Its renewals are answered in a way of their own then: there is no way back to the key.
func (s *Registry) IsFencingPrimary(lease int64) bool {
	l, ok := s.KV.Lease(lease)
	if !ok {
		return false
	}
	for _, key := range l.Keys() {
		if name, rest := s.ClusterOfKey(key); name != "" && rest == "leader" {
			c := s.Cluster(name)
			return c.PrimaryLease == lease && c.PendingFence != nil && c.PendingFence.Action != ""
		}
	}
	return false
}
