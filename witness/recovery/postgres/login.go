package postgres

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"quorate/internal/panics"
	"quorate/witness/recovery/postgres/wire"
)

// silence is for how long a connection may say nothing before another is tried beside it.
const silence = 250 * time.Millisecond

// login connects and logs in. A proxy takes a connection and then tries a server that is gone for seconds, while it would give a
// new one to the new primary: so with proxied the first is raced by a fresh one until any has been answered. A server that is
// only slow gets two at a time at most.
func login(ctx context.Context, connect func(context.Context) (net.Conn, error), cfg wire.Config, proxied bool) (*wire.Conn, error) {
	var group panics.Group
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn *wire.Conn
		err  error
	}
	var heard atomic.Bool
	results := make(chan result)
	begin := func() context.CancelFunc {
		ctx, giveUp := context.WithCancel(ctx)
		group.Go(func() {
			var conn *wire.Conn
			raw, err := connect(ctx)
			if err == nil {
				conn, err = wire.Open(ctx, listened{raw, &heard}, cfg)
			}
			if ctx.Err() != context.Canceled { // one that was given up has no say
				select {
				case results <- result{conn, err}:
					return
				case <-ctx.Done():
				}
			}
			if conn != nil {
				conn.Close()
			}
		})
		return giveUp
	}
	begin()
	for giveUp := func() {}; ; {
		select {
		case r := <-results:
			return r.conn, r.err
		case <-ctx.Done():
			return nil, errSilent
		case <-time.After(silence):
			if proxied && !heard.Load() {
				giveUp()
				giveUp = begin()
			}
		}
	}
}

var errSilent = errors.New("the server does not answer in time")

// listened notes that the other end has said something.
type listened struct {
	net.Conn
	heard *atomic.Bool
}

func (l listened) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if n > 0 {
		l.heard.Store(true)
	}
	return n, err
}
