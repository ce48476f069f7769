// Package leader is the one loop that turns agreed state into deeds: decide, propose, execute, record.
//
// On the leader it asks [witness.DecideBatch] for the next plans and proposes them; on every witness it
// executes the pending actions that are its own and proposes how they ended. It holds no opinion, touches
// no device (see witness/host/fence) and remembers nothing that matters: what is pending stands in the
// state, so a new leader needs no hand-over.
//
// The order of one action is fixed: the plan is committed, then leadership is
// verified (or, for an action assigned to this witness by name, contact with
// the quorum), then the device is touched, then the outcome is committed.
//
// Start at [Loop.Run]. What it does next it asks of [Core], which has neither clock nor goroutine, and
// which the simulator runs too. All else that only a leader does is a [Row].
package leader
