package mariadb

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/internal/retry"
)

// row is one row of a query result, indexed by column name. NULL is represented as "".
type row map[string]string

// localConnections is the number of connections that the agent keeps open to its server. With them
// the agent keeps working when clients use up max_connections or its password is changed.
const localConnections = 5

// agentLock is the prefix of a user-level lock that identifies each of the agent's sessions.
const agentLock = "'quorate-agent-'"

// errNoPassword means that the agent could not even try to log in.
var errNoPassword = errors.New("the password file cannot be read")

// OpenDB returns a connection pool for config that takes its password from passwordFile. It does
// not connect yet.
func OpenDB(config *mysql.Config, passwordFile string) *sql.DB {
	config.Logger = &mysql.NopLogger{}
	config.InterpolateParams = true // CHANGE MASTER cannot be prepared.
	// Global limits that are meant for applications must not apply to the agent.
	params := map[string]string{
		"autocommit":         "1",
		"max_statement_time": "0",
		"sql_big_selects":    "1",
		"sql_safe_updates":   "0",
		"sql_select_limit":   "18446744073709551615",
	}
	maps.Copy(params, config.Params)
	config.Params = params
	// The file is read at each login, so that a new password needs no restart. Apply cannot fail
	// here.
	_ = config.Apply(mysql.BeforeConnect(func(_ context.Context, config *mysql.Config) (err error) {
		config.Passwd, err = readPassword(passwordFile)
		return err
	}))
	connector, _ := mysql.NewConnector(config) // It fails only for options that are not set here.
	return sql.OpenDB(connector)
}

// openLocal returns the connection pool for the server on this machine. Each session takes a
// user-level lock, by which the agent recognizes its own sessions when it kills those of clients.
func (s *server) openLocal() *sql.DB {
	c := mysql.NewConfig()
	c.Net = "unix"
	c.Addr = s.Socket
	c.User = s.User
	// The agent's statements get no GTID, which would make a replica diverge.
	c.Params = map[string]string{
		"sql_log_bin":  "0",
		"wait_timeout": "31536000",
		"tx_read_only": "0",
		"@quorate":     "GET_LOCK(CONCAT(" + agentLock + ", CONNECTION_ID()), 0)",
	}
	db := OpenDB(c, s.PasswordFile)
	db.SetMaxOpenConns(localConnections)
	db.SetMaxIdleConns(localConnections)
	return db
}

// reserveConnections opens all local connections before they are needed, so that the agent still
// has them when clients use up max_connections.
func (s *server) reserveConnections(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for range localConnections {
		if s.db.Stats().OpenConnections >= localConnections {
			return
		}
		conn, err := s.db.Conn(ctx)
		if err != nil {
			return // The next call tries again.
		}
		defer conn.Close()
	}
}

// readPassword returns the content of a password file without trailing line breaks. It returns ""
// if no file is configured.
func readPassword(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errNoPassword, err)
	}
	return strings.TrimRight(string(raw), "\r\n"), nil
}

// querier is a connection pool or a single connection.
type querier interface {
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
}

// discardConn closes a connection instead of returning it to the pool. It is used for a connection
// whose session state was changed.
func discardConn(conn *sql.Conn) {
	// ErrBadConn makes the pool drop the connection.
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn })
}

// These are error numbers of the server.
const (
	databaseDenied   = 1044
	serverShutdown   = 1053
	unknownThread    = 1094
	tableDenied      = 1142
	columnDenied     = 1143
	noSuchTable      = 1146
	lockWaitTimeout  = 1205
	deadlock         = 1213
	interrupted      = 1317
	connectionKilled = 1927
	notInBinlog      = "1236"
)

// hasErrorNumber reports whether err is a server error with one of the given numbers.
func hasErrorNumber(err error, numbers ...uint16) bool {
	var serverErr *mysql.MySQLError
	return errors.As(err, &serverErr) && slices.Contains(numbers, serverErr.Number)
}

// isServerError reports whether err was sent by a server that keeps running.
func isServerError(err error) bool {
	var serverErr *mysql.MySQLError
	return errors.As(err, &serverErr) && !hasErrorNumber(err, serverShutdown, connectionKilled)
}

// isRefusal reports whether err means that the agent was rejected or could not log in. Such an
// error is no evidence that the server is down or hung.
func isRefusal(err error) bool {
	return isServerError(err) || errors.Is(err, errNoPassword) || errors.Is(err, mysql.ErrUnknownPlugin)
}

// queryRows runs a query and returns all rows of its result.
func queryRows(ctx context.Context, db querier, text string, args ...any) (all []row, err error) {
	rows, err := db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, _ := rows.Columns() // Columns fails only after Close.
	for rows.Next() {
		values := make([]sql.NullString, len(names))
		targets := make([]any, len(names))
		for i := range values {
			targets[i] = &values[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		r := row{}
		for i, name := range names {
			r[name] = values[i].String
		}
		all = append(all, r)
	}
	return all, rows.Err()
}

// queryFirstRow returns the first row of a query's result, or nil if the result is empty.
func queryFirstRow(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := queryRows(ctx, db, text)
	if len(all) == 0 {
		return nil, err
	}
	return all[0], err
}

// queryNameValues runs SHOW VARIABLES or SHOW STATUS, and returns the values indexed by name.
func queryNameValues(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := queryRows(ctx, db, text)
	values := row{}
	for _, r := range all {
		values[r["Variable_name"]] = r["Value"]
	}
	return values, err
}

// execStatements executes statements on the local server, and stops at the first one that fails.
func (s *server) execStatements(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		if _, err := s.db.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("`%s` failed: %w", text, err)
		}
	}
	return nil
}

// pollUntil calls done, with increasing pauses, until it returns true or an error, or until the
// context ends.
func pollUntil(ctx context.Context, done func() (bool, error)) error {
	for pause := 2 * time.Millisecond; ; pause = retry.Backoff(pause, 100*time.Millisecond) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}

// withPartialTimeout returns a context that lasts for limit, or for half of the remaining time of
// ctx if that is less. One slow step thus leaves time for the steps after it.
func withPartialTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	return context.WithTimeout(ctx, limit)
}

func quoteIdentifier(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
