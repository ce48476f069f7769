// Package recovery implements recovery plans and their executions. A plan is a set of steps, with
// preconditions and timeouts, that change the primaries of clusters. The start and the end of each
// step are Raft log entries, so a new Raft leader can continue an execution at any point.
//
// This package does not decide which member is promoted or which host is powered off. A disruptive
// step submits a request to package cluster, as an operator would, in the log entry that starts the
// step. All safety rules apply to that request.
//
// Start reading at [PlanSpec] and [Execution]. [View.BuildExecution] builds an execution from a
// plan, [View.DueCommands] decides what happens next, and [Commands] applies those decisions to the
// state. Package runner performs the I/O. The user guide is docs/guides/recovery-plans.md.
package recovery
