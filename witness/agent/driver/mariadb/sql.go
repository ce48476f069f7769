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

// row is one row of an answer, by the names of its columns; NULL is "".
type row map[string]string

// localConnections is the number of connections that the agent keeps open to its server. With them
// the agent keeps working when clients use up max_connections or its password is changed.
const localConnections = 5

// agentLock is the prefix of a user-level lock that identifies each of the agent's sessions.
const agentLock = "'quorate-agent-'"

// errNoPassword means that the agent could not even try to log in.
var errNoPassword = errors.New("the password file cannot be read")

func open(c *mysql.Config, passwordFile string) *sql.DB {
	c.Logger = &mysql.NopLogger{}
	c.InterpolateParams = true // CHANGE MASTER cannot be prepared.
	// Global limits that are meant for applications must not apply to the agent.
	limits := map[string]string{
		"autocommit":         "1",
		"max_statement_time": "0",
		"sql_big_selects":    "1",
		"sql_safe_updates":   "0",
		"sql_select_limit":   "18446744073709551615",
	}
	maps.Copy(limits, c.Params)
	c.Params = limits
	// The file is read at each login, so that a new password needs no restart. Apply cannot fail here.
	_ = c.Apply(mysql.BeforeConnect(func(_ context.Context, c *mysql.Config) (err error) {
		c.Passwd, err = password(passwordFile)
		return err
	}))
	connector, _ := mysql.NewConnector(c) // It fails only for options that are not set here.
	return sql.OpenDB(connector)
}

func (s *server) openLocal() *sql.DB {
	c := mysql.NewConfig()
	c.Net, c.Addr, c.User = "unix", s.Socket, s.User
	// The agent's statements get no GTID, which would make a replica diverge.
	c.Params = map[string]string{
		"sql_log_bin":  "0",
		"wait_timeout": "31536000",
		"tx_read_only": "0",
		"@quorate":     "GET_LOCK(CONCAT(" + agentLock + ", CONNECTION_ID()), 0)",
	}
	db := open(c, s.PasswordFile)
	db.SetMaxOpenConns(localConnections)
	db.SetMaxIdleConns(localConnections)
	return db
}

// reserveConnections opens all local connections before they are needed.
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

func password(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errNoPassword, err)
	}
	return strings.TrimRight(string(raw), "\r\n"), nil
}

// session is a pool of connections, or one of them.
type session interface {
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
}

// discard closes a connection instead of giving it back, since its settings were changed.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // that error is the way to say so
}

// Error numbers of the server.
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

// is reports whether the server returned one of the given errors.
func is(err error, numbers ...uint16) bool {
	var answer *mysql.MySQLError
	return errors.As(err, &answer) && slices.Contains(numbers, answer.Number)
}

// isServerError reports whether err was sent by a server that keeps running.
func isServerError(err error) bool {
	var answer *mysql.MySQLError
	return errors.As(err, &answer) && !is(err, serverShutdown, connectionKilled)
}

// isRefusal reports whether err is no sign of a server that is down or hung.
func isRefusal(err error) bool {
	return isServerError(err) || errors.Is(err, errNoPassword) || errors.Is(err, mysql.ErrUnknownPlugin)
}

func query(ctx context.Context, db session, text string, args ...any) (all []row, err error) {
	rows, err := db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, _ := rows.Columns() // it fails only after Close
	for rows.Next() {
		values, targets := make([]sql.NullString, len(names)), make([]any, len(names))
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

// first returns the first row of an answer, or nil.
func first(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := query(ctx, db, text)
	if len(all) == 0 {
		return nil, err
	}
	return all[0], err
}

// show makes one row of an answer that has a name and a value in each.
func show(ctx context.Context, db *sql.DB, text string) (row, error) {
	all, err := query(ctx, db, text)
	values := row{}
	for _, r := range all {
		values[r["Variable_name"]] = r["Value"]
	}
	return values, err
}

// run has the local server carry out statements, up to the first that fails.
func (s *server) run(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		if _, err := s.db.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("`%s` failed: %w", text, err)
		}
	}
	return nil
}

// until asks again and again until the answer is yes or an error, or the context ends.
func until(ctx context.Context, done func() (bool, error)) error {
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

// share returns a context that lasts for limit, or for half of the remaining time if that is less.
func share(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	return context.WithTimeout(ctx, limit)
}

func quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
