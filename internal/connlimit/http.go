package connlimit

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// ErrQuotaExceeded ends a body for which its sender has no room.
var ErrQuotaExceeded = errors.New("this client has too many unfinished requests or unread responses on this witness")

// LimitRequestBodies counts what a handler has read of a request until it returns.
func (l *Limiter) LimitRequestBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != http.NoBody {
			b := &body{ReadCloser: r.Body, ctx: r.Context(), guest: l.Lookup(r.RemoteAddr), ahead: int(min(r.ContentLength, 3<<20))}
			defer func() { b.guest.AddBytes(-b.held) }()
			r = r.WithContext(r.Context()) // net/http looks at the body of its own
			r.Body = b
		}
		next.ServeHTTP(w, r)
	})
}

type body struct {
	io.ReadCloser
	ctx               context.Context
	guest             *Conn
	read, held, ahead int
}

// Read takes room for what was announced at once, up to 3 MiB, so that two bodies do not wait for each other's half.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.read += n; b.read > max(b.held, BaseBytesPerConn/4) {
		more := max(b.ahead, 2*b.read-b.held) - b.held
		if !b.guest.ReserveBytes(b.ctx, more, time.Second) {
			return 0, ErrQuotaExceeded
		}
		b.held += more
	}
	return n, err
}

// streamBytes is what a request of HTTP/2 is counted as, beside its header: its goroutine and buffers.
const streamBytes = 16 << 10

// LimitResponses counts each piece of an answer until the client has taken it, and breaks off one for which there is no room. With
// HTTP/2 one connection has many requests, so each of them counts too.
func (l *Limiter) LimitResponses(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		guest := l.Lookup(r.RemoteAddr)
		if r.ProtoMajor > 1 {
			size := streamBytes + len(r.RequestURI)
			for name, values := range r.Header {
				for _, v := range values {
					size += len(name) + len(v)
				}
			}
			if !guest.TryReserveBytes(size) {
				panic(http.ErrAbortHandler)
			}
			defer guest.AddBytes(-size)
		}
		next.ServeHTTP(answer{w, guest}, r)
	})
}

type answer struct {
	http.ResponseWriter
	guest *Conn
}

func (a answer) Write(p []byte) (int, error) {
	if len(p) <= BaseBytesPerConn { // the outcome of an order is short, and always told
		a.guest.AddBytes(len(p))
	} else if !a.guest.TryReserveBytes(len(p)) {
		panic(http.ErrAbortHandler) // to wait would be to keep it
	}
	defer a.guest.AddBytes(-len(p))
	return a.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (a answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
