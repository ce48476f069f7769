// Package corosync is the kind of cluster whose quorum device the witnesses are. Sessions, memberships and votes are state; a
// heartbeat is not. It has no socket: qnetd/ speaks the protocol (wire/), and vote/ has the algorithms of corosync-qnetd(8).
//
// Unlike other decisions the vote is made inside Apply: it must come out the same on every witness, and costs one entry so. What
// is added to the algorithms is an order: no ACK goes out while somebody outside the winning partition may still count one. That
// ends by its answer to a NACK, by time that the leader has watched, or by the proof that its host is off.
//
// Start at [Quorum], then ballot.go; message.go and session.go lead there. judge.go explains, and powers losers off.
package corosync
