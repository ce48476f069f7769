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
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
)

// AliveMethod is the internal call by which an owner tells the leader that it
// lives. Whoever makes a Server has [Server.HandleAlive] answer it.
const AliveMethod = "qnetd.alive"

// Limits bound what clients can make a witness hold; zero means the default.
type Limits struct {
	Clients         int // connections in all; default 20000
	Unauthenticated int // connections without a session, see connlimit.Limiter; default 2048
}

// Server serves the clients of one witness. Fill in the exported fields, then
// call Open and Run once each.
type Server struct {
	Listen string // host:port
	Node   witness.Node
	Log    *slog.Logger
	TLS    TLS
	Limits Limits
	// ContactTimeout is how old the last confirmed contact with the leader may be for
	// echoes to be answered. It must be longer than an election.
	ContactTimeout time.Duration
	// OnConnect is told of every connection; nil = nobody.
	OnConnect func(net.Conn)
	// OnRefused is told of every client that named a cluster and got no session for a
	// reason that its owner can end; nil = nobody.
	OnRefused func(cluster, remote, why string)
	// OnDenied is told of every client that is cut off for who it is, or for what it asks; nil = nobody.
	OnDenied func(who, reason, from string)
	// OnHeartbeat is told that the node on a host has sent a heartbeat, and within which time it sends the
	// next one; nil = nobody.
	OnHeartbeat func(host string, within time.Duration)
	// Overload is told of clients for which this witness had no place, budget or time, and of errors of accept; nil = nobody.
	Overload interface {
		RecordRejection(remote, principal, why string)
		RecordError(error) bool
	}

	pace     connlimit.RateLimiter // by connection
	entries  connlimit.RateLimiter // by cluster and host
	boot     uint64                // random, of this process: tells its sessions from those of an earlier one
	addr     string                // with the port that Open was given, so that each new listener has the same
	pipe     *pipeline
	keeper   keeper
	contact  contact
	started  time.Time
	metrics  metrics
	sessions struct {
		sync.Mutex
		next uint64              // number of the last connection; never used twice within a boot
		over bool                // no more are taken
		all  map[uint64]*session // every connection
	}
	lobby connlimit.Limiter
	quiet quiet
	work  panics.Jobs
}

// Open checks that the address can be listened on. Nothing is served before Run,
// and then only while the witness has a leader: a client that is refused turns to
// the next witness, one that waits does not.
func (s *Server) Open() error {
	// Only a trial, so that a wrong address stops the start and is not just logged later.
	l, err := net.Listen("tcp", s.Listen)
	if err != nil {
		return fmt.Errorf("qnetd cannot listen on %s. Check that this machine has that address and that no other program uses the port. Cause: %w",
			s.Listen, err)
	}
	s.addr = l.Addr().String()
	if err := l.Close(); err != nil {
		return err
	}
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	// Never 0, and it fits an int64.
	s.boot = binary.LittleEndian.Uint64(b[:])>>1 | 1
	s.sessions.all = map[uint64]*session{}
	s.pipe = &pipeline{s: s, in: make(chan *pending, queueMax)}
	s.Limits.Clients = cmp.Or(s.Limits.Clients, 20000)
	s.lobby.MaxUnauthenticated, s.lobby.MaxAuthenticated = cmp.Or(s.Limits.Unauthenticated, 2048), s.Limits.Clients
	s.lobby.OnReject = func(remote, _, why string) { s.turnAway(remote, why) }
	s.keeper.node, s.keeper.log, s.keeper.ContactTimeout = s.Node, s.Log, s.ContactTimeout
	s.contact.limit = s.ContactTimeout
	s.pace.Rate, s.entries.Rate = cmp.Or(s.pace.Rate, messageRate), cmp.Or(s.entries.Rate, entryRate)
	s.metrics = newMetrics(s)
	return nil
}

// Addr returns the address that is listened on, once Open has returned.
func (s *Server) Addr() string { return s.addr }

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := panics.NewSupervisor(ctx)
	s.started = time.Now()
	// All of these run on every witness; the keeper acts only while this one leads.
	g.Go(func() error { return s.report(ctx) })
	g.Go(func() error { return s.gate(ctx) })
	g.Go(func() error { return s.pipe.run(ctx) })
	g.Go(func() error { return s.watch(ctx) })
	g.Go(func() error { return s.reconcile(ctx) })
	g.Go(func() error { return s.keeper.run(ctx) })
	err := g.Wait()
	s.sessions.Lock()
	// First, or a connection that was just accepted would slip in behind dropAll.
	s.sessions.over = true
	s.sessions.Unlock()
	// The pipeline has ended, so these ends do not reach the log: the sessions are taken
	// over when their nodes connect elsewhere, or ended by the leader in time.
	s.dropAll("this witness is shutting down")
	s.work.Wait()
	return err
}

