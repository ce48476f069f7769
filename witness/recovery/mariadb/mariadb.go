// Package mariadb is the endpoint driver mariadb. It measures the RTO and RPO of a MariaDB cluster
// by committing real writes. docs/guides/measuring.md has the SQL that creates its account and table.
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

// Open returns all errors in the settings at once, and connects to nothing.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*synthetic.Counter, error) {
	s, err := synthetic.ParseSettings(settings, append([]string{"user", "password", "database"}, clienttls.SettingKeys...)...)
	policy, tlsErr := clienttls.Parse(settings)

	config := mysql.NewConfig()
	config.User = cmp.Or(settings["user"], "quorate")
	config.Passwd = settings["password"]
	config.DBName = cmp.Or(settings["database"], "quorate")
	config.TLS = policy.Config
	config.AllowFallbackToPlaintext = !policy.Required
	config.InterpolateParams = true
	config.Logger = &mysql.NopLogger{}
	// An abandoned commit keeps its row lock while it waits for a replica or for disk space. Without
	// a short timeout, later attempts would queue behind it until no connection is left.
	config.Params = map[string]string{"autocommit": "1", "innodb_lock_wait_timeout": "1", "lock_wait_timeout": "1"}

	db := synthetic.Database{Port: 3306, Description: "updates a marker row"}
	db.Open = func(ctx context.Context, raw net.Conn) (synthetic.Session, error) {
		session, err := login(ctx, config, raw)
		if err != nil {
			_ = raw.Close()
			return nil, explain(err)
		}
		return session, nil
	}
	return synthetic.NewCounter(env, spec.Cluster, s, db), errors.Join(err, tlsErr)
}

// session is one connection. Its pool never opens a second one.
type session struct {
	pool    *sql.DB
	conn    *sql.Conn
	limited *limitedConn
}

func login(ctx context.Context, config *mysql.Config, raw net.Conn) (*session, error) {
	s := &session{limited: &limitedConn{Conn: raw, left: maxResponse}}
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
			return fmt.Errorf("%w. Quorate's account has the privilege %s, so it could write to a replica despite read_only",
				synthetic.ErrSetup, match[1])
		}
	}
	return rows.Err()
}

const readSQL = `SELECT COALESCE((SELECT n FROM marker WHERE witness = ?), 0), @@server_id, @@read_only,
  (SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'SLAVE_RUNNING'),
  (SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'RPL_SEMI_SYNC_MASTER_STATUS')`

func (s *session) Read(ctx context.Context, name string) (synthetic.Reading, error) {
	s.limited.left = maxResponse
	var reading synthetic.Reading
	var readOnly string
	var replicating, semiSync sql.NullString
	row := s.conn.QueryRowContext(ctx, readSQL, name)
	if err := row.Scan(&reading.Value, &reading.Server, &readOnly, &replicating, &semiSync); err != nil {
		return reading, explain(err)
	}
	if readOnly != "0" && readOnly != "OFF" {
		return reading, errors.New("the server is not a primary: read_only is on")
	}
	if replicating.String == "ON" {
		return reading, errors.New("the server is not a primary: it replicates from another server")
	}
	reading.Synchronous = semiSync.String == "ON"
	return reading, nil
}

// incrementSQL uses LAST_INSERT_ID to return the new value in the response to the commit.
const incrementSQL = `INSERT INTO marker (witness, n) VALUES (?, LAST_INSERT_ID(1))
  ON DUPLICATE KEY UPDATE n = LAST_INSERT_ID(n + 1)`

// The numbers of the server's errors.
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

// Increment needs no extra step for a synchronous write, because the server itself waits.
func (s *session) Increment(ctx context.Context, name string, _ bool) (int64, synthetic.Result, error) {
	response, err := s.conn.ExecContext(ctx, incrementSQL, name)
	if err == nil {
		n, _ := response.LastInsertId() // The MySQL driver never returns an error here.
		return n, synthetic.Confirmed, nil
	}
	switch errorNumber(err) {
	case errTableDenied, errColumnDenied, errUnknownTable, errLockTimeout, errReadOnly:
		return 0, synthetic.Failed, explain(err)
	}
	// Other errors, such as a killed connection, can occur after the commit.
	return 0, synthetic.InDoubt, err
}

// errorNumber returns 0 for an error that did not come from the server.
func errorNumber(err error) uint16 {
	if refusal, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return refusal.Number
	}
	return 0
}

// explain adds the next step to the errors of a server that was not prepared.
func explain(err error) error {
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
	left int
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.left <= 0 {
		return 0, errors.New("the server's response is too long")
	}
	n, err := c.Conn.Read(p)
	c.left -= n
	return n, err
}
