// Package runner drives executions: it proposes what [recovery.View.DueCommands] says, and does the steps that speak to an endpoint.
// It keeps nothing that a new leader would need. On every witness it keeps the synthetic clients running, and lets clients
// through again when a drain has outlived its leader.
//
// Start at [Runner.Reconcile].
package runner
