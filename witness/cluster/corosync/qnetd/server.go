package qnetd

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
)

// AliveMethod names the internal call by which a witness reports to the Raft leader that it is
// alive. The code that creates a Server must route this call to [Server.HandleAlive].
const AliveMethod = "qnetd.alive"

// Limits bounds the number of client connections. A zero value selects the default.
type Limits struct {
	Clients int // Clients limits all connections. The default is 20000.
	// Unauthenticated limits the connections without a session (see connlimit.Limiter). The default
	// is 2048.
	Unauthenticated int
}

// Server serves the corosync-qdevice clients of one witness. Set the exported fields, and then call
// Open and Run once each.
type Server struct {
	Listen string // Listen is the address to listen on, as host:port.
	Node   witness.Node
	Log    *slog.Logger
	TLS    TLS
	Limits Limits
	// ContactTimeout is how long after the last confirmed contact with the Raft leader this witness
	// still answers heartbeats. It must be longer than an election.
	ContactTimeout time.Duration
	// Handshakes schedules the TLS handshakes. It may be nil.
	Handshakes *connlimit.HandshakeScheduler
	// OnConnect, if set, is called for every accepted connection.
	OnConnect func(net.Conn)
	// OnRefused, if set, is called when a client named a cluster but got no session, for a reason
	// that the cluster's operator can fix.
	OnRefused func(cluster, remote, why string)
	// OnDenied, if set, is called when a client is disconnected because of its identity or its
	// requests.
	OnDenied func(who, reason, from string)
	// OnHeartbeat, if set, is called when the node on a host sends a heartbeat. The next heartbeat
	// is due within the given time.
	OnHeartbeat func(host string, within time.Duration)
	// Overload, if set, is notified of accept errors, and of clients that this witness rejected
	// because of a connection limit, a rate limit or a timeout.
	Overload interface {
		RecordRejection(remote, principal, why string)
		RecordError(error) bool
	}

	messageLimiter connlimit.RateLimiter // messageLimiter limits the messages of each connection.
	logLimiter     connlimit.RateLimiter // logLimiter limits the log writes of each cluster and host.
	// boot is a random ID that distinguishes this process's sessions from those of earlier
	// processes.
	boot uint64
	// addr includes the port that Open obtained, so that every new listener uses the same port.
	addr     string
	pipe     *pipeline
	expirer  expirer
	contact  leaderContact
	started  time.Time
	metrics  metrics
	sessions struct {
		sync.Mutex
		next   uint64              // next is the last connection number. A process never reuses one.
		closed bool                // closed is set when no more connections are accepted.
		all    map[uint64]*session // all holds every connection by its number.
	}
	connLimiter connlimit.Limiter
	warnings    warningLimiter
	work        panics.Jobs
}

// Open initializes the server, and returns an error if it cannot listen on the address. Clients are
// served only during Run, and only while the witness has contact with a Raft leader. A refused
// client tries the next witness, whereas a waiting client does not.
func (s *Server) Open() error {
	// This listener is only a test, so that a wrong address fails the start instead of being logged
	// later.
	l, err := net.Listen("tcp", s.Listen)
	if err != nil {
		return fmt.Errorf("qnetd cannot listen on %s. "+
			"Check that this machine has that address and that no other program uses the port. Cause: %w",
			s.Listen, err)
	}
	s.addr = l.Addr().String()
	if err := l.Close(); err != nil {
		return err
	}
	var b [8]byte
	_, _ = rand.Read(b[:]) // This never fails.
	// The ID is never 0, and it fits into an int64.
	s.boot = binary.LittleEndian.Uint64(b[:])>>1 | 1
	s.sessions.all = map[uint64]*session{}
	s.pipe = &pipeline{server: s, queue: make(chan *pendingOp, maxQueuedMessages)}
	s.Limits.Clients = cmp.Or(s.Limits.Clients, 20000)
	s.connLimiter.MaxUnauthenticated = cmp.Or(s.Limits.Unauthenticated, 2048)
	s.connLimiter.MaxAuthenticated = s.Limits.Clients
	s.connLimiter.Handshakes = s.Handshakes
	s.connLimiter.IsConfiguredAddr = func(addr netip.Addr) bool {
		_, isConfigured := s.Node.State().HostByAddress(addr.String())
		return isConfigured
	}
	s.connLimiter.OnReject = func(remote, _, why string) { s.recordRejection(remote, why) }
	s.expirer.node = s.Node
	s.expirer.log = s.Log
	s.expirer.ContactTimeout = s.ContactTimeout
	s.contact.limit = s.ContactTimeout
	s.messageLimiter.Rate = cmp.Or(s.messageLimiter.Rate, messageRate)
	s.logLimiter.Rate = cmp.Or(s.logLimiter.Rate, entryRate)
	s.metrics = newMetrics(s)
	return nil
}

// Addr returns the listening address. It is valid after Open has returned.
func (s *Server) Addr() string { return s.addr }

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := panics.NewSupervisor(ctx)
	s.started = time.Now()
	// All of these run on every witness. The expirer acts only on the Raft leader.
	g.Go(func() error { return s.runAliveReports(ctx) })
	g.Go(func() error { return s.listenWhileInContact(ctx) })
	g.Go(func() error { return s.pipe.run(ctx) })
	g.Go(func() error { return s.watchVotes(ctx) })
	g.Go(func() error { return s.runReconciler(ctx) })
	g.Go(func() error { return s.expirer.run(ctx) })
	err := g.Wait()
	s.sessions.Lock()
	// This must precede dropAll, which would miss a connection that is being accepted.
	s.sessions.closed = true
	s.sessions.Unlock()
	// The pipeline has stopped, so these disconnects do not reach the Raft log. Each session is
	// replaced when its node connects to another witness, or is expired by the leader.
	s.dropAll("this witness is shutting down")
	s.work.Wait()
	return err
}

