// Package runner drives the executions of recovery plans. On the Raft leader, it proposes the
// commands that [recovery.View.DueCommands] returns, and runs the steps that contact an endpoint.
// It keeps no state that a new leader would need. On every witness, it keeps the synthetic clients
// running, and unblocks clients when a connection drain has outlived the leader that began it.
//
// Start at [Runner.Reconcile].
package runner
