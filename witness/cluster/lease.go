package cluster

import (
	"encoding/binary"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// LeaseGrant creates a lease. TTL is in seconds.
// Renewals are no entries: only the leader knows deadlines, and the log has the beginning and the end.
type LeaseGrant struct {
	ID    int64  `json:"id"` // chosen before it is proposed: Apply has no randomness
	TTL   int64  `json:"ttl"`
	Owner string `json:"owner,omitempty"` // see kv.Lease
}

// LeaseRevoke ends a lease at a client's wish.
type LeaseRevoke struct {
	ID int64 `json:"id"`
}

// LeaseExpire ends leases whose deadline has passed on the leader. It is
// void when Term is not the term of its entry: only the leader that
// watched the deadline may expire a lease. Epochs, in the order of IDs, say
// which incarnation of each lease was watched (kv.Lease.Epoch); a lease
// that was ended and granted anew under the same id is another one.
type LeaseExpire struct {
	IDs    []int64  `json:"ids"`
	Term   uint64   `json:"term"`
	Epochs []uint64 `json:"epochs,omitempty"`
}

// LeaseCheckpoint records how long leases have left that were not renewed for
// a while, so that a change of leader does not give them their full time
// again. What it says is void when Term is not the term of its entry, except
// that marks may be taken back in any term. See docs/dev/consensus.md.
type LeaseCheckpoint struct {
	Remaining []RemainingTTL `json:"remaining"`
	Term      uint64         `json:"term"`
}

func (LeaseGrant) CommandName() string      { return "lease-grant" }
func (LeaseRevoke) CommandName() string     { return "lease-revoke" }
func (LeaseExpire) CommandName() string     { return "lease-expire" }
func (LeaseCheckpoint) CommandName() string { return "lease-checkpoint" }

// leaseGrant notes the index too: a lease that is younger than a proof shows that its host is on again.
func (tx Tx) leaseGrant(c LeaseGrant) {
	next, err := tx.State.KV.Grant(c.ID, c.TTL, c.Owner)
	if err != nil {
		tx.Err = entry.KVError(err)
		return
	}
	tx.State.KV = next
	tx.State.grantedAt = tx.State.grantedAt.Set(c.ID, tx.Entry.Index)
}

// leaseRevoke is no clean release: a client can ask for it while its database writes on.
func (tx Tx) leaseRevoke(c LeaseRevoke) {
	lease, ok := tx.State.KV.Lease(c.ID)
	if !ok || lease.Dead {
		tx.Err = entry.KVError(kv.ErrLeaseNotFound)
		return
	}
	tx.endLease(lease, "lease-revoked")
}

// RemainingTTL says how long one incarnation of a lease had left when the entry
// was made. Rest is in milliseconds, rounded up; 0 takes an earlier mark back.
type RemainingTTL struct {
	ID          int64  `json:"id"`
	Epoch       uint64 `json:"epoch"` // kv.Lease.Epoch
	RemainingMS int64  `json:"rest,omitempty"`
}

// checkpoint marks leases with the time that they have left.
//
// A mark is valid only in the term of the leader that watched the deadline: the
// same node may have lost and regained its leadership in between, and with it
// forgotten a renewal that another leader answered. To take a mark back is
// always safe.
func (tx Tx) checkpoint(c LeaseCheckpoint) {
	for _, r := range c.Remaining {
		lease, ok := tx.State.KV.Lease(r.ID)
		if !ok || lease.Dead || lease.Epoch != r.Epoch {
			continue
		}
		switch {
		case r.RemainingMS == 0:
			tx.State.remaining = tx.State.remaining.Delete(r.ID)
		case r.RemainingMS < 0 || r.RemainingMS/1000 >= lease.TTL || c.Term != tx.Entry.Term:
			continue
		default:
			tx.State.remaining = tx.State.remaining.Set(r.ID, r)
		}
		tx.DigestExtra = binary.LittleEndian.AppendUint64(tx.DigestExtra, uint64(r.ID))
		tx.DigestExtra = binary.LittleEndian.AppendUint64(tx.DigestExtra, uint64(r.RemainingMS))
	}
}

// forgetLease drops what the state keeps of a lease beside the key space.
func (tx Tx) forgetLease(id int64) {
	tx.State.grantedAt = tx.State.grantedAt.Delete(id)
	tx.State.releasing = tx.State.releasing.Delete(id)
	tx.State.remaining = tx.State.remaining.Delete(id)
}

// RemainingTTL returns how long a living lease had left when its leader last said
// so. ok is false if it was renewed since, or nothing was said: then it has its
// full time. Whoever becomes leader may give such a lease this time, counted
// from the beginning of its leadership, instead of the full one.
func (s *Registry) RemainingTTL(id int64) (rest time.Duration, ok bool) {
	lease, alive := s.KV.Lease(id)
	r, marked := s.remaining.Get(id)
	if !alive || lease.Dead || !marked || r.Epoch != lease.Epoch {
		return 0, false
	}
	return time.Duration(r.RemainingMS) * time.Millisecond, true
}
