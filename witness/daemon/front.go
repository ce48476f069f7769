package daemon

import (
	"cmp"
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

// fronts are the servers that clients talk to. One that is off is nil.
type fronts struct {
	etcd  *etcdapi.Server
	qnetd *qnetd.Server
	dns   *dnsfailover.Server
	api   http.Handler

	servers []worker                      // of those that are on
	lobbies map[string]*connlimit.Limiter // by port

	EtcdAddr, HTTPAddr, DNSAddr, QnetdAddr string // addresses, with the ports that were chosen
}

func (p *parts) openEtcd() error {
	cfg := &p.cfg.Etcd
	if cfg.Listen == "" {
		return nil
	}
	l, err := listenOn(cfg.Listen, "etcd API")
	if err != nil {
		return err
	}
	s := &etcdapi.Server{
		Listener: p.life.Sockets.WrapListener(p.life.Overload.WrapListener(l)), TLS: cfg.tls, Log: p.log,
		Backend: p.node.etcd(), State: p.node.State, CheckReplayed: p.node.CheckReplayed, IsStale: p.node.IsStale,
		InService: p.node.InService, OnRenewal: p.life.Renewals.Record,
		Authenticator: &etcdapi.PrincipalAuthenticator{Authn: p.gate, State: p.node.State},
		OnDenied:      p.gate.DenialRecorder(portEtcd), OnHandshakeError: func(from net.Addr, err error) { p.rejected.RecordConn(portEtcd, from, err) },
	}
	s.Limiter.MaxUnauthenticated = 2048 // all clients of a witness that dies come at once
	s.Limiter.MaxAuthenticated = cmp.Or(cfg.MaxConnections, placesFor(hw.ResourceLimits()))
	s.Limiter.OnReject = p.life.Overload.RecordRejection
	p.openLobby(portEtcd, &s.Limiter)
	if s.TLS == nil && !p.cfg.inClear(portEtcd) {
		s.TLS = p.cfg.identity.ServerTLSConfig("h2", "http/1.1")
	}
	p.etcd, p.EtcdAddr, p.servers = s, l.Addr().String(), append(p.servers, s.Run)
	return nil
}

func (p *parts) openQnetd() error {
	cfg := &p.cfg.Qnetd
	if cfg.Listen == "" {
		return nil
	}
	s := &qnetd.Server{
		Listen: cfg.Listen, Node: p.node, Log: p.log, OnConnect: p.life.Sockets.Track, Overload: p.life.Overload,
		OnHeartbeat:    p.life.Renewals.Record,
		ContactTimeout: 5*p.cfg.Timing.Election + 2*time.Second, // longer than a change of leader takes on a busy machine
		OnDenied:       p.gate.DenialRecorder(drift.PortQnetd),
		OnRefused:      func(cluster, remote, why string) { p.rejected.Remember(drift.PortQnetd, cluster, remote, why) },
		TLS:            qnetd.TLS{Mode: cfg.TLS, CertRequired: cfg.TLS != qnetd.TLSOff && cfg.ClientCert == "required", Config: cfg.tls},
	}
	if cfg.own {
		sign := func() (*tls.Certificate, error) { return p.certs.IssueQnetdCertificate(wire.ServerName) }
		s.TLS.Config = p.cfg.identity.QnetdTLSConfig(p.cfg.Cluster, sign, func() pki.IssuedCerts { return p.node.State() })
	}
	if err := s.Open(); err != nil {
		return err
	}
	if cfg.TLS != qnetd.TLSRequired {
		p.log.Warn("the quorum device port does not require TLS, so any client can pose as a corosync node", "tls", cfg.TLS)
	}
	p.node.Handle(qnetd.AliveMethod, s.HandleAlive)
	p.qnetd, p.QnetdAddr, p.servers = s, s.Addr(), append(p.servers, s.Run)
	return p.reg.Register(s)
}

func (p *parts) openDNS() error {
	cfg := &p.cfg.DNS
	if cfg.Listen == "" {
		return nil
	}
	secure, err := cfg.TLS.load()
	if err != nil {
		return err
	}
	var tlsAddrs []string
	if secure != nil {
		tlsAddrs = []string{cfg.TLS.Listen}
	}
	p.dns, err = dnsfailover.NewServer(dnsfailover.Config{
		TLSAddrs: tlsAddrs, TLS: secure, OnDenied: p.gate.DenialRecorder(drift.PortDNS),
		Addrs: []string{cfg.Listen}, Source: p.zones, Log: p.log, Registerer: p.reg, ID: p.cfg.Name, Version: p.cfg.version,
		RateLimit: cfg.rateLimit(), Transfer: cfg.Transfer.transfer(),
		Updates: cfg.Update.ServerConfig(p.node, func(key, zone, client, why string) {
			p.rejected.Remember(drift.PortDNS, key, client, "DNS update of zone "+zone+": "+why)
		}),
	})
	if err != nil {
		return err
	}
	p.DNSAddr, p.servers = cfg.Listen, append(p.servers, p.dns.Run)
	return nil
}

// openHTTP comes last, since its API shows all others.
func (p *parts) openHTTP() error {
	l, err := listenOn(p.cfg.HTTP.Listen, "HTTP API")
	if err != nil {
		return err
	}
	places := &connlimit.Limiter{OnReject: p.life.Overload.RecordHTTPRejection}
	p.openLobby(portHTTP, places)
	p.api, p.HTTPAddr = p.httpAPI(places), l.Addr().String()
	l = places.WrapListener(p.life.Sockets.WrapListener(p.life.Overload.WrapListener(l)))
	if !p.cfg.inClear(portHTTP) {
		l = pki.Listen(l, p.cfg.identity.ServerTLSConfig("h2", "http/1.1"), func(from net.Addr, err error) { p.rejected.RecordConn(portHTTP, from, err) })
	}
	p.servers = append(p.servers, func(ctx context.Context) error {
		web, ended := httpapi.NewServer(ctx, places.LimitRequestBodies(places.LimitResponses(p.api)), p.log), make(chan error, 1)
		panics.Go(func() { ended <- panics.Try(func() error { return web.Serve(l) }) })
		select {
		case err := <-ended:
			return errors.Join(fmt.Errorf("the HTTP API has stopped serving: %w", err), web.Close())
		case <-ctx.Done():
		}
		defer func() { <-ended }()
		sctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := web.Shutdown(sctx); err != nil {
			return web.Close()
		}
		return nil
	})
	return nil
}

func listenOn(addr, what string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("the %s cannot listen on %s. Check that the address belongs to this machine and that the port is free. Cause: %w", what, addr, err)
	}
	return l, nil
}

