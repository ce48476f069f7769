package connlimit

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// maxHandshakeWait is how long a handshake may wait for its turn. Patroni gives up on a server
	// after 2.5 to 3.3 s by default, so CPU time for an older handshake would be wasted.
	maxHandshakeWait = 2 * time.Second
	// maxTurn ends the turn of a handshake that is blocked, for example while it reads a certificate
	// from a failing disk.
	maxTurn = 100 * time.Millisecond
	// maxRetryRequestBytes is more than the size of a HelloRetryRequest (RFC 8446, section 4.1.4),
	// and less than the size of any server response that contains a certificate.
	maxRetryRequestBytes = 256
)

// ScheduleHandshake returns the connection to pass to tls.Server in place of conn. The TLS server
// then waits for a turn from [Limiter.Handshakes] before it processes a ClientHello. conn must be
// admitted to the limiter before its first read.
//
// A handshake that gets no turn within 2 s fails with an error that wraps os.ErrDeadlineExceeded,
// and is reported to [Limiter.OnReject].
func (l *Limiter) ScheduleHandshake(conn net.Conn) net.Conn {
	if l.Handshakes == nil {
		return conn
	}
	return &scheduledConn{Conn: conn, limiter: l}
}

// ScheduleHandshakes returns a listener that applies [Limiter.ScheduleHandshake] to each connection.
func (l *Limiter) ScheduleHandshakes(inner net.Listener) net.Listener {
	return schedulingListener{inner, l}
}

type schedulingListener struct {
	net.Listener
	limiter *Limiter
}

func (l schedulingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.limiter.ScheduleHandshake(conn), nil
}

// scheduledConn holds a turn from the return of a read until the next read, write or close, which is
// when the TLS server computes. A slow client thus holds no turn while the server waits for it.
//
// Scheduling ends once the server has sent its certificate. Most of the work is done then, and
// would be wasted if the handshake timed out in the queue.
type scheduledConn struct {
	net.Conn
	limiter *Limiter

	hasSentCertificate atomic.Bool
	// request is nil until the client has sent data. Only Read uses it.
	request *turnRequest
	// turn is the timer that ends the current turn after maxTurn, or nil.
	turn atomic.Pointer[time.Timer]
}

// Read implements net.Conn.
func (c *scheduledConn) Read(p []byte) (int, error) {
	if c.hasSentCertificate.Load() {
		return c.Conn.Read(p)
	}
	c.endTurn()
	n, err := c.Conn.Read(p)
	if n == 0 {
		return 0, err
	}
	if err := c.awaitTurn(); err != nil {
		return 0, err
	}
	return n, err
}

// Write implements net.Conn.
func (c *scheduledConn) Write(p []byte) (int, error) {
	if len(p) > maxRetryRequestBytes {
		c.hasSentCertificate.Store(true)
	}
	c.endTurn()
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *scheduledConn) Close() error {
	c.endTurn()
	return c.Conn.Close()
}

func (c *scheduledConn) awaitTurn() error {
	l := c.limiter
	remote := c.RemoteAddr().String()
	if c.request == nil {
		c.request = l.newTurnRequest(remote)
	}
	if c.request == nil {
		return net.ErrClosed // The connection has been evicted.
	}
	err := l.Handshakes.awaitTurn(c.request)
	if errors.Is(err, errNoTurn) {
		l.reportRejectionOf(remote, "the witness had no CPU time left for the TLS handshake")
	}
	if err == nil {
		c.turn.Store(panics.AfterFunc(maxTurn, l.Handshakes.endTurn))
	}
	return err
}

// endTurn ends the current turn, unless there is none or it has reached maxTurn.
func (c *scheduledConn) endTurn() {
	if timer := c.turn.Swap(nil); timer != nil && timer.Stop() {
		c.limiter.Handshakes.endTurn()
	}
}

// newTurnRequest identifies the client of the connection from remote (ip:port). It returns nil if
// the connection has been released or evicted.
//
// Each configured address counts as one client. So do all other addresses of one owner together,
// and all unfamiliar addresses together. An attacker therefore gains nothing from more addresses.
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
	client := "unfamiliar"
	if l.isConfigured(addr) {
		client = "address " + addr.String()
	} else if owner, isFamiliar := l.familiarAddrs[addr]; isFamiliar {
		client = "owner " + owner
	}
	return &turnRequest{
		// The ports take turns, so that many etcd clients do not delay another witness.
		path:          []string{fmt.Sprintf("%p", l), client, networkOf(addr)},
		isExcess:      !l.Handshakes.allowRegular(client),
		remainingWait: maxHandshakeWait,
		canceled:      c.released,
	}
}

// reportRejectionOf calls OnReject for the connection from remote, unless it has been released.
func (l *Limiter) reportRejectionOf(remote, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.byRemote[remote]; c != nil {
		c.reportRejection(reason)
	}
}
