package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// What follows writes the keys for members that do not speak etcd. Their kind has judged it: the guard is not asked.

// StartSession makes a lease of ttl seconds, and the key of a member with it. It sets Err if the id is taken.
func (tx Tx) StartSession(c *Cluster, member string, id, ttl int64) {
	if tx.leaseGrant(LeaseGrant{ID: id, TTL: ttl, Owner: "lease " + c.Name}); tx.Err == nil {
		tx.write(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + "members/" + member), Lease: id}), Release{})
		tx.trimHistory()
	}
}

// EndSession ends a lease that holds nothing, if it is there.
func (tx Tx) EndSession(id int64) {
	if lease, ok := tx.State.KV.Lease(id); ok {
		tx.endLease(lease, "lease-revoked")
	}
}

// Promote begins the next epoch of a vacant cluster.
func (tx Tx) Promote(c *Cluster, member string, id int64) {
	tx.write(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + "leader"), Value: []byte(member), Lease: id}), Release{})
}

// StepDown ends an epoch on the word of its holder, which is as good after the death of its lease as before.
// failed says that the holder stepped down because of a failure, which why then describes.
func (tx Tx) StepDown(c *Cluster, why string, failed bool) {
	how := Release{Evidence: host.EvidenceClean, By: c.Primary, Reason: message.Text(why), Failed: failed}
	if c.PendingFence != nil {
		tx.release(c.Name, how)
	} else {
		tx.write(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(c.Spec.Prefix() + "leader")}), how)
	}
}

// CanReinstate reports whether the lease of a primary has expired and no power-off has been tried.
func (s *Registry) CanReinstate(c *Cluster) bool {
	pending := c.PendingFence
	if pending == nil || pending.Cause != causeExpired {
		return false
	}
	return pending.Attempts == 0 && s.PendingPowerOff(pending.Host) == nil
}

// Reinstate gives the expired lease of a copied cluster a full TTL, in the same epoch.
func (tx Tx) Reinstate(c *Cluster) {
	tx.reinstate(c)
	c.OverdueRenewal = nil
	tx.Put(c, true)
}

// RecordWritable notes in the last run of a copied cluster that its holder says that it takes writes.
func (tx Tx) RecordWritable(c *Cluster) {
	now := tx.State.Elapsed()
	tx.writable(c, WriteObservation{Epoch: c.Epoch, Member: c.Primary, After: now, Before: now})
}

// PutKey writes a key below the prefix of a cluster in the witnesses' own name.
func (tx Tx) PutKey(c *Cluster, key string, value []byte) {
	tx.write(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + key), Value: value}), Release{})
}

// DeleteKey deletes a key below the prefix of a cluster in the witnesses' own name.
func (tx Tx) DeleteKey(c *Cluster, key string) {
	tx.write(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(c.Spec.Prefix() + key)}), Release{})
}

// write changes keys in the witnesses' own name.
func (tx Tx) write(req kv.TxnRequest, how Release) {
	next, _, evs, err := tx.State.KV.Txn(req)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot write an internal key: %v", err))
	}
	tx.commit(next, evs, how)
}
