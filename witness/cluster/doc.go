// Package cluster is what all kinds of cluster share: the holder and its epoch, keys and leases, plans, actions, orders and the
// record of each failover. What differs between kinds is behind [Kind], with one folder each.
//
// A failover is three entries:
//
//  1. The lease of the holder ends. Its leader key stays, and a pending fence begins (holder.go).
//  2. The leader's plan says who is powered off, and why (decide.go, then Judge of the kind). [Registry.CheckDecision] judges it once more
//     inside Apply, on every witness (check.go), since a leader may be stale, or of another version.
//  3. The outcome comes back (plan.go). Only a proof (proof.go) ends the epoch, in that very entry (holder.go).
//
// So there are two sorts of rule. Those of Judge may change with each version. Those that run in Apply are frozen within a
// feature level, with the very words of their events: witnesses of two versions must come to the same state.
//
// Start at [Cluster], then holder.go. request.go and judge_request.go are the same way for orders of people and programs.
package cluster
