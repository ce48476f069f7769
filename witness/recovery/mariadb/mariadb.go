// Package mariadb is the endpoint driver "mariadb". It measures the recovery time (RTO) and data
// loss (RPO) of a MariaDB cluster by committing real writes. docs/guides/measuring.md has the SQL
// that creates its account and table.
package mariadb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"regexp"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/internal/clienttls"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// Open returns a test client that increments a counter in the endpoint's database. It reports all
// invalid settings in one error, and does not connect to the database.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*synthetic.Counter, error) {
	clientSettings, err := synthetic.ParseSettings(settings,
		append([]string{"user", "password", "database"}, clienttls.SettingKeys...)...)
	policy, tlsErr := clienttls.Parse(settings)

	config := mysql.NewConfig()
	config.User = cmp.Or(settings["user"], "quorate")
	config.Passwd = settings["password"]
	config.DBName = cmp.Or(settings["database"], "quorate")
	config.TLS = policy.Config
	config.AllowFallbackToPlaintext = !policy.Required
	config.InterpolateParams = true
	config.Logger = &mysql.NopLogger{}
	// An abandoned commit keeps its row lock while it waits for a replica or for disk space.
	// Without a short timeout, later attempts would queue behind it until no connection is left.
	config.Params = map[string]string{"autocommit": "1", "innodb_lock_wait_timeout": "1", "lock_wait_timeout": "1"}

	db := synthetic.Database{Port: 3306, Description: "updates a marker row"}
	db.Open = func(ctx context.Context, raw net.Conn) (synthetic.Session, error) {
		session, err := openSession(ctx, config, raw)
		if err != nil {
			_ = raw.Close()
			return nil, annotateSetupError(err)
		}
		return session, nil
	}
	return synthetic.NewCounter(env, spec.Cluster, clientSettings, db), errors.Join(err, tlsErr)
}

// session implements [synthetic.Session] on a single connection. Its pool never opens a second one.
type session struct {
	pool    *sql.DB
	conn    *sql.Conn
	limited *limitedConn
}

// openSession logs in over the connection raw, and checks that the account cannot write to a
// replica.
func openSession(ctx context.Context, config *mysql.Config, raw net.Conn) (*session, error) {
	s := &session{limited: &limitedConn{Conn: raw, remaining: maxResponse}}
	config = config.Clone()
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) { return s.limited, nil }
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	s.pool = sql.OpenDB(connector)
	if s.conn, err = s.pool.Conn(ctx); err != nil {
		_ = s.pool.Close()
		return nil, err
	}
	if err := s.checkGrants(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *session) Close() {
	_ = s.conn.Close()
	_ = s.pool.Close()
}

// ignoresReadOnly matches a grant that lets an account write although read_only is on.
var ignoresReadOnly = regexp.MustCompile(`^GRANT .*\b(ALL PRIVILEGES|SUPER|READ_ONLY ADMIN)\b.* ON \*\.\* TO `)

// checkGrants rejects an account that could write on a replica. The check in Read is not enough,
// because the server may be demoted between the read and the write.
func (s *session) checkGrants(ctx context.Context) error {
	rows, err := s.conn.QueryContext(ctx, "SHOW GRANTS")
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var grant string
		if err := rows.Scan(&grant); err != nil {
			return err
		}
		// Only the privilege is quoted, because the grant also contains the password hash.
		if match := ignoresReadOnly.FindStringSubmatch(grant); match != nil {
			return fmt.Errorf("%w. Quorate's account has the privilege %s, so it could write to a replica despite "+
				"read_only. Revoke that privilege",
				synthetic.ErrSetup, match[1])
		}
	}
	return rows.Err()
}

const readSQL = `SELECT COALESCE((SELECT n FROM marker WHERE witness = ?), 0), @@server_id, @@read_only,
  (SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'SLAVE_RUNNING'),
  (SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'RPL_SEMI_SYNC_MASTER_STATUS')`

// Read returns the counter of the named witness. It returns an error if the server is read-only or
// replicates from another server, because only a primary may be written to.
func (s *session) Read(ctx context.Context, name string) (synthetic.Reading, error) {
	s.limited.remaining = maxResponse
	var reading synthetic.Reading
	var readOnly string
	var replicating, semiSync sql.NullString
	row := s.conn.QueryRowContext(ctx, readSQL, name)
	if err := row.Scan(&reading.Value, &reading.Server, &readOnly, &replicating, &semiSync); err != nil {
		return reading, annotateSetupError(err)
	}
	if readOnly != "0" && readOnly != "OFF" {
		return reading, fmt.Errorf("%w: read_only is on", synthetic.ErrNotPrimary)
	}
	if replicating.String == "ON" {
		return reading, fmt.Errorf("%w: it replicates from another server", synthetic.ErrNotPrimary)
	}
	reading.Synchronous = semiSync.String == "ON"
	return reading, nil
}

// incrementSQL uses LAST_INSERT_ID to return the new value in the response to the commit.
const incrementSQL = `INSERT INTO marker (witness, n) VALUES (?, LAST_INSERT_ID(1))
  ON DUPLICATE KEY UPDATE n = LAST_INSERT_ID(n + 1)`

// These are MariaDB's error numbers.
const (
	errDatabaseDenied  = 1044
	errAccessDenied    = 1045
	errUnknownDatabase = 1049
	errTableDenied     = 1142
	errColumnDenied    = 1143
	errUnknownTable    = 1146
	errLockTimeout     = 1205
	errReadOnly        = 1290
)

// Increment adds 1 to the counter of the named witness, and returns the new value. The result is
// Failed if the server has certainly rejected the write, and InDoubt after any other error. A
// synchronous write needs no extra step, because the server itself waits for a replica.
func (s *session) Increment(ctx context.Context, name string, _ bool) (int64, synthetic.Result, error) {
	response, err := s.conn.ExecContext(ctx, incrementSQL, name)
	if err == nil {
		n, _ := response.LastInsertId() // The MySQL driver never returns an error here.
		return n, synthetic.Confirmed, nil
	}
	switch errorNumber(err) {
	case errTableDenied, errColumnDenied, errUnknownTable, errLockTimeout, errReadOnly:
		return 0, synthetic.Failed, annotateSetupError(err)
	}
	// Other errors, such as a killed connection, can occur after the commit.
	return 0, synthetic.InDoubt, err
}

// errorNumber returns MariaDB's number for an error, or 0 if the error did not come from the
// server.
func errorNumber(err error) uint16 {
	if serverErr, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return serverErr.Number
	}
	return 0
}

// annotateSetupError wraps err in synthetic.ErrSetup if the account, the database, the table or a
// privilege is missing. It returns other errors unchanged.
func annotateSetupError(err error) error {
	switch errorNumber(err) {
	case errDatabaseDenied, errAccessDenied, errUnknownDatabase, errTableDenied, errColumnDenied, errUnknownTable:
		return fmt.Errorf("%w. Cause: %w", synthetic.ErrSetup, err)
	}
	return err
}

// maxResponse is the number of bytes that a server may send for one login or one attempt.
const maxResponse = 1 << 20

// limitedConn keeps a faulty server from filling the memory of a witness.
type limitedConn struct {
	net.Conn
	remaining int
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.remaining <= 0 {
		return 0, errors.New("the server sent too much data for a MariaDB response. " +
			"Check that the address belongs to a MariaDB server")
	}
	n, err := c.Conn.Read(p)
	c.remaining -= n
	return n, err
}
