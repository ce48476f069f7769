// Package backup is the laboratory of the agent's backup and restore: a real PostgreSQL and a real pgBackRest.
package backup
