package connlimit

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// ErrQuotaExceeded is returned when reading a request body would exceed the memory quota of the
// client. That quota limits the bytes that the client's connections hold together, beyond the
// BaseBytesPerConn that each connection may always use.
var ErrQuotaExceeded = errors.New("this client has too many unfinished requests on this witness. " +
	"Send fewer requests at the same time")

// LimitRequestBodies returns a handler that counts the bytes that next reads from a request body
// against the memory quota of the connection, until next returns.
func (l *Limiter) LimitRequestBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != http.NoBody {
			announced := int(min(r.ContentLength, 3<<20))
			b := &countingBody{ReadCloser: r.Body, ctx: r.Context(), conn: l.Lookup(r.RemoteAddr), announced: announced}
			defer func() { b.conn.AddBytes(-b.reserved) }()
			// Use a copy, because net/http inspects the body of the original request.
			r = r.WithContext(r.Context())
			r.Body = b
		}
		next.ServeHTTP(w, r)
	})
}

// countingBody is a request body that reserves memory quota for the bytes that are read from it.
type countingBody struct {
	io.ReadCloser
	ctx       context.Context
	conn      *Conn
	read      int // This many bytes have been read.
	reserved  int // This many bytes are reserved in the quota.
	announced int // This is the Content-Length, capped at 3 MiB, or -1 if it is unknown.
}

// Read reserves quota once the body is no longer small, and returns ErrQuotaExceeded if none
// becomes free within a second. It reserves the whole announced length at once, so that two
// half-read bodies cannot wait for each other's quota.
func (b *countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.read += n; b.read > max(b.reserved, BaseBytesPerConn/4) {
		// Reserve at least the announced length. If that is unknown or too small, reserve the
		// shortfall twice, so that the next reads do not each need a reservation.
		more := max(b.announced, 2*b.read-b.reserved) - b.reserved
		if !b.conn.ReserveBytes(b.ctx, more, time.Second) {
			return 0, ErrQuotaExceeded
		}
		b.reserved += more
	}
	return n, err
}

// streamBytes is the memory that is counted for the goroutine and the buffers of one HTTP/2
// request, in addition to its headers.
const streamBytes = 16 << 10

// LimitResponses returns a handler that counts each write of a response against the memory quota of
// the connection until the client has accepted it. It aborts a response that exceeds the quota. One
// HTTP/2 connection can carry many requests, so each such request is also counted.
func (l *Limiter) LimitResponses(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := l.Lookup(r.RemoteAddr)
		if r.ProtoMajor > 1 {
			size := streamBytes + len(r.RequestURI)
			for name, values := range r.Header {
				for _, v := range values {
					size += len(name) + len(v)
				}
			}
			if !conn.TryReserveBytes(size) {
				panic(http.ErrAbortHandler)
			}
			defer conn.AddBytes(-size)
		}
		next.ServeHTTP(countingResponseWriter{w, conn}, r)
	})
}

// countingResponseWriter counts the bytes of each Write against the memory quota while that Write
// is in progress.
type countingResponseWriter struct {
	http.ResponseWriter
	conn *Conn
}

func (a countingResponseWriter) Write(p []byte) (int, error) {
	// A short response, such as the outcome of a request, is sent even if the quota is exhausted.
	if len(p) <= BaseBytesPerConn {
		a.conn.AddBytes(len(p))
	} else if !a.conn.TryReserveBytes(len(p)) {
		panic(http.ErrAbortHandler) // Waiting for quota would keep the response in memory.
	}
	defer a.conn.AddBytes(-len(p))
	return a.ResponseWriter.Write(p)
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (a countingResponseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }
