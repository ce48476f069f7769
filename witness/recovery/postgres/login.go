package postgres

import (
	"context"
	"net"

	"quorate/witness/recovery/postgres/wire"
	"quorate/witness/recovery/synthetic"
)

// login connects and logs in. See [synthetic.Login] for proxied.
func login(
	ctx context.Context, connect func(context.Context) (net.Conn, error), cfg wire.Config, proxied bool,
) (*wire.Conn, error) {
	return synthetic.Login(ctx, connect, func(ctx context.Context, raw net.Conn) (*wire.Conn, error) {
		conn, err := wire.Open(ctx, raw, cfg)
		if err != nil {
			conn.Close()
		}
		return conn, err
	}, proxied)
}
