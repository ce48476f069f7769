package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// writeTimeout limits the time to send one message. A peer that does not read for so long is
// treated as gone, because a client that waits longer has lost its quorum vote.
const writeTimeout = 5 * time.Second

// RefusedError reports that the server responded to a message with an error code.
type RefusedError struct {
	Code   wire.ErrorCode
	During wire.Type // During is the type of the message that was refused.
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("the witness rejected the qnetd message %v with the error %v", e.During, e.Code)
}

// Conn is a qnetd connection that has completed its handshake. Only one goroutine may receive, but
// any number may send.
type Conn struct {
	net    net.Conn
	reader *wire.Reader

	mu sync.Mutex
	// seq is the next sequence number. As in corosync-qdevice, all requests except echo requests
	// share one counter.
	seq uint32
	buf []byte // buf is reused for encoding.
}

// Handshake performs the qnetd handshake for a cluster on nc. It sends PREINIT and, unless config
// is nil, sends STARTTLS and starts TLS. There is no fallback: with a config the server must offer
// TLS, and without one the server must not require it. firstSeq is the first sequence number to
// use, which is 1 for a new client. The context limits only the handshake. On error, nc is closed.
func Handshake(ctx context.Context, nc net.Conn, cluster string, config *tls.Config, firstSeq uint32) (*Conn, error) {
	c := &Conn{net: nc, reader: wire.NewReader(nc, wire.MaxMessage), seq: firstSeq}
	// A deadline in the past interrupts a blocked read.
	stop := context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })
	err := c.exchangePreinit(cluster, config != nil)
	if err == nil && config != nil {
		err = c.startTLS(ctx, config)
	}
	// If the context has ended, the deadline is set or about to be set, so the connection is
	// unusable even after a successful handshake.
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = nc.Close()
		if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
			err = fmt.Errorf("%w (%w)", err, ctx.Err())
		}
		return nil, err
	}
	return c, nil
}

// exchangePreinit sends PREINIT, and checks that the server's TLS support matches withTLS. It is
// stricter than corosync-qdevice with "tls: on", which continues in plaintext if the server offers
// nothing else. A man in the middle could force that downgrade.
func (c *Conn) exchangePreinit(cluster string, withTLS bool) error {
	seq := c.NextSeq()
	if err := c.Send(wire.Preinit{Seq: seq, Cluster: cluster}); err != nil {
		return err
	}
	reply, err := receiveReply[wire.PreinitReply](c, wire.TypePreinit)
	switch {
	case err != nil:
		return err
	case reply.Seq != seq:
		return fmt.Errorf("the handshake reply has the wrong sequence number (expected %d, got %d). "+
			"Check that the address is the quorum device port of a witness", seq, reply.Seq)
	case withTLS && reply.TLS == wire.TLSUnsupported:
		return errors.New("the witness does not offer TLS on its quorum device port, but the proxy requires TLS. " +
			"Enable TLS for that port on the witness")
	case !withTLS && reply.TLS == wire.TLSRequired:
		return errors.New("the witness requires TLS on its quorum device port, but the proxy has no certificate. " +
			"Start the proxy with a client certificate instead of --plaintext")
	}
	return nil
}

// startTLS sends STARTTLS and switches the connection to TLS.
func (c *Conn) startTLS(ctx context.Context, config *tls.Config) error {
	// STARTTLS has no reply; the ClientHello follows at once.
	if err := c.Send(wire.StartTLS{Seq: c.NextSeq()}); err != nil {
		return err
	}
	secure := tls.Client(c.net, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("the TLS handshake failed. Check the certificates and the CA on both sides. Cause: %w", err)
	}
	// No data is lost with the old reader, because a wire.Reader never reads ahead.
	c.net = secure
	c.reader = wire.NewReader(secure, wire.MaxMessage)
	return nil
}

