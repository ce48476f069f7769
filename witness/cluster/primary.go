package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// This file contains the state changes that start and end an epoch, which is the period in which
// one member is primary. The leader key is the etcd key that names the primary. A cluster that uses
// fencing protects that key: the key outlives its lease, which is then called dead, until the
// primary is known to have stopped. Deleting the key releases the primary and allows a promotion.
//
// Invariant: no member is promoted while the previous primary may still acknowledge a commit.

// applyLeaseExpire ends the leases whose deadlines have passed on the Raft leader. A lease that was
// granted again under the same ID is a different lease, and is left alone. For a lease that was
// revoked early, it only records that the deadline has passed.
func (tx Tx) applyLeaseExpire(cmd LeaseExpire) {
	// A lease never expires early (safety rule 4). The Raft leader of an earlier term may have
	// missed a renewal, so its report has no effect.
	if cmd.Term != tx.Entry.Term {
		return
	}
	for i, id := range cmd.IDs {
		lease, ok := tx.State.KV.Lease(id)
		if !ok || (i < len(cmd.Epochs) && cmd.Epochs[i] != lease.Epoch) {
			continue
		}
		switch {
		case !lease.Dead:
			tx.endLease(lease, causeExpired)
		case tx.State.AwaitsExpiry(id):
			tx.recordExpiry(tx.State.protectedClusterOf(lease))
		}
	}
}

// endLease ends a lease and deletes its keys. If the lease carries a protected leader key, it is
// only marked dead and its keys stay, because the primary must first be known to have stopped.
func (tx Tx) endLease(lease *kv.Lease, cause string) {
	// The primary may not know that its lease has ended, whatever the cause.
	if c := tx.State.protectedClusterOf(lease); c != nil {
		tx.startPendingFence(c, cause)
		return
	}
	next, events, err := tx.State.KV.Revoke(lease.ID)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot revoke the valid lease %d: %v", lease.ID, err))
	}
	tx.forgetLease(lease.ID)
	tx.commitKeys(next, events, Release{Evidence: host.EvidenceUnfenced, Reason: message.Text(cause)})
}

// protectedClusterOf returns the cluster whose protected leader key has this lease, or nil.
func (s *Registry) protectedClusterOf(lease *kv.Lease) *Cluster {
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

// carriesProtectedLeaderKey reports whether the protected leader key of any cluster has this lease.
func (tx Tx) carriesProtectedLeaderKey(id int64) bool {
	lease, ok := tx.State.KV.Lease(id)
	return ok && tx.State.OtherClusterOfLease(lease, "") != ""
}

// startPendingFence marks the primary's lease as dead, keeps its keys, and starts a failover.
//
// Renewals fail from now on, so a primary that is still alive steps down. The remaining leader key
// keeps the replicas from taking over. The cause is stored, because it determines whether the
// primary may still believe in its lease for another full TTL.
func (tx Tx) startPendingFence(old *Cluster, cause string) {
	next, err := tx.State.KV.MarkLeaseDead(old.PrimaryLease)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot end the primary's lease %d: %v", old.PrimaryLease, err))
	}
	tx.State.KV = next
	// If the lease is revived, it gets its full TTL.
	tx.State.remaining = tx.State.remaining.Delete(old.PrimaryLease)
	c := *old
	c.PendingFence = &PendingFence{Since: tx.State.Now, Index: tx.Entry.Index, Cause: cause, Host: c.PrimaryHost}
	text := message.New("cluster.lease-expired",
		"member", c.Primary, "cause", cause, "host", c.PrimaryHost)
	tx.StartTransition(&c, Transition{Kind: TransitionFailover, From: c.Primary})
	tx.markSuspected(&c)
	tx.AddPhase(&c, "lease-lost", text)
	tx.Emit(entry.Event{
		Kind: "lease-lost", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: text,
	})
	tx.Put(&c, true)
}

