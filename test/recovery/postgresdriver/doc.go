// Package postgresdriver tests the postgres recovery driver against real PostgreSQL servers, in
// states in which the usual health indicators are misleading. Patroni does not run here. Each test
// promotes servers itself, and records the primary in an in-memory Raft log.
package postgresdriver
