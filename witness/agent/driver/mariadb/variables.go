package mariadb

import (
	"context"

	"github.com/go-sql-driver/mysql"
)

// Variable is a global variable of a server.
type Variable struct {
	Name, Value string
	// IsText is true if the value is arbitrary text, and not a number, a Boolean or a keyword.
	IsText bool
}

// ReadVariables returns the global variables of the server at a Unix socket. It uses a connection
// of its own, and changes nothing. The account needs no privileges.
func ReadVariables(ctx context.Context, socket, user, passwordFile string) ([]Variable, error) {
	config := mysql.NewConfig()
	config.Net = "unix"
	config.Addr = socket
	config.User = user
	db := OpenDB(config, passwordFile)
	defer db.Close()
	rows, err := queryRows(ctx, db, `SELECT LOWER(variable_name) AS name, global_value AS value, variable_type AS type
		FROM information_schema.system_variables WHERE variable_scope <> 'SESSION ONLY'`)
	var variables []Variable
	for _, r := range rows {
		variables = append(variables, Variable{Name: r["name"], Value: r["value"], IsText: r["type"] == "VARCHAR"})
	}
	return variables, err
}