// openLobby tells the lobby of a port for clients who is expected.
func (p *parts) openLobby(port string, l *connlimit.Limiter) {
	l.RequiresAuth = func() bool { return p.node.State().HasPrincipals() }
	l.IsConfiguredAddr = func(addr netip.Addr) bool {
		_, declared := p.node.State().HostByAddress(addr.String())
		return declared
	}
	p.lobbies[port] = l
}

// placesFor returns how many known clients the etcd port takes where nothing is set. A quarter of the files is left for
// strangers and all else, and half of the memory; a connection with TLS and a watch takes up to 96 KiB.
func placesFor(files, memory uint64) int { return int(min(files/4*3, memory/2/(96<<10))) }

// uses says how full each port is, in the order of their names.
func (p *parts) uses() (out []connlimit.Usage) {
	add := func(port string, uses []connlimit.Usage) {
		for _, u := range uses {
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
	add(portHTTP, p.lobbies[portHTTP].Usage())
	add(portPeer, p.node.QuotaUsage())
	if p.qnetd != nil {
		add(drift.PortQnetd, p.qnetd.ConnUsage())
	}
	return out
}

// SessionChanges implements probe.Sessions.
func (f *fronts) SessionChanges() map[string]bool {
	if f.etcd == nil {
		return nil
	}
	return f.etcd.SessionChanges()
}
