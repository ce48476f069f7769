package raft

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"quorate/witness/lobby"
)

const greetTimeout = 5 * time.Second

var (
	errLooked = errors.New("a witness that only looked whether this one is there")
	errAsking = errors.New("this witness was put back to an earlier state, and takes part when it has asked the others")
)

var errIsolated = errors.New("this witness keeps off its peers because its disk does not answer")

// port is the peer port: it accepts and dials connections, greets, and hands
// them to Raft or to the internal calls by their first byte.
type port struct {
	ln     net.Listener
	addr   string // advertised
	dialer DialFunc
	tls    func() *tls.Config
	log    *slog.Logger

	refused func(port string, remote net.Addr, err error)

	self  func() greeting
	meet  func(kind byte, g *greeting) error
	admit func(g *greeting) error     // before meet, of those that connect; may be nil
	seen  func(name string) *sighting // what is known of a peer
	named func(addr string) string    // name of the member at addr, or ""
	rpc   func(conn net.Conn, from string)

	raft  chan net.Conn
	done  chan struct{}
	lobby lobby.Lobby
	work  tasks

	mu       sync.Mutex
	conns    map[*trackedConn]struct{}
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
	port *port
	peer string // name of the witness at the other end; "" until it has greeted
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

func newPort(ln net.Listener, o *Options) *port {
	p := &port{
		ln: ln, dialer: o.Dial, tls: o.TLS, log: o.Log, refused: o.Refused,
		raft:  make(chan net.Conn),
		done:  make(chan struct{}),
		conns: map[*trackedConn]struct{}{},
		seen:  func(string) *sighting { return nil },
	}
	if p.dialer == nil {
		var d net.Dialer
		p.dialer = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	p.addr = o.Advertise
	if p.addr == "" {
		p.addr = o.Peers[o.Name]
	}
	if p.addr == "" {
		p.addr = ln.Addr().String()
	}
	return p
}

// track takes a connection under control, or closes it if there is none to be.
func (p *port) track(c net.Conn) (*trackedConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.isolated {
		err := net.ErrClosed
		if p.isolated {
			err = errIsolated
		}
		return nil, errors.Join(err, c.Close())
	}
	t := &trackedConn{Conn: c, port: p}
	p.conns[t] = struct{}{}
	return t, nil
}

// isolate cuts all connections and keeps new ones away while on is true.
func (p *port) isolate(on bool) {
	p.mu.Lock()
	p.isolated = on
	conns := p.conns
	if on {
		p.conns = map[*trackedConn]struct{}{}
	}
	p.mu.Unlock()
	if !on {
		return
	}
	for c := range conns {
		_ = c.Conn.Close() // the peers notice by themselves
	}
}

// cut closes the connections of the witnesses that gone names.
func (p *port) cut(gone func(name string) bool) {
	p.mu.Lock()
	var conns []*trackedConn
	for c := range p.conns {
		if c.peer != "" && gone(c.peer) {
			conns = append(conns, c)
		}
	}
	p.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // both ends notice by themselves
	}
}

// greeted notes who is at the other end.
func (c *trackedConn) greeted(peer string) {
	c.port.mu.Lock()
	defer c.port.mu.Unlock()
	c.peer = peer
}

// close ends the port and waits for everything that it started.
func (p *port) close() {
	p.mu.Lock()
	already := p.closed
	p.closed = true
	conns := p.conns
	p.conns = map[*trackedConn]struct{}{}
	p.mu.Unlock()
	if already {
		return
	}
	close(p.done)
	_ = p.ln.Close()
	for c := range conns {
		_ = c.Conn.Close()
	}
	p.work.wait()
}

// serve accepts connections until the port is closed.
func (p *port) serve() {
	for {
		c, err := p.ln.Accept()
		if err != nil {
			select {
			case <-p.done:
				return
			case <-time.After(50 * time.Millisecond):
			}
			if !errors.Is(err, net.ErrClosed) {
				p.log.Warn("peer port cannot accept", "err", err)
			}
			continue
		}
		guest := p.lobby.Enter(c.RemoteAddr(), func() { _ = c.Close() })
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

// receive greets. A witness needs its place only until then.
func (p *port) receive(raw net.Conn, guest *lobby.Guest) {
	defer guest.Leave()
	c, err := p.track(raw)
	if err != nil {
		return
	}
	conn, kind, g, err := p.answer(c)
	if err != nil {
		_ = c.Close()
		if errors.Is(err, errLooked) || errors.Is(err, errAsking) {
			return
		}
		p.refused("peer", raw.RemoteAddr(), err)
		return
	}
	p.lobby.Recognise(raw.RemoteAddr().String(), g.From)
	guest.Leave()
	if kind == kindRPC {
		p.rpc(conn, g.From)
		_ = conn.Close()
		return
	}
	select {
	case p.raft <- conn:
	case <-p.done:
		_ = conn.Close()
	}
}

// answer does the accepting side of a greeting.
func (p *port) answer(c *trackedConn) (net.Conn, byte, greeting, error) {
	_ = c.SetDeadline(time.Now().Add(greetTimeout))
	var conn net.Conn = c
	prove := func(string) error { return nil }
	if p.tls != nil {
		cfg := p.tls().Clone()
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		tc := tls.Server(c, cfg)
		if err := tc.Handshake(); err != nil {
			return nil, 0, greeting{}, fmt.Errorf("TLS: %w", err)
		}
		prove = tc.ConnectionState().PeerCertificates[0].VerifyHostname
		conn = tc
	}
	kind, g, err := readGreeting(conn)
	if errors.Is(err, io.EOF) && p.tls != nil {
		return nil, 0, g, errLooked
	}
	if err != nil {
		return nil, 0, g, err
	}
	self := p.self()
	self.Seen = p.seen(g.From)
	if err = prove(g.From); err == nil && g.Look {
		return nil, 0, g, errors.Join(errLooked, writeGreeting(conn, kind, self))
	}
	if err == nil {
		err = self.accepts(g)
	}
	if err == nil && p.admit != nil {
		err = p.admit(&g)
	}
	if err == nil {
		err = p.meet(kind, &g)
	}
	if err != nil {
		self.Refuse = err.Error()
	}
	self.To = g.From
	if werr := writeGreeting(conn, kind, self); werr != nil || err != nil {
		if err == nil { // it has not waited for admit, and is no stranger for that
			err = errLooked
		}
		return nil, 0, g, errors.Join(err, werr)
	}
	c.greeted(g.From)
	return conn, kind, g, c.SetDeadline(time.Time{})
}

// dial opens a connection of one kind to the peer called name ("" = unknown).
func (p *port) dial(ctx context.Context, kind byte, name, addr string) (net.Conn, error) {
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
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	conn, err := p.greet(c, kind, name)
	if !stop() {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("witness %q at %s: %w", name, addr, err)
	}
	return conn, c.SetDeadline(time.Time{})
}

// exchange sends a greeting to the witness that it names, and reads the answer.
func (p *port) exchange(conn net.Conn, kind byte, self greeting) (net.Conn, greeting, error) {
	if p.tls != nil {
		cfg := p.tls().Clone()
		if self.To != "" {
			cfg.ServerName = self.To
		}
		tc := tls.Client(conn, cfg)
		if err := tc.Handshake(); err != nil {
			return nil, greeting{}, fmt.Errorf("TLS: %w", err)
		}
		conn = tc
	}
	if err := writeGreeting(conn, kind, self); err != nil {
		return nil, greeting{}, err
	}
	_, g, err := readGreeting(conn)
	return conn, g, err
}

// greet does the dialling side of a greeting.
func (p *port) greet(c *trackedConn, kind byte, name string) (net.Conn, error) {
	self := p.self()
	self.To, self.Seen = name, p.seen(name)
	conn, g, err := p.exchange(c, kind, self)
	if err != nil {
		return nil, err
	}
	if g.Refuse != "" {
		return nil, refusedError(g.Refuse)
	}
	g.To = ""
	if err := self.accepts(g); err != nil {
		return nil, refusedError(err.Error())
	}
	if name != "" && g.From != name {
		return nil, fmt.Errorf("this address belongs to witness %q: correct the peer addresses", g.From)
	}
	c.greeted(g.From)
	return conn, p.meet(kind, &g)
}

// raftLayer is the port as hashicorp/raft sees it. Only the stream is ours:
// around another transport than its own, raft silently turns pre-vote off.
type raftLayer struct{ port *port }

var _ raft.StreamLayer = raftLayer{}

// Accept implements net.Listener.
func (l raftLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.port.raft:
		return c, nil
	case <-l.port.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l raftLayer) Close() error {
	l.port.close()
	return nil
}

// Addr implements net.Listener.
func (l raftLayer) Addr() net.Addr { return peerAddr(l.port.addr) }

// Dial implements raft.StreamLayer.
func (l raftLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return l.port.dial(ctx, kindRaft, l.port.named(string(addr)), string(addr))
}

// Uses says how many places strangers have taken at the port between witnesses.
func (n *Node) Uses() []lobby.Use { return n.port.lobby.Uses()[:1] }
