package connlimit

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// maxHandshakeWait is how long a handshake may wait for its turns in total. Patroni gives up on
	// a server after 2.5 to 3.3 s by default, so CPU time for an older handshake would be wasted.
	maxHandshakeWait = 2 * time.Second
	// maxTurn ends the turn of a handshake that is blocked, for example while it reads a certificate
	// from a failing disk.
	maxTurn = 100 * time.Millisecond
	// maxPreferredTurns is how many turns a handshake gets ahead of new ones, once the server has
	// responded. It is enough for an ordinary client, but not for one that sends byte by byte.
	maxPreferredTurns = 4

	// regularRate and regularBurst limit the regular handshakes of one client, per second and at
	// once. A Patroni member opens two connections when it reconnects.
	regularRate  = 4
	regularBurst = 32
	// turnTimePerHandshake is the length of a turn that counts as one more handshake.
	turnTimePerHandshake = 10 * time.Millisecond

	// delayCheckInterval is how often the scheduler measures the delay of a timer.
	delayCheckInterval = 10 * time.Millisecond
	// maxHarmlessDelay is the longest delay that causes no pause. A request passes through several
	// such delays, and must still be answered well within a second.
	maxHarmlessDelay = 60 * time.Millisecond
	// excessPauseFactor is the length of a pause, as a multiple of the delay that caused it.
	excessPauseFactor = 9
	// maxExcessPause is shorter than maxHandshakeWait, so that a waiting handshake can outlast a pause.
	maxExcessPause = time.Second

	// maxHarmlessBacklog is the largest number of waiting regular handshakes that causes no pause.
	maxHarmlessBacklog = 16
	// backlogPause covers one whole period of a CPU quota, which is 100 ms by default. It is short,
	// because the clients of a failed witness depend on their new connections.
	backlogPause = 150 * time.Millisecond
)

var errNoTurn = fmt.Errorf("the witness had no CPU time left for the TLS handshake: %w", os.ErrDeadlineExceeded)

// HandshakeScheduler shares the CPU time for TLS handshakes among the clients of all ports.
//
// A handshake costs far more CPU time than a request, and any client can start one. If all
// handshakes ran at once, a flood of them would delay Raft heartbeats and lease renewals by seconds.
// The scheduler therefore applies four rules:
//
//   - Only a few handshakes compute at the same time, and the clients take turns.
//   - A client's first few handshakes in each second are regular, and its others are excess. Regular
//     handshakes go first.
//   - Excess handshakes pause whenever the process is short of CPU time. Without the pauses, they
//     would use up the CPU quota of a container, and the kernel would then stop the whole process
//     for most of each quota period.
//   - New regular handshakes pause briefly if the process is short of CPU time while many of them are
//     waiting. That happens after a stall, when all clients call further witnesses. The pause lets
//     their first requests finish, so that they need no more connections.
//
// With enough CPU time, the scheduler rejects no handshake at any rate. The zero value is ready for
// use. See [Limiter.ServerHandshake].
type HandshakeScheduler struct {
	// Concurrency is how many handshakes may compute at the same time. The default is GOMAXPROCS.
	Concurrency int

	setUp        sync.Once
	regularLimit RateLimiter

	mu              sync.Mutex
	running         int
	regular, excess turnQueue
	// backlog counts the regular handshakes that are waiting for a turn.
	backlog                   int
	excessPacer, backlogPacer pacer
}

// pacer is the state of the goroutine that pauses one class of handshakes. The scheduler's lock
// protects it.
type pacer struct {
	isRunning, isPaused bool
	lastNeeded          time.Time
}

// turnQueue holds one channel for each waiting handshake, which is closed when it gets a turn.
// Started handshakes go first, because their work would be wasted if they timed out.
type turnQueue struct {
	started, fresh fairQueue[chan struct{}]
}

func (q *turnQueue) push(request *turnRequest, granted chan struct{}) (remove func() bool) {
	if request.hasResponded && request.preferredTurns < maxPreferredTurns {
		request.preferredTurns++
		return q.started.push(request.path, granted)
	}
	return q.fresh.push(request.path, granted)
}

func (q *turnQueue) pop() (granted chan struct{}, ok bool) {
	if granted, ok = q.started.pop(); ok {
		return granted, true
	}
	return q.fresh.pop()
}

// turnRequest describes one handshake, which needs several turns.
type turnRequest struct {
	client   string
	path     []string        // path is the position in a fairQueue.
	released <-chan struct{} // released is closed when the connection is gone.
	isExcess bool
	// hasResponded is set once the server has sent data.
	hasResponded   bool
	preferredTurns int
	waited         time.Duration
}

// newRequest counts a new handshake of a client, and returns the request for its turns.
func (s *HandshakeScheduler) newRequest(client string, path []string, released <-chan struct{}) *turnRequest {
	s.setUp.Do(func() {
		s.regularLimit.Rate, s.regularLimit.Burst = regularRate, regularBurst
		s.Concurrency = cmp.Or(s.Concurrency, runtime.GOMAXPROCS(0))
	})
	return &turnRequest{client: client, path: path, released: released, isExcess: !s.regularLimit.Allow(client)}
}

