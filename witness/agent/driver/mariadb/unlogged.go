package mariadb

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// MariaDB does not count the writes of sessions with sql_log_bin=0. They can be recognized only
// while the server is otherwise idle: InnoDB then records a commit to a table although no GTID was
// added.

const tableTimesQuery = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) AS name, " +
	"UNIX_TIMESTAMP(CREATE_TIME) AS created, " +
	"UNIX_TIMESTAMP(UPDATE_TIME) AS updated FROM information_schema.TABLES WHERE ENGINE = 'InnoDB' " +
	"AND TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA <> 'PERCONA_SCHEMA' AND TABLE_SCHEMA NOT IN " + systemSchemas

// unloggedCheck is the state of the search for writes that bypass the binary log.
type unloggedCheck struct {
	running bool
	due     time.Time
	version string // version is the result of logVersion at the last check.
	// tables is the result of tableTimesQuery at that version. It is nil until the server is idle.
	tables map[string]row
}

// logVersion returns a value that changes with every logged transaction and with every restart.
func (st serverState) logVersion() string {
	return strings.Join([]string{st.instance, st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"]}, " ")
}

// startUnloggedCheck looks for writes that bypassed the binary log, which replicas never receive.
// If nothing was logged since the last call, it compares the update times of the tables in the
// background.
func (s *server) startUnloggedCheck(st serverState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	check := &s.unlogged
	if check.running || st.vars["log_bin"] != "ON" {
		return
	}
	if check.version != st.logVersion() {
		check.version = st.logVersion()
		check.tables = nil
		return
	}
	if time.Now().Before(check.due) {
		return
	}
	check.running = true
	before := check.tables
	panics.Go(func() {
		started := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		tables, err := s.checkUnlogged(ctx, st, before)
		s.mu.Lock()
		defer s.mu.Unlock()
		// The query opens every table, so a server with many tables is checked less often.
		check.running = false
		check.due = time.Now().Add(50 * time.Since(started))
		if err == nil { // After an error, the next check repeats the comparison.
			check.tables = tables
		}
	})
}

// checkUnlogged compares the update times of the tables with before, and records the first table
// that has changed although nothing was logged. It returns the times to compare with next time, or
// nil if the server was not idle.
func (s *server) checkUnlogged(ctx context.Context, st serverState, before map[string]row) (map[string]row, error) {
	if before == nil {
		// A transaction that is already in the binary log may still be waiting for its InnoDB
		// commit. The agent's own sessions, which hold the lock agentLock, are ignored.
		open, err := queryFirstRow(ctx, s.db,
			"SELECT 1 FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 0 "+
				"AND NOT IS_USED_LOCK(CONCAT("+agentLock+", trx_mysql_thread_id)) <=> trx_mysql_thread_id LIMIT 1")
		if err != nil || open != nil {
			return nil, err
		}
	}
	rows, err := queryRows(ctx, s.db, tableTimesQuery)
	if err != nil {
		return nil, err
	}
	if now, err := s.queryLocalState(ctx); err != nil || now.logVersion() != st.logVersion() {
		return nil, err
	}
	tables := map[string]row{}
	for _, table := range rows {
		tables[table["name"]] = table
	}
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		old, now := before[name], tables[name]
		// The update time is empty after InnoDB has evicted the table from its cache.
		written := now["updated"] != "" && now["updated"] != old["updated"]
		if written && old != nil && old["created"] == now["created"] {
			return tables, s.recordUnlogged(ctx, st, name)
		}
	}
	return tables, nil
}

// recordUnlogged saves in the state file that a table was changed without binary logging. On a
// promoted server, that is a gap in the binary log, which blocks failover until the replicas are
// rebuilt. Clearing MarkerCreated makes Reconcile create a new history marker, by which rebuilt
// replicas are recognized. On a replica, the change means that the data may have diverged, and
// SkipReason excludes the replica from promotion.
func (s *server) recordUnlogged(ctx context.Context, st serverState, table string) error {
	if s.binlogFilter(ctx, st) != "" { // The filter is the cause, and is reported separately.
		return nil
	}
	reason := "the table " + table + " was changed without binary logging (sql_log_bin=0)"
	return s.updateSavedState(func(saved *savedState) {
		if saved.WasPromoted {
			saved.BinlogGapReason = reason
			saved.MarkerCreated = false
		} else if saved.SkipReason == "" && st.slaveStatus != nil {
			saved.SkipReason = "This member's data may differ from the primary's. Cause: " + reason
		}
	})
}
