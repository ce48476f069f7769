package lessor

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// A checkpoint records in the Raft log how much time is left on a lease that is not being renewed.
// A new leader gives the lease that time instead of the full TTL, so that frequent leader changes
// cannot postpone the expiry forever.
//
// Most clients renew after at most a third of the TTL. The first checkpoint comes later, at 3/8 of
// the TTL, so nothing is written for them. Patroni replicas often renew later than that. Further
// checkpoints follow every 1/8 of the TTL. All checkpoints that are due share one log entry.
const (
	// firstCheckpointEighths is the time from a renewal to the first checkpoint, in eighths of the
	// TTL.
	firstCheckpointEighths = 3
	// nextCheckpointEighths is the interval between two checkpoints, in eighths of the TTL.
	nextCheckpointEighths  = 1
	maxCheckpointsPerEntry = 1024
)

// eighthsOfTTL returns n/8 of a TTL that is given in seconds.
func eighthsOfTTL(n, ttl int64) time.Duration { return ttlDuration(ttl) / 8 * time.Duration(n) }

// maxClockDrift returns the allowance for clock drift over a whole TTL. It covers two clocks that
// are each off by 0.1%: the clock that measured the remaining time, and the clock that counts it
// down.
func maxClockDrift(ttl int64) time.Duration { return ttlDuration(ttl) / 500 }

// StartCheckpoints returns the checkpoints to write for the leases that have not been renewed for
// long enough. Renewals of those leases wait until the caller, after proposing the checkpoints,
// calls [Lessor.FinishCheckpoints].
//
// While the witnesses are overloaded, most renewals are late, and their checkpoints would add to the
// load. With isOverloaded, a lease therefore gets no checkpoint if it has been renewed under this
// leader. If its client has failed, the next leader writes the checkpoints.
func (l *Lessor) StartCheckpoints(now time.Time, s *witness.State, isOverloaded bool) []cluster.RemainingTTL {
	l.mu.Lock()
	defer l.mu.Unlock()
	var checkpoints []cluster.RemainingTTL
	for _, lease := range l.collectDueLeases(now, s) {
		t := l.ensureTimer(now, s, lease.ID)
		// A dead lease has expired or was revoked, and needs no checkpoint.
		if lease.Dead {
			continue
		}
		// The timer belongs to an earlier lease with this ID, or a new lease with this ID is being
		// granted.
		isBeingReplaced := t.epoch != lease.Epoch || l.granting[lease.ID] > 0
		if isBeingReplaced || now.Before(t.checkpointAt) || len(checkpoints) >= maxCheckpointsPerEntry {
			continue
		}
		// The margin is the election timeout that this leader added to the deadline when it took
		// over. It is left out, because the next leader adds its own.
		remaining := t.deadline.Add(-t.margin).Sub(now)
		t.checkpointAt = now.Add(eighthsOfTTL(nextCheckpointEighths, lease.TTL))
		if isOverloaded && !t.clientRenewedAt.IsZero() {
			continue
		}
		// Round up, so that a checkpoint never shortens the lease.
		remainingMS := max((remaining + time.Millisecond - 1).Milliseconds(), 1)
		if remainingMS >= lease.TTL*1000 {
			continue // The checkpoint would have no effect.
		}
		// Renewals wait on this channel. hasCheckpoint makes the next one reset the checkpoint
		// before it is acknowledged, and checkpointCount ties that reset to this checkpoint.
		t.checkpointing = make(chan struct{})
		t.hasCheckpoint = true
		t.checkpointCount++
		checkpoints = append(checkpoints, cluster.RemainingTTL{
			ID:          lease.ID,
			Epoch:       lease.Epoch,
			RemainingMS: remainingMS,
		})
	}
	return checkpoints
}

// FinishCheckpoints allows renewals of the leases again. It must be called whether or not the
// checkpoints were committed. The next renewal first resets the checkpoint, with an entry that
// follows the checkpoint in the log.
func (l *Lessor) FinishCheckpoints(checkpoints []cluster.RemainingTTL) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range checkpoints {
		if t := l.timers[r.ID]; t != nil && t.checkpointing != nil {
			close(t.checkpointing)
			t.checkpointing = nil
		}
	}
}

// CheckpointReset cancels a checkpoint of a lease and all its earlier checkpoints, so that a new
// leader gives the lease its full TTL again.
type CheckpointReset struct {
	cluster.RemainingTTL
	checkpointCount int
}

// FinishCheckpointResets records that the resets were committed, so that renewals can be
// acknowledged. It ignores a reset if the lease was replaced or got another checkpoint in the
// meantime.
func (l *Lessor) FinishCheckpointResets(resets []CheckpointReset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, reset := range resets {
		if t := l.timers[reset.ID]; t != nil && t.epoch == reset.Epoch && t.checkpointCount == reset.checkpointCount {
			t.hasCheckpoint = false
		}
	}
}
