package etcdapi

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness/cluster"
)

const (
	// leaderPoll is the interval at which the backend is checked for a Raft leader.
	leaderPoll = 50 * time.Millisecond
	// idleLeaderPoll replaces leaderPoll while there is a leader.
	idleLeaderPoll = 200 * time.Millisecond
	// leaderGrace is how long a witness without a leader keeps watches open and lets reads wait.
	// It is longer than an election. Both must use the same limit, because vip-manager reads once,
	// with a timeout of 1 s, after its watch ends.
	leaderGrace = 2 * time.Second
	// pauseGap is a delay between two polls that shows that the process was paused.
	pauseGap = time.Second
)

// leaderMonitor tells requests and streams whether this witness has a Raft leader.
type leaderMonitor struct {
	backend Backend

	mu     sync.Mutex
	lost   bool          // lost is true if there has been no leader for leaderGrace.
	lostCh chan struct{} // lostCh is closed when lost becomes true.

	lastPoll       time.Time // lastPoll is zero before the first poll.
	lastDisruption time.Time // lastDisruption is when the witness was last found paused or without a leader.
}

func newLeaderMonitor(b Backend) *leaderMonitor {
	return &leaderMonitor{backend: b, lostCh: make(chan struct{})}
}

// run polls the backend for a leader until ctx ends.
func (l *leaderMonitor) run(ctx context.Context) error {
	leaderSeenAt := time.Now()
	for interval := leaderPoll; tick.Sleep(ctx, interval); {
		now, hasLeader := time.Now(), l.backend.Status().HasLeader
		interval = leaderPoll
		if hasLeader {
			leaderSeenAt = now
			interval = idleLeaderPoll
		}
		l.recordPoll(now, hasLeader)
		l.setLost(now.Sub(leaderSeenAt) >= leaderGrace)
	}
	return nil
}

// recordPoll records the time of a poll. It also records a disruption if there is no leader or the
// process was paused.
func (l *leaderMonitor) recordPoll(now time.Time, hasLeader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !hasLeader || l.isPollOverdue(now) {
		l.lastDisruption = now
	}
	l.lastPoll = now
}

// isPollOverdue reports whether the last poll is so old that the process must have been paused. The
// caller must hold l.mu.
func (l *leaderMonitor) isPollOverdue(now time.Time) bool {
	return !l.lastPoll.IsZero() && now.Sub(l.lastPoll) > pauseGap
}

// mayHaveDelayedRequests reports whether a request that is being handled now may have waited for a
// long time, because the witness was paused or had no leader a moment ago. That moment is
// cluster.ReleaseTimeout, the time within which a primary's release of its leader key must be
// committed to count as prompt.
func (l *leaderMonitor) mayHaveDelayedRequests(now time.Time) bool {
	if !l.backend.Status().HasLeader {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isPollOverdue(now) || now.Sub(l.lastDisruption) < cluster.ReleaseTimeout
}

// setLost closes lostCh when the leader becomes lost, and replaces the channel when a leader is
// back.
func (l *leaderMonitor) setLost(lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case lost == l.lost:
	case lost:
		close(l.lostCh)
	default:
		l.lostCh = make(chan struct{})
	}
	l.lost = lost
}

// lostSignal returns a channel that is closed once there has been no leader for leaderGrace.
// Streams must end then.
func (l *leaderMonitor) lostSignal() <-chan struct{} {
	if l.backend.Status().HasLeader {
		l.setLost(false) // The poll loop may not have noticed the leader yet.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lostCh
}

// isLost reports whether there has been no leader for leaderGrace. The witness then rejects reads
// and watches, so that clients try another witness.
func (l *leaderMonitor) isLost() bool {
	select {
	case <-l.lostSignal():
		return true
	default:
		return false
	}
}

// waitForLeader returns nil as soon as there is a leader, so that requests survive an election. It
// returns ErrNoLeader if ctx ends first.
func (l *leaderMonitor) waitForLeader(ctx context.Context) error { return l.waitUntil(ctx, nil) }

// waitUnlessLost is like waitForLeader, but also fails once there has been no leader for
// leaderGrace. It is for requests that a client can safely repeat at another witness.
func (l *leaderMonitor) waitUnlessLost(ctx context.Context) error {
	return l.waitUntil(ctx, l.lostSignal())
}

// waitUntil polls until there is a leader. It returns ErrNoLeader if ctx ends or giveUp is closed
// first. giveUp may be nil.
func (l *leaderMonitor) waitUntil(ctx context.Context, giveUp <-chan struct{}) error {
	if l.backend.Status().HasLeader {
		return nil
	}
	// The poll loop can miss a short period without a leader.
	l.mu.Lock()
	l.lastDisruption = time.Now()
	l.mu.Unlock()
	ticker := time.NewTicker(leaderPoll)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return ErrNoLeader
		case <-giveUp:
			return ErrNoLeader
		case <-ticker.C:
			if l.backend.Status().HasLeader {
				return nil
			}
		}
	}
}

// requiresLeader reports whether the client has requested, with etcd's WithRequireLeader, that its
// call fails when there is no leader.
func requiresLeader(ctx context.Context) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	v := md.Get(rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}
