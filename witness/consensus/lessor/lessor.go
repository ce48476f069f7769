// Package lessor tracks lease deadlines for one term of Raft leadership. It decides when a lease
// expires, how to respond to a renewal, and when to record a lease's remaining time in the Raft log
// (a checkpoint).
//
// Invariant: a lease never expires before the TTL that was acknowledged to its client has passed.
// Otherwise a replica could be promoted while the old primary still relies on its lease.
//
// The package does not read a clock, verify leadership or propose log entries. Its callers do:
// package consensus and the simulator. Start at [Lessor.Promote], [Lessor.Renew] and
// [Lessor.StartExpiry].
package lessor

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/kv"
)

// TickInterval is how often the caller checks the deadlines.
const TickInterval = 200 * time.Millisecond

// maxExpiriesPerEntry limits the number of leases that one log entry expires.
const maxExpiriesPerEntry = 512

// leaseTimer holds the information about one lease that only the Raft leader has. It is not
// replicated.
type leaseTimer struct {
	// epoch distinguishes the lease from earlier leases that had the same ID.
	epoch    uint64
	ttl      int64 // in seconds
	deadline time.Time
	// margin is the part of the deadline that covers renewals acknowledged by the previous leader.
	margin time.Duration
	// renewedAt is the time of the last renewal, or the time at which the timer was armed.
	renewedAt time.Time
	// clientRenewedAt is the time of the last renewal by a client under this leadership, or zero.
	clientRenewedAt time.Time
	// expiring is non-nil while the expiry is being committed. It is closed when the attempt ends.
	expiring chan struct{}

	// checkpointAt is when the remaining time should next be written to the log. See checkpoint.go.
	checkpointAt time.Time
	// hasCheckpoint is true if the log may contain a checkpoint of the lease. The checkpoint must
	// be reset before a renewal is acknowledged.
	hasCheckpoint bool
	// checkpointCount counts the checkpoints that were written, so that the reset of one checkpoint
	// is not mistaken for the reset of a later one.
	checkpointCount int
	// checkpointing is non-nil while a checkpoint is being committed. It is closed when the attempt
	// ends.
	checkpointing chan struct{}
}

// hasPendingEntry reports whether an expiry or a checkpoint of the lease is being committed.
func (t *leaseTimer) hasPendingEntry() bool { return t.expiring != nil || t.checkpointing != nil }

// Lessor holds the lease deadlines for one term of leadership, measured with the monotonic clock of
// this process. A lease gets its full TTL from the moment when the Lessor first sees it. A Lessor
// is safe for concurrent use.
type Lessor struct {
	electionTimeout time.Duration

	mu       sync.Mutex
	closed   bool
	timers   map[int64]*leaseTimer
	granting map[int64]int // granting counts the grants that are being committed, by lease ID.
	// lastScanned is the store that collectDueLeases saw last. It is used to find changed leases.
	lastScanned *kv.Store
	// schedule holds the time at which each lease is checked next, which is never later than its
	// deadline or its next checkpoint. Renewals do not update the schedule.
	schedule timerqueue.Queue[int64]
}

// New returns a Lessor for one term of leadership. electionTimeout is the Raft election timeout
// that all witnesses use.
func New(electionTimeout time.Duration) *Lessor {
	return &Lessor{
		lastScanned:     kv.New(),
		electionTimeout: electionTimeout,
		timers:          map[int64]*leaseTimer{},
		granting:        map[int64]int{},
	}
}

// Promote sets the deadlines of all leases when this witness becomes the Raft leader. A lease gets
// the remaining time from its checkpoint in the log, or else its full TTL, plus one election
// timeout. That margin covers renewals that the previous leader acknowledged until this leader was
// elected.
func (l *Lessor) Promote(now time.Time, s *witness.State) {
	l.armAllLeases(now, s, true)
}

// Resume gives every lease its full TTL plus one election timeout after this process was paused. No
// renewals were served during the pause, and the clients may have been paused as well.
func (l *Lessor) Resume(now time.Time, s *witness.State) {
	l.armAllLeases(now, s, false)
}

