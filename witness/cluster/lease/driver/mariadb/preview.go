package mariadb

import (
	"context"
	"database/sql"
	"maps"
	"strings"

	"quorate/witness/cluster/lease/driver"
)

// Preview checks a server's settings as they will be after some global variables and some options
// in its option files have been changed. It changes nothing.
func Preview(ctx context.Context, c Config, db *sql.DB, variables, options map[string]string) (driver.Status, error) {
	s := &server{Config: c, db: db}
	st, err := look(ctx, db)
	if err != nil {
		return driver.Status{}, err
	}
	file, err := s.options(ctx)
	if err != nil {
		return driver.Status{}, err
	}
	maps.Copy(st.vars, variables)
	maps.Copy(file, options)
	return driver.Status{Unfit: strings.Join(s.unsafe(st.vars, file, nil), "; ")}, nil
}
