// Package postgres is the driver postgres of endpoints: what a move of a PostgreSQL cluster would lose, what it has lost, and
// whether the data is whole after it.
//
// Start at [Open]. marker.go writes for the synthetic client, look.go asks the members, standby.go and history.go judge what
// they say without a clock or a socket, and check.go and verify.go are the two steps. docs/guides/measuring.md is the page, and has
// the SQL of the schema quorate that all of this relies on.
package postgres
