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

const handshakeTime = 5 * time.Second

// Listener accepts connections whose TLS handshake is done, and tells of those
// that failed: servers of net/http keep that to their log. Whoever is slow holds
// nobody up. Close it to end what [Listen] has started.
type Listener struct {
	net.Listener
	config  *tls.Config
	refused func(remote net.Addr, err error)

	ready  chan *tls.Conn
	ctx    context.Context
	cancel context.CancelFunc
	work   panics.Jobs
}

// Listen puts TLS in front of a listener, which has to bound its connections itself.
func Listen(l net.Listener, config *tls.Config, refused func(remote net.Addr, err error)) *Listener {
	out := &Listener{Listener: l, config: config, refused: refused, ready: make(chan *tls.Conn)}
	out.ctx, out.cancel = context.WithCancel(context.Background())
	out.work.Loop(out.ctx, out.run)
	return out
}

func (l *Listener) run() {
	for l.ctx.Err() == nil {
		raw, err := l.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			l.cancel()
			return
		} else if err != nil {
			time.Sleep(10 * time.Millisecond) // too many open files, for example: that passes
			continue
		}
		l.work.Go(func() { l.shake(raw) })
	}
}

func (l *Listener) shake(raw net.Conn) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTime)
	defer cancel()
	conn := tls.Server(raw, l.config)
	if err := conn.HandshakeContext(ctx); err != nil {
		if clear, ok := errors.AsType[tls.RecordHeaderError](err); ok && clear.Conn != nil && speaksHTTP(clear.RecordHeader) {
			_ = raw.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = io.WriteString(raw, "HTTP/1.0 400 Bad Request\r\n\r\nThis port requires TLS. Use https.\n")
		}
		_ = raw.Close()
		if l.ctx.Err() == nil {
			l.refused(raw.RemoteAddr(), err)
		}
		return
	}
	select {
	case l.ready <- conn:
	case <-l.ctx.Done():
		_ = raw.Close()
	}
}

func speaksHTTP(head [5]byte) bool {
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
	l.work.Wait()
	return err
}

// ReasonClosedByPeer is the [Reason] of who went away without a word: a witness that did not wait for one that
// starts, or the check of a load balancer. Nobody was refused.
const ReasonClosedByPeer = "closed by peer"

// HandshakeFailureReason says in a few words, of which there are few, why a handshake failed.
func HandshakeFailureReason(err error) string {
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, net.ErrClosed): // by us, to make room
		return "too many connections"
	case errors.Is(err, ErrNotRecorded):
		return "unrecorded certificate"
	case errors.Is(err, errNoWitness):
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
		return "timeout"
	case strings.Contains(err.Error(), "didn't provide a certificate"): // an error without a type
		return "no certificate"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ReasonClosedByPeer
	}
	return "protocol error"
}
