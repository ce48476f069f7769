package cluster

import (
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// A Patroni primary releases its leader key with a compare-and-delete. If that request times out,
// Patroni finds that it still has the key, renews its lease and promotes PostgreSQL again. A delete
// that takes effect after this would let a standby become a second primary.
//
// Apply cannot see how long an entry took to commit, so a release has three entries:
//
//  1. The delete is announced. The key stays, and the lease cannot be renewed any more.
//  2. If the announcement was committed within ReleaseTimeout and the client still waits, the witness
//     that received the request proposes the delete again. This entry deletes the key.
//  3. If that was also committed within ReleaseTimeout, ReleaseDone makes the lease renewable again.
//
// Invariant: a primary cannot renew its lease between its request and the deletion of its key, so
// it cannot promote again on the strength of that lease, however late any of these entries is.
// A late release is therefore an expired lease. The primary either reclaims its key with a new
// lease, or it is fenced when the old lease runs out.

// ReleaseTimeout is the time from the arrival of a release within which it counts as prompt.
// Patroni sleeps for 2 s after its request has ended, and only then starts PostgreSQL again.
const ReleaseTimeout = 1500 * time.Millisecond

// RuleReleaseAnnounced is the rule of the error that the first entry of a release returns.
const RuleReleaseAnnounced = "release.announced"

// ReleaseDone reports that a leader key was deleted while its primary was still waiting for that.
type ReleaseDone struct {
	// Index is the entry that deleted the key.
	Index uint64 `json:"index"`
}

// CommandName returns the name of the command in the Raft log.
func (ReleaseDone) CommandName() string { return "release-done" }

// IsReleasing reports whether a lease must not be renewed, because its owner has asked to delete
// the leader key and may not know the outcome.
func (s *Registry) IsReleasing(lease int64) bool {
	_, marked := s.releasing.Get(lease)
	return marked
}

// releasedLeases returns the leases of the protected leader keys that a transaction would delete. A
// leader key is protected if its cluster uses fencing. The renewal of these leases is blocked
// before the keys are deleted, so that a late deletion cannot cause a second primary.
func (s *Registry) releasedLeases(events []kv.Event) (leases []int64) {
	for i := range events {
		if events[i].Type != kv.Delete {
			continue
		}
		name, rest := s.ClusterOfKey(string(events[i].KV.Key))
		if rest != "leader" {
			continue
		}
		if c := s.Cluster(name); c.ProtectsLeaderKey() && c.Primary != "" {
			leases = append(leases, c.PrimaryLease)
		}
	}
	return leases
}

// checkAnnounced returns nil if a transaction from a client may delete the leader keys that have
// these leases. Otherwise it announces the release, unless the transaction is already the second
// entry of a release that the primary has since taken back.
//
// The map releasing marks a lease with the index of the entry that announced its release.
// Txn.AnnouncedIndex is 0 in the first entry of a release, and the index of that first entry in the
// second. The caller recognizes the announcement by the error with RuleReleaseAnnounced.
func (tx Tx) checkAnnounced(cmd Txn, leases []int64) *entry.Error {
	var err *entry.Error
	for _, lease := range leases {
		since, marked := tx.State.releasing.Get(lease)
		if marked && since <= cmd.AnnouncedIndex {
			continue
		}
		if cmd.AnnouncedIndex != 0 {
			return &entry.Error{
				Code: entry.CodeLeaderKeyProtected,
				Rule: "release.late",
				Msg: "the leader key was not deleted. The primary reacquired the key before the " +
					"deletion took effect",
			}
		}
		if !marked {
			tx.State.releasing = tx.State.releasing.Set(lease, tx.Entry.Index)
		}
		err = &entry.Error{
			Code: entry.CodeNoQuorum,
			Rule: RuleReleaseAnnounced,
			Msg:  "the leader key was not deleted, because the witnesses took too long to agree. Repeat the request",
		}
	}
	return err
}

// markReleased ties the marks of these leases to this entry, which has deleted their leader keys.
func (tx Tx) markReleased(leases []int64) {
	for _, lease := range leases {
		tx.State.releasing = tx.State.releasing.Set(lease, tx.Entry.Index)
	}
}

// applyReleaseDone applies the third entry of a release. It makes the leases renewable again whose
// leader keys were deleted by the named entry.
func (tx Tx) applyReleaseDone(cmd ReleaseDone) {
	for lease, index := range tx.State.releasing.All() {
		if index == cmd.Index {
			tx.State.releasing = tx.State.releasing.Delete(lease)
		}
	}
}
