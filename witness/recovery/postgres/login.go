package postgres

import (
	"context"
	"net"

	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// connectAndLogin opens a PostgreSQL session. If proxied is set, it starts a second connection
// while no server has responded, because a proxy may hold the first one for a dead server. See
// [synthetic.Login].
func connectAndLogin(
	ctx context.Context, connect func(context.Context) (net.Conn, error), cfg pgclient.Config, proxied bool,
) (*pgclient.Conn, error) {
	return synthetic.Login(ctx, connect, func(ctx context.Context, raw net.Conn) (*pgclient.Conn, error) {
		return pgclient.Open(ctx, raw, cfg)
	}, proxied)
}
