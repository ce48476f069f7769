package consensus

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/health"
)

// handshakeTimeout limits the TLS handshake and the peer handshake together. It also limits each
// write of an internal call.
const handshakeTimeout = 5 * time.Second

var (
	// These two errors end a connection without being reported as a rejection, because the peer has
	// done nothing wrong.
	errProbed          = errors.New("another witness connected only to check that this witness is running")
	errRollbackPending = errors.New(
		"the witness that rejected the connection was rolled back to an earlier state. It cannot vote until it has " +
			"compared its Raft log with the other witnesses",
	)
)

var errIsolated = errors.New(
	"this witness has disconnected from the other witnesses, because its disk is not responding",
)

// transport implements the peer port. It accepts and dials connections, and performs their
// handshakes. The first byte of a connection says whether it is passed to Raft or serves internal
// calls.
type transport struct {
	ln     net.Listener
	addr   string // addr is the advertised address.
	dialer DialFunc
	tls    func() *tls.Config
	log    *slog.Logger

	onRejected func(port string, remote net.Addr, err error)

	ownHandshake func() handshake // ownHandshake is called for each connection.
	// acceptPeer is the last check of a handshake on both sides, and records the peer.
	acceptPeer func(kind byte, g *handshake) error
	// checkAddress checks the address of an incoming peer, before acceptPeer. It may be nil.
	checkAddress func(g *handshake) error
	lastSeenOf   func(name string) *lastSeen      // lastSeenOf returns what this node has last observed of a peer.
	nameAt       func(addr string) string         // nameAt returns the name of the witness at addr, or "".
	serveRPC     func(conn net.Conn, from string) // serveRPC serves internal calls until the connection ends.

	// checkBindings rejects a copy of a witness that was replaced. It runs on both sides.
	checkBindings func(g *handshake) error
	// checkTrusted rejects removed witnesses, and certificates that they could have signed.
	checkTrusted func(name string, cert *x509.Certificate) error
	haltReason   func() *health.Impairment // haltReason returns why this witness rejects all peers, or nil.

	raftConns chan net.Conn // raftConns passes accepted connections to streamLayer.Accept.
	done      chan struct{}
	// limiter limits the connections that have not identified themselves as a witness yet.
	limiter connlimit.Limiter
	work    taskGroup
	// outageException is set during a simulated outage, and names the one method that stays
	// allowed. See Node.SimulateOutage.
	outageException atomic.Pointer[string]

	mu       sync.Mutex
	conns    map[*trackedConn]struct{} // conns holds all open connections, both incoming and outgoing.
	isolated bool
	closed   bool
}

// peerAddr is a net.Addr for an advertised address, which need not belong to this machine.
type peerAddr string

func (peerAddr) Network() string  { return "tcp" }
func (a peerAddr) String() string { return string(a) }

// trackedConn is a connection that is registered with the transport, so that the transport can
// close it.
type trackedConn struct {
	net.Conn
	transport *transport
	peer      peerCredentials // peer is zero until the other end has sent its handshake.
}

// peerCredentials identify the process at the other end of a connection.
type peerCredentials struct {
	name       string
	cert       *x509.Certificate // cert is nil without TLS.
	startCount uint64
	processID  string
	// binding names the copy of the witness that may vote. It changes with each confirmed move to
	// another machine.
	binding binding
}

