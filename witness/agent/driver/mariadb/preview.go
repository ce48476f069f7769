package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
)

// Preview checks a server as it will be after the given global variables, and the given options in
// its option files, have been changed. problems lists every reason why the server could not be the
// primary, and warnings lists questionable settings. Preview changes nothing. The configuration
// needs no replication account.
func Preview(
	ctx context.Context, config Config, db *sql.DB, variables, options map[string]string,
) (problems, warnings []string, err error) {
	s := &server{Config: config, db: db}
	if s.replicaClients, err = parseNetworks(config.ReplicaClients); err != nil {
		return nil, nil, err
	}
	st, err := s.queryLocalState(ctx)
	if err != nil {
		return nil, nil, err
	}
	file, err := s.readOptionFiles(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(st.vars, variables)
	maps.Copy(file, options)

	problems = slices.Concat(disqualifyingSettings(st), []string{
		errorText(s.checkDisks(st)),
		errorText(checkNoSkippedChanges(st, savedState{})),
	})
	if filter := s.binlogFilter(ctx, st); filter != "" {
		problems = append(problems, "A binary log filter keeps some writes from being replicated. "+
			"Remove "+filter+" and restart the server")
	}
	if st.slaveStatus != nil {
		problems = append(problems, errorText(checkNoErrantTransaction(st)))
	}
	_, listenErr := s.checkListening(ctx, st, savedState{}) // No address is known yet, so there are no warnings.
	problems = append(problems, errorText(listenErr))
	problems = slices.DeleteFunc(problems, func(text string) bool { return text == "" })
	warnings, err = s.findSchemaWarnings(ctx)
	return problems, append(s.settingWarnings(st, file), warnings...), err
}

// Unmanage opens a server to clients again after its agent has been stopped permanently, and drops
// the table that the agent used for test commits. It does not change read_only.
func Unmanage(ctx context.Context, c Config, db *sql.DB) error {
	s := &server{Config: c, db: db}
	st, err := queryState(ctx, db)
	if err != nil {
		return err
	}
	return errors.Join(s.unblockClients(st), s.execStatements(ctx, "DROP TABLE IF EXISTS mysql.quorate_probe"))
}