// armAllLeases sets each lease's deadline to now plus its TTL plus one election timeout. If
// useCheckpoints is true, the remaining time from a checkpoint in the log replaces the TTL. A
// deadline never moves backward, because a lease must not expire early.
func (l *Lessor) armAllLeases(now time.Time, s *witness.State, useCheckpoints bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for lease := range s.KV.Leases() {
		t := l.timers[lease.ID]
		if t == nil || t.epoch != lease.Epoch {
			t = &leaseTimer{epoch: lease.Epoch}
			l.timers[lease.ID] = t
		}
		l.schedule.ScheduleBy(lease.ID, now)
		t.ttl = lease.TTL
		t.renewedAt = now
		remaining := ttlDuration(lease.TTL)
		eighthsUntilCheckpoint := int64(firstCheckpointEighths)
		checkpointed, hasCheckpoint := s.RemainingTTL(lease.ID)
		if hasCheckpoint && useCheckpoints {
			remaining = min(remaining, max(checkpointed, 0)+maxClockDrift(lease.TTL))
			eighthsUntilCheckpoint = nextCheckpointEighths
		}
		t.hasCheckpoint = t.hasCheckpoint || hasCheckpoint
		t.checkpointAt = now.Add(eighthsOfTTL(eighthsUntilCheckpoint, lease.TTL))
		if deadline := now.Add(remaining + l.electionTimeout); deadline.After(t.deadline) {
			t.deadline = deadline
			t.margin = l.electionTimeout
		}
	}
}

// StartExpiry returns the IDs and epochs of the leases whose deadline has passed, and marks those
// leases as expiring, so that renewals have to wait. It skips a lease whose ID is being granted.
// The caller proposes the expiry and then calls [Lessor.FinishExpiry].
func (l *Lessor) StartExpiry(now time.Time, s *witness.State) (ids []int64, epochs []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lease := range l.collectDueLeases(now, s) {
		t := l.ensureTimer(now, s, lease.ID)
		if l.granting[lease.ID] > 0 || now.Before(t.deadline) || len(ids) >= maxExpiriesPerEntry {
			continue
		}
		t.expiring = make(chan struct{})
		ids = append(ids, lease.ID)
		epochs = append(epochs, t.epoch)
	}
	return ids, epochs
}

// collectDueLeases returns the leases whose deadline or checkpoint time has come, sorted by ID. It
// also creates timers for new leases and deletes the timers of removed leases. It visits only the
// leases that have changed or are due in the schedule. The caller must hold l.mu.
//
// A dead lease (one that has expired or was revoked, but still exists) is returned only if the log
// is still waiting for its deadline.
func (l *Lessor) collectDueLeases(now time.Time, s *witness.State) (due []*kv.Lease) {
	for id := range s.KV.ChangedLeases(l.lastScanned) {
		l.schedule.ScheduleBy(id, now)
	}
	l.lastScanned = s.KV
	ids := l.schedule.PopDue(now)
	slices.Sort(ids)
	for _, id := range ids {
		lease, exists := s.KV.Lease(id)
		if t := l.timers[id]; t != nil && t.hasPendingEntry() {
			l.schedule.ScheduleBy(id, now) // Check the lease again in the next call.
			continue
		}
		if !exists {
			delete(l.timers, id)
			continue
		}
		t := l.ensureTimer(now, s, id)
		switch {
		case s.AwaitsExpiry(id):
			// The lease was revoked early. Its deadline still matters, because the timeout of the
			// primary's watchdog is counted from the deadline.
			l.schedule.ScheduleBy(id, t.deadline)
			if !now.Before(t.deadline) {
				due = append(due, lease)
			}
		case !lease.Dead:
			l.schedule.ScheduleBy(id, t.deadline)
			l.schedule.ScheduleBy(id, t.checkpointAt)
			if !now.Before(t.deadline) || !now.Before(t.checkpointAt) {
				due = append(due, lease)
			}
		}
	}
	return due
}

// NextWait returns the time until [Lessor.StartExpiry] or [Lessor.StartCheckpoints] may next have
// work, but at most limit. It considers only the leases that the Lessor has already seen.
func (l *Lessor) NextWait(now time.Time, limit time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.schedule.UntilNext(now, limit)
}

// ensureTimer returns the timer of a lease, or nil if the lease does not exist in s. It creates a
// timer with the full TTL if there is none, or if the timer belongs to an earlier lease with the
// same ID and no entry about that lease is being committed. The caller must hold l.mu.
func (l *Lessor) ensureTimer(now time.Time, s *witness.State, id int64) *leaseTimer {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return nil
	}
	t := l.timers[id]
	if t == nil || (t.epoch != lease.Epoch && !t.hasPendingEntry()) {
		t = &leaseTimer{
			epoch:        lease.Epoch,
			ttl:          lease.TTL,
			renewedAt:    now,
			deadline:     now.Add(ttlDuration(lease.TTL)),
			checkpointAt: now.Add(eighthsOfTTL(firstCheckpointEighths, lease.TTL)),
		}
		l.timers[id] = t
		l.schedule.ScheduleBy(id, t.checkpointAt)
	}
	return t
}

// FinishExpiry clears the expiring state that [Lessor.StartExpiry] set, and wakes the waiting
// renewals and grants. It must be called whether or not the expiry was committed.
func (l *Lessor) FinishExpiry(ids []int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		if t := l.timers[id]; t != nil && t.expiring != nil {
			close(t.expiring)
			t.expiring = nil
		}
	}
}

