package synthetic

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// secondLoginDelay is how long a connection may go without a response before a second connection is
// tried.
const secondLoginDelay = 250 * time.Millisecond

// ErrLoginTimeout means that no login finished before the context ended.
var ErrLoginTimeout = errors.New("the database server did not respond in time")

// Login connects to a server, and calls open to log in. If open fails, it must close the
// connection.
//
// A proxy accepts a connection and then tries a dead server for seconds, although it would route a
// new connection to the new primary. If proxied is set, Login therefore starts a second connection
// while no server has answered. A server that is merely slow gets at most two at a time.
func Login[S interface{ Close() }](
	ctx context.Context,
	connect func(context.Context) (net.Conn, error),
	open func(context.Context, net.Conn) (S, error),
	proxied bool,
) (S, error) {
	var group panics.Group
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		session S
		err     error
	}
	var hasResponded atomic.Bool
	results := make(chan result)
	startLogin := func() context.CancelFunc {
		ctx, abandon := context.WithCancel(ctx)
		group.Go(func() {
			var session S
			raw, err := connect(ctx)
			if err == nil {
				session, err = open(ctx, observedConn{raw, &hasResponded})
			}
			if ctx.Err() != context.Canceled { // The result of an abandoned login is ignored.
				select {
				case results <- result{session, err}:
					return
				case <-ctx.Done():
				}
			}
			if err == nil {
				session.Close()
			}
		})
		return abandon
	}
	startLogin()
	abandon := func() {} // The first login is never abandoned.
	for {
		select {
		case r := <-results:
			return r.session, r.err
		case <-ctx.Done():
			var none S
			return none, ErrLoginTimeout
		case <-time.After(secondLoginDelay):
			if proxied && !hasResponded.Load() {
				abandon()
				abandon = startLogin()
			}
		}
	}
}

// observedConn is a connection that records whether the server has sent anything.
type observedConn struct {
	net.Conn
	hasResponded *atomic.Bool
}

func (l observedConn) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if n > 0 {
		l.hasResponded.Store(true)
	}
	return n, err
}
