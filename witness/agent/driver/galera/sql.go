package galera

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"strconv"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/api"
)

// Each query returns rows of a name and a value.
const (
	viewQuery      = "SELECT 'view_seqno', view_seqno FROM mysql.wsrep_cluster"
	statusQuery    = `SHOW GLOBAL STATUS LIKE 'wsrep\_%'`
	variablesQuery = "SELECT 'wsrep_provider_options', @@wsrep_provider_options " +
		"UNION ALL SELECT 'innodb_flush_log_at_trx_commit', @@innodb_flush_log_at_trx_commit " +
		"UNION ALL SELECT 'log_bin', @@log_bin + 0 UNION ALL SELECT 'sync_binlog', @@sync_binlog " +
		"UNION ALL SELECT 'read_only', @@read_only + 0 " +
		"UNION ALL SELECT 'wsrep_reject_queries', @@wsrep_reject_queries " +
		"UNION ALL SELECT 'wsrep_on', @@global.wsrep_on + 0"
)

// values maps the names of options or status variables to their values.
type values map[string]string

// parseNumber returns 0 for a value that is missing or is not a sequence number, such as -1.
func (v values) parseNumber(name string) uint64 {
	n, err := strconv.ParseUint(v[name], 10, 63)
	if err != nil {
		return 0
	}
	return n
}

// openPool returns a pool whose sessions have the given variable. It does not connect yet.
func (c Config) openPool(variable, value string) *sql.DB {
	config := mysql.NewConfig()
	config.Net = "unix"
	config.Addr = c.Socket
	config.User = c.User
	config.Params = map[string]string{variable: value}
	return mariadb.OpenDB(config, c.PasswordFile)
}

// querier is a connection pool or a single connection.
type querier interface {
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
}

// queryValues runs queries that return names and values, and merges their results.
func queryValues(ctx context.Context, db querier, queries ...string) (values, error) {
	all := values{}
	for _, query := range queries {
		rows, err := db.QueryContext(ctx, query)
		if err != nil {
			return nil, err
		}
		for rows.Next() {
			var name, value sql.NullString
			err = errors.Join(err, rows.Scan(&name, &value))
			all[name.String] = value.String
		}
		if err := errors.Join(err, rows.Err(), rows.Close()); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// readServer returns the status and the settings of the server.
//
// Invariant: all changes and observations use a session that holds one named lock. A statement that
// timed out, or whose agent was killed, therefore cannot take effect after a later observation.
func (l *loop) readServer(ctx context.Context) (server values, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	defer func() {
		if err != nil {
			l.closeConn()
		}
	}()
	if l.conn == nil {
		if l.conn, err = l.local.Conn(ctx); err != nil {
			return nil, err
		}
		lock, err := queryValues(ctx, l.conn, "SELECT 'locked', GET_LOCK('quorate-galera', 1)")
		if err != nil {
			return nil, err
		}
		if !isOn(lock["locked"]) {
			return nil, errors.New("another database session holds the lock quorate-galera (GET_LOCK), which the " +
				"agent needs")
		}
	}
	return queryValues(ctx, l.conn, variablesQuery, viewQuery, statusQuery)
}

// execLocked executes a statement in the session of the last successful readServer.
func (l *loop) execLocked(ctx context.Context, statement string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := l.conn.ExecContext(ctx, statement, args...)
	return err
}

// closeConn ends the session that holds the lock.
func (l *loop) closeConn() {
	if l.conn != nil {
		_ = l.conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // The pool then drops it.
		l.conn = nil
	}
}

// interpretServer converts the result of readServer.
func interpretServer(server values) observation {
	seen := observation{
		state:     api.ComponentUnknown,
		instance:  server["wsrep_gcomm_uuid"],
		formedAt:  server.parseNumber("view_seqno"),
		committed: server.parseNumber("wsrep_last_committed"),
		provider:  parseProviderOptions(server["wsrep_provider_options"]),
		conflicts: api.Conflicts{
			Failed:  server.parseNumber("wsrep_local_cert_failures"),
			Aborted: server.parseNumber("wsrep_local_bf_aborts"),
		},
	}
	if history := server["wsrep_local_state_uuid"]; history != noHistory && seen.committed > 0 {
		seen.history = history
	}
	seen.unsafe, seen.warnings = checkRunningServer(server)
	const joining = 1 // The higher values of wsrep_local_state are Donor, Joined and Synced.
	// A node that has joined a primary component shows non-Primary until it has applied that change.
	isCatchingUp := server.parseNumber("wsrep_local_state") >= joining ||
		server.parseNumber("wsrep_local_recv_queue") > 0
	switch status := server["wsrep_cluster_status"]; {
	case status == "non-Primary" && isCatchingUp:
		seen.reason = "the node is catching up with the other node"
	case status == "non-Primary":
		seen.state = api.ComponentInactive
		seen.reason = "the node is outside the primary component. Check its connection to the other node"
	case status != "Primary":
		seen.reason = "the node has left the Galera cluster. If this persists, read its error log and restart it"
	case !isOn(server["wsrep_ready"]) || server.parseNumber("wsrep_local_state") <= joining || seen.history == "":
		seen.reason = "the node is receiving a state transfer"
	case server["wsrep_reject_queries"] != "NONE": // The probe fails too, which must not cause a claim.
		seen.reason = "the node rejects all queries. Set wsrep_reject_queries = NONE"
	case server["wsrep_cluster_size"] == "1":
		seen.state = api.ComponentAlone
	default:
		seen.state = api.ComponentPaired
	}
	if seen.reason == "" && isOn(server["read_only"]) {
		seen.reason = "the node rejects the writes of applications. Set read_only = OFF"
	}
	return seen
}
