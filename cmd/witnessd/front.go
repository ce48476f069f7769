package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"quorate/dnsfailover"
	"quorate/witness/access/gate"
	"quorate/witness/cluster/corosync/qnetd"
	"quorate/witness/drift"
	"quorate/witness/etcdapi"
	"quorate/witness/host/drivers"
	"quorate/witness/httpapi"
	"quorate/witness/lobby"
	"quorate/witness/member/pki"
	"quorate/witness/zone/view"
)

// fronts are the servers that clients talk to.
type fronts struct {
	etcd   *etcdapi.Server // nil if it is off
	dns    *dnsfailover.Server
	api    http.Handler
	places *lobby.Lobby // of the HTTP port
	webL   net.Listener
	qnet   *qnetd.Server // nil if it is off
	gate   *gate.Gate
	log    *slog.Logger

	etcdAddr, httpAddr, dnsAddr string
}

// listen opens the ports of all front ends; nothing is served before start.
func listen(cfg Config, b *backend, care fenceCare, strange *strangers, log *slog.Logger, reg *prometheus.Registry) (*fronts, error) {
	f := &fronts{httpAddr: cfg.HTTP.Listen, etcdAddr: cfg.Etcd.Listen, dnsAddr: cfg.DNS.Listen}
	gate, err := openGate(&cfg, b, log)
	if err != nil {
		return nil, err
	}
	f.gate = gate
	room := rooms{portPeer: b.Uses}
	if cfg.Etcd.Listen != "" {
		l, err := listenOn(cfg.Etcd.Listen, "etcd API")
		if err != nil {
			return nil, err
		}
		f.etcdAddr = l.Addr().String()
		l = care.life.Sockets.Listen(care.life.Hearing.Listen(l))
		f.etcd = &etcdapi.Server{Listener: l, Backend: b.etcd(), Log: log, TLS: cfg.Etcd.tls, Access: cfg.Etcd.access, Directory: &etcdapi.Principals{Gate: gate, State: b.State}, State: b.State}
		f.etcd.Lobby.Strangers = 2048 // all clients of a witness that dies come at once
		f.etcd.Lobby.Known = cmp.Or(cfg.Etcd.Connections, placesFor(machineRoom()))
		openPlaces(reg, portEtcd, &f.etcd.Lobby, b.State)
		room[portEtcd] = f.etcd.Uses
		if f.etcd.TLS == nil && !cfg.inClear(portEtcd) {
			f.etcd.TLS = cfg.identity.Server("h2", "http/1.1")
		}
		f.etcd.Denied, f.etcd.Replayed, f.etcd.Behind = gate.Denied(portEtcd), b.Replayed, b.Behind
		f.etcd.Lobby.TurnedAway = care.life.Hearing.TurnedAway
		f.etcd.Refused = func(from net.Addr, err error) { strange.refuse(portEtcd, from, err) }
		if cfg.Etcd.access != nil && f.etcd.TLS == nil {
			log.Warn("the etcd API asks for passwords but has no TLS: whoever sees the network can read them", "addr", f.etcdAddr)
		}
	}
	if cfg.Qnetd.Listen != "" {
		var err error
		if f.qnet, err = openQnetd(cfg, b, strange, care.life, care.certs.Qnetd, log, reg); err != nil {
			return nil, f.closeAfter(err)
		}
		room["qnetd"] = f.qnet.Uses
		f.qnet.Denied = gate.Denied(drift.PortQnetd)
	}
	keys, err := cfg.DNS.signingKeys()
	if err != nil {
		return nil, f.closeAfter(err)
	}
	source := &dnsSource{node: b, log: log, builder: &view.Builder{Keys: keys, Open: care.keys.open, Catalog: cfg.DNS.Transfer.Catalog}}
	if cfg.DNS.Listen != "" {
		secure, err := cfg.DNS.TLS.load()
		if err != nil {
			return nil, f.closeAfter(err)
		}
		var tlsAddrs []string
		if secure != nil {
			tlsAddrs = []string{cfg.DNS.TLS.Listen}
		}
		f.dns, err = dnsfailover.NewServer(dnsfailover.Config{
			TLSAddrs: tlsAddrs, TLS: secure, Denied: gate.Denied(drift.PortDNS),
			Addrs: []string{cfg.DNS.Listen}, Source: source, Log: log, Registerer: reg, ID: cfg.Node, Version: version,
			RateLimit: cfg.DNS.rateLimit(), Transfer: cfg.DNS.Transfer.transfer(), Updates: cfg.DNS.Update.updates(b, strange),
		})
		if err != nil {
			return nil, f.closeAfter(err)
		}
		source.server, room["dns"] = f.dns, f.dns.Uses
	}
	l, err := listenOn(cfg.HTTP.Listen, "HTTP API")
	if err != nil {
		return nil, f.closeAfter(err)
	}
	places := new(lobby.Lobby)
	openPlaces(reg, portHTTP, places, b.State)
	room[portHTTP], f.places = places.Uses, places
	reg.MustRegister(room)
	l = places.Listen(care.life.Sockets.Listen(l))
	f.webL, f.httpAddr = l, l.Addr().String()
	if !cfg.inClear(portHTTP) {
		f.webL = pki.Listen(l, cfg.identity.Server("http/1.1"), func(from net.Addr, err error) { strange.refuse(portHTTP, from, err) })
	}
	strange.gate.Store(f.gate)
	f.api = httpapi.New(httpapi.Options{
		Access: placingGate{f.gate, places, b.State}, Room: room.uses, ClosedRoles: cfg.Access.RoleChecks == "closed", Replayed: b.Replayed,
		Trace: source.trace, NewZoneKey: care.keys.order,
		Drift: care.drift, Hardware: care.machine.Report, Updates: openUpdates(cfg.Data), Appliance: openAppliance(),
		Backups:     care.backups,
		Propagation: f.propagation(),
		Backend:     httpBackend{b}, Qnetd: f.qnetdInfo(cfg.Qnetd), Zone: source.zoneText,
		Checks: drivers.Checks(care.fencer.CheckSettings), ZoneWarnings: view.Warnings, Membership: b.Node, Log: log,
		FenceTest: fenceTest(b, care.fencer, care.checker), DeclaredDevices: declaredDevices(cfg.Node, care.fencer), FenceWarnings: care.checker.Warnings, Secrets: care.secrets, Identity: care.certs,
		Audit: care.history, Sign: care.history.notary.Sign,
		Metrics: promhttp.HandlerFor(reg, promhttp.HandlerOpts{}),
	})
	f.log = log
	return f, nil
}

func (f *fronts) closeAfter(err error) error {
	if f.etcd != nil {
		_ = f.etcd.Listener.Close()
	}
	return err
}

// start serves until ctx ends.
func (f *fronts) start(g *errgroup.Group, ctx context.Context) {
	if f.etcd != nil {
		g.Go(func() error { return f.etcd.Run(ctx) })
	}
	if f.qnet != nil {
		g.Go(func() error { return f.qnet.Run(ctx) })
	}
	g.Go(func() error { return f.gate.Run(ctx) })
	if f.dns != nil {
		g.Go(func() error { return f.dns.Run(ctx) })
	}
	web := httpapi.NewServer(ctx, f.places.Bodies(f.places.Answers(f.api)), f.log)
	g.Go(func() error {
		if err := web.Serve(f.webL); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("HTTP API: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		sctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := web.Shutdown(sctx); err != nil {
			return web.Close()
		}
		return nil
	})
}

// SessionEdges implements probe.Sessions.
func (f *fronts) SessionEdges() map[string]bool {
	if f.etcd == nil {
		return nil
	}
	return f.etcd.SessionEdges()
}
