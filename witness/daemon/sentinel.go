package daemon

import (
	"net"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/routing/sentinel"
)

// openSentinel creates the Sentinel server, if it is enabled, and adds it to the workers.
func (p *components) openSentinel() error {
	cfg := &p.cfg.Sentinel
	if cfg.Listen == "" {
		return nil
	}
	limiter := &connlimit.Limiter{MaxUnauthenticated: 512, MaxAuthenticated: cfg.MaxConnections}
	if cfg.MaxConnections == 0 {
		limiter.MaxAuthenticated = defaultSentinelConnLimit(hw.ResourceLimits())
	}
	p.registerLimiter(portSentinel, limiter)
	if cfg.Anonymous {
		limiter.RequiresAuth = nil
	}
	tlsConfig := cfg.tls
	if tlsConfig == nil && !p.cfg.isPlaintext(portSentinel) {
		tlsConfig = p.cfg.identity.ServerTLSConfig()
	}
	server, err := sentinel.New(sentinel.Options{
		Listen:    cfg.Listen,
		TLS:       tlsConfig,
		Cluster:   p.cfg.Cluster,
		Node:      p.node,
		InService: p.node.InService,
		Witnesses: p.node.listSentinels,
		Access: sentinel.Access{
			Anonymous:     cfg.Anonymous,
			User:          cfg.User,
			Password:      cfg.password,
			Authenticator: p.authenticator,
		},
		Limiter:          limiter,
		Log:              p.log,
		ConfirmTimeout:   p.cfg.Timing.Election + 500*time.Millisecond,
		QuorumTimeout:    3 * p.cfg.Timing.Election,
		OnHandshakeError: func(from net.Addr, err error) { p.rejected.RecordConn(portSentinel, from, err) },
		OnRejected:       func(remote, reason string) { p.rejected.Remember(portSentinel, "", remote, reason) },
	})
	if err != nil {
		return err
	}
	p.serverWorkers = append(p.serverWorkers, server.Run)
	return p.registry.Register(server)
}

// defaultSentinelConnLimit returns the default limit for admitted Sentinel connections, given the
// limits for open files and for memory in bytes. It uses an eighth of each, which the etcd port
// leaves free, and assumes that a connection needs as much memory as an etcd connection.
func defaultSentinelConnLimit(files, memory uint64) int {
	return int(min(files/8, memory/8/(96<<10), 10000))
}

// listSentinels returns all witnesses with the addresses of their Sentinel ports.
func (b *backend) listSentinels() (out []sentinel.Witness) {
	for _, m := range b.Witnesses() {
		out = append(out, sentinel.Witness{
			Name:    m.Name,
			Address: m.Meta[portSentinel],
			IsVoter: m.Voter,
			IsAlive: m.IsAlive(),
		})
	}
	return out
}
