package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/cluster/corosync/qnetd"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/httpapi"
)

// frontends holds the servers that clients connect to. A disabled server is nil.
type frontends struct {
	etcd       *etcdapi.Server
	qnetd      *qnetd.Server
	dns        *dnsfailover.Server
	apiHandler http.Handler

	serverWorkers []worker                      // The workers that run the enabled servers.
	connLimiters  map[string]*connlimit.Limiter // The connection limiters, by port name.
	handshakes    connlimit.HandshakeScheduler  // All ports share this scheduler.

	// These are the listen addresses, with the port numbers that were actually chosen.
	EtcdAddr, HTTPAddr, DNSAddr, QnetdAddr string
}

// openEtcd opens the port of the etcd API, if it is enabled, and adds its server to the workers.
func (p *components) openEtcd() error {
	cfg := &p.cfg.Etcd
	if cfg.Listen == "" {
		return nil
	}
	listener, err := listenOn(cfg.Listen, "etcd API")
	if err != nil {
		return err
	}
	server := &etcdapi.Server{
		// The wrappers report to the check of whether a host is alive. One tracks when each client
		// connection last received a packet. The other records errors in accepting connections, so
		// that no host is fenced because this witness was overloaded.
		Listener:         p.liveness.Sockets.WrapListener(p.liveness.Overload.WrapListener(listener)),
		TLS:              cfg.tls,
		Log:              p.log,
		Backend:          p.node.etcdBackend(),
		State:            p.node.State,
		CheckReplayed:    p.node.CheckReplayed,
		IsStale:          p.node.IsStale,
		InService:        p.node.InService,
		OnRenewal:        p.liveness.Renewals.Record,
		Authenticator:    &etcdapi.PrincipalAuthenticator{Authn: p.authenticator, State: p.node.State},
		OnDenied:         p.authenticator.DenialRecorder(portEtcd),
		OnHandshakeError: func(from net.Addr, err error) { p.rejected.RecordConn(portEtcd, from, err) },
	}
	// When another witness fails, all of its clients connect at once.
	server.Limiter.MaxUnauthenticated = 2048
	server.Limiter.MaxAuthenticated = cfg.MaxConnections
	if cfg.MaxConnections == 0 {
		server.Limiter.MaxAuthenticated = defaultEtcdConnLimit(hw.ResourceLimits())
	}
	server.Limiter.OnReject = p.liveness.Overload.RecordRejection
	p.registerLimiter(portEtcd, &server.Limiter)
	if server.TLS == nil && !p.cfg.isPlaintext(portEtcd) {
		server.TLS = p.cfg.identity.ServerTLSConfig("h2", "http/1.1")
	}
	p.etcd = server
	p.EtcdAddr = listener.Addr().String()
	p.serverWorkers = append(p.serverWorkers, server.Run)
	return nil
}

// openQnetd opens the port of the corosync quorum device, if it is enabled, and adds its server to
// the workers.
func (p *components) openQnetd() error {
	cfg := &p.cfg.Qnetd
	if cfg.Listen == "" {
		return nil
	}
	certRequired := cfg.TLS != qnetd.TLSOff && cfg.ClientCert == "required"
	server := &qnetd.Server{
		Listen:      cfg.Listen,
		Node:        p.node,
		Log:         p.log,
		Handshakes:  &p.handshakes,
		OnConnect:   p.liveness.Sockets.Track,
		Overload:    p.liveness.Overload,
		OnHeartbeat: p.liveness.Renewals.Record,
		// The timeout is longer than a change of the Raft leader takes on a busy machine.
		ContactTimeout: 5*p.cfg.Timing.Election + 2*time.Second,
		OnDenied:       p.authenticator.DenialRecorder(drift.PortQnetd),
		OnRefused: func(cluster, remote, reason string) {
			p.rejected.Remember(drift.PortQnetd, cluster, remote, reason)
		},
		TLS: qnetd.TLS{Mode: cfg.TLS, CertRequired: certRequired, Config: cfg.tls},
	}
	if cfg.usesWitnessCA {
		sign := func() (*tls.Certificate, error) { return p.certs.IssueQnetdCertificate(wire.ServerName) }
		server.TLS.Config = p.cfg.identity.QnetdTLSConfig(p.cfg.Cluster, sign, func() pki.IssuedCerts {
			return p.node.State()
		})
	}
	if err := server.Open(); err != nil {
		return err
	}
	if cfg.TLS != qnetd.TLSRequired {
		p.log.Warn("the quorum device port accepts connections without TLS, so any client can pose as a corosync "+
			"node. To prevent this, set `qnetd.tls` to `required` (`on` is not enough)",
			"tls", cfg.TLS)
	}
	p.node.Handle(qnetd.AliveMethod, server.HandleAlive)
	p.qnetd = server
	p.QnetdAddr = server.Addr()
	p.serverWorkers = append(p.serverWorkers, server.Run)
	return p.registry.Register(server)
}

