package postgres

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"

	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// probeSQL writes a value to a row of the test table. lock_timeout keeps later writes from queuing
// behind one that waits forever for a standby. The row gets timeline 0, so that it does not affect
// how the timeline of a standby is determined.
const probeSQL = `SET LOCAL lock_timeout = 500;
INSERT INTO quorate.marker VALUES (%s, %s, 0, clock_timestamp()) ON CONFLICT (witness) DO UPDATE SET n = excluded.n, at = excluded.at`

// WriteAndRead logs in as a new client would, commits a random number to the named row of the test
// table, and reads it back in another transaction. The row must not be that of a witness. It
// returns a description of the name or address to which it connected, even if there is an error.
func (d *Driver) WriteAndRead(ctx context.Context, row string) (target string, err error) {
	target = d.client.DescribeTarget()
	raw, err := d.client.DialPrimary(ctx)
	if err != nil {
		return target, err
	}
	conn, err := pgclient.Open(ctx, raw, d.clientLogin)
	if err != nil {
		return target, err
	}
	defer conn.Close()
	value := strconv.FormatInt(rand.Int64(), 10)
	if _, err := conn.Query(ctx, fmt.Sprintf(probeSQL, pgclient.Quote(row), value)); err != nil {
		return target, fmt.Errorf("the test write failed: %w", annotateSetupError(err))
	}
	result, err := conn.Query(ctx, "SELECT n FROM quorate.marker WHERE witness = "+pgclient.Quote(row))
	if err == nil && (len(result.Rows) != 1 || !slices.Equal(result.Rows[0], []string{value})) {
		err = errors.New("the committed test value could not be read back. " +
			"Check whether a proxy sends reads to a replica")
	}
	return target, err
}

// Identify logs in over raw, and identifies the server by its start time, which has microseconds.
// It accepts a certificate for the named host, and closes raw.
func (d *Driver) Identify(ctx context.Context, raw net.Conn, host string) (synthetic.Identity, error) {
	login := d.login
	login.HostNames = func(string) []string { return []string{host} }
	conn, err := pgclient.Open(ctx, raw, login)
	if err != nil {
		return synthetic.Identity{}, err
	}
	defer conn.Close()
	result, err := conn.Query(ctx, "SELECT pg_postmaster_start_time(), pg_is_in_recovery()")
	if err != nil {
		return synthetic.Identity{}, err
	}
	if len(result.Rows) != 1 || len(result.Rows[0]) != 2 {
		return synthetic.Identity{}, errors.New("the server sent an unexpected query result when asked for its start " +
			"time. Check that the address leads to PostgreSQL")
	}
	return synthetic.Identity{Server: result.Rows[0][0], IsPrimary: result.Rows[0][1] == "f"}, nil
}

// IsSetupError reports whether the server has rejected the role or its password, or has reported a
// missing database, schema, table, function or privilege.
func IsSetupError(err error) bool {
	e, ok := errors.AsType[*pgclient.Error](err)
	return isMissingObject(err) || ok && slices.Contains([]string{"28000", "28P01", "3D000"}, e.Code)
}