// Init starts a session by sending m with the next sequence number, and returns the server's reply.
// It fails with [*RefusedError] if the server refuses the session. Like corosync-qdevice, it also
// fails if the server's message size limits or algorithms are incompatible.
func (c *Conn) Init(ctx context.Context, m wire.Init) (wire.InitReply, error) {
	stop := context.AfterFunc(ctx, func() { _ = c.net.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	m.Seq = c.NextSeq()
	if err := c.Send(m); err != nil {
		return wire.InitReply{}, err
	}
	reply, err := receiveReply[wire.InitReply](c, wire.TypeInit)
	switch {
	case err != nil:
	case reply.Seq != m.Seq:
		err = fmt.Errorf("the handshake reply has the wrong sequence number (expected %d, got %d). "+
			"Check that the address is the quorum device port of a witness",
			m.Seq, reply.Seq)
	case reply.Code != wire.NoError:
		err = &RefusedError{Code: reply.Code, During: wire.TypeInit}
	case reply.MaxRequest < wire.MaxMessage || reply.MaxReply > wire.MaxClientMessage:
		// corosync-qdevice has the same check, so a server that this client accepts also works with
		// corosync-qdevice.
		err = fmt.Errorf("the witness has incompatible message size limits. "+
			"It allows %d bytes for requests and %d bytes for replies. "+
			"Check that the address is the quorum device port of a witness", reply.MaxRequest, reply.MaxReply)
	case !slices.Contains(reply.Algorithms, m.Algorithm):
		err = fmt.Errorf("the witness does not support the quorum device algorithm %v. "+
			"Check `algorithm` in corosync.conf", m.Algorithm)
	}
	return reply, err
}

// receiveReply reads the reply to a request of the given type. It fails unless the reply is a T,
// and returns a SERVER_ERROR as a [*RefusedError].
//
// During the handshake the server sends only replies, so the next message must be the reply.
func receiveReply[T wire.Message](c *Conn, request wire.Type) (T, error) {
	var none T
	m, err := c.Receive()
	if err != nil {
		return none, fmt.Errorf("the witness did not reply during the handshake (qnetd message %v): %w", request, err)
	}
	switch m := m.(type) {
	case T:
		return m, nil
	case wire.ServerError:
		return none, &RefusedError{Code: m.Code, During: request}
	}
	return none, fmt.Errorf("the proxy received an unexpected reply during the handshake (%v in response to %v). "+
		"Check that the address is the quorum device port of a witness", m.Type(), request)
}

// NextSeq returns the next sequence number and advances the counter.
func (c *Conn) NextSeq() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seq++
	return c.seq - 1
}

// Send writes one message.
func (c *Conn) Send(m wire.Message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	raw, err := wire.Append(c.buf[:0], m)
	if err != nil {
		return err
	}
	c.buf = raw
	_ = c.net.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := c.net.Write(raw); err != nil {
		return fmt.Errorf("cannot send a request (qnetd message %v): %w", m.Type(), err)
	}
	_ = c.net.SetWriteDeadline(time.Time{}) // Clear the deadline, because TLS also writes outside of Send.
	return nil
}

// Receive waits for one message from the server. A message that only a client may send is an error.
// After any error, the connection must not be used again.
func (c *Conn) Receive() (wire.Message, error) {
	m, err := c.reader.ReadMessage()
	if err != nil {
		return nil, err
	}
	if !m.Type().FromServer() {
		return nil, fmt.Errorf("protocol error: received a qnetd message (%v) that only a client may send. "+
			"Check that the address is the quorum device port of a witness", m.Type())
	}
	return m, nil
}

// IsTLS reports whether the connection is encrypted.
func (c *Conn) IsTLS() bool { _, is := c.net.(*tls.Conn); return is }

// RemoteAddr returns the server's address.
func (c *Conn) RemoteAddr() net.Addr { return c.net.RemoteAddr() }

// Close closes the connection, and makes a blocked [Conn.Receive] return.
//
// With TLS, a witness treats this like a client that was killed, and assumes for a while longer
// that the client still uses its quorum vote.
func (c *Conn) Close() error {
	if secure, is := c.net.(*tls.Conn); is {
		// Skip close_notify, because sending it would wait for a peer that may be gone.
		return secure.NetConn().Close()
	}
	return c.net.Close()
}
