package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
)

// Preview checks a server as it will be after some global variables and some options in its option
// files have been changed. It returns every reason why the server could not be the primary, and
// changes nothing. The configuration needs no replication account.
func Preview(
	ctx context.Context, c Config, db *sql.DB, variables, options map[string]string,
) (problems, warnings []string, err error) {
	s := &server{Config: c, db: db}
	if s.replicaClients, err = parseNetworks(c.ReplicaClients); err != nil {
		return nil, nil, err
	}
	st, err := s.lookLocal(ctx)
	if err != nil {
		return nil, nil, err
	}
	file, err := s.options(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(st.vars, variables)
	maps.Copy(file, options)

	problems = slices.Concat(unfitSettings(st), []string{s.checkDisks(st), skipProblem(st, note{})})
	if filter := s.binlogFilter(ctx, st); filter != "" {
		problems = append(problems, "The server would not replicate all writes, because it filters its binary log. Remove "+filter+" and restart the server")
	}
	if st.link != nil {
		problems = append(problems, errantTransaction(st))
	}
	unreachable, _ := s.checkListening(ctx, st, note{}) // No address is known yet, so it returns no warning.
	problems = slices.DeleteFunc(append(problems, unreachable), func(text string) bool { return text == "" })
	warnings, err = s.findSchemaWarnings(ctx)
	return problems, append(s.settingWarnings(st, file), warnings...), err
}

// Unmanage opens a server to clients again after its agent has been stopped for good, and drops the
// agent's table. It does not change read_only.
func Unmanage(ctx context.Context, c Config, db *sql.DB) error {
	s := &server{Config: c, db: db}
	st, err := look(ctx, db)
	if err != nil {
		return err
	}
	return errors.Join(s.openGate(st), s.run(ctx, "DROP TABLE IF EXISTS mysql.quorate_probe"))
}