// contactCheckInterval is how often the age of the leader contact is checked while the port is
// closed.
const contactCheckInterval = 50 * time.Millisecond

// listenWhileInContact accepts connections while this witness has fresh contact with the Raft
// leader. When the contact becomes stale, it closes the listener and all connections.
//
// The listener must really be closed, so that the kernel refuses connections. Only then does
// corosync-qdevice try the next address of its host name. It would keep dialing a witness that
// accepts a connection and then stays silent or closes it.
func (s *Server) listenWhileInContact(ctx context.Context) error {
	var l net.Listener
	stop := func() {
		if l != nil {
			_ = l.Close()
			l = nil
		}
	}
	defer stop()
	for {
		switch fresh := s.contact.isFresh(); {
		case fresh && l == nil:
			opened, err := net.Listen("tcp", s.addr)
			if err != nil {
				s.warnings.warnThrottled(s.Log, "listen", "qnetd cannot listen; retrying", "addr", s.addr, "err", err)
				break
			}
			l = opened
			s.Log.Info("qnetd is listening", "addr", s.addr, "tls", s.TLS.Mode)
			s.work.Loop(ctx, func() { s.acceptConns(opened) })
		case !fresh && l != nil:
			stop()
			s.Log.Warn("this witness has stopped serving as a quorum device, "+
				"because it cannot reach the Raft leader. "+
				"It disconnects all corosync-qdevice clients until contact is restored. "+
				"Check the network between the witnesses",
				"limit", s.ContactTimeout)
			// An ffsplit client then gives up its vote at once, instead of after up to two
			// heartbeat intervals.
			s.dropAll("this witness has no contact with the Raft leader")
		}
		wait := contactCheckInterval
		if l != nil {
			age, _ := s.contact.age()
			wait = min(s.contact.limit-age, tick.Until(time.Second))
		}
		if !retry.Sleep(ctx, wait) {
			return nil
		}
	}
}

// acceptConns serves the connections of one listener until listenWhileInContact closes it. Each
// listener has its own goroutine.
func (s *Server) acceptConns(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			s.warnings.warnThrottled(s.Log, "accept", "qnetd cannot accept a connection", "err", err)
			if s.Overload != nil {
				s.Overload.RecordError(err)
			}
			time.Sleep(20 * time.Millisecond) // The process may be out of file descriptors, for example.
			continue
		}
		s.metrics.accepted.Inc()
		if s.OnConnect != nil {
			s.OnConnect(conn)
		}
		ses, ok := s.registerSession(conn)
		if !ok {
			_ = conn.Close()
			continue
		}
		s.work.Go(ses.serve)
	}
}

// registerSession creates the session object for a connection. It returns false if the server is
// shutting down or has reached its connection limit.
func (s *Server) registerSession(conn net.Conn) (*session, bool) {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	if s.sessions.closed {
		return nil, false
	}
	if len(s.sessions.all) >= s.Limits.Clients {
		s.warnings.warnThrottled(s.Log, "clients",
			"qnetd is refusing connections, because the connection limit is reached",
			"limit", s.Limits.Clients)
		s.recordRejection(conn.RemoteAddr().String(), "connection limit reached")
		return nil, false
	}
	s.sessions.next++
	ses := newSession(s, conn, s.sessions.next)
	s.sessions.all[ses.connID] = ses
	// Admit may evict another unauthenticated connection while this lock is held, so the callback
	// uses a goroutine.
	ses.limiterSlot = s.connLimiter.Admit(conn.RemoteAddr(), func() {
		panics.Go(func() {
			ses.dropConn(corosync.EndDropped,
				"too many connections have not completed the qdevice handshake")
		})
	})
	return ses, true
}

// removeSession removes a closed connection from the server. A session that is in the Raft log must
// stay registered until its end is committed. Otherwise runReconciler would report the end first,
// with a less precise cause.
func (s *Server) removeSession(ses *session) {
	ses.limiterSlot.Release()
	s.sessions.Lock()
	delete(s.sessions.all, ses.connID)
	s.sessions.Unlock()
}

// listSessions returns a copy of the session list, so that callers do not hold the server's lock
// while they take the lock of a session.
func (s *Server) listSessions() []*session {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	return slices.Collect(maps.Values(s.sessions.all))
}

func (s *Server) hasSession(conn uint64) bool {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	_, ok := s.sessions.all[conn]
	return ok
}

func (s *Server) dropAll(why string) {
	for _, ses := range s.listSessions() {
		ses.dropConn(corosync.EndDropped, why)
	}
}

// ClientCount returns the number of clients with an established session on this witness.
// Connections without an accepted INIT are not counted.
func (s *Server) ClientCount() int {
	n := 0
	for _, ses := range s.listSessions() {
		if ses.established.Load() {
			n++
		}
	}
	return n
}

// warningLimiter limits repeated log warnings to one per minute.
type warningLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const warningInterval = time.Minute

// warnThrottled logs a warning, unless one with the same key was logged within warningInterval.
func (q *warningLimiter) warnThrottled(log *slog.Logger, key, msg string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	// The map must be bounded, because keys contain addresses that unauthenticated clients choose.
	if q.last == nil || len(q.last) > 1000 {
		q.last = map[string]time.Time{}
	}
	if at, ok := q.last[key]; ok && now.Sub(at) < warningInterval {
		return
	}
	q.last[key] = now
	log.Warn(msg, args...)
}
