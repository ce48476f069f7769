package cluster

import (
	"encoding/binary"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// LeaseGrant is the Raft log command that creates a lease. TTL is in seconds.
//
// Renewals are not written to the Raft log. Only the Raft leader tracks deadlines, and the log
// records the start and the end of each lease.
type LeaseGrant struct {
	ID    int64  `json:"id"` // ID is chosen by the proposer, because Apply has no random numbers.
	TTL   int64  `json:"ttl"`
	Owner string `json:"owner,omitempty"` // Owner has the same meaning as in kv.Lease.
}

// LeaseRevoke is the Raft log command that ends a lease at a client's request.
type LeaseRevoke struct {
	ID int64 `json:"id"`
}

// LeaseExpire is the Raft log command that ends leases whose deadline has passed on the Raft
// leader. It has no effect unless Term is the term of its entry, because only the leader that
// watched a deadline may expire the lease.
//
// Epochs has the kv.Lease.Epoch of each lease, in the order of IDs. It distinguishes the watched
// lease from a later one that was granted under the same ID.
type LeaseExpire struct {
	IDs    []int64  `json:"ids"`
	Term   uint64   `json:"term"`
	Epochs []uint64 `json:"epochs,omitempty"`
}

// LeaseCheckpoint is the Raft log command that records the remaining time of leases that have not
// been renewed for a while, so that a change of Raft leader does not give them their full TTL
// again. Unless Term is the term of its entry, it can only remove checkpoints. See
// docs/dev/consensus.md.
type LeaseCheckpoint struct {
	Remaining []RemainingTTL `json:"remaining"`
	Term      uint64         `json:"term"`
}

// CommandName returns the name of the command in the Raft log.
func (LeaseGrant) CommandName() string { return "lease-grant" }

// CommandName returns the name of the command in the Raft log.
func (LeaseRevoke) CommandName() string { return "lease-revoke" }

// CommandName returns the name of the command in the Raft log.
func (LeaseExpire) CommandName() string { return "lease-expire" }

// CommandName returns the name of the command in the Raft log.
func (LeaseCheckpoint) CommandName() string { return "lease-checkpoint" }

// applyLeaseGrant creates a lease and records the Raft index of its creation. A lease that is newer
// than a confirmed power-off shows that the host that uses it is on again.
func (tx Tx) applyLeaseGrant(cmd LeaseGrant) {
	next, err := tx.State.KV.Grant(cmd.ID, cmd.TTL, cmd.Owner)
	if err != nil {
		tx.Err = entry.KVError(err)
		return
	}
	tx.State.KV = next
	tx.State.grantedAt = tx.State.grantedAt.Set(cmd.ID, tx.Entry.Index)
}

// applyLeaseRevoke ends a lease at a client's request. This does not count as a step-down of the
// primary, because a client can revoke its lease while its database still accepts writes.
func (tx Tx) applyLeaseRevoke(cmd LeaseRevoke) {
	lease, ok := tx.State.KV.Lease(cmd.ID)
	if !ok || lease.Dead {
		tx.Err = entry.KVError(kv.ErrLeaseNotFound)
		return
	}
	tx.endLease(lease, "lease-revoked")
}

// RemainingTTL is the checkpoint of one lease: the time that it had left when the entry was
// proposed. RemainingMS is in milliseconds, rounded up. The value 0 removes an earlier checkpoint.
type RemainingTTL struct {
	ID          int64  `json:"id"`
	Epoch       uint64 `json:"epoch"` // Epoch is the kv.Lease.Epoch of the lease.
	RemainingMS int64  `json:"rest,omitempty"`
}

// applyLeaseCheckpoint stores or removes the remaining time of each listed lease, and adds the
// changes to the state digest.
//
// A checkpoint is valid only in the term of the Raft leader that watched the deadline. The same
// witness may have lost and regained its leadership in between, and so have missed a renewal that
// another leader answered. The lease would then expire early. Removing a checkpoint is always safe.
func (tx Tx) applyLeaseCheckpoint(cmd LeaseCheckpoint) {
	for _, r := range cmd.Remaining {
		lease, ok := tx.State.KV.Lease(r.ID)
		if !ok || lease.Dead || lease.Epoch != r.Epoch {
			continue
		}
		switch {
		case r.RemainingMS == 0:
			tx.State.remaining = tx.State.remaining.Delete(r.ID)
		case r.RemainingMS < 0 || r.RemainingMS/1000 >= lease.TTL || cmd.Term != tx.Entry.Term:
			continue
		default:
			tx.State.remaining = tx.State.remaining.Set(r.ID, r)
		}
		tx.DigestExtra = binary.LittleEndian.AppendUint64(tx.DigestExtra, uint64(r.ID))
		tx.DigestExtra = binary.LittleEndian.AppendUint64(tx.DigestExtra, uint64(r.RemainingMS))
	}
}

// forgetLease drops the information about a lease that is kept outside the key-value store: the
// Raft index of its creation, the mark that its leader key is being deleted, and its checkpoint.
func (tx Tx) forgetLease(id int64) {
	tx.State.grantedAt = tx.State.grantedAt.Delete(id)
	tx.State.releasing = tx.State.releasing.Delete(id)
	tx.State.remaining = tx.State.remaining.Delete(id)
}

// RemainingTTL returns the time that a valid lease had left at its last checkpoint. It returns
// false if the lease has no checkpoint or was renewed since, and thus has its full TTL. A new Raft
// leader may give the lease the returned time, counted from the start of its leadership, instead of
// the full TTL.
func (s *Registry) RemainingTTL(id int64) (rest time.Duration, ok bool) {
	lease, exists := s.KV.Lease(id)
	if !exists || lease.Dead {
		return 0, false
	}
	r, hasCheckpoint := s.remaining.Get(id)
	if !hasCheckpoint || r.Epoch != lease.Epoch {
		return 0, false
	}
	return time.Duration(r.RemainingMS) * time.Millisecond, true
}
