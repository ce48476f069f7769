// Package postgres is the endpoint driver "postgres". It estimates how much data a switchover or
// failover of a PostgreSQL cluster would lose, measures how much it has lost, and verifies the data
// afterwards.
//
// Start reading at [Open]. marker.go makes the test writes, and survey.go queries the members.
// standby.go and history.go evaluate the responses without a clock or I/O. check.go and verify.go
// implement the two plan steps. docs/guides/measuring.md is the user guide, and has the SQL for the
// schema "quorate" that the driver needs.
package postgres
