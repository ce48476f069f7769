package etcdapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/cluster"
)

// DefaultQuota is the default for Limits.QuotaBytes, in bytes.
const DefaultQuota = cluster.SharedQuota

// Limits bounds the memory that clients can occupy on a witness. A zero field selects its default.
type Limits struct {
	// MaxWatches bounds the watches of all streams, and MaxWatchesPerStream those of one stream.
	// Further watches are rejected. The defaults are 20,000 and 4096.
	MaxWatches, MaxWatchesPerStream int
	// WriteTimeout is how long a client may leave response data unread before its stream, or its
	// HTTP/1 connection, is aborted. The default is 30 s. TCP detects a client that has vanished
	// sooner.
	WriteTimeout time.Duration
	// BodyTimeout is how long the body of a request may take to arrive. The default is 5 s.
	BodyTimeout time.Duration
	// QuotaBytes bounds the size of the key space including its history; see kv.Store.Size. Above
	// this size, only requests that do not enlarge the key space are served. The default is 64 MiB.
	QuotaBytes int64
}

func (l Limits) withDefaults() Limits {
	return Limits{
		MaxWatches: cmp.Or(l.MaxWatches, 20_000), MaxWatchesPerStream: cmp.Or(l.MaxWatchesPerStream, 4096),
		WriteTimeout: cmp.Or(l.WriteTimeout, 30*time.Second), BodyTimeout: cmp.Or(l.BodyTimeout, 5*time.Second),
		QuotaBytes: cmp.Or(l.QuotaBytes, DefaultQuota),
	}
}

// streamsPerConn bounds the requests that run at once on one HTTP/2 connection.
const streamsPerConn = 2048

// timeoutWriter aborts a response if the client does not read it. The timeout applies to each
// write, so streams can stay open. Blocked writes need a limit because each pins one message and
// the state from which that message was built.
type timeoutWriter struct {
	http.ResponseWriter
	timeout time.Duration
	timer   *time.Timer
}

// newTimeoutWriter returns a writer whose timer is stopped. Each write arms the timer for the
// duration of that write.
func newTimeoutWriter(w http.ResponseWriter, timeout time.Duration) *timeoutWriter {
	rc := http.NewResponseController(w)
	t := panics.AfterFunc(timeout, func() {
		// A deadline in the past fails the blocked write, which ends the handler.
		_ = rc.SetWriteDeadline(time.Unix(1, 0))
	})
	t.Stop()
	return &timeoutWriter{w, timeout, t}
}

func (p *timeoutWriter) Write(b []byte) (int, error) {
	p.timer.Reset(p.timeout)
	defer p.timer.Stop()
	return p.ResponseWriter.Write(b)
}

// Flush implements http.Flusher, which the gRPC server and the gateway require.
func (p *timeoutWriter) Flush() {
	p.timer.Reset(p.timeout)
	defer p.timer.Stop()
	_ = http.NewResponseController(p.ResponseWriter).Flush() // The next write reports any error.
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (p *timeoutWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// noFlushWriter ignores flushes, so that a response is sent together with its end. This matters for
// responses that the gateway treats as a stream, such as that of a lease renewal.
type noFlushWriter struct{ http.ResponseWriter }

// Flush implements http.Flusher.
func (noFlushWriter) Flush() {}
