// Package lessor keeps the deadlines of leases for one leadership: when a lease is due to end, what a
// renewal may be answered, and when to write down how long a lease has left.
//
// It reads no clock, proves no leadership and proposes nothing: package raft does, and so does the
// simulator. Start at [Lessor.Promote], [Lessor.Renew] and [Lessor.StartExpiry].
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

// TickInterval is how often deadlines are looked at.
const TickInterval = 200 * time.Millisecond

// maxExpire bounds the leases that one entry ends.
const maxExpire = 512

// timer is what the leader knows of one lease beyond the state.
type timer struct {
	epoch    uint64
	ttl      int64
	deadline time.Time
	margin   time.Duration // part of the deadline that covers the previous leader's answers
	renewed  time.Time
	acked    time.Time     // of the last real renewal under this leadership; renewed is also set when the lease is armed
	expiring chan struct{} // not nil while its end is being committed; closed with the outcome

	mark    time.Time     // when to write down what is left; see marks.go
	marked  bool          // the log may hold such a mark: take it back before an answer to a renewal
	marks   int           // how many were written: taking one back says nothing of a later one
	marking chan struct{} // not nil while one is being committed; closed with the outcome
}

// busy says that an entry about this lease is under way.
func (t *timer) busy() bool { return t.expiring != nil || t.marking != nil }

// Lessor holds the deadlines of one leadership, by the monotonic clock of this
// process. A lease that it has not seen before gets its full time from now.
type Lessor struct {
	election time.Duration

	mu       sync.Mutex
	closed   bool
	timers   map[int64]*timer
	granting map[int64]int // grants under way, by id
	seen     *kv.Store
	agenda   timerqueue.Queue[int64] // never later than a deadline or a mark; renewals leave it alone
}

// New returns the lessor of a leadership; election is the election timeout of all witnesses.
func New(election time.Duration) *Lessor {
	return &Lessor{seen: kv.New(), election: election, timers: map[int64]*timer{}, granting: map[int64]int{}}
}

// Promote gives every lease the time that it has left according to the log, or
// else its full time, and an election timeout: the margin covers renewals that
// the previous leader answered until this one was elected.
func (l *Lessor) Promote(now time.Time, s *witness.State) {
	l.arm(now, s, true)
}

// Resume gives every lease its full time after a pause of this process, in which
// renewals were not served; its clients may have been paused as well.
func (l *Lessor) Resume(now time.Time, s *witness.State) {
	l.arm(now, s, false)
}

func (l *Lessor) arm(now time.Time, s *witness.State, marks bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for lease := range s.KV.Leases() {
		t := l.timers[lease.ID]
		if t == nil || t.epoch != lease.Epoch {
			t = &timer{epoch: lease.Epoch}
			l.timers[lease.ID] = t
		}
		l.agenda.ScheduleBy(lease.ID, now)
		t.ttl, t.renewed = lease.TTL, now
		left, first := seconds(lease.TTL), int64(firstMark)
		rest, marked := s.RemainingTTL(lease.ID)
		if marked && marks {
			left, first = min(left, max(rest, 0)+drift(lease.TTL)), nextMark
		}
		t.marked = t.marked || marked
		t.mark = now.Add(eighths(first, lease.TTL))
		if d := now.Add(left + l.election); d.After(t.deadline) {
			t.deadline, t.margin = d, l.election
		}
	}
}

// StartExpiry returns the leases whose deadline has passed, with their epochs, and marks
// them as expiring.
func (l *Lessor) StartExpiry(now time.Time, s *witness.State) (ids []int64, epochs []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lease := range l.ripe(now, s) {
		t := l.timerOf(now, s, lease.ID)
		if l.granting[lease.ID] > 0 || now.Before(t.deadline) || len(ids) >= maxExpire {
			continue
		}
		t.expiring = make(chan struct{})
		ids, epochs = append(ids, lease.ID), append(epochs, t.epoch)
	}
	return ids, epochs
}

// ripe returns the living leases whose deadline or mark has come, by id. It also meets new leases and forgets those that are
// gone, and looks at no others. The lock is held.
func (l *Lessor) ripe(now time.Time, s *witness.State) (out []*kv.Lease) {
	for id := range s.KV.ChangedLeases(l.seen) {
		l.agenda.ScheduleBy(id, now)
	}
	l.seen = s.KV
	ids := l.agenda.PopDue(now)
	slices.Sort(ids)
	for _, id := range ids {
		lease, ok := s.KV.Lease(id)
		if t := l.timers[id]; t != nil && t.busy() {
			l.agenda.ScheduleBy(id, now)
		} else if !ok {
			delete(l.timers, id)
		} else if t = l.timerOf(now, s, id); s.AwaitsExpiry(id) {
			// The deadline of a lease that was revoked early starts the time of the primary's watchdog.
			l.agenda.ScheduleBy(id, t.deadline)
			if !now.Before(t.deadline) {
				out = append(out, lease)
			}
		} else if !lease.Dead {
			l.agenda.ScheduleBy(id, t.deadline)
			l.agenda.ScheduleBy(id, t.mark)
			if !now.Before(t.deadline) || !now.Before(t.mark) {
				out = append(out, lease)
			}
		}
	}
	return out
}

