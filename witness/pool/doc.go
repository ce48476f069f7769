// Package pool is DNS names whose answers follow the health of their targets, and not the holder of a cluster. Each witness
// reports what its checks see (check/); the leader decides; only its verdict, as an entry, changes an answer.
//
// Start at [Decide].
package pool
