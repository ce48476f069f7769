package connlimit

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
)

// maxHandshakeBytes limits what a client may send during a TLS handshake, and with it the number of
// certificates that the server has to verify. An ordinary chain needs less than half of it.
const maxHandshakeBytes = 16 << 10

// maxOrdinaryChain is the length of a client's certificate chain with two intermediate CAs. So few
// certificates cannot be arranged to make their verification expensive.
const maxOrdinaryChain = 3

var errHandshakeTooLarge = fmt.Errorf(
	"the client sent more than %d KiB during the TLS handshake. Remove unneeded certificates from its chain",
	maxHandshakeBytes>>10)

// ServerHandshake performs the server side of a TLS handshake on a connection that the limiter has
// admitted. It computes only while it has a turn from [Limiter.Handshakes]. After an error, the
// caller must close raw.
//
// A handshake that has waited for 2 s fails with an error that wraps os.ErrDeadlineExceeded, and is
// reported to [Limiter.OnReject]. A client may send at most 16 KiB during the handshake.
func (l *Limiter) ServerHandshake(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error) {
	scheduled := &scheduledConn{Conn: raw, ctx: ctx, limiter: l}
	if l.Handshakes != nil {
		defer scheduled.finish()
		raw = scheduled
	}
	conn := tls.Server(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	scheduled.isOrdinary = len(conn.ConnectionState().PeerCertificates) <= maxOrdinaryChain
	return conn, nil
}

// scheduledConn holds a turn from the return of a read until the next read, which is when the TLS
// server computes. A slow client thus holds no turn while the server waits for it. The writes of a
// handshake fit into the socket's buffer, so they do not end the turn.
//
// Until finish is called, only the goroutine of the handshake may read or write. After that,
// scheduledConn passes all calls through.
type scheduledConn struct {
	net.Conn
	isFinished atomic.Bool

	ctx       context.Context
	limiter   *Limiter
	request   *turnRequest // request is nil until the client has sent data.
	endTurn   func()       // endTurn is nil while the handshake has no turn.
	bytesRead int
	// stopCharging is nil while the client is not being charged. The work before the server's first
	// response is free, because it does not include the client's certificates.
	stopCharging func(isOrdinary bool)
	// isOrdinary is set when the handshake has succeeded with an ordinary certificate chain.
	isOrdinary bool
}

// Read implements net.Conn.
func (c *scheduledConn) Read(p []byte) (int, error) {
	if c.isFinished.Load() {
		return c.Conn.Read(p)
	}
	c.releaseTurn()
	if c.bytesRead == maxHandshakeBytes {
		return 0, errHandshakeTooLarge
	}
	// The buffer is shortened, because a large request may follow the handshake at once.
	n, err := c.Conn.Read(p[:min(len(p), maxHandshakeBytes-c.bytesRead)])
	if n == 0 {
		return 0, err
	}
	c.bytesRead += n
	if err := c.awaitTurn(); err != nil {
		return 0, err
	}
	return n, err
}

// Write implements net.Conn.
func (c *scheduledConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if !c.isFinished.Load() && c.request != nil {
		c.request.hasResponded = true
		c.chargeAfterResponse()
	}
	return n, err
}

func (c *scheduledConn) finish() {
	c.releaseTurn()
	c.ctx, c.request = nil, nil
	c.isFinished.Store(true)
}

func (c *scheduledConn) releaseTurn() {
	if c.stopCharging != nil {
		c.stopCharging(c.isOrdinary)
		c.stopCharging = nil
	}
	if c.endTurn != nil {
		c.endTurn()
		c.endTurn = nil
	}
}

// chargeAfterResponse charges the client for the rest of the current turn, once the server has responded.
func (c *scheduledConn) chargeAfterResponse() {
	isComputing := c.endTurn != nil
	if isComputing && c.request.hasResponded && c.stopCharging == nil {
		c.stopCharging = c.limiter.Handshakes.startCharging(c.request.client)
	}
}

func (c *scheduledConn) awaitTurn() (err error) {
	remote := c.RemoteAddr().String()
	if c.request == nil {
		c.request = c.limiter.newTurnRequest(remote)
	}
	if c.request == nil {
		return net.ErrClosed // The connection has been evicted.
	}
	c.endTurn, err = c.limiter.Handshakes.awaitTurn(c.ctx, c.request)
	c.chargeAfterResponse()
	if errors.Is(err, errNoTurn) {
		c.limiter.reportRejectionOf(remote, "the witness had no CPU time left for the TLS handshake")
	}
	return err
}

// newTurnRequest identifies the client of the connection from remote (ip:port). It returns nil if
// the connection has been released or evicted.
//
// Each configured address counts as one client. So do all other addresses of one owner together,
// and all unfamiliar addresses at one port together. An attacker therefore gains nothing from more
// addresses.
func (l *Limiter) newTurnRequest(remote string) *turnRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.byRemote[remote]
	if c == nil {
		return nil
	}
	if c.released == nil {
		c.released = make(chan struct{})
	}
	addr := parseRemoteIP(remote)
	port := fmt.Sprintf("%p", l)
	client := "unfamiliar at " + port
	if l.isConfigured(addr) {
		client = "address " + addr.String()
	} else if owner, isFamiliar := l.familiarAddrs[addr]; isFamiliar {
		client = "owner " + owner
	}
	// The ports take turns, so that many etcd clients do not delay another witness.
	return l.Handshakes.newRequest(client, []string{port, client, networkOf(addr)}, c.released)
}

// reportRejectionOf calls OnReject for the connection from remote, unless it has been released.
func (l *Limiter) reportRejectionOf(remote, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.byRemote[remote]; c != nil {
		c.reportRejection(reason)
	}
}
