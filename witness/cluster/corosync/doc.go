// Package corosync implements the cluster kind in which the witnesses act as the quorum device of a
// corosync cluster. Sessions, memberships and votes are replicated state, but heartbeats are not.
// The package does no I/O. Package qnetd implements the network protocol with package wire, and
// package vote has the algorithms of corosync-qnetd(8).
//
// Unlike other decisions, the vote is computed inside Apply. It must be the same on every witness,
// and this way it costs only one log entry. The package adds one rule to the algorithms: no ACK (a
// granted vote) is sent while a node outside the winning partition may still count an earlier ACK.
// A node stops counting its ACK when it answers a NACK (a withdrawn vote), when a timeout has
// passed on the Raft leader, or when its host is confirmed off.
//
// Start with [Quorum], and then read round.go, which message.go and session.go call. The file
// evaluate.go explains the vote to operators, and plans the fencing of nodes that lost it.
package corosync
