package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const handshakeTimeout = 5 * time.Second

// Listener is a net.Listener that returns connections only after their TLS handshake has succeeded.
// It reports failed handshakes to a callback, whereas a net/http server would only log them.
// Handshakes run concurrently, so a slow client does not delay others. Close stops the goroutines
// that [Listen] has started.
type Listener struct {
	net.Listener
	config    *tls.Config
	handshake HandshakeFunc
	onFailure func(remote net.Addr, err error)

	ready  chan *tls.Conn
	ctx    context.Context
	cancel context.CancelFunc
	jobs   panics.Jobs
}

// HandshakeFunc performs the server side of a TLS handshake on raw, and gives up when ctx ends.
type HandshakeFunc func(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error)

// Listen returns a TLS listener on top of l, and calls onFailure for each failed handshake. It limits
// neither the number of connections nor their CPU time, so l and handshake must do that.
func Listen(
	l net.Listener, config *tls.Config, handshake HandshakeFunc, onFailure func(remote net.Addr, err error),
) *Listener {
	out := &Listener{
		Listener: l, config: config, handshake: handshake, onFailure: onFailure, ready: make(chan *tls.Conn),
	}
	out.ctx, out.cancel = context.WithCancel(context.Background())
	out.jobs.Loop(out.ctx, out.acceptLoop)
	return out
}

// acceptLoop starts a handshake for each new connection, until the listener is closed.
func (l *Listener) acceptLoop() {
	for l.ctx.Err() == nil {
		raw, err := l.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			l.cancel()
			return
		} else if err != nil {
			time.Sleep(10 * time.Millisecond) // The error may be temporary, such as too many open files.
			continue
		}
		l.jobs.Go(func() { l.completeHandshake(raw) })
	}
}

// completeHandshake performs the TLS handshake and passes the connection to Accept. If the
// handshake fails, it closes the connection and reports the failure. A client that sent plaintext
// HTTP is first told to use https.
func (l *Listener) completeHandshake(raw net.Conn) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTimeout)
	defer cancel()
	conn, err := l.handshake(ctx, raw, l.config)
	if err != nil {
		headerErr, isNotTLS := errors.AsType[tls.RecordHeaderError](err)
		if isNotTLS && headerErr.Conn != nil && isPlaintextHTTP(headerErr.RecordHeader) {
			_ = raw.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = io.WriteString(raw, "HTTP/1.0 400 Bad Request\r\n\r\nThis port requires TLS. Use https.\n")
		}
		_ = raw.Close()
		if l.ctx.Err() == nil {
			l.onFailure(raw.RemoteAddr(), err)
		}
		return
	}
	select {
	case l.ready <- conn:
	case <-l.ctx.Done():
		_ = raw.Close()
	}
}

// isPlaintextHTTP reports whether the first five bytes of a connection are the start of an HTTP
// request.
func isPlaintextHTTP(head [5]byte) bool {
	return slices.Contains([]string{"GET /", "HEAD ", "POST ", "PUT /", "DELET", "OPTIO"}, string(head[:]))
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.ready:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.cancel()
	err := l.Listener.Close()
	l.jobs.Wait()
	return err
}

// ReasonClosedByPeer is the [HandshakeFailureReason] for a peer that disconnected without an error
// message. Examples are a witness that gave up waiting for another one to start, and the health
// check of a load balancer. It does not mean that a client was rejected.
const ReasonClosedByPeer = "closed by peer"

// ReasonTimeout is the [HandshakeFailureReason] for a handshake that took too long. The cause can be
// the network, or a lack of CPU time on either side. It does not mean that a client was rejected.
const ReasonTimeout = "timeout"

// HandshakeFailureReason classifies the error of a failed handshake. The result is one of a small,
// fixed set of short phrases. It is used to count rejected connections by reason, and to diagnose
// why another witness is unreachable.
func HandshakeFailureReason(err error) string {
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, net.ErrClosed): // Our connection limiter has evicted the connection.
		return "too many connections"
	case errors.Is(err, ErrNotRecorded):
		return "unrecorded certificate"
	case errors.Is(err, errNotWitness):
		return "not a witness"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "unknown CA"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "expired certificate"
	case errors.As(err, new(x509.HostnameError)):
		return "name mismatch"
	case errors.As(err, &invalid):
		return "invalid certificate"
	case errors.As(err, new(tls.RecordHeaderError)):
		return "no TLS"
	case errors.As(err, new(tls.AlertError)), strings.Contains(err.Error(), "remote error: tls:"):
		return "rejected by peer"
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return ReasonTimeout
		// This error of crypto/tls has no type.
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return "no certificate"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ReasonClosedByPeer
	}
	return "protocol error"
}
