// Package backup tests the agent's backup and restore tasks with a real PostgreSQL and a real
// pgBackRest.
package backup
