package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// marker writes the row of this witness.
type marker struct {
	driver *Driver
	conn   *pgclient.Conn
	known  int64 // the number that it last saw in the row
}

const unknown = -1

// timelineSQL is the timeline on which a primary writes. The control file has it only after the next checkpoint.
const timelineSQL = `('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::bigint`

// markSQL counts the row on by one, but only from a number that the client has seen: the proof of a loss is not overwritten by a
// write whose answer never comes. One that was given up may wait for a standby for ever, with the row's lock; without lock_timeout
// its successors would pile up behind it until no connection is left.
const markSQL = `SET LOCAL lock_timeout = 500;
WITH old AS (SELECT coalesce((SELECT n FROM quorate.marker WHERE witness = %[1]s), 0) AS n, ` + timelineSQL + ` AS timeline),
new AS (INSERT INTO quorate.marker AS m SELECT %[1]s, n + 1, timeline, clock_timestamp() FROM old WHERE n = %[2]d
  ON CONFLICT (witness) DO UPDATE SET n = excluded.n, timeline = excluded.timeline, at = excluded.at WHERE m.n = %[2]d
  RETURNING pg_current_xact_id() AS xid, pg_current_wal_insert_lsn() - '0/0' AS position)
SELECT n, timeline, xid, position, pg_last_wal_replay_lsn() - '0/0',
  (current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local'))::int
FROM old LEFT JOIN new ON true`

func (m *marker) Close() {
	if m.conn != nil {
		m.conn.Close()
		m.conn = nil
	}
}

func (m *marker) Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *synthetic.Attempt) error {
	if m.conn == nil || m.conn.IsClosed() {
		var err error
		if m.conn, err = login(ctx, connect, m.driver.clientLogin, m.driver.client.Address != ""); err != nil {
			return err
		}
	}
	for range 3 {
		answer, err := m.conn.Query(ctx, fmt.Sprintf(markSQL, pgclient.Quote(m.driver.client.Node.Name()), m.known))
		if err != nil {
			if m.conn.IsClosed() && m.known != unknown {
				a.Result, a.WrittenValue = synthetic.InDoubt, m.known+1
			}
			return explained(err)
		}
		if len(answer.Rows) != 1 || len(answer.Rows[0]) != 6 {
			return errors.New("the server returned an unexpected query result")
		}
		row := answer.Rows[0]
		if m.known = int64(number(row[0])); a.Timeline == 0 {
			a.FoundValue = m.known
		}
		a.Timeline, a.XID, a.Position, a.ForkPosition, a.Sync = uint32(number(row[1])), number(row[2]), number(row[3]), number(row[4]), row[5] == "1"
		if a.XID == 0 {
			continue
		}
		m.known++
		a.WrittenValue, a.Result = m.known, synthetic.Confirmed
		// "canceling wait for synchronous replication": it has this code in every language.
		if i := slices.IndexFunc(answer.Warnings, func(e *pgclient.Error) bool { return e.Code == "01000" }); i >= 0 && a.Sync {
			a.Result = synthetic.Unreplicated
			return answer.Warnings[i]
		}
		return nil
	}
	return errors.New("another client is updating this witness's row in the test table quorate.marker. " +
		"Two endpoints may be sharing this database. Use a separate database for each endpoint")
}

// number reads a column; NULL is 0.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// explained adds what to do to the refusals that come from a database which was not prepared.
func explained(err error) error {
	if missing(err) {
		return fmt.Errorf("the database is not prepared for Quorate. Run the setup SQL in docs/guides/measuring.md. Cause: %w", err)
	}
	return err
}

// missing says whether a schema, a table, a function or a right is not there.
func missing(err error) bool {
	var e *pgclient.Error
	return errors.As(err, &e) && slices.Contains([]string{"3F000", "42P01", "42883", "42501"}, e.Code)
}