// Renewal is the result of [Lessor.Renew]. At most one field is set. The zero value means that the
// renewal is refused.
type Renewal struct {
	// TTL is the TTL of the renewed lease in seconds. It is set if the client may get a response
	// now.
	TTL int64
	// Wait is non-nil if the lease was not renewed yet. Try again when the channel is closed.
	Wait <-chan struct{}
	// CheckpointReset is non-nil if the lease was renewed, but the client must not get a response
	// until this reset is committed. Otherwise a new leader could shorten the renewed lease.
	CheckpointReset *CheckpointReset
}

// Renew extends the deadline of a lease to at least one TTL from now. It refuses a lease that does
// not exist, is dead (expired or revoked), or whose owner has asked to delete the leader key.
//
// If an expiry or a checkpoint of the lease is being committed, the caller has to wait for the
// outcome, because the lease may be gone or have a checkpoint afterward.
func (l *Lessor) Renew(now time.Time, s *witness.State, id int64) Renewal {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.ensureTimer(now, s, id)
	switch {
	case t == nil:
		return Renewal{}
	case t.expiring != nil:
		return Renewal{Wait: t.expiring}
	case t.checkpointing != nil:
		return Renewal{Wait: t.checkpointing}
	}
	lease, _ := s.KV.Lease(id)
	if lease.Dead || l.closed || s.IsReleasing(id) {
		return Renewal{}
	}
	t.clientRenewedAt = now
	t.renewedAt = now
	t.checkpointAt = now.Add(eighthsOfTTL(firstCheckpointEighths, lease.TTL))
	if deadline := now.Add(ttlDuration(lease.TTL)); deadline.After(t.deadline) {
		t.deadline = deadline
		t.margin = 0
	}
	if t.hasCheckpoint {
		return Renewal{
			CheckpointReset: &CheckpointReset{cluster.RemainingTTL{ID: id, Epoch: t.epoch}, t.checkpointCount},
		}
	}
	return Renewal{TTL: lease.TTL}
}

// Info returns the time until a lease's deadline, and the time since the lease was last renewed or
// armed. A dead (expired or revoked) lease has no time left. ok is false if the lease does not
// exist.
func (l *Lessor) Info(now time.Time, s *witness.State, id int64) (left, since time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.ensureTimer(now, s, id)
	if t == nil {
		return 0, 0, false
	}
	if lease, _ := s.KV.Lease(id); lease.Dead {
		return 0, now.Sub(t.renewedAt), true
	}
	return max(0, t.deadline.Sub(now)), now.Sub(t.renewedAt), true
}

// LastRenewal returns how long ago a client last renewed a lease. It returns false if no client has
// done so under this leadership. The leader needs an actual renewal to confirm the watchdog of a
// Patroni primary.
func (l *Lessor) LastRenewal(now time.Time, id int64) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.timers[id]
	if t == nil || t.clientRenewedAt.IsZero() {
		return 0, false
	}
	return now.Sub(t.clientRenewedAt), true
}

// StartGrant registers that a lease with this ID is about to be granted, which blocks the expiry of
// that ID until [Lessor.FinishGrant]. This prevents the expiry of an old lease with the same ID
// from following the grant in the log and ending the new lease.
//
// If the ID is already expiring, StartGrant registers nothing and returns a channel. The caller
// waits until the channel is closed and tries again.
func (l *Lessor) StartGrant(id int64) (wait <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.timers[id]; t != nil && t.expiring != nil {
		return t.expiring
	}
	l.granting[id]++
	return nil
}

// FinishGrant allows the ID to expire again. Call it once for each [Lessor.StartGrant] that
// returned nil, when the outcome of the grant is known.
func (l *Lessor) FinishGrant(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granting[id]--; l.granting[id] == 0 {
		delete(l.granting, id)
	}
}

// Close makes the Lessor refuse all further renewals, and wakes all callers that wait for an expiry
// or a checkpoint.
func (l *Lessor) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, t := range l.timers {
		if t.expiring != nil {
			close(t.expiring)
			t.expiring = nil
		}
		if t.checkpointing != nil {
			close(t.checkpointing)
			t.checkpointing = nil
		}
	}
}

// ttlDuration converts a TTL in seconds to a duration. It caps the result to avoid an overflow,
// because a TTL of 9e9 seconds plus a date does not fit in a time.Duration.
func ttlDuration(ttl int64) time.Duration {
	const maxSeconds = math.MaxInt64 / int64(time.Second) / 4
	return time.Duration(min(ttl, maxSeconds)) * time.Second
}
