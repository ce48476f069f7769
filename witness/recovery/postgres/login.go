package postgres

import (
	"context"
	"net"

	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// login connects and logs in. See [synthetic.Login] for proxied.
func login(
	ctx context.Context, connect func(context.Context) (net.Conn, error), cfg pgclient.Config, proxied bool,
) (*pgclient.Conn, error) {
	return synthetic.Login(ctx, connect, func(ctx context.Context, raw net.Conn) (*pgclient.Conn, error) {
		return pgclient.Open(ctx, raw, cfg)
	}, proxied)
}
