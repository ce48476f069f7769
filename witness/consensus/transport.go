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

// handshakeTimeout bounds TLS and the handshake together, and each write of an internal
// call.
const handshakeTimeout = 5 * time.Second

var (
	// These two end a connection without a report: nobody was refused who should not be.
	errProbed          = errors.New("another witness only checked whether this witness is running")
	errRollbackPending = errors.New("this witness was rolled back, and cannot vote until it has checked with the other witnesses")
)

var errIsolated = errors.New("this witness has disconnected from the other witnesses, because its disk is not responding")

// transport is the peer port: it accepts and dials connections, shakes hands, and hands
// them to Raft or to the internal calls by their first byte.
type transport struct {
	ln     net.Listener
	addr   string // advertised
	dialer DialFunc
	tls    func() *tls.Config
	log    *slog.Logger

	refused func(port string, remote net.Addr, err error)

	self  func() handshake                    // made anew for each connection
	meet  func(kind byte, g *handshake) error // the last word on a peer, on both sides
	admit func(g *handshake) error            // before meet, of those that connect; may be nil
	seen  func(name string) *lastSeen         // what is known of a peer
	named func(addr string) string            // name of the member at addr, or ""
	rpc   func(conn net.Conn, from string)    // serves internal calls until the connection ends

	bind   func(g *handshake) error                        // refuses a copy that was replaced, on both sides
	trusts func(name string, cert *x509.Certificate) error // refuses removed witnesses and what they have signed
	halted func() *health.Impairment                       // why this witness refuses all peers, or nil

	raft  chan net.Conn // accepted connections, for streamLayer.Accept
	done  chan struct{}
	lobby connlimit.Limiter // bounds connections that have not shown a witness's name yet
	work  tasks
	away  atomic.Pointer[string] // see Node.SimulateOutage

	mu       sync.Mutex
	conns    map[*trackedConn]struct{} // all that are open, in both directions
	isolated bool
	closed   bool
}

// peerAddr is an advertised address; it need not be one of this machine.
type peerAddr string

func (peerAddr) Network() string  { return "tcp" }
func (a peerAddr) String() string { return string(a) }

// trackedConn is a connection that the port can cut.
type trackedConn struct {
	net.Conn
	transport *transport
	peer      peerCredentials // zero until the other end has sent its handshake
}