// markFenced records that a host is fenced, and lets each cluster with a member on it react,
// which releases a primary that ran there.
//
// The host stays fenced until it is known to be on again. Until then DNS omits it, and no member on
// it is promoted.
func (tx Tx) markFenced(host string, release Release) {
	h := *tx.State.Host(host)
	h.Fenced = true
	h.FencedAt = tx.State.Now
	h.FencedIndex = tx.Entry.Index
	h.Evidence = release.Evidence
	h.SignOfLife = message.None
	h.SignOfLifeIndex = 0
	tx.SetHost(&h)
	if !h.IsStorageFenced() {
		tx.ForgetUnfinishedStops(host)
	}
	// Remember which members may have been primary on this host, so that promotions are blocked if
	// the host turns out to be running.
	tx.trackFenced(host)
	tx.State.DNSIndex = tx.Entry.Index
	for c, member := range tx.State.MembersOnHost(host) {
		c.kind.OnFenceConfirmed(tx, c, member, release)
	}
}

// releasePrimary ends the epoch of a primary whose leader key is protected. It deletes the leader
// key, the primary's member key and the leases of both in the current entry. A member key that the
// kind has already detached from the member stays.
func (tx Tx) releasePrimary(name string, release Release) {
	c := tx.State.Cluster(name)
	tx.ResetRateLimits(name)
	prefix := c.Spec.Prefix()
	leases := []int64{c.PrimaryLease}
	if key := tx.State.KV.Get(prefix + "members/" + c.Primary); key != nil {
		hasOwnLease := key.Lease != 0 && key.Lease != c.PrimaryLease
		// Revoking a lease that carries another cluster's leader key would release that cluster's
		// primary without fencing.
		if hasOwnLease && !tx.carriesProtectedLeaderKey(key.Lease) {
			leases = append(leases, key.Lease)
		}
	}
	for _, id := range leases {
		next, events, err := tx.State.KV.Revoke(id)
		if err != nil {
			continue // The lease is already gone. Its keys are deleted below.
		}
		tx.forgetLease(id)
		tx.commitKeys(next, events, release)
	}
	// Delete the keys that have no lease, or whose lease had to stay. If clients write the keys and
	// the kind no longer lists the primary in Members, its member key is detached and stays.
	keys := []string{"leader"}
	if c.MemberNamed(c.Primary) != nil || !c.Traits().ClientsWriteKeys {
		keys = append(keys, "members/"+c.Primary)
	}
	for _, rest := range keys {
		key := []byte(prefix + rest)
		if tx.State.KV.Get(string(key)) == nil {
			continue
		}
		tx.writeKeys(kv.DeleteTxn(kv.DeleteRequest{Key: key}), release)
	}
}

// onLeaderKeyDeleted ends the current epoch after the leader key was deleted. The release says why
// that was safe. Only the caller knows whether a client, an expiry or a confirmed power-off deleted
// the key.
func (tx Tx) onLeaderKeyDeleted(name string, release Release) {
	c := tx.CopyCluster(name)
	if c.Primary == "" {
		return
	}
	tx.endEpoch(c, release)
	tx.Put(c, true)
}

// endEpoch makes a copied cluster vacant, and records in LastRelease why that was safe. Without
// that record, assertStep allows no promotion.
func (tx Tx) endEpoch(c *Cluster, release Release) {
	release.Epoch = c.Epoch
	release.Member = c.Primary
	release.Index = tx.Entry.Index
	release.At = tx.State.Now
	c.LastRelease = &release
	text := message.New("cluster.released",
		"member", c.Primary, "epoch", c.Epoch, "cluster", c.Name, "how", release.Describe())
	tx.AddPhase(c, "released", text)
	tx.Emit(entry.Event{Kind: "released", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Message: text})
	c.LastPrimary = c.Primary
	c.Primary = ""
	c.PrimaryHost = ""
	c.PrimaryLease = 0
	c.PrimaryAddress = ""
	c.PendingFence = nil
	c.OverdueRenewal = nil
	c.DryRunEntry = 0
}

// onLeaderKeyPut updates a cluster after its leader key was written. It promotes the member, or
// keeps the epoch if that member is already the primary. The caller has already checked that the
// write is allowed.
func (tx Tx) onLeaderKeyPut(name, member string, lease int64) {
	c := tx.CopyCluster(name)
	switch c.Primary {
	case "":
		tx.startEpoch(c, member, lease)
	case member:
		if c.PendingFence != nil {
			tx.reinstatePrimary(c)
		}
		c.PrimaryLease = lease // Patroni takes a new lease when it restarts or its TTL changes.
		c.OverdueRenewal = nil
		tx.Put(c, true)
	default: // Another member can overwrite the key only if it is not protected. See checkLeaderKeyChange.
		tx.endEpoch(c, Release{Evidence: host.EvidenceUnfenced, Reason: message.New("release.key-overwritten")})
		tx.Put(c, true)
		tx.startEpoch(tx.CopyCluster(name), member, lease)
	}
}

