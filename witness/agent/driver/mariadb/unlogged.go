package mariadb

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// MariaDB does not count the writes of sessions with sql_log_bin=0. They can be recognized only while
// the server is otherwise idle: InnoDB then records a commit to a table although no GTID was added.

const tableTimes = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) AS name, UNIX_TIMESTAMP(CREATE_TIME) AS created, " +
	"UNIX_TIMESTAMP(UPDATE_TIME) AS updated FROM information_schema.TABLES WHERE ENGINE = 'InnoDB' " +
	"AND TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA <> 'PERCONA_SCHEMA' AND TABLE_SCHEMA NOT IN " + systemSchemas

// unloggedCheck is the state of the search for writes that bypass the binary log.
type unloggedCheck struct {
	running bool
	due     time.Time
	version string         // The result of logVersion at the last check.
	tables  map[string]row // The result of tableTimes at that version. It is nil until the server is idle.
}

// logVersion changes with every logged transaction and with every restart.
func (st state) logVersion() string {
	return strings.Join([]string{st.instance, st.vars["gtid_binlog_state"], st.vars["gtid_slave_pos"]}, " ")
}

// startUnloggedCheck compares the tables in the background if nothing was logged since the last call.
func (s *server) startUnloggedCheck(st state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.unlogged
	if c.running || st.vars["log_bin"] != "ON" {
		return
	}
	if c.version != st.logVersion() {
		c.version, c.tables = st.logVersion(), nil
		return
	}
	if time.Now().Before(c.due) {
		return
	}
	c.running = true
	before := c.tables
	panics.Go(func() {
		started := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		tables, err := s.checkUnlogged(ctx, st, before)
		s.mu.Lock()
		defer s.mu.Unlock()
		// The query opens every table, so a server with many tables is checked less often.
		c.running, c.due = false, time.Now().Add(50*time.Since(started))
		if err == nil { // Otherwise the next check repeats the comparison.
			c.tables = tables
		}
	})
}

// checkUnlogged records a table that has changed since before was read. It returns the tables to compare
// with next time.
func (s *server) checkUnlogged(ctx context.Context, st state, before map[string]row) (map[string]row, error) {
	if before == nil {
		// A transaction that is already in the binary log may still be waiting for its InnoDB commit.
		open, err := first(ctx, s.db, "SELECT 1 FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 0 "+
			"AND NOT IS_USED_LOCK(CONCAT("+agentLock+", trx_mysql_thread_id)) <=> trx_mysql_thread_id LIMIT 1")
		if err != nil || open != nil {
			return nil, err
		}
	}
	rows, err := query(ctx, s.db, tableTimes)
	if err != nil {
		return nil, err
	}
	if now, err := s.lookLocal(ctx); err != nil || now.logVersion() != st.logVersion() {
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

func (s *server) recordUnlogged(ctx context.Context, st state, table string) error {
	if s.binlogFilter(ctx, st) != "" { // The filter is the cause, and is reported separately.
		return nil
	}
	reason := table + " was changed without binary logging (sql_log_bin=0)"
	return s.updateNote(func(n *note) {
		if n.WasPromoted {
			n.BinlogGapReason, n.MarkerCreated = reason, false
		} else if n.SkipReason == "" && st.link != nil {
			n.SkipReason = "This member's data may differ from the primary's because " + reason
		}
	})
}
