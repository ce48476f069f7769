package cluster_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
)

// newLogWithLeases returns a log in term 3 with the leases 1 and 2.
func newLogWithLeases(t *testing.T) *memlog.Log {
	l := memlog.NewEmpty(t)
	l.SetTerm(3)
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 20}, cluster.LeaseGrant{ID: 2, TTL: 20})
	return l
}

// checkpointLease records how many milliseconds a lease has left.
func checkpointLease(l *memlog.Log, id, rest int64) {
	lease, _ := l.State().KV.Lease(id)
	l.MustApply(cluster.LeaseCheckpoint{
		Term:      3,
		Remaining: []cluster.RemainingTTL{{ID: id, Epoch: lease.Epoch, RemainingMS: rest}},
	})
}

// A checkpoint survives a restart, is ignored if it is invalid, and ends with a renewal or with its
// lease.
func TestLeaseCheckpoint(t *testing.T) {
	l := newLogWithLeases(t)
	left := func(id int64, want time.Duration) {
		t.Helper()
		if got, ok := l.State().RemainingTTL(id); got != want || ok != (want != 0) {
			t.Errorf("lease %d has %s left (%v), want %s", id, got, ok, want)
		}
	}
	left(1, 0)
	checkpointLease(l, 1, 7500)
	left(1, 7500*time.Millisecond)
	left(2, 0)

	l.Restart()
	left(1, 7500*time.Millisecond)

	lease, _ := l.State().KV.Lease(1)
	for name, c := range map[string]cluster.LeaseCheckpoint{
		"another term": {
			Term:      2,
			Remaining: []cluster.RemainingTTL{{ID: 1, Epoch: lease.Epoch, RemainingMS: 1}},
		},
		"another incarnation": {
			Term:      3,
			Remaining: []cluster.RemainingTTL{{ID: 1, Epoch: lease.Epoch + 1, RemainingMS: 1}},
		},
		"a negative rest": {
			Term:      3,
			Remaining: []cluster.RemainingTTL{{ID: 1, Epoch: lease.Epoch, RemainingMS: -1}},
		},
		"a rest beyond a TTL": {
			Term:      3,
			Remaining: []cluster.RemainingTTL{{ID: 1, Epoch: lease.Epoch, RemainingMS: 20000}},
		},
		"no such lease": {Term: 3, Remaining: []cluster.RemainingTTL{{ID: 9, Epoch: 1, RemainingMS: 1}}},
	} {
		l.Do(c)
		if got, _ := l.State().RemainingTTL(1); got != 7500*time.Millisecond {
			t.Fatalf("%s: %s left", name, got)
		}
	}
	// A renewal removes the checkpoint in any term.
	l.Do(cluster.LeaseCheckpoint{Term: 1, Remaining: []cluster.RemainingTTL{{ID: 1, Epoch: lease.Epoch}}})
	left(1, 0)

	// A checkpoint does not apply to a later lease with the same ID.
	checkpointLease(l, 2, 100)
	l.Do(cluster.LeaseRevoke{ID: 2})
	l.Do(cluster.LeaseGrant{ID: 2, TTL: 20})
	left(2, 0)
	lease, _ = l.State().KV.Lease(2)
	checkpointLease(l, 2, 100)
	l.Do(cluster.LeaseExpire{IDs: []int64{2}, Epochs: []uint64{lease.Epoch}, Term: 3})
	l.Do(cluster.LeaseGrant{ID: 2, TTL: 20})
	left(2, 0)
}

// Two witnesses with different checkpoints must have different digests.
func TestCheckpointIsPartOfTheDigest(t *testing.T) {
	a, b := newLogWithLeases(t), newLogWithLeases(t)
	checkpointLease(a, 1, 5000)
	checkpointLease(b, 1, 5001)
	if a.State().Digest() == b.State().Digest() {
		t.Error("different marks, the same digest")
	}
}