// NextWait returns how long it is until Due or Unrenewed may find something among the leases that they have
// met, or most if that is less.
func (l *Lessor) NextWait(now time.Time, most time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.agenda.UntilNext(now, most)
}

// timerOf returns the timer of a lease of s, made now if it is new; nil if s
// has no such lease. The lock is held.
func (l *Lessor) timerOf(now time.Time, s *witness.State, id int64) *timer {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return nil
	}
	t := l.timers[id]
	if t == nil || (t.epoch != lease.Epoch && !t.busy()) {
		t = &timer{epoch: lease.Epoch, ttl: lease.TTL, renewed: now, deadline: now.Add(seconds(lease.TTL)), mark: now.Add(eighths(firstMark, lease.TTL))}
		l.timers[id] = t
		l.agenda.ScheduleBy(id, t.mark)
	}
	return t
}

// FinishExpiry ends the expiring state of ids, whatever came of it.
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

// Renewal is what became of the attempt to renew a lease.
type Renewal struct {
	TTL             int64            // 0: the lease is gone or dead
	Wait            <-chan struct{}  // not nil: not renewed yet; try again when it is closed
	CheckpointReset *CheckpointReset // not nil: renewed, but not to be answered before this is committed
}

// Renew moves the deadline of a lease. A lease about which an entry is under way
// has to wait for its fate: it may be gone then, or be marked.
func (l *Lessor) Renew(now time.Time, s *witness.State, id int64) Renewal {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.timerOf(now, s, id)
	switch {
	case t == nil:
		return Renewal{}
	case t.expiring != nil:
		return Renewal{Wait: t.expiring}
	case t.marking != nil:
		return Renewal{Wait: t.marking}
	}
	lease, _ := s.KV.Lease(id)
	if lease.Dead || l.closed || s.IsReleasing(id) {
		return Renewal{}
	}
	t.acked = now
	t.renewed, t.mark = now, now.Add(eighths(firstMark, lease.TTL))
	if d := now.Add(seconds(lease.TTL)); d.After(t.deadline) {
		t.deadline, t.margin = d, 0
	}
	if t.marked {
		return Renewal{CheckpointReset: &CheckpointReset{cluster.RemainingTTL{ID: id, Epoch: t.epoch}, t.marks}}
	}
	return Renewal{TTL: lease.TTL}
}

// Info returns the time left and the time since the last renewal.
func (l *Lessor) Info(now time.Time, s *witness.State, id int64) (left, since time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.timerOf(now, s, id)
	if t == nil {
		return 0, 0, false
	}
	if lease, _ := s.KV.Lease(id); lease.Dead {
		return 0, now.Sub(t.renewed), true
	}
	return max(0, t.deadline.Sub(now)), now.Sub(t.renewed), true
}

// LastRenewal returns how long ago a client last renewed a lease. It returns false if no client has
// done so under this leadership.
func (l *Lessor) LastRenewal(now time.Time, id int64) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.timers[id]
	if t == nil || t.acked.IsZero() {
		return 0, false
	}
	return now.Sub(t.acked), true
}

// StartGrant keeps a new lease apart from the expiry of an old one that had the
// same id: an expiry entry behind the grant would end the new lease. It returns
// a channel to wait on if the id is expiring.
func (l *Lessor) StartGrant(id int64) (wait <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.timers[id]; t != nil && t.expiring != nil {
		return t.expiring
	}
	l.granting[id]++
	return nil
}

// FinishGrant follows a StartGrant that had not to wait, when the fate of the grant is known.
func (l *Lessor) FinishGrant(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granting[id]--; l.granting[id] == 0 {
		delete(l.granting, id)
	}
}

// Close wakes whoever waits for an outcome.
func (l *Lessor) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, t := range l.timers {
		if t.expiring != nil {
			close(t.expiring)
			t.expiring = nil
		}
		if t.marking != nil {
			close(t.marking)
			t.marking = nil
		}
	}
}

// seconds converts without overflow; 9e9 seconds do not fit a time.Duration
// together with a date.
func seconds(ttl int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Second) / 4
	return time.Duration(min(ttl, most)) * time.Second
}
