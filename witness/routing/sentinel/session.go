package sentinel

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness/access"
)

const (
	// requestTimeout is how long a client may take to log in, and to complete a command.
	requestTimeout = 10 * time.Second
	// writeTimeout is how long a client may take to read a reply or an event.
	writeTimeout = 5 * time.Second
)

// session is one client connection.
type session struct {
	server *Server
	conn   net.Conn
	remote string
	id     int
	// ctx ends when the connection is closed, and cancel closes the connection.
	ctx    context.Context
	cancel context.CancelFunc
	// login is nil until the client has authenticated.
	login atomic.Pointer[access.Caller]
	// queue is created before the session is registered as a subscriber.
	queue chan eventBatch

	// mu is held while a command or a batch of events is processed and written.
	mu                 sync.Mutex
	out                encoder
	name               string
	channels, patterns []string
	isAdmitted         bool // isAdmitted is true once the client has been allowed to run a command.
	isQuitting         bool // isQuitting closes the connection after the current reply.
}

// serveConn serves one connection until it is closed or ctx ends.
func (s *Server) serveConn(ctx context.Context, conn net.Conn) {
	c := &session{server: s, conn: conn, remote: conn.RemoteAddr().String(), id: int(s.lastID.Add(1))}
	c.ctx, c.cancel = context.WithCancel(ctx)
	defer c.cancel()
	defer s.removeSubscriber(c)
	// Closing the TLS layer instead would wait for a client that does not read.
	transport := conn
	if encrypted, ok := conn.(*tls.Conn); ok {
		transport = encrypted.NetConn()
	}
	context.AfterFunc(c.ctx, func() { _ = transport.Close() })

	reader := bufio.NewReaderSize(conn, maxLineBytes)
	loginDeadline := time.Now().Add(requestTimeout)
	for c.ctx.Err() == nil {
		args, err := c.awaitCommand(reader, loginDeadline)
		if malformed, ok := errors.AsType[protocolError](err); ok {
			c.rejectMalformed(malformed)
		}
		if err != nil {
			return
		}
		if len(args) > 0 {
			c.respond(func() { c.runCommand(args) })
		}
	}
}

// awaitCommand reads the next command. Only an admitted client may stay idle.
func (c *session) awaitCommand(reader *bufio.Reader, loginDeadline time.Time) ([]string, error) {
	deadline := loginDeadline
	if c.isAdmitted {
		_ = c.conn.SetReadDeadline(time.Time{})
		if _, err := reader.Peek(1); err != nil {
			return nil, err
		}
		deadline = time.Now().Add(requestTimeout)
	}
	_ = c.conn.SetReadDeadline(deadline)
	return readCommand(reader)
}

func (c *session) rejectMalformed(err protocolError) {
	if err == errUnexpectedTLS {
		c.server.OnRejected(c.remote, string(err))
	}
	c.respond(func() { c.out.addError("ERR " + err.Error()) })
	c.disconnect(reasonProtocol)
}

// respond calls encode, and writes what it has added to c.out.
func (c *session) respond(encode func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	encode()
	data := c.out.data
	c.out.data = nil
	if len(data) == 0 || c.ctx.Err() != nil {
		return
	}
	slot := c.server.Limiter.Lookup(c.remote)
	if !slot.TryReserveBytes(len(data)) {
		c.disconnect(reasonSlow)
		return
	}
	defer slot.AddBytes(-len(data))
	_ = c.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.conn.Write(data)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.disconnect(reasonSlow)
	} else if err != nil || c.isQuitting {
		c.cancel()
	}
}

// disconnect closes the connection and counts the reason. It does not block.
func (c *session) disconnect(reason string) {
	if c.ctx.Err() == nil {
		c.server.disconnects.WithLabelValues(reason).Inc()
		c.cancel()
	}
}
