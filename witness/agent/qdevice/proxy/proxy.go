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
	Listen    string   // Listen is a loopback IP address and port.
	Witnesses []string // Witnesses has the host:port of each witness.
	Cluster   string   // Cluster is corosync's cluster_name, and the common name of the client certificate.
	// TLS secures the connections to the witnesses (see client.TLSConfig). If it is nil, they use
	// plaintext.
	TLS *tls.Config
	// Lease is how long a session lasts without a confirmation from a witness (see [DefaultLease]).
	// A longer lease bridges longer outages, but delays a failover.
	Lease time.Duration
	Log   *slog.Logger

	// Authorize returns an error if a local connection must not be accepted as qdevice's. The
	// default is [CheckPeerUser].
	Authorize func(net.Conn) error
	// Dial connects to a witness. The default is a TCP connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	listener net.Listener
}

// Open validates the settings, fills in the defaults and starts listening. It returns all
// validation errors at once.
func (p *Proxy) Open() error {
	var problems []error
	if len(p.Witnesses) == 0 {
		problems = append(problems, errors.New("no witness is specified. Use --witness"))
	}
	for _, w := range p.Witnesses {
		if _, _, err := net.SplitHostPort(w); err != nil {
			problems = append(problems, fmt.Errorf("--witness %q must have the form host:port (%w)", w, err))
		}
	}
	if p.Cluster == "" {
		problems = append(problems,
			errors.New("the cluster name is missing. With --plaintext, specify --cluster. With TLS, use a client "+
				"certificate whose common name (CN) is the cluster name"))
	}
	if p.Lease < MinLease || p.Lease > MaxLease {
		problems = append(problems,
			fmt.Errorf("--grace-period is %v, but must be between %v and %v", p.Lease, MinLease, MaxLease))
	}
	// Host names are refused, even localhost, because the proxy cannot know what they resolve to.
	host, _, err := net.SplitHostPort(p.Listen)
	if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsLoopback() {
		problems = append(problems, fmt.Errorf("--listen %q must be a loopback IP address and port. "+
			"Otherwise other hosts could obtain this node's quorum vote", p.Listen))
	}
	if len(problems) > 0 {
		return errors.Join(problems...)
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

// Addr returns the address on which the proxy listens. It may be called only after Open has
// succeeded.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Run accepts and serves connections until the context ends. A node has only one qdevice, so a new
// authorized connection replaces the previous one.
func (p *Proxy) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = p.listener.Close() })
	defer stop()
	var sessions sync.WaitGroup
	defer sessions.Wait()
	cancelSession := func() {}
	defer func() { cancelSession() }()
	for {
		nc, err := p.listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			p.Log.Warn("cannot accept a connection from corosync-qdevice", "err", err)
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond): // The process may be out of file descriptors.
			}
			continue
		}
		// The connection is authorized before the old session ends. Otherwise any user of the
		// machine could end that session by connecting.
		if err := p.Authorize(nc); err != nil {
			p.Log.Warn("refused a local connection, because the proxy could not confirm that "+
				"corosync-qdevice opened it",
				"remote", nc.RemoteAddr(), "err", err)
			_ = nc.Close()
			continue
		}
		// The old session must end first, because two sessions of one node would replace each other
		// at the witnesses.
		cancelSession()
		sessions.Wait()
		session, cancel := context.WithCancel(ctx)
		cancelSession = cancel
		sessions.Go(func() { p.Serve(session, nc) })
	}
}