// gateTick is how often the age of the contact is looked at.
const gateTick = 50 * time.Millisecond

// gate listens while this witness is in contact with the leader, and neither
// listens nor keeps a connection otherwise.
//
// The listener is really closed, so that the kernel refuses: corosync-qdevice tries the
// next address of its host name only then. One that accepts and says nothing, or closes,
// would be dialled for ever.
func (s *Server) gate(ctx context.Context) error {
	tick := time.NewTicker(gateTick)
	defer tick.Stop()
	var l net.Listener
	stop := func() {
		if l != nil {
			_ = l.Close()
			l = nil
		}
	}
	defer stop()
	for {
		switch fresh := s.contact.fresh(); {
		case fresh && l == nil:
			opened, err := net.Listen("tcp", s.addr)
			if err != nil {
				s.quiet.warn(s.Log, "listen", "qnetd cannot listen; retrying", "addr", s.addr, "err", err)
				break
			}
			l = opened
			s.Log.Info("qnetd is listening", "addr", s.addr, "tls", s.TLS.Mode)
			s.work.Loop(ctx, func() { s.accept(opened) })
		case !fresh && l != nil:
			stop()
			s.Log.Warn("qnetd has no contact with the Raft leader; closing its sessions and refusing connections",
				"limit", s.ContactTimeout)
			// An ffsplit client casts a NACK at once then, rather than after up to 2 HB.
			s.dropAll("no contact with the Raft leader")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// accept runs until gate closes the listener; each new listener gets a goroutine of its
// own.
func (s *Server) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			s.quiet.warn(s.Log, "accept", "qnetd cannot accept a connection", "err", err)
			if s.Overload != nil {
				s.Overload.RecordError(err)
			}
			time.Sleep(20 * time.Millisecond) // out of file descriptors, for example
			continue
		}
		s.metrics.accepted.Inc()
		if s.OnConnect != nil {
			s.OnConnect(conn)
		}
		ses, ok := s.admit(conn)
		if !ok {
			_ = conn.Close()
			continue
		}
		s.work.Go(ses.serve)
	}
}

// admit makes a session of a connection, or says that there are too many.
func (s *Server) admit(conn net.Conn) (*session, bool) {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	if s.sessions.over {
		return nil, false
	}
	if len(s.sessions.all) >= s.Limits.Clients {
		s.quiet.warn(s.Log, "clients", "qnetd is refusing connections, because the connection limit is reached",
			"limit", s.Limits.Clients)
		s.turnAway(conn.RemoteAddr().String(), "connection limit reached")
		return nil, false
	}
	s.sessions.next++
	ses := newSession(s, conn, s.sessions.next)
	s.sessions.all[ses.conn] = ses
	// The lobby may push another stranger out from within this call, under our lock.
	ses.guest = s.lobby.Admit(conn.RemoteAddr(), func() {
		panics.Go(func() { ses.drop(corosync.EndDropped, "too many connections without a session") })
	})
	return ses, true
}

// forget ends the life of a session here. One that the log knows is kept until the log
// knows of its end, or reconcile would report that end first, and with a worse cause.
func (s *Server) forget(ses *session) {
	ses.guest.Release()
	s.sessions.Lock()
	delete(s.sessions.all, ses.conn)
	s.sessions.Unlock()
}

// list returns all sessions.
//
// It is a copy, so that nobody holds the server's lock while taking that of a session.
func (s *Server) list() []*session {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	return slices.Collect(maps.Values(s.sessions.all))
}

func (s *Server) has(conn uint64) bool {
	s.sessions.Lock()
	defer s.sessions.Unlock()
	_, ok := s.sessions.all[conn]
	return ok
}

func (s *Server) dropAll(why string) {
	for _, ses := range s.list() {
		ses.drop(corosync.EndDropped, why)
	}
}

// ClientCount returns how many clients have a session here.
//
// Connections before or without INIT are not counted; see the gauge of strangers.
func (s *Server) ClientCount() int {
	n := 0
	for _, ses := range s.list() {
		if ses.known.Load() {
			n++
		}
	}
	return n
}

// quiet keeps a message that repeats to one a minute.
type quiet struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const quietTime = time.Minute

func (q *quiet) warn(log *slog.Logger, key, msg string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	// Keys contain addresses, which strangers choose.
	if q.last == nil || len(q.last) > 1000 {
		q.last = map[string]time.Time{}
	}
	if at, ok := q.last[key]; ok && now.Sub(at) < quietTime {
		return
	}
	q.last[key] = now
	log.Warn(msg, args...)
}
