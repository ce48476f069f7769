// Package pool implements pools, which are DNS names whose responses follow the health of their
// targets instead of the primary of a cluster. Each witness reports the results of its health
// checks (see package healthcheck), and the Raft leader decides. The chosen targets change only
// when that decision is committed to the Raft log.
//
// Start reading at [Decide].
package pool
