package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Proxy serves the corosync-qdevice of this machine. Fill in the exported
// fields, then call Open and Run once each.
type Proxy struct {
	Listen    string        // loopback host:port
	Witnesses []string      // host:port of each
	Cluster   string        // corosync's cluster_name; the common name of the certificate
	TLS       *tls.Config   // towards the witnesses, see client.TLSConfig; nil = plain text
	Lease     time.Duration // see [DefaultLease]; longer bridges more, and delays a failover
	Log       *slog.Logger

	// Authorize says whether a connection may be that of qdevice; nil is
	// [CheckPeerUser].
	Authorize func(net.Conn) error
	// Dial connects to a witness; nil is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	listener net.Listener
}

// Open checks the settings and listens.
func (p *Proxy) Open() error {
	var faults []error
	if len(p.Witnesses) == 0 {
		faults = append(faults, errors.New("no witness is specified. Use --witness"))
	}
	for _, w := range p.Witnesses {
		if _, _, err := net.SplitHostPort(w); err != nil {
			faults = append(faults, fmt.Errorf("--witness %q must have the form host:port: %w", w, err))
		}
	}
	if p.Cluster == "" {
		faults = append(faults, errors.New("the cluster name is missing. Use a certificate whose common name is the cluster name, "+
			"or specify --cluster if you use --plaintext"))
	}
	if p.Lease < MinLease || p.Lease > MaxLease {
		faults = append(faults, fmt.Errorf("--grace-period is %v, but must be between %v and %v", p.Lease, MinLease, MaxLease))
	}
	// A name is refused, also localhost: what it resolves to is not ours to know.
	host, _, err := net.SplitHostPort(p.Listen)
	if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsLoopback() {
		faults = append(faults, fmt.Errorf("--listen %q must be a loopback IP address and port. Otherwise other hosts could obtain this node's quorum vote", p.Listen))
	}
	if len(faults) > 0 {
		return errors.Join(faults...)
	}
	if p.Authorize == nil {
		p.Authorize = CheckPeerUser
	}
	if p.Dial == nil {
		p.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	if p.listener, err = net.Listen("tcp", p.Listen); err != nil {
		return fmt.Errorf("cannot listen for corosync-qdevice (--listen): %w", err)
	}
	return nil
}

// Addr is the address that is listened on, once Open has returned.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Run serves until the context ends. There is one qdevice: a new connection of
// it takes the place of the old one.
func (p *Proxy) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = p.listener.Close() })
	defer stop()
	var sessions sync.WaitGroup
	defer sessions.Wait()
	end := func() {}
	defer func() { end() }()
	for {
		nc, err := p.listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			p.Log.Warn("cannot accept a connection from corosync-qdevice", "err", err)
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond): // out of file descriptors, for example
			}
			continue
		}
		// Before the old session is touched, or any user of the machine could end it by
		// connecting.
		if err := p.Authorize(nc); err != nil {
			p.Log.Warn("refused a local connection that could not be verified as coming from corosync-qdevice", "remote", nc.RemoteAddr(), "err", err)
			_ = nc.Close()
			continue
		}
		// The old session ends first: two of one node would take each other's place at the
		// witnesses.
		end()
		sessions.Wait()
		session, cancel := context.WithCancel(ctx)
		end = cancel
		sessions.Go(func() { p.Serve(session, nc) })
	}
}
