package postgres

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/quorate/quorate/witness/recovery/pgclient"
)

// probeSQL has lock_timeout for the reason that markSQL has it. Its timeline is 0, which no standby is judged by.
const probeSQL = `SET LOCAL lock_timeout = 500;
INSERT INTO quorate.marker VALUES (%s, %s, 0, clock_timestamp()) ON CONFLICT (witness) DO UPDATE SET n = excluded.n, at = excluded.at`

// WriteAndRead logs in as a new client would, commits a number to a row of the marker table, and reads it in another transaction.
// The row must not be that of a witness. It returns through which name or address it went, also with an error.
func (d *Driver) WriteAndRead(ctx context.Context, row string) (through string, err error) {
	through = d.client.DescribeTarget()
	raw, err := d.client.DialPrimary(ctx)
	if err != nil {
		return through, err
	}
	conn, err := pgclient.Open(ctx, raw, d.clientLogin)
	if err != nil {
		return through, err
	}
	defer conn.Close()
	n := strconv.FormatInt(rand.Int64(), 10)
	if _, err := conn.Query(ctx, fmt.Sprintf(probeSQL, pgclient.Quote(row), n)); err != nil {
		return through, fmt.Errorf("the test write failed: %w", explained(err))
	}
	answer, err := conn.Query(ctx, "SELECT n FROM quorate.marker WHERE witness = "+pgclient.Quote(row))
	if err == nil && (len(answer.Rows) != 1 || !slices.Equal(answer.Rows[0], []string{n})) {
		err = errors.New("the committed test value could not be read back. Check whether a proxy sends reads to a replica")
	}
	return through, err
}

// IsSetupError says whether an error is the server's word that the role, its password, the database, the table or a right is wrong.
func IsSetupError(err error) bool {
	e, ok := errors.AsType[*pgclient.Error](err)
	return missing(err) || ok && slices.Contains([]string{"28000", "28P01", "3D000"}, e.Code)
}
