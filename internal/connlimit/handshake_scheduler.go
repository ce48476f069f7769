package connlimit

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// regularRate and regularBurst limit the regular handshakes of one client, per second and at
	// once. A Patroni member opens two connections when it reconnects.
	regularRate  = 4
	regularBurst = 32

	// delayCheckInterval is how often the scheduler measures the delay of a timer, and also the
	// delay from which the process counts as short of CPU time.
	delayCheckInterval = 10 * time.Millisecond
	// pauseFactor is the length of a pause, as a multiple of the delay that caused it.
	pauseFactor = 9
	// maxPause is shorter than maxHandshakeWait, so that a waiting handshake can outlast a pause.
	maxPause = time.Second
)

var errNoTurn = fmt.Errorf("the witness had no CPU time left for the TLS handshake: %w", os.ErrDeadlineExceeded)

// HandshakeScheduler shares the CPU time for TLS handshakes among the clients of all ports.
//
// A handshake costs far more CPU time than a request, and any client can start one. If all
// handshakes ran at once, a flood of them would delay Raft heartbeats and lease renewals by seconds.
// The scheduler therefore applies three rules:
//
//   - Only a few handshakes compute at the same time, and the clients take turns.
//   - A client's first few handshakes in each second are regular, and its others are excess. Regular
//     handshakes go first.
//   - Excess handshakes pause whenever the process is short of CPU time. Without the pauses, they
//     would use up the CPU quota of a container, and the kernel would then stop the whole process
//     for most of each quota period.
//
// With enough CPU time, the scheduler rejects no handshake at any rate. The zero value is ready for
// use. See [Limiter.ScheduleHandshake].
type HandshakeScheduler struct {
	// Concurrency is how many handshakes may compute at the same time. The default is one less than
	// GOMAXPROCS, but at least 1.
	Concurrency int

	setUp        sync.Once
	regularLimit RateLimiter

	mu      sync.Mutex
	running int
	// The queues hold one channel for each waiting handshake, which is closed when it gets a turn.
	regular, excess fairQueue[chan struct{}]
	isExcessPaused  bool
	// isPacing is set while paceExcess runs, and lastExcess is when an excess handshake last asked
	// for a turn.
	isPacing   bool
	lastExcess time.Time
}

// turnRequest describes one handshake, which may need several turns.
type turnRequest struct {
	path     []string // path is the position in a fairQueue.
	isExcess bool
	// remainingWait is how much longer the handshake may wait, for all its turns together.
	remainingWait time.Duration
	canceled      <-chan struct{}
}

// allowRegular counts a new handshake of a client, and reports whether it is regular. It must be
// called before awaitTurn.
func (s *HandshakeScheduler) allowRegular(client string) bool {
	s.setUp.Do(func() {
		s.regularLimit.Rate, s.regularLimit.Burst = regularRate, regularBurst
		if s.Concurrency == 0 {
			s.Concurrency = max(runtime.GOMAXPROCS(0)-1, 1)
		}
	})
	return s.regularLimit.Allow(client)
}

// awaitTurn waits until a handshake may compute. It returns errNoTurn if the handshake has waited
// too long, and net.ErrClosed if it is canceled. After a success, the caller must call endTurn once.
func (s *HandshakeScheduler) awaitTurn(request *turnRequest) error {
	began := time.Now()
	defer func() { request.remainingWait -= time.Since(began) }()
	granted := make(chan struct{})
	leaveQueue := s.enqueue(request, granted)

	var err error
	select {
	case <-granted:
		return nil
	case <-request.canceled:
		err = net.ErrClosed
	case <-time.After(request.remainingWait):
		err = errNoTurn
	}
	s.mu.Lock()
	wasWaiting := leaveQueue()
	s.mu.Unlock()
	if !wasWaiting {
		s.endTurn() // The turn was granted at the same moment.
	}
	return err
}

// enqueue adds a handshake to its queue, and grants it a turn at once if one is free. The caller
// must hold s.mu when it calls leaveQueue.
func (s *HandshakeScheduler) enqueue(request *turnRequest, granted chan struct{}) (leaveQueue func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.grantTurns()
	if !request.isExcess {
		return s.regular.push(request.path, granted)
	}
	s.lastExcess = time.Now()
	if !s.isPacing {
		s.isPacing = true
		panics.Go(s.paceExcess)
	}
	return s.excess.push(request.path, granted)
}

func (s *HandshakeScheduler) endTurn() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	s.grantTurns()
}

// grantTurns gives the free turns to waiting handshakes. The caller must hold s.mu.
func (s *HandshakeScheduler) grantTurns() {
	for s.running < s.Concurrency {
		granted, ok := s.regular.pop()
		if !ok && !s.isExcessPaused {
			granted, ok = s.excess.pop()
		}
		if !ok {
			return
		}
		s.running++
		close(granted)
	}
}

// paceExcess pauses the excess handshakes whenever a timer fires late. After each pause they run for
// at least delayCheckInterval, so they continue even if other programs cause the delay. paceExcess
// returns when no excess handshake has arrived for a while, so that an idle process has no timer.
func (s *HandshakeScheduler) paceExcess() {
	for s.continuePacing() {
		due := time.Now().Add(delayCheckInterval)
		time.Sleep(delayCheckInterval)
		if delay := time.Since(due); delay > delayCheckInterval {
			s.setExcessPaused(true)
			time.Sleep(min(pauseFactor*delay, maxPause))
			s.setExcessPaused(false)
		}
	}
}

func (s *HandshakeScheduler) continuePacing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isPacing = time.Since(s.lastExcess) < maxHandshakeWait
	return s.isPacing
}

func (s *HandshakeScheduler) setExcessPaused(isPaused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isExcessPaused = isPaused
	s.grantTurns()
}
