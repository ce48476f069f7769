package etcdapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness"
)

const (
	defaultTimeout  = 2 * time.Second
	defaultProgress = 10 * time.Minute
	// stopGrace is how long running requests may continue at shutdown. Streams end at once.
	stopGrace = time.Second
	// maxRecvBytes is the size of the largest gRPC message. As in etcd, it is the largest request
	// plus an allowance for overhead.
	maxRecvBytes = maxRequestBytes + 512<<10
)

// Server serves the etcd API on one listener. Fill in the exported fields, then call Run once.
// Sessions and SessionChanges may be called at any time.
type Server struct {
	Listener net.Listener // Listener is closed by Run.
	Backend  Backend
	Log      *slog.Logger
	TLS      *tls.Config // TLS is nil for unencrypted connections.

	// OnHandshakeError is called for every connection whose TLS handshake failed. It may be nil.
	OnHandshakeError func(remote net.Addr, err error)
	// OnDenied is called for rejected calls, except those that the Authenticator records itself. It
	// may be nil.
	OnDenied func(who, reason, from string)
	// CheckReplayed returns an error while a starting witness has unapplied log entries that may
	// configure principals. Until then, the witness cannot know that access control is off. It may
	// be nil.
	CheckReplayed func(context.Context) error
	// IsStale reports whether a client may have been given permissions that this witness has not
	// applied yet. It may be nil.
	IsStale func() bool

	// Timeout bounds one request, including the wait for a Raft election. The default is 2 s,
	// because a Patroni with two servers waits 2.5 s for each.
	Timeout time.Duration
	// Authenticator looks up the principals of clients. If it is nil, there is no access control.
	Authenticator Authenticator
	// State returns the replicated state, which defines the clusters whose keys have their own
	// quota. If it is nil, all keys count against the shared quota.
	State func() *witness.State
	// Limiter bounds the connections and the memory of clients. Its OnReject is also called for
	// calls that exceeded a quota or timed out.
	Limiter connlimit.Limiter
	// InService reports whether the state may be served at all, even for local reads. Nil means
	// always.
	InService func() bool
	// OnRenewal is called when the Patroni on a host has renewed its lease, with the time within
	// which the next renewal is due. It may be nil, and requires State.
	OnRenewal func(host string, within time.Duration)
	// Limits bounds the memory that clients can occupy on this witness.
	Limits Limits
	// ProgressInterval is the time between progress notifications for watches that requested them
	// and have no events. The default is 10 minutes, as in etcd.
	ProgressInterval time.Duration

	sessions sessions
	running  atomic.Pointer[api]
}

// Sessions lists the client hosts with open connections, sorted by address.
func (s *Server) Sessions() []SessionInfo { return s.sessions.listHosts() }

// Run serves until ctx ends, and returns when all its goroutines have exited. It returns nil after
// a shutdown through ctx, and otherwise the error that stopped the server.
func (s *Server) Run(ctx context.Context) error {
	stopping := make(chan struct{})
	a := s.newAPI(stopping)
	s.running.Store(a)
	rpc := newGRPCServer(a, &s.sessions)
	gateway, err := newGateway(ctx, a)
	if err != nil {
		return fmt.Errorf("cannot start the JSON gateway of the etcd API: %w", err)
	}
	web := s.newHTTPServer(a, rpc, gateway)
	listener := s.wrapListener()
	s.Log.Info("serving the etcd API", "addr", listener.Addr().String(), "tls", s.TLS != nil)

	supervisor, ctx := panics.NewSupervisor(ctx)
	supervisor.Go(func() error { return a.leader.run(ctx) })
	supervisor.Go(func() error { return a.index.followChanges(ctx, a.backend) })
	supervisor.Go(func() error {
		if err := web.Serve(listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("the etcd API has stopped serving: %w", err)
		}
		return nil
	})
	supervisor.Go(func() error {
		<-ctx.Done()
		close(stopping) // Shutdown would otherwise wait for the open watches.
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
		defer cancel()
		if web.Shutdown(grace) != nil {
			_ = web.Close()
		}
		rpc.Stop()
		return nil
	})
	err = supervisor.Wait()
	a.readers.Wait()
	return err
}

// newAPI returns the state that all services share, with defaults for the unset fields of s.
// Closing stopping ends all streams.
func (s *Server) newAPI(stopping <-chan struct{}) *api {
	a := &api{
		backend:          s.Backend,
		leader:           newLeaderMonitor(s.Backend),
		log:              s.Log,
		limits:           s.Limits.withDefaults(),
		accounts:         &accountResolver{authenticator: s.Authenticator},
		timeout:          cmp.Or(s.Timeout, defaultTimeout),
		progressInterval: cmp.Or(s.ProgressInterval, defaultProgress),
		state:            s.State,
		connLimiter:      &s.Limiter,
		sessions:         &s.sessions,
		onDenied:         s.OnDenied,
		isStale:          s.IsStale,
		checkReplayed:    s.CheckReplayed,
		onRenewal:        s.OnRenewal,
		stopping:         stopping,
		inService:        s.InService,
	}
	if a.onDenied == nil {
		a.onDenied = func(_, _, _ string) {}
	}
	// By default, allow at least one watch for each authenticated connection.
	if s.Limits.MaxWatches == 0 {
		a.limits.MaxWatches = max(a.limits.MaxWatches, s.Limiter.MaxAuthenticated)
	}
	a.overload.slots = make(chan struct{}, overloadSlots)
	a.overload.grantSlots = make(chan struct{}, overloadSlots)
	return a
}

// newHTTPServer returns the HTTP server, which serves both JSON and gRPC.
func (s *Server) newHTTPServer(a *api, rpc *grpc.Server, gateway http.Handler) *http.Server {
	web := &http.Server{
		Handler:           s.splitByProtocol(a, rpc, s.newHTTPHandler(a, gateway)),
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       idleTimeout,
		Protocols:         new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          streamsPerConn,
			MaxReadFrameSize:              maxFrame,
			MaxReceiveBufferPerStream:     receiveWindow,
			MaxReceiveBufferPerConnection: 2 * receiveWindow,
			WriteByteTimeout:              a.limits.WriteTimeout,
		},
		MaxHeaderBytes: maxHeaderBytes,
		// These errors are caused by clients.
		ErrorLog: slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
	web.Protocols.SetHTTP1(true)
	web.Protocols.SetHTTP2(true)
	web.Protocols.SetUnencryptedHTTP2(true)
	return web
}

// wrapListener adds connection limits to s.Listener, and TLS if that is configured.
func (s *Server) wrapListener() net.Listener {
	counting := &countingListener{Listener: s.Listener, sessions: &s.sessions, connLimiter: &s.Limiter}
	if s.TLS == nil {
		return counting
	}
	config := s.TLS.Clone()
	config.NextProtos = []string{"h2", "http/1.1"}
	return pki.Listen(counting, config, s.Limiter.ServerHandshake, func(remote net.Addr, err error) {
		s.Log.Debug("etcd API: TLS handshake failed", "remote", remote, "err", err)
		if s.OnHandshakeError != nil {
			s.OnHandshakeError(remote, err)
		}
	})
}
