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
	// stopGrace is what running requests get at shutdown; streams end at once.
	stopGrace = time.Second
	// recvBytes is the largest gRPC message: a request and its frame, as in etcd.
	recvBytes = maxRequestBytes + 512<<10
)

// Server serves the API on one listener. Fill in the exported fields, then call Run
// once. Sessions and SessionEdges may be called at any time.
type Server struct {
	Listener net.Listener // Run closes it
	Backend  Backend
	Log      *slog.Logger
	TLS      *tls.Config // nil = plain text

	// OnHandshakeError is told of every connection whose TLS handshake failed; nil = nobody.
	OnHandshakeError func(remote net.Addr, err error)
	// OnDenied is told of calls that were refused, but for what the Directory knows of; nil = nobody.
	OnDenied func(who, reason, from string)
	// CheckReplayed returns an error while clients may be declared in what a starting witness has not applied; may be nil.
	CheckReplayed func(context.Context) error
	// IsStale says whether a client may have been given rights of which this witness has not heard; may be nil.
	IsStale func() bool

	// Timeout bounds one request, an election included; default 2 s. Patroni with
	// two nodes gives each 2.5 s.
	Timeout time.Duration
	// Authenticator has the clients that the cluster's own state declares; nil = none.
	Authenticator Authenticator
	// State tells which keys have room of their own, outside the quota; nil = none.
	State func() *witness.State
	// Limiter has the places for connections. Its TurnedAway also hears of calls for which there was no budget or time.
	Limiter connlimit.Limiter
	// InService reports whether the state may be served at all, even for local reads. Nil means always.
	InService func() bool
	// OnRenewal is told that a Patroni on a host has renewed its lease, and within which time it does so
	// again. It may be nil, and needs State.
	OnRenewal func(host string, within time.Duration)
	// Limits bound what clients can make this node hold.
	Limits Limits
	// ProgressInterval is the time between progress notifications to quiet watches
	// that asked for them; default 10 min as in etcd.
	ProgressInterval time.Duration

	sessions sessions
	running  atomic.Pointer[api]
}

// Sessions lists the client hosts with open connections, sorted by address.
func (s *Server) Sessions() []SessionInfo { return s.sessions.list() }

// Run serves until ctx ends, and returns when everything that it started has ended:
// nil after a shutdown by ctx, the reason otherwise.
func (s *Server) Run(ctx context.Context) error {
	stopping := make(chan struct{})
	a := &api{
		limits: s.Limits.withDefaults(), state: s.State, lobby: &s.Limiter, behind: s.IsStale,
		sessions: &s.sessions, renewed: s.OnRenewal,
		backend: s.Backend, leader: newLeaderWatch(s.Backend), log: s.Log, stopping: stopping,
		timeout: cmp.Or(s.Timeout, defaultTimeout), progress: cmp.Or(s.ProgressInterval, defaultProgress),
	}
	if a.replayed, a.denied = s.CheckReplayed, s.OnDenied; a.denied == nil {
		a.denied = func(_, _, _ string) {}
	}
	if s.Limits.MaxWatches == 0 {
		a.limits.MaxWatches = max(a.limits.MaxWatches, s.Limiter.MaxAuthenticated)
	}
	a.inService = s.InService
	a.reports.door = make(chan struct{}, reportsAtOnce)
	a.authority = &authority{directory: s.Authenticator}
	s.running.Store(a)
	rpc := newRPC(a, &s.sessions)
	gateway, err := newGateway(ctx, a)
	if err != nil {
		return fmt.Errorf("cannot start the JSON gateway of the etcd API: %w", err)
	}
	web := s.webServer(a, rpc, gateway)
	port := s.listener()
	s.Log.Info("serving the etcd API", "addr", port.Addr().String(), "tls", s.TLS != nil)

	g, ctx := panics.NewSupervisor(ctx)
	g.Go(func() error { return a.leader.run(ctx) })
	g.Go(func() error { return a.index.follow(ctx, a.backend) })
	g.Go(func() error {
		if err := web.Serve(port); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("the etcd API has stopped serving: %w", err)
		}
		return nil
	})
	g.Go(func() error {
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
	err = g.Wait()
	a.readers.Wait()
	return err
}

// webServer returns the HTTP server, which serves both JSON and gRPC.
func (s *Server) webServer(a *api, rpc *grpc.Server, gateway http.Handler) *http.Server {
	web := &http.Server{
		Handler:           s.split(a, rpc, s.routes(a, gateway)),
		ReadHeaderTimeout: openingTime,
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
		ErrorLog:       slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug), // faults of clients
	}
	web.Protocols.SetHTTP1(true)
	web.Protocols.SetHTTP2(true)
	web.Protocols.SetUnencryptedHTTP2(true)
	return web
}

// listener adds connection limits to s.Listener, and TLS if that is configured.
func (s *Server) listener() net.Listener {
	counting := &countingListener{Listener: s.Listener, sessions: &s.sessions, lobby: &s.Limiter}
	if s.TLS == nil {
		return counting
	}
	config := s.TLS.Clone()
	config.NextProtos = []string{"h2", "http/1.1"}
	return pki.Listen(counting, config, func(remote net.Addr, err error) {
		s.Log.Debug("etcd API: TLS handshake failed", "remote", remote, "err", err)
		if s.OnHandshakeError != nil {
			s.OnHandshakeError(remote, err)
		}
	})
}
