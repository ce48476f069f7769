package sentinel

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
)

const (
	// confirmInterval is how often an idle server confirms its state and checks its subscribers.
	confirmInterval = 500 * time.Millisecond
	// retryInterval is the pause after a failed confirmation or a failed accept.
	retryInterval = 50 * time.Millisecond
)

// Witness describes one witness of the witness cluster.
type Witness struct {
	Name string
	// Address is the advertised Sentinel port as host:port, or "" if the witness has none.
	Address          string
	IsVoter, IsAlive bool
}

// Options configures a [Server]. All functions are required.
type Options struct {
	Listen string      // Listen is the address to listen on, as host:port.
	TLS    *tls.Config // TLS is nil for a plaintext port.
	// Cluster is the name of the witness cluster. It is part of the IDs of the Sentinels.
	Cluster string
	Node    witness.Node
	// InService returns false while the state of this witness must not be used, although it is current.
	InService func() bool
	// Witnesses returns all witnesses, including this one.
	Witnesses func() []Witness
	Access    Access
	// Limiter must not report to the fencing rules, or a Sentinel client could delay a failover.
	Limiter *connlimit.Limiter
	Log     *slog.Logger

	// ConfirmTimeout is how long a request waits for the Raft leader.
	ConfirmTimeout time.Duration
	// QuorumTimeout is how long the port stays open without a confirmation. It should be longer than
	// an election, so that subscriptions survive a change of the Raft leader.
	QuorumTimeout time.Duration

	// OnHandshakeError is called for each failed TLS handshake.
	OnHandshakeError func(remote net.Addr, err error)
	// OnRejected is called for a client that its operator must reconfigure. The reason comes from a
	// small, fixed set.
	OnRejected func(remote, reason string)
}

// Server is the Sentinel port of one witness. It is also a Prometheus collector.
type Server struct {
	Options
	metrics
	confirmer confirmer
	catalog   atomic.Pointer[catalog]
	lastID    atomic.Int64 // lastID is the ID of the latest connection.
	jobs      panics.Jobs

	// Only the goroutine that runs followState uses these fields.
	events    eventSource
	closePort func() // closePort is nil while the port is closed.
	// cannotListen is true after a failure to open the port, so that the failure is logged once.
	cannotListen bool

	mu          sync.Mutex
	subscribers map[*session]struct{}
}

// New returns a server, or an error if the address is unusable. The port is opened by [Server.Run].
func New(opts Options) (*Server, error) {
	// This listener is only a test, so that a wrong address fails the start of the witness.
	listener, err := net.Listen("tcp", opts.Listen)
	if err != nil {
		return nil, fmt.Errorf("the Sentinel port cannot listen on %s. "+
			"Check that the address belongs to this machine and that the port is free. Cause: %w", opts.Listen, err)
	}
	opts.Listen = listener.Addr().String()
	s := &Server{Options: opts, metrics: newMetrics(), subscribers: map[*session]struct{}{}}
	s.confirmer.barrier = opts.Node.Barrier
	s.confirmer.timeout = opts.ConfirmTimeout
	s.confirmer.wake = make(chan struct{}, 1)
	return s, listener.Close()
}

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	group, ctx := panics.NewSupervisor(ctx)
	group.Go(func() error { return s.confirmer.run(ctx) })
	group.Go(func() error { return s.followState(ctx) })
	err := group.Wait()
	s.jobs.Wait()
	return err
}

// confirmedState returns a state that includes everything that was committed before the call.
func (s *Server) confirmedState(ctx context.Context) (*witness.State, error) {
	if err := s.confirmer.confirm(ctx); err != nil {
		return nil, err
	}
	if !s.InService() {
		return nil, errUnconfirmed
	}
	return s.Node.State(), nil
}

// followState publishes the changes of the state, and keeps the port open for as long as the Raft
// leader confirms that state. The state is confirmed even if nothing seems to change, because a
// witness that is cut off or lagging sees no changes.
func (s *Server) followState(ctx context.Context) error {
	defer s.stopServing()
	var confirmedAt time.Time
	for ctx.Err() == nil {
		state, err := s.confirmedState(ctx)
		if err == nil {
			confirmedAt = time.Now()
			s.publishEvents(state)
			s.startServing(ctx)
			s.awaitChange(ctx, state)
			continue
		}
		if s.closePort != nil && time.Since(confirmedAt) > s.QuorumTimeout {
			s.stopServing()
			s.Log.Warn("this witness has closed its Sentinel port, because it cannot reach a quorum. " +
				"Clients use the other witnesses in the meantime. Check the network between the witnesses")
		}
		retry.Sleep(ctx, retryInterval)
	}
	return nil
}

// awaitChange waits until the role of a member may have changed, but at most for confirmInterval.
// Each such change also affects DNS, so the DNS index detects it.
func (s *Server) awaitChange(ctx context.Context, seen *witness.State) {
	ctx, cancel := context.WithTimeout(ctx, confirmInterval)
	defer cancel()
	for ctx.Err() == nil {
		changed := s.Node.Changed()
		if s.Node.State().DNSIndex != seen.DNSIndex {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// startServing opens the port, unless it is open.
func (s *Server) startServing(ctx context.Context) {
	if s.closePort != nil {
		return
	}
	listener, err := net.Listen("tcp", s.Listen)
	if err != nil {
		if !s.cannotListen {
			s.Log.Error("Sentinel clients cannot use this witness, because it cannot open its Sentinel port. "+
				"Check that no other program uses the port", "addr", s.Listen, "err", err)
		}
		s.cannotListen = true
		return
	}
	s.cannotListen = false
	listener = s.Limiter.WrapListener(listener)
	if s.TLS != nil {
		listener = pki.Listen(listener, s.TLS, s.Limiter.ServerHandshake, s.OnHandshakeError)
	}
	ctx, endSessions := context.WithCancel(ctx)
	s.closePort = func() {
		_ = listener.Close() // The port closes first, so that no client connects to it again.
		endSessions()
	}
	s.jobs.Loop(ctx, func() { s.acceptConns(ctx, listener) })
	s.listening.Set(1)
	s.Log.Info("the Sentinel port is open", "addr", s.Listen, "tls", s.TLS != nil)
}

// stopServing closes the port and all connections.
func (s *Server) stopServing() {
	if s.closePort != nil {
		s.closePort()
		s.closePort = nil
		s.listening.Set(0)
	}
}

func (s *Server) acceptConns(ctx context.Context, listener net.Listener) {
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			retry.Sleep(ctx, retryInterval) // The process may be out of file descriptors.
		default:
			s.jobs.Go(func() { s.serveConn(ctx, conn) })
		}
	}
}

// publishEvents queues the events of a confirmed state for the subscribers. It disconnects those
// that have lost their access or do not keep up, and never waits for a subscriber.
func (s *Server) publishEvents(state *witness.State) {
	events := s.events.advance(s.listMasters(state, unrestrictedCaller))
	s.mu.Lock()
	subscribers := slices.Collect(maps.Keys(s.subscribers))
	s.mu.Unlock()
	for _, subscriber := range subscribers {
		if _, ok := subscriber.currentCaller(state); !ok {
			subscriber.disconnect(reasonRevoked)
			continue
		}
		if len(events) == 0 {
			continue
		}
		select {
		case subscriber.queue <- eventBatch{state, events}:
		default:
			subscriber.disconnect(reasonSlow)
		}
	}
}
