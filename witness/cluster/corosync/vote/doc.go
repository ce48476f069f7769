// Package vote implements the decision algorithms of corosync-qnetd 3.0.3, which choose the
// partition of a cluster that gets the vote of the quorum device. The package is deterministic: the
// same ballot always gives the same result.
//
// Names and behavior follow corosync-qnetd(8) and corosync-qdevice(8). Where this package deviates
// from a known upstream bug, the function's comment says so. [StrictLMS] reproduces the upstream
// behavior of lms.
//
// A result only contains the desired votes. The caller must send every NACK first, and may send an
// ACK only after each NACK was answered.
//
// Start with [Ballot] and [Decide] in types.go, and then read ffsplit.go.
package vote
