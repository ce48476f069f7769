// Package cluster contains the state and the rules that all kinds of cluster share: the primary and
// its epoch, keys and leases, decisions, actions, requests, and the record of each failover. The
// behavior that differs between kinds is behind [Kind], with one subpackage for each kind.
//
// A failover consists of three Raft log entries:
//
//   - The primary's lease ends. Its leader key is kept, and a [PendingFence] begins (primary.go).
//   - The Raft leader's [Decision] names the host to power off, and the reason (decide.go and the
//     kind's Evaluate method). [Registry.CheckDecision] checks it again inside Apply on every
//     witness (check.go), because the leader may be stale or run another version.
//   - The result of the power-off is reported (decision.go). Only a valid confirmation
//     (fence_confirmation.go) ends the epoch, and it does so in that same entry (primary.go).
//
// There are therefore two classes of rules. The rules with which the leader decides may change in
// any version. The rules that run inside Apply, and the events that they emit, are frozen within a
// feature level, which is the version of the state machine that all witnesses have agreed to run.
// Witnesses of different versions must reach the same state.
//
// Start reading at [Cluster], and continue with primary.go. The requests of operators and clients
// follow the same path, in request.go and request_evaluate.go.
package cluster