// startEpoch promotes a member of a copied, vacant cluster in a new epoch, completes the current
// failover or switchover, and publishes the cluster.
func (tx Tx) startEpoch(c *Cluster, member string, lease int64) {
	// Stop tracking the member as a former or fenced primary, and lift the restrictions that the
	// previous primary's release placed on this promotion.
	tx.endSuccession(c, member)
	c.ForgetFenced(member)
	// A mark from an earlier deletion of the leader key would block the renewals of this lease.
	tx.State.releasing = tx.State.releasing.Delete(lease)
	c.Epoch++ // The epoch is the fencing token, so a primary that presents an older one can be rejected.
	c.Primary = member
	c.PrimaryLease = lease
	c.PrimarySince = tx.State.Now
	c.PrimaryHost = ""
	if spec := c.Spec.Member(member); spec != nil {
		c.PrimaryHost = spec.Host
		// The host runs a primary now, so an earlier request to keep it off no longer applies.
		tx.clearKeepOff(spec.Host)
	}
	c.PendingFence = nil
	c.OverdueRenewal = nil
	c.DryRunEntry = 0
	c.SettleUntil = 0
	c.NeverHadPrimary = false
	text := message.New("cluster.promoted", "member", member, "cluster", c.Name, "epoch", c.Epoch)
	// If no failover or switchover is in progress, the previous primary stepped down on its own.
	if transition := c.CurrentTransition(); transition == nil && c.LastPrimary != "" && c.LastPrimary != member {
		tx.StartTransition(c, Transition{
			Kind:   TransitionHandover,
			From:   c.LastPrimary,
			Reason: string(c.LastRelease.Evidence),
		})
		// The handover began in the previous epoch.
		c.Transitions[len(c.Transitions)-1].Epoch = c.Epoch - 1
		tx.markLastWrite(c, c.Epoch-1)
	}
	tx.AddPhase(c, "promoted", message.New("phase.promoted", "promotion", text))
	tx.EndTransition(c, TransitionCompleted, member)
	c.LastPrimary = "" // DNS no longer needs the previous primary.
	tx.Emit(entry.Event{Kind: "promoted", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Message: text})
	tx.Put(c, true)
}

// reinstatePrimary cancels the pending fence of a copied cluster whose primary has returned while
// no power-off was in progress. The primary and the epoch stay the same. The dead lease is revived
// with its remaining keys, and later ends like any other lease.
func (tx Tx) reinstatePrimary(c *Cluster) {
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

// RecordHostRunning clears the fenced mark of a host after a member on it has written a key with
// the given lease, if that shows that the host was powered on again.
//
// A lease that was granted after the host was confirmed off shows this at once. An older lease
// shows it only after MaxWriteDelay, because until then the write may have been sent before the
// power-off.
func (tx Tx) RecordHostRunning(host string, lease int64) {
	old := tx.State.Host(host)
	if !old.Fenced {
		return
	}
	mayPredateFence := !tx.isLeaseNewerThanFence(host, lease) && tx.State.Now.Sub(old.FencedAt) <= MaxWriteDelay
	if mayPredateFence || tx.KeepStorageFence(host) {
		return
	}
	tx.noteRunning(host, message.New("host.member-reports"))
	h := *tx.State.Host(host)
	h.Fenced = false
	tx.SetHost(&h)
	tx.State.DNSIndex = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "host-returned", Host: host, Message: message.New("host.returned", "host", host)})
}

// isLeaseNewerThanFence reports whether a lease was granted after the host was confirmed off. A
// member can know and use such a lease only if its host has run since then.
func (tx Tx) isLeaseNewerThanFence(host string, lease int64) bool {
	grantedIndex, ok := tx.State.grantedAt.Get(lease)
	return ok && grantedIndex > tx.State.Host(host).FencedIndex
}

// IsFencingPrimary reports whether a lease belongs to a primary whose host is being powered off
// now. The renewals of such a lease get a special response, because the primary cannot reclaim its
// leader key.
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
