// Package leader runs the loop that acts on the replicated state: it decides, proposes the
// decision, executes it, and records the result.
//
// On the Raft leader, the loop gets the next decisions from [cluster.View.DecideBatch] and proposes
// them. On every witness, it executes the pending power actions that belong to that witness, and
// proposes their results. The package contains no failover rules and no device code (see
// witness/host/fence). All pending work is in the replicated state, so a new leader needs no
// handover.
//
// Every action follows the same order. First, the decision is committed. Second, the witness
// verifies its leadership, or its contact with a quorum if the action is assigned to it by name.
// Third, it uses the device. Finally, the result is committed. This order prevents a deposed or
// isolated witness from powering off a host on the basis of outdated state.
//
// Start reading at [Loop.Run]. It gets its next steps from [Core], which has no clock and no
// goroutines, and which the simulator also runs. All other periodic work of a leader is a [Job].
package leader