// peerCredentials identify the process at the other end of a connection.
type peerCredentials struct {
	name    string
	cert    *x509.Certificate // nil without TLS
	starts  uint64
	run     string
	binding binding
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.transport.mu.Lock()
	delete(c.transport.conns, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}

func newTransport(ln net.Listener, o *Options) *transport {
	p := &transport{
		ln: ln, dialer: o.Dial, tls: o.TLS, log: o.Log, refused: o.OnConnRejected,
		raft:   make(chan net.Conn),
		done:   make(chan struct{}),
		conns:  map[*trackedConn]struct{}{},
		seen:   func(string) *lastSeen { return nil },
		bind:   func(*handshake) error { return nil },
		trusts: func(string, *x509.Certificate) error { return nil },
		halted: func() *health.Impairment { return nil },
	}
	if p.dialer == nil {
		var d net.Dialer
		p.dialer = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	p.addr = cmp.Or(o.Advertise, o.Peers[o.Name], ln.Addr().String())
	return p
}

// track takes a connection under control, or closes it if there is none to be.
//
// The check and the entry are under one lock, so no connection slips in behind isolate or
// close.
func (p *transport) track(c net.Conn) (*trackedConn, error) {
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

// isolate cuts all connections and keeps new ones away while on is true.
//
// It is the one way to take a node out of the cluster that does not go through the main
// loop of Raft, which may hang in a write. To the others it is a partition, which Raft
// survives at any moment.
func (p *transport) isolate(on bool) {
	p.mu.Lock()
	p.isolated = on
	p.mu.Unlock()
	if on {
		p.cut(func(string) bool { return true })
	}
}

// cut closes the connections of the witnesses that gone names; it is asked with "" for those
// that are still in their handshake.
func (p *transport) cut(gone func(name string) bool) {
	p.cutPeers(func(peer *peerCredentials) bool { return gone(peer.name) })
}

// cutPeers is like cut, and decides by all that is known about the other end.
func (p *transport) cutPeers(gone func(*peerCredentials) bool) {
	p.mu.Lock()
	peers := map[*trackedConn]peerCredentials{}
	for c := range p.conns {
		peers[c] = c.peer
	}
	p.mu.Unlock()
	// Outside the lock, which Close takes.
	for c, peer := range peers {
		if gone(&peer) {
			_ = c.Close() // both ends notice by themselves
		}
	}
}

// authenticate checks that the other end may use the name in its handshake. It records the
// credentials first, so that a concurrent revocation either fails the check or cuts the connection.
func (c *trackedConn) authenticate(conn net.Conn, g *handshake) error {
	peer := peerCredentials{name: g.From, starts: g.StartCount, run: g.ProcessID, binding: g.Binding}
	if secure, ok := conn.(*tls.Conn); ok {
		peer.cert = secure.ConnectionState().PeerCertificates[0]
		if err := pki.CheckWitnessName(peer.cert, g.From); err != nil {
			return err
		}
	}
	c.transport.mu.Lock()
	c.peer = peer
	c.transport.mu.Unlock()
	return c.transport.trusts(peer.name, peer.cert)
}

// close ends the port and waits for everything that it started.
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
	p.cut(func(string) bool { return true })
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
			// Out of file descriptors, for example: that passes, and the port must outlive
			// it.
			case <-time.After(50 * time.Millisecond):
			}
			if !errors.Is(err, net.ErrClosed) {
				p.log.Warn("cannot accept a connection on the peer port", "err", err)
			}
			continue
		}
		guest := p.lobby.Admit(c.RemoteAddr(), func() { _ = c.Close() })
		if !p.work.start(func() { p.receive(c, guest) }) {
			_ = c.Close()
			return
		}
	}
}

func hostOf(a net.Addr) string {
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}

// receive does the handshake. A witness needs its place only until then.
func (p *transport) receive(raw net.Conn, guest *connlimit.Conn) {
	defer guest.Release()
	c, err := p.track(raw)
	if err != nil {
		return
	}
	conn, kind, g, err := p.respond(c)
	if err != nil {
		_ = c.Close()
		if errors.Is(err, errProbed) || errors.Is(err, errRollbackPending) {
			return
		}
		p.refused("peer", raw.RemoteAddr(), err)
		return
	}
	// From now on a flood of strangers does not crowd out this address.
	p.lobby.Identify(raw.RemoteAddr().String(), g.From)
	guest.Release()
	if kind == kindRPC {
		p.rpc(conn, g.From)
		_ = conn.Close()
		return
	}
	if p.bars("") {
		_ = conn.Close()
		return
	}
	select {
	case p.raft <- conn:
	case <-p.done:
		_ = conn.Close()
	}
}

// respond does the accepting side of a handshake.
//
// The order matters. The certificate proves the name before anything is believed; a probe
// is answered before admit, which would probe in turn; and meet, which writes to the disk,
// comes last, so that who is refused leaves no trace. A refusal is sent with its reason,
// for the other side's operator.
func (p *transport) respond(c *trackedConn) (net.Conn, byte, handshake, error) {
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	var conn net.Conn = c
	if p.tls != nil {
		cfg := p.tls().Clone()
		// Whatever the configuration says: the certificate is all that makes a peer a
		// witness.
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		tc := tls.Server(c, cfg)
		if err := tc.Handshake(); err != nil {
			return nil, 0, handshake{}, fmt.Errorf("the TLS handshake failed: %w", err)
		}
		conn = tc
	}
	kind, g, err := readHandshake(conn)
	// It has shown a witness's certificate and gone: its dial was cancelled.
	if errors.Is(err, io.EOF) && p.tls != nil {
		return nil, 0, g, errProbed
	}
	if err != nil {
		return nil, 0, g, err
	}
	self := p.self()
	// Each side tells the other how far it has seen it get: that is how a rollback is
	// found.
	self.Seen = p.seen(g.From)
	self.Halted = p.halted()
	if err = c.authenticate(conn, &g); err == nil && (g.Probe || self.Halted != nil) {
		return nil, 0, g, errors.Join(errProbed, writeHandshake(conn, kind, self))
	}
	if err == nil {
		err = self.accepts(g)
	}
	if err == nil {
		err = p.bind(&g)
	}
	if err == nil && p.admit != nil {
		err = p.admit(&g)
	}
	if err == nil {
		err = p.meet(kind, &g)
	}
	if err != nil {
		self.RejectReason = err.Error()
	}
	self.To = g.From
	if werr := writeHandshake(conn, kind, self); werr != nil || err != nil {
		if err == nil { // it has not waited for admit, and is no stranger for that
			err = errProbed
		}
		return nil, 0, g, errors.Join(err, werr)
	}
	// Idle connections stay; Raft and the calls set deadlines of their own.
	return conn, kind, g, c.SetDeadline(time.Time{})
}

