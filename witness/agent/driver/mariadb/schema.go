package mariadb

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
)

const systemSchemas = "('mysql', 'sys', 'information_schema', 'performance_schema')"

const memoryTablesQuery = "SELECT TABLE_SCHEMA AS db, TABLE_NAME AS name FROM information_schema.TABLES " +
	"WHERE ENGINE = 'MEMORY' AND TABLE_SCHEMA NOT IN " + systemSchemas + " ORDER BY 1, 2"

// readOnlyBypassesQuery lists the accounts, routines and views that can write although read_only is
// set. It is used only for a warning, and does not resolve roles.
const readOnlyBypassesQuery = `WITH admins AS (
		SELECT REPLACE(GRANTEE, '''', '') AS account FROM information_schema.USER_PRIVILEGES
		WHERE PRIVILEGE_TYPE = 'READ_ONLY ADMIN')
	SELECT CONCAT(ROUTINE_SCHEMA, '.', ROUTINE_NAME) AS name FROM information_schema.ROUTINES
		WHERE SECURITY_TYPE = 'DEFINER' AND ROUTINE_SCHEMA NOT IN ` + systemSchemas + `
		AND DEFINER IN (SELECT account FROM admins)
	UNION SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.VIEWS
		WHERE SECURITY_TYPE = 'DEFINER' AND TABLE_SCHEMA NOT IN ` + systemSchemas + `
		AND DEFINER IN (SELECT account FROM admins)
	UNION SELECT account FROM admins WHERE SUBSTRING_INDEX(account, '@', -1) NOT IN ('localhost', '127.0.0.1', '::1')
	ORDER BY 1`

// schemaInspection is the state of the schema checks, which can be slow on a server with many
// tables.
type schemaInspection struct {
	running  bool
	due      time.Time
	warnings []string
}

// schemaWarnings returns the results of the latest schema inspection. It starts a new inspection in
// the background when one is due, and waits only briefly for that inspection.
func (s *server) schemaWarnings(ctx context.Context) []string {
	s.mu.Lock()
	start := !s.inspection.running && time.Now().After(s.inspection.due)
	s.inspection.running = s.inspection.running || start
	s.mu.Unlock()
	if start {
		done := make(chan struct{})
		panics.Go(func() {
			defer close(done)
			s.inspectSchema()
		})
		ctx, cancel := withPartialTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inspection.warnings
}

// inspectSchema refreshes the stored warnings, and schedules the next inspection. The interval
// grows with the time that the inspection took, which limits the load on the server.
func (s *server) inspectSchema() {
	started := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	warnings, err := s.findSchemaWarnings(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inspection.running = false
	s.inspection.due = time.Now().Add(max(5*time.Second, 20*time.Since(started)))
	if err == nil {
		s.inspection.warnings = warnings
	}
}

// findSchemaWarnings warns about MEMORY tables and about a failure to block clients. If any client
// can reach a replica, it also lists the ways in which that client could write despite read_only.
func (s *server) findSchemaWarnings(ctx context.Context) (warnings []string, err error) {
	tables, err := queryRows(ctx, s.db, memoryTablesQuery)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, table := range tables {
		names = append(names, table["db"]+"."+table["name"])
	}
	if len(names) > 0 {
		warnings = append(warnings, "This server has MEMORY tables. They lose their rows at a restart, which can "+
			"stop replication. On the primary, convert these tables to InnoDB: "+textutil.JoinFirst(names, 8))
	}
	blockErr := s.checkCanBlockClients()
	if blockErr != nil {
		warnings = append(warnings,
			"The agent cannot block client connections while this server is a replica. Privileged users could then "+
				"write to it despite read_only. Cause: "+blockErr.Error())
	}
	if blockErr == nil && len(s.replicaClients) == 0 {
		return warnings, nil
	}
	bypasses, err := queryRows(ctx, s.db, readOnlyBypassesQuery)
	names = nil
	for _, bypass := range bypasses {
		names = append(names, bypass["name"])
	}
	if len(names) > 0 {
		warnings = append(warnings,
			"Clients that reach a replica can write to it. These accounts, routines or views bypass "+
				"read_only: "+textutil.JoinFirst(names, 8)+
				". For an account, revoke READ_ONLY ADMIN. For a routine or view, change its definer. Make these "+
				"changes only on the primary")
	}
	return warnings, err
}

// openMemoryTables reads each MEMORY table in a session without binary logging. The first session
// that opens such a table after a restart logs that it is empty, and that GTID would make a replica
// diverge.
func (s *server) openMemoryTables(ctx context.Context) error {
	tables, err := queryRows(ctx, s.db, memoryTablesQuery)
	for _, table := range tables {
		text := "SELECT 1 FROM " + quoteIdentifier(table["db"]) + "." + quoteIdentifier(table["name"]) + " LIMIT 1"
		if _, err := queryRows(ctx, s.db, text); err != nil && !hasErrorNumber(err, noSuchTable) {
			return err
		}
	}
	return err
}
