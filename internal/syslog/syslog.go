// Package syslog sends messages to a syslog collector over UDP (RFC 5426), TCP (RFC 6587) or
// TLS (RFC 5425). The caller formats the messages and decides when to retry.
package syslog

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// Conn is a connection to a collector. It is not safe for concurrent use.
type Conn struct {
	socket net.Conn
	conn   net.Conn      // conn is the socket, or the TLS connection on top of it.
	stream *bufio.Writer // stream is nil for UDP, where each message is one datagram.
	done   chan struct{}
	cause  error // cause is set before done is closed.
}

// Dial connects to a collector. The network is "udp" or "tcp". A TCP connection uses TLS if config
// is not nil.
func Dial(ctx context.Context, network, address string, config *tls.Config) (*Conn, error) {
	socket, err := (&net.Dialer{KeepAlive: 15 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := &Conn{socket: socket, conn: socket, done: make(chan struct{})}
	if network == "udp" {
		return c, nil
	}
	if config != nil {
		secure := tls.Client(socket, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = socket.Close()
			return nil, fmt.Errorf("the TLS handshake failed: %w", err)
		}
		c.conn = secure
	}
	c.stream = bufio.NewWriterSize(c.conn, 16<<10)
	panics.Go(c.closeWhenCollectorDoes)
	return c, nil
}

// closeWhenCollectorDoes waits until the collector ends the connection, and then closes the socket
// so that the next write fails. Otherwise the kernel would accept one more message, which would be
// lost. A collector never sends data, so any result of a read ends the connection.
func (c *Conn) closeWhenCollectorDoes() {
	if _, err := c.conn.Read(make([]byte, 1)); err != nil {
		c.cause = fmt.Errorf("the syslog collector closed the connection: %w", err)
	} else {
		c.cause = errors.New("the server does not appear to be a syslog collector, because it sent data back. " +
			"Check the address and port")
	}
	close(c.done)
	_ = c.socket.Close()
}

// Done returns a channel that is closed when a TCP connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns why the connection has ended, or nil while it is open.
func (c *Conn) Err() error {
	select {
	case <-c.done:
		return c.cause
	default:
		return nil
	}
}

// preferCloseCause replaces a non-nil err with the reason why the connection has ended, if it has.
// That reason, such as a rejected client certificate, explains more than the error from using a
// closed socket.
func (c *Conn) preferCloseCause(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(c.Err(), err)
}

// Socket returns the underlying UDP or TCP connection.
func (c *Conn) Socket() net.Conn { return c.socket }

// SetDeadline sets the time after which Write and Flush fail.
func (c *Conn) SetDeadline(deadline time.Time) error {
	return c.preferCloseCause(c.conn.SetWriteDeadline(deadline))
}

// Write sends one message. Over TCP, the message may stay in a buffer until Flush is called.
func (c *Conn) Write(message string) error {
	if c.stream == nil {
		_, err := c.conn.Write([]byte(message))
		return err
	}
	// This is the octet counting of RFC 5425, section 4.3, and RFC 6587, section 3.4.1.
	_, err := fmt.Fprintf(c.stream, "%d %s", len(message), message)
	return c.preferCloseCause(err)
}

// Flush passes all buffered messages to the kernel.
func (c *Conn) Flush() error {
	if c.stream == nil {
		return nil
	}
	if err := c.Err(); err != nil {
		return err
	}
	return c.preferCloseCause(c.stream.Flush())
}

// Close closes the connection, and discards buffered messages.
func (c *Conn) Close() error { return c.conn.Close() }