// openDNS creates the DNS server, if it is enabled, and adds it to the workers.
func (p *components) openDNS() error {
	cfg := &p.cfg.DNS
	if cfg.Listen == "" {
		return nil
	}
	tlsConfig, err := cfg.TLS.loadTLSConfig()
	if err != nil {
		return err
	}
	var tlsAddrs []string
	if tlsConfig != nil {
		tlsAddrs = []string{cfg.TLS.Listen}
	}
	p.dns, err = dnsfailover.NewServer(dnsfailover.Config{
		TLSAddrs:   tlsAddrs,
		TLS:        tlsConfig,
		Handshakes: &p.handshakes,
		OnDenied:   p.authenticator.DenialRecorder(drift.PortDNS),
		Addrs:      []string{cfg.Listen},
		Source:     p.zones,
		Log:        p.log,
		Registerer: p.registry,
		ID:         p.cfg.Name,
		Version:    p.cfg.version,
		RateLimit:  cfg.rateLimit(),
		Transfer:   cfg.Transfer.toServerConfig(),
		Updates: cfg.Update.ServerConfig(p.node, func(key, zone, client, reason string) {
			p.rejected.Remember(drift.PortDNS, key, client, reason+" (zone "+zone+")")
		}),
	})
	if err != nil {
		return err
	}
	p.DNSAddr = cfg.Listen
	p.serverWorkers = append(p.serverWorkers, p.dns.Run)
	return nil
}

// openHTTP opens the port of the HTTP API and adds its server to the workers. It must be called
// last, because the API exposes all other components.
func (p *components) openHTTP() error {
	listener, err := listenOn(p.cfg.HTTP.Listen, "HTTP API")
	if err != nil {
		return err
	}
	limiter := &connlimit.Limiter{OnReject: p.liveness.Overload.RecordHTTPRejection}
	p.registerLimiter(portHTTP, limiter)
	p.apiHandler = p.newHTTPHandler(limiter)
	p.HTTPAddr = listener.Addr().String()
	listener = limiter.WrapListener(p.liveness.Sockets.WrapListener(p.liveness.Overload.WrapListener(listener)))
	if !p.cfg.isPlaintext(portHTTP) {
		listener = pki.Listen(listener, p.cfg.identity.ServerTLSConfig("h2", "http/1.1"), limiter.ServerHandshake,
			func(from net.Addr, err error) { p.rejected.RecordConn(portHTTP, from, err) })
	}
	p.serverWorkers = append(p.serverWorkers, func(ctx context.Context) error {
		return p.serveHTTP(ctx, listener, limiter)
	})
	return nil
}

// serveHTTP serves the HTTP API until ctx is done or the server fails. At shutdown, requests in
// progress get two seconds to finish before their connections are closed.
func (p *components) serveHTTP(ctx context.Context, listener net.Listener, limiter *connlimit.Limiter) error {
	handler := limiter.LimitRequestBodies(limiter.LimitResponses(p.apiHandler))
	server := httpapi.NewServer(ctx, handler, p.log)
	ended := make(chan error, 1)
	panics.Go(func() { ended <- panics.Try(func() error { return server.Serve(listener) }) })
	select {
	case err := <-ended:
		return errors.Join(fmt.Errorf("the HTTP API has stopped serving: %w", err), server.Close())
	case <-ctx.Done():
	}
	defer func() { <-ended }()
	shutdownCtx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := server.Shutdown(shutdownCtx); err != nil {
		return server.Close()
	}
	return nil
}

// listenOn opens a TCP listener. The name of the service appears in the error.
func listenOn(addr, service string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("the %s cannot listen on %s. "+
			"Check that the address belongs to this machine and that the port is free. Cause: %w", service, addr, err)
	}
	return l, nil
}

// registerLimiter records the connection limiter of a client port. It also lets the limiter find
// out from the current state whether clients must authenticate, and which addresses belong to
// configured hosts.
func (p *components) registerLimiter(port string, limiter *connlimit.Limiter) {
	limiter.Handshakes = &p.handshakes
	limiter.RequiresAuth = func() bool { return p.node.State().HasPrincipals() }
	limiter.IsConfiguredAddr = func(addr netip.Addr) bool {
		_, isConfigured := p.node.State().HostByAddress(addr.String())
		return isConfigured
	}
	p.connLimiters[port] = limiter
}

// defaultEtcdConnLimit returns the default limit for authenticated etcd connections, given the
// limits for open files and for memory in bytes. It leaves a quarter of the files and half of the
// memory for unauthenticated clients and everything else. A connection with TLS and a watch takes
// up to 96 KiB.
func defaultEtcdConnLimit(files, memory uint64) int { return int(min(files/4*3, memory/2/(96<<10))) }

// quotaUsage returns how much of its limits each enabled port uses, ordered by port name. Alerts,
// metrics and the HTTP API use it to show that a port is close to a limit.
func (p *components) quotaUsage() (out []connlimit.Usage) {
	add := func(port string, usages []connlimit.Usage) {
		for _, u := range usages {
			u.Port = port
			out = append(out, u)
		}
	}
	if p.dns != nil {
		add(drift.PortDNS, p.dns.QuotaUsage())
	}
	if p.etcd != nil {
		add(portEtcd, p.etcd.QuotaUsage())
	}
	add(portHTTP, p.connLimiters[portHTTP].Usage())
	add(portPeer, p.node.QuotaUsage())
	if p.qnetd != nil {
		add(drift.PortQnetd, p.qnetd.ConnUsage())
	}
	if limiter := p.connLimiters[portSentinel]; limiter != nil {
		add(portSentinel, limiter.Usage())
	}
	return out
}

// SessionChanges returns the IP addresses that opened their first connection to the etcd port
// (true) or closed their last one (false) since the previous call. It returns nil if that port is
// disabled. It implements probe.Sessions.
func (f *frontends) SessionChanges() map[string]bool {
	if f.etcd == nil {
		return nil
	}
	return f.etcd.SessionChanges()
}
