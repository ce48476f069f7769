package etcdapi

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/quorate/quorate/witness/cluster"
)

const (
	leaderPoll = 50 * time.Millisecond
	// leaderGrace is how long a witness without a leader keeps watches open and lets reads wait.
	// It is longer than an election. Both must use the same limit, because vip-manager reads once,
	// with a timeout of 1 s, after its watch ends.
	leaderGrace = 2 * time.Second
	// pauseGap is a delay between two polls that shows that the process was paused.
	pauseGap = time.Second
)

// leaderWatch tells requests and streams whether the node has a leader.
type leaderWatch struct {
	backend Backend

	mu     sync.Mutex
	lost   bool          // there has been no leader for leaderGrace
	closed chan struct{} // closed when lost becomes true

	polled    time.Time // the last poll; zero before the first
	disturbed time.Time // when the witness was last found paused or without a leader
}

func newLeaderWatch(b Backend) *leaderWatch {
	return &leaderWatch{backend: b, closed: make(chan struct{})}
}

// run follows the backend until ctx ends.
func (l *leaderWatch) run(ctx context.Context) error {
	tick := time.NewTicker(leaderPoll)
	defer tick.Stop()
	since := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			now, hasLeader := time.Now(), l.backend.Status().HasLeader
			if hasLeader {
				since = now
			}
			l.notePoll(now, hasLeader)
			l.set(now.Sub(since) >= leaderGrace)
		}
	}
}

func (l *leaderWatch) notePoll(now time.Time, hasLeader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !hasLeader || l.isOverdue(now) {
		l.disturbed = now
	}
	l.polled = now
}

func (l *leaderWatch) isOverdue(now time.Time) bool {
	return !l.polled.IsZero() && now.Sub(l.polled) > pauseGap
}

// mayHaveHeldRequests reports whether a request that is being handled now may have waited for a long
// time, because the witness was paused or had no leader a moment ago.
func (l *leaderWatch) mayHaveHeldRequests(now time.Time) bool {
	if !l.backend.Status().HasLeader {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isOverdue(now) || now.Sub(l.disturbed) < cluster.ReleaseTimeout
}

func (l *leaderWatch) set(lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case lost == l.lost:
	case lost:
		close(l.closed)
	default:
		l.closed = make(chan struct{})
	}
	l.lost = lost
}

// gone returns a channel that is closed when a stream must end for want of a leader.
func (l *leaderWatch) gone() <-chan struct{} {
	if l.backend.Status().HasLeader {
		l.set(false) // run may not have noticed yet
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// isLost reports whether there has been no leader for leaderGrace.
func (l *leaderWatch) isLost() bool {
	select {
	case <-l.gone():
		return true
	default:
		return false
	}
}

// wait returns nil as soon as there is a leader, so that requests survive an
// election, and ErrNoLeader if ctx ends before.
func (l *leaderWatch) wait(ctx context.Context) error { return l.waitUntil(ctx, nil) }

// waitUnlessLost is like wait, but also fails once there has been no leader for leaderGrace. It is
// for requests that a client can safely repeat at another witness.
func (l *leaderWatch) waitUnlessLost(ctx context.Context) error { return l.waitUntil(ctx, l.gone()) }

func (l *leaderWatch) waitUntil(ctx context.Context, giveUp <-chan struct{}) error {
	if l.backend.Status().HasLeader {
		return nil
	}
	tick := time.NewTicker(leaderPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ErrNoLeader
		case <-giveUp:
			return ErrNoLeader
		case <-tick.C:
			if l.backend.Status().HasLeader {
				return nil
			}
		}
	}
}

// required says whether a client wants its call to fail when there is no leader.
func required(ctx context.Context) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	v := md.Get(rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}