// Close implements net.Conn. It also unregisters the connection from the transport.
func (c *trackedConn) Close() error {
	c.transport.mu.Lock()
	delete(c.transport.conns, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}

// newTransport returns a transport for the listener. The caller must set ownHandshake and
// acceptPeer, and also nameAt and serveRPC if the transport is to serve Raft and internal calls.
func newTransport(ln net.Listener, o *Options) *transport {
	p := &transport{
		ln: ln, dialer: o.Dial, tls: o.TLS, log: o.Log, onRejected: o.OnConnRejected,
		raftConns:     make(chan net.Conn),
		done:          make(chan struct{}),
		conns:         map[*trackedConn]struct{}{},
		lastSeenOf:    func(string) *lastSeen { return nil },
		checkBindings: func(*handshake) error { return nil },
		checkTrusted:  func(string, *x509.Certificate) error { return nil },
		haltReason:    func() *health.Impairment { return nil },
	}
	p.limiter.Handshakes = o.Handshakes
	if p.dialer == nil {
		var d net.Dialer
		p.dialer = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	listenAddr := ln.Addr().String()
	p.addr = cmp.Or(o.Advertise, o.Peers[o.Name], listenAddr)
	return p
}

// trackConn registers a connection. If the transport is closed or isolated, it closes the
// connection and returns an error.
//
// The check and the registration happen under one lock, so no connection can escape a concurrent
// setIsolated or close.
func (p *transport) trackConn(c net.Conn) (*trackedConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.isolated {
		err := net.ErrClosed
		if p.isolated {
			err = errIsolated
		}
		return nil, errors.Join(err, c.Close())
	}
	t := &trackedConn{Conn: c, transport: p}
	p.conns[t] = struct{}{}
	return t, nil
}

// setIsolated closes all connections and rejects new ones if on is true, and allows connections
// again if it is false.
//
// Isolation is the only way to take a node out of the cluster without Raft's main loop, which may
// hang in a disk write. The other witnesses see a network partition, which Raft tolerates at any
// moment.
func (p *transport) setIsolated(on bool) {
	p.mu.Lock()
	p.isolated = on
	p.mu.Unlock()
	if on {
		p.disconnectByName(func(string) bool { return true })
	}
}

// disconnectByName closes the connections of all witnesses whose name matches. The name is "" for a
// connection that is still in its handshake.
func (p *transport) disconnectByName(match func(name string) bool) {
	p.disconnectPeers(func(peer *peerCredentials) bool { return match(peer.name) })
}

// disconnectPeers closes the connections whose peer credentials match.
func (p *transport) disconnectPeers(match func(*peerCredentials) bool) {
	p.mu.Lock()
	peers := map[*trackedConn]peerCredentials{}
	for c := range p.conns {
		peers[c] = c.peer
	}
	p.mu.Unlock()
	// The connections are closed outside the lock, because Close takes it.
	for c, peer := range peers {
		if match(&peer) {
			_ = c.Close() // Both ends notice the closed connection on their own.
		}
	}
}

// authenticate checks that the other end may use the name in its handshake, and is still trusted.
// It records the credentials before the trust check, so that a concurrent revocation either fails
// the check or closes the connection.
func (c *trackedConn) authenticate(conn net.Conn, remote *handshake) error {
	peer := peerCredentials{
		name:       remote.From,
		startCount: remote.StartCount,
		processID:  remote.ProcessID,
		binding:    remote.Binding,
	}
	if secure, ok := conn.(*tls.Conn); ok {
		peer.cert = secure.ConnectionState().PeerCertificates[0]
		if err := pki.CheckWitnessName(peer.cert, remote.From); err != nil {
			return err
		}
	}
	c.transport.mu.Lock()
	c.peer = peer
	c.transport.mu.Unlock()
	return c.transport.checkTrusted(peer.name, peer.cert)
}

// close closes the listener and all connections, and waits for the goroutines of the transport.
// Further calls do nothing.
func (p *transport) close() {
	p.mu.Lock()
	already := p.closed
	p.closed = true
	p.mu.Unlock()
	if already {
		return
	}
	close(p.done)
	_ = p.ln.Close()
	p.disconnectByName(func(string) bool { return true })
	p.work.wait()
}

// serve accepts connections until the port is closed.
func (p *transport) serve() {
	for {
		c, err := p.ln.Accept()
		if err != nil {
			select {
			case <-p.done:
				return
				// Errors such as a lack of file descriptors are temporary, so accepting is retried
				// after a pause.
			case <-time.After(50 * time.Millisecond):
			}
			if !errors.Is(err, net.ErrClosed) {
				p.log.Warn("cannot accept a connection on the peer port", "err", err)
			}
			continue
		}
		slot := p.limiter.Admit(c.RemoteAddr(), func() { _ = c.Close() })
		if !p.work.start(func() { p.handleConn(c, slot) }) {
			_ = c.Close()
			return
		}
	}
}

// hostOf returns the host of an address, or the whole address if it has no port. It gives the host
// from which a peer connects, which can show that the peer has moved.
func hostOf(a net.Addr) string {
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}

// handleConn performs the handshake of an incoming connection, and then serves its internal calls
// or passes it to Raft. The connection holds its slot in the limiter only until the handshake has
// succeeded.
func (p *transport) handleConn(raw net.Conn, slot *connlimit.Conn) {
	defer slot.Release()
	c, err := p.trackConn(raw)
	if err != nil {
		return
	}
	conn, kind, remote, err := p.acceptHandshake(c)
	if err != nil {
		_ = c.Close()
		if errors.Is(err, errProbed) || errors.Is(err, errRollbackPending) {
			return
		}
		p.onRejected("peer", raw.RemoteAddr(), err)
		return
	}
	// From now on, a flood of unauthenticated connections cannot crowd out this address.
	p.limiter.Identify(raw.RemoteAddr().String(), remote.From)
	slot.Release()
	if kind == kindRPC {
		p.serveRPC(conn, remote.From)
		_ = conn.Close()
		return
	}
	if p.isBlockedByOutage("") {
		_ = conn.Close()
		return
	}
	select {
	case p.raftConns <- conn:
	case <-p.done:
		_ = conn.Close()
	}
}

// acceptHandshake performs the accepting side of the TLS handshake and the peer handshake. It
// returns the connection to use, its kind (Raft or internal calls), and the peer's handshake. A
// rejection is sent to the peer with its reason, for the operator on that side. A probe, which only
// asks which process responds at this address, gets a handshake and no connection. So does every
// peer while this witness is halted.
//
// The order of the checks matters. The certificate must prove the name before anything else is
// trusted. A probe is answered before checkAddress, which would probe in turn. acceptPeer writes to
// disk, so it comes last, and a peer that is rejected earlier leaves no record.
func (p *transport) acceptHandshake(c *trackedConn) (net.Conn, byte, handshake, error) {
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	var conn net.Conn = c
	if p.tls != nil {
		cfg := p.tls().Clone()
		// A client certificate is required whatever the configuration says, because it is the only
		// proof that a peer is a witness.
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		tc, err := p.limiter.ServerHandshake(context.Background(), c, cfg)
		if err != nil {
			return nil, 0, handshake{}, fmt.Errorf("the TLS handshake failed: %w", err)
		}
		conn = tc
	}
	kind, remote, err := readHandshake(conn)
	// The peer has presented a valid certificate and then disconnected, because its dial was
	// canceled.
	if errors.Is(err, io.EOF) && p.tls != nil {
		return nil, 0, remote, errProbed
	}
	if err != nil {
		return nil, 0, remote, err
	}
	self := p.ownHandshake()
	// Each side tells the other what it has last observed of it. That is how a witness detects its
	// own rollback.
	self.Seen = p.lastSeenOf(remote.From)
	self.Halted = p.haltReason()
	err = c.authenticate(conn, &remote)
	if err == nil && (remote.Probe || self.Halted != nil) {
		return nil, 0, remote, errors.Join(errProbed, writeHandshake(conn, kind, self))
	}
	if err == nil {
		err = self.checkCompatible(remote)
	}
	if err == nil {
		err = p.checkBindings(&remote)
	}
	if err == nil && p.checkAddress != nil {
		err = p.checkAddress(&remote)
	}
	if err == nil {
		err = p.acceptPeer(kind, &remote)
	}
	if err != nil {
		self.RejectReason = err.Error()
	}
	self.To = remote.From
	if werr := writeHandshake(conn, kind, self); werr != nil || err != nil {
		// If only the write failed, a valid peer gave up while it waited for the address check.
		// That is not reported as a rejection.
		if err == nil {
			err = errProbed
		}
		return nil, 0, remote, errors.Join(err, werr)
	}
	// The deadline is cleared, so idle connections stay open. Raft and the internal calls set their
	// own deadlines.
	return conn, kind, remote, c.SetDeadline(time.Time{})
}

// dial opens a connection of the given kind to the named witness, and performs the handshake. An
// empty name accepts any witness at addr. dial fails while this witness is isolated or halted.
func (p *transport) dial(ctx context.Context, kind byte, name, addr string) (net.Conn, error) {
	p.mu.Lock()
	isolated := p.isolated
	p.mu.Unlock()
	if isolated {
		return nil, errIsolated
	}
	raw, err := p.dialer(ctx, addr)
	if err != nil {
		return nil, err
	}
	c, err := p.trackConn(raw)
	if err != nil {
		return nil, err
	}
	// This check follows trackConn, so that no connection escapes a concurrent halt.
	if reason := p.haltReason(); reason != nil {
		return nil, errors.Join(errors.New(reason.Text()), c.Close())
	}
	// This check also follows trackConn, so that no connection escapes a concurrent SimulateOutage.
	if kind == kindRaft && p.isBlockedByOutage("") {
		return nil, errors.Join(errSimulatedOutage, c.Close())
	}
	// Setting a deadline in the past interrupts a blocked read when ctx ends.
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	conn, err := p.initiateHandshake(c, kind, name)
	// If ctx has ended, that deadline may be set at any moment, so even a successful handshake is
	// unusable.
	if !stop() {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("cannot connect to witness %q at %s. Details: %w", name, addr, err)
	}
	return conn, c.SetDeadline(time.Time{})
}

// exchangeHandshakes starts TLS if it is configured, sends the handshake self, and reads and
// authenticates the response. It returns the connection to use, and the peer's handshake.
func (p *transport) exchangeHandshakes(c *trackedConn, kind byte, self handshake) (net.Conn, handshake, error) {
	var conn net.Conn = c
	if p.tls != nil {
		cfg := p.tls().Clone()
		// Certificates are issued for names and not for addresses, so they stay valid after a move.
		if self.To != "" {
			cfg.ServerName = self.To
		}
		tc := tls.Client(conn, cfg)
		if err := tc.Handshake(); err != nil {
			return nil, handshake{}, fmt.Errorf("the TLS handshake failed: %w", err)
		}
		conn = tc
	}
	if err := writeHandshake(conn, kind, self); err != nil {
		return nil, handshake{}, err
	}
	_, remote, err := readHandshake(conn)
	if err != nil {
		return nil, remote, err
	}
	return conn, remote, c.authenticate(conn, &remote)
}

// initiateHandshake performs the dialing side of a handshake with the named witness. It returns a
// haltedError if that witness has halted, and a refusedError if either side finds the other
// incompatible or replaced.
func (p *transport) initiateHandshake(c *trackedConn, kind byte, name string) (net.Conn, error) {
	self := p.ownHandshake()
	self.To, self.Seen = name, p.lastSeenOf(name)
	conn, remote, err := p.exchangeHandshakes(c, kind, self)
	if err != nil {
		return nil, err
	}
	if remote.Halted != nil && remote.From == name {
		return nil, haltedError{*remote.Halted}
	}
	if remote.Halted != nil {
		return nil, fmt.Errorf("a different witness (%q) responded at this address. Check the peer addresses",
			remote.From)
	}
	// The addressee of a response needs no check. The identity of its sender is checked below.
	remote.To = ""
	err = self.checkCompatible(remote)
	if err == nil {
		// This runs even for a rejection, which may reveal that this witness was replaced.
		err = p.checkBindings(&remote)
	}
	if remote.RejectReason != "" {
		return nil, refusedError(remote.RejectReason)
	}
	if err != nil {
		return nil, refusedError(err.Error())
	}
	// Two witnesses that have swapped addresses must not be mistaken for each other.
	if name != "" && remote.From != name {
		return nil, fmt.Errorf("this address belongs to witness %q, not to the expected witness. "+
			"Correct the peer addresses", remote.From)
	}
	// After a restart, the peer's own connections must not compete with a flood of other ones.
	p.limiter.AddFamiliar(c.RemoteAddr().String(), remote.From)
	return conn, p.acceptPeer(kind, &remote)
}

// streamLayer adapts the transport to raft.StreamLayer. Only the stream layer is replaced, because
// hashicorp/raft silently disables pre-vote with a transport other than its own.
type streamLayer struct{ transport *transport }

var _ raft.StreamLayer = streamLayer{}

// Accept implements net.Listener.
func (l streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.transport.raftConns:
		return newRepeatConn(c), nil
	case <-l.transport.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l streamLayer) Close() error {
	l.transport.close()
	return nil
}

// Addr implements net.Listener.
func (l streamLayer) Addr() net.Addr { return peerAddr(l.transport.addr) }

// Dial implements raft.StreamLayer.
func (l streamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := l.transport.dial(ctx, kindRaft, l.transport.nameAt(string(addr)), string(addr))
	if err != nil {
		return nil, raftDialError{err}
	}
	return newRepeatConn(conn), nil
}

// QuotaUsage returns how much of the peer port's quota for unauthenticated connections is in use.
// That is the first element of the limiter's usage, and the only quota that applies to this port.
func (n *Node) QuotaUsage() []connlimit.Usage { return n.transport.limiter.Usage()[:1] }
