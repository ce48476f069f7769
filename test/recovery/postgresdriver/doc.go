// Package postgresdriver holds the driver postgres against real servers of PostgreSQL, in the states in which their usual signs lie.
// No Patroni runs here: a case promotes by hand, and says in a log in memory who holds the cluster.
package postgresdriver