// dial opens a connection of one kind to the peer called name ("" = unknown).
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
	c, err := p.track(raw)
	if err != nil {
		return nil, err
	}
	if reason := p.halted(); reason != nil { // after track, so that none slips in behind halt
		return nil, errors.Join(errors.New(reason.Text()), c.Close())
	}
	if kind == kindRaft && p.bars("") { // after track, so that none slips in behind Away
		return nil, errors.Join(errAway, c.Close())
	}
	// A deadline in the past is how a blocked read is interrupted.
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	conn, err := p.initiate(c, kind, name)
	// The deadline may be set at any moment now, so even a handshake that succeeded is of
	// no use.
	if !stop() {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("cannot connect to witness %q at %s: %w", name, addr, err)
	}
	return conn, c.SetDeadline(time.Time{})
}

// exchange sends a handshake to the witness that it names, and reads the answer.
func (p *transport) exchange(c *trackedConn, kind byte, self handshake) (net.Conn, handshake, error) {
	var conn net.Conn = c
	if p.tls != nil {
		cfg := p.tls().Clone()
		// Certificates are made out to names, not addresses, and so outlive a move.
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
	_, g, err := readHandshake(conn)
	if err != nil {
		return nil, g, err
	}
	return conn, g, c.authenticate(conn, &g)
}

// initiate does the dialling side of a handshake.
func (p *transport) initiate(c *trackedConn, kind byte, name string) (net.Conn, error) {
	self := p.self()
	self.To, self.Seen = name, p.seen(name)
	conn, g, err := p.exchange(c, kind, self)
	if err != nil {
		return nil, err
	}
	if g.Halted != nil && g.From == name {
		return nil, haltedError{*g.Halted}
	}
	if g.Halted != nil {
		return nil, fmt.Errorf("this address belongs to witness %q, which has halted", g.From)
	}
	// An answer is for whoever has dialled; that the right witness gave it is checked
	// below.
	g.To = ""
	err = self.accepts(g)
	if err == nil {
		err = p.bind(&g) // A refusal may be the news that this witness was replaced.
	}
	if g.RejectReason != "" {
		return nil, refusedError(g.RejectReason)
	}
	if err != nil {
		return nil, refusedError(err.Error())
	}
	// Two witnesses that have swapped addresses must not be counted as each other.
	if name != "" && g.From != name {
		return nil, fmt.Errorf("this address belongs to witness %q, not to the expected witness. Correct the peer addresses", g.From)
	}
	return conn, p.meet(kind, &g)
}

// streamLayer is the port as hashicorp/raft sees it. Only the stream is ours:
// around another transport than its own, raft silently turns pre-vote off.
type streamLayer struct{ transport *transport }

var _ raft.StreamLayer = streamLayer{}

// Accept implements net.Listener.
func (l streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.transport.raft:
		return c, nil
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
	return l.transport.dial(ctx, kindRaft, l.transport.named(string(addr)), string(addr))
}

// QuotaUsage says how many places strangers have taken at the port between witnesses.
func (n *Node) QuotaUsage() []connlimit.Usage { return n.transport.lobby.Usage()[:1] }
