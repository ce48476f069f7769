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

// markerWriter implements [synthetic.Writer]. It increments the counter in this witness's row of
// the test table quorate.marker. A counter that is lower after a promotion shows lost writes.
type markerWriter struct {
	driver    *Driver
	conn      *pgclient.Conn
	lastValue int64 // lastValue is the last counter value that was seen, or unknownValue.
}

// unknownValue means that the counter has not been read yet. It matches no stored value.
const unknownValue = -1

// timelineSQL returns the timeline on which a primary writes. The control file shows that timeline
// only after the next checkpoint.
const timelineSQL = `('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::bigint`

// markSQL increments the counter, but only if it has the value that the client last saw. A write
// whose response never arrives therefore cannot overwrite the evidence of lost writes.
//
// An abandoned write can hold the row lock while it waits forever for a standby. Without
// lock_timeout, later writes would queue behind it until no connection is left.
//
// The result has the old counter, the timeline, the transaction ID and WAL position of the write
// (NULL if nothing was written), the position at which the server was promoted, and whether commits
// wait for a standby.
const markSQL = `SET LOCAL lock_timeout = 500;
WITH old AS (SELECT coalesce((SELECT n FROM quorate.marker WHERE witness = %[1]s), 0) AS n, ` + timelineSQL +
	` AS timeline),
new AS (INSERT INTO quorate.marker AS m SELECT %[1]s, n + 1, timeline, clock_timestamp() FROM old WHERE n = %[2]d
  ON CONFLICT (witness) DO UPDATE SET n = excluded.n, timeline = excluded.timeline, at = excluded.at WHERE m.n = %[2]d
  RETURNING pg_current_xact_id() AS xid, pg_current_wal_insert_lsn() - '0/0' AS position)
SELECT n, timeline, xid, position, pg_last_wal_replay_lsn() - '0/0',
  (current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local'))::int
FROM old LEFT JOIN new ON true`

func (m *markerWriter) Close() {
	if m.conn != nil {
		m.conn.Close()
		m.conn = nil
	}
}

// Write makes one test write, and records its result in attempt. If the counter differs from the
// expected value, as it does on the first write or after data loss, Write adopts the stored value
// and tries again. It returns an error unless the write is confirmed.
func (m *markerWriter) Write(
	ctx context.Context, connect func(context.Context) (net.Conn, error), attempt *synthetic.Attempt,
) error {
	if m.conn == nil || m.conn.IsClosed() {
		isProxied := m.driver.client.Address != ""
		var err error
		if m.conn, err = connectAndLogin(ctx, connect, m.driver.clientLogin, isProxied); err != nil {
			return err
		}
	}
	for range 3 {
		result, err := m.conn.Query(ctx, fmt.Sprintf(markSQL, pgclient.Quote(m.driver.client.Node.Name()), m.lastValue))
		if err != nil {
			if m.conn.IsClosed() && m.lastValue != unknownValue {
				// The response was lost, so the write may or may not have been committed.
				attempt.Result = synthetic.InDoubt
				attempt.WrittenValue = m.lastValue + 1
			}
			return annotateSetupError(err)
		}
		if len(result.Rows) != 1 || len(result.Rows[0]) != 6 {
			return errors.New("the test write returned an unexpected result. Check that the schema `quorate` matches " +
				"the setup SQL in docs/guides/measuring.md")
		}
		row := result.Rows[0]
		m.lastValue = int64(parseNumber(row[0]))
		if attempt.Timeline == 0 { // This is the first response in this attempt.
			attempt.FoundValue = m.lastValue
		}
		attempt.Timeline = uint32(parseNumber(row[1]))
		attempt.XID = parseNumber(row[2])
		attempt.Position = parseNumber(row[3])
		attempt.ForkPosition = parseNumber(row[4])
		attempt.Sync = row[5] == "1"
		if attempt.XID == 0 { // Nothing was written, because the counter had another value.
			continue
		}
		m.lastValue++
		attempt.WrittenValue = m.lastValue
		attempt.Result = synthetic.Confirmed
		// The warning "canceling wait for synchronous replication" has this code in every language.
		isCanceledWait := func(e *pgclient.Error) bool { return e.Code == "01000" }
		if i := slices.IndexFunc(result.Warnings, isCanceledWait); i >= 0 && attempt.Sync {
			attempt.Result = synthetic.Unreplicated
			return result.Warnings[i]
		}
		return nil
	}
	return errors.New("another client keeps overwriting the test row in table quorate.marker. Check whether two " +
		"Quorate endpoints point to the same database")
}

// parseNumber parses the value of a numeric column. It returns 0 for NULL.
func parseNumber(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// annotateSetupError adds a reference to the setup instructions if err shows that the database has
// not been prepared for Quorate. It returns other errors unchanged.
func annotateSetupError(err error) error {
	if isMissingObject(err) {
		return fmt.Errorf("the database is not prepared for Quorate (%w). "+
			"Run the setup SQL in docs/guides/measuring.md", err)
	}
	return err
}

// isMissingObject reports whether err is PostgreSQL's error for a missing schema, table, column,
// function or privilege.
func isMissingObject(err error) bool {
	var e *pgclient.Error
	return errors.As(err, &e) && slices.Contains([]string{"3F000", "42P01", "42703", "42883", "42501"}, e.Code)
}