// awaitTurn waits until a handshake may compute, and returns a function that the caller must call
// once to end the turn. The error is errNoTurn if the handshake has waited too long, net.ErrClosed
// if its connection is gone, or the error of ctx.
func (s *HandshakeScheduler) awaitTurn(ctx context.Context, request *turnRequest) (endTurn func(), err error) {
	began := time.Now()
	defer func() { request.waited += time.Since(began) }()
	// The client's other handshakes may have turned out to be expensive in the meantime.
	request.isExcess = request.isExcess || s.regularLimit.isOverdrawn(request.client)
	granted := make(chan struct{})
	leaveQueue := s.enqueue(request, granted)

	select {
	case <-granted:
		return s.startTurn(), nil
	case <-request.released:
		err = net.ErrClosed
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(maxHandshakeWait - request.waited):
		err = errNoTurn
	}
	s.mu.Lock()
	wasWaiting := leaveQueue()
	if wasWaiting && !request.isExcess {
		s.backlog--
	}
	s.mu.Unlock()
	if !wasWaiting {
		s.passTurn() // The turn was granted at the same moment.
	}
	return nil, err
}

// enqueue adds a handshake to its queue, and grants it a turn at once if one is free. The caller
// must hold s.mu when it calls leaveQueue.
func (s *HandshakeScheduler) enqueue(request *turnRequest, granted chan struct{}) (leaveQueue func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.grantTurns()
	if request.isExcess {
		s.startPacing(&s.excessPacer, excessPauseAfter)
		return s.excess.push(request, granted)
	}
	s.backlog++
	if s.backlog > maxHarmlessBacklog {
		s.startPacing(&s.backlogPacer, func(time.Duration) time.Duration { return backlogPause })
	}
	return s.regular.push(request, granted)
}

func excessPauseAfter(delay time.Duration) time.Duration {
	return min(excessPauseFactor*delay, maxExcessPause)
}

// startTurn returns the function that ends a granted turn. The turn also ends after maxTurn.
func (s *HandshakeScheduler) startTurn() (end func()) {
	expiry := panics.AfterFunc(maxTurn, s.passTurn)
	return func() {
		if expiry.Stop() {
			s.passTurn()
		}
	}
}

// startCharging counts the time from now on as further handshakes of a client, because clients can
// influence the cost of verifying their certificates. The charge covers at most maxTurn, and is made
// at that time even if the computation continues, so that a burst of expensive handshakes is slowed
// down early.
//
// The caller must call stop once, when the computation has ended. If the handshake turned out to be
// ordinary, the time only shows that this witness is slow, and the client is not charged.
func (s *HandshakeScheduler) startCharging(client string) (stop func(isOrdinary bool)) {
	began := time.Now()
	charge := func() time.Duration {
		return s.regularLimit.overdraw(client, int(min(time.Since(began), maxTurn)/turnTimePerHandshake))
	}
	earlyCharge := make(chan time.Duration, 1)
	timer := panics.AfterFunc(maxTurn, func() { earlyCharge <- charge() })
	return func(isOrdinary bool) {
		isCharged := !timer.Stop()
		if isCharged && isOrdinary {
			s.regularLimit.refund(client, <-earlyCharge)
		} else if !isCharged && !isOrdinary {
			charge()
		}
	}
}

// passTurn gives a turn that has ended to the next waiting handshake.
func (s *HandshakeScheduler) passTurn() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	s.grantTurns()
}

// grantTurns gives the free turns to waiting handshakes. The caller must hold s.mu.
func (s *HandshakeScheduler) grantTurns() {
	for s.running < s.Concurrency {
		granted, ok := s.popNext()
		if !ok {
			return
		}
		s.running++
		close(granted)
	}
}

// popNext removes the next handshake that is not paused from its queue. The caller must hold s.mu.
func (s *HandshakeScheduler) popNext() (granted chan struct{}, ok bool) {
	isBacklogPaused := s.backlogPacer.isPaused && s.backlog > maxHarmlessBacklog
	if isBacklogPaused {
		granted, ok = s.regular.started.pop()
	} else {
		granted, ok = s.regular.pop()
	}
	if ok {
		s.backlog--
		return granted, true
	}
	if isBacklogPaused || s.excessPacer.isPaused {
		return nil, false
	}
	return s.excess.pop()
}

// startPacing makes sure that p runs for at least maxHandshakeWait from now. pauseAfter returns the
// length of the pause that a delay causes. The caller must hold s.mu.
func (s *HandshakeScheduler) startPacing(p *pacer, pauseAfter func(delay time.Duration) time.Duration) {
	p.lastNeeded = time.Now()
	if !p.isRunning {
		p.isRunning = true
		panics.Go(func() { s.pace(p, pauseAfter) })
	}
}

// pace pauses the handshakes of p whenever a timer is very late. After each pause they run for at
// least delayCheckInterval, so they continue even if other programs cause the delay. pace returns
// when it has not been needed for a while, so that an idle process has no timer.
func (s *HandshakeScheduler) pace(p *pacer, pauseAfter func(delay time.Duration) time.Duration) {
	for s.continuePacing(p) {
		due := time.Now().Add(delayCheckInterval)
		time.Sleep(delayCheckInterval)
		if delay := time.Since(due); delay > maxHarmlessDelay {
			s.setPaused(p, true)
			time.Sleep(pauseAfter(delay))
			s.setPaused(p, false)
		}
	}
}

func (s *HandshakeScheduler) continuePacing(p *pacer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.isRunning = time.Since(p.lastNeeded) < maxHandshakeWait
	return p.isRunning
}

func (s *HandshakeScheduler) setPaused(p *pacer, isPaused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.isPaused = isPaused
	s.grantTurns()
}
