package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// The methods in this file write keys on behalf of members that do not use the etcd API. The leader
// key names the primary, so writing it starts an epoch and deleting it ends one. The cluster's kind
// must have checked that the change is safe, because the checks for etcd clients in keys.go do not
// run.

// StartSession creates a lease of ttl seconds, and the member's key with that lease. It sets tx.Err
// if the lease ID is already in use.
func (tx Tx) StartSession(c *Cluster, member string, id, ttl int64) {
	tx.applyLeaseGrant(LeaseGrant{ID: id, TTL: ttl, Owner: "lease " + c.Name})
	if tx.Err != nil {
		return
	}
	tx.writeKeys(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + "members/" + member), Lease: id}), Release{})
	tx.trimHistory()
}

// EndSession revokes the lease of a member that is not the primary, if the lease exists.
func (tx Tx) EndSession(id int64) {
	if lease, ok := tx.State.KV.Lease(id); ok {
		tx.endLease(lease, "lease-revoked")
	}
}

// Promote makes a member the primary of a vacant cluster in a new epoch, by writing the leader key
// with the member's lease.
func (tx Tx) Promote(c *Cluster, member string, id int64) {
	put := kv.PutRequest{Key: []byte(c.Spec.Prefix() + "leader"), Value: []byte(member), Lease: id}
	tx.writeKeys(kv.PutTxn(put), Release{})
}

// StepDown ends an epoch because the primary reports that it has stopped. That report is valid
// evidence even after the primary's lease has ended. The argument failed means that the primary
// stepped down because of a failure, which the reason then describes.
func (tx Tx) StepDown(c *Cluster, reason string, failed bool) {
	release := Release{Evidence: host.EvidenceClean, By: c.Primary, Reason: message.Text(reason), Failed: failed}
	if c.PendingFence != nil {
		tx.releasePrimary(c.Name, release)
	} else {
		tx.writeKeys(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(c.Spec.Prefix() + "leader")}), release)
	}
}

// CanReinstate reports whether the lease of a primary has expired and no power-off has been tried.
// Only then may a primary that kept serving in failsafe mode get its lease back.
func (s *Registry) CanReinstate(c *Cluster) bool {
	pending := c.PendingFence
	if pending == nil || pending.Cause != causeExpired {
		return false
	}
	return pending.Attempts == 0 && s.PendingPowerOff(pending.Host) == nil
}

// Reinstate gives the expired lease of a copied cluster a full TTL, in the same epoch.
func (tx Tx) Reinstate(c *Cluster) {
	tx.reinstatePrimary(c)
	c.OverdueRenewal = nil
	tx.Put(c, true)
}

// RecordWritable records in the last transition of a copied cluster that the primary reports that
// it accepts writes.
func (tx Tx) RecordWritable(c *Cluster) {
	now := tx.State.Elapsed()
	tx.markWritable(c, WriteObservation{Epoch: c.Epoch, Member: c.Primary, After: now, Before: now})
}

// PutKey writes a key below the prefix of a cluster in the witnesses' own name.
func (tx Tx) PutKey(c *Cluster, key string, value []byte) {
	tx.writeKeys(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + key), Value: value}), Release{})
}

// DeleteKey deletes a key below the prefix of a cluster in the witnesses' own name.
func (tx Tx) DeleteKey(c *Cluster, key string) {
	tx.writeKeys(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(c.Spec.Prefix() + key)}), Release{})
}

// writeKeys applies a transaction in the witnesses' own name, without the checks and quotas for
// clients. If it deletes a leader key, the release says on which evidence. It panics if the
// transaction fails.
func (tx Tx) writeKeys(req kv.TxnRequest, release Release) {
	next, _, events, err := tx.State.KV.Txn(req)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot write an internal key: %v", err))
	}
	tx.commitKeys(next, events, release)
}
