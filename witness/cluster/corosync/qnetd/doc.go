// Package qnetd is the server for corosync-qdevice: it speaks the protocol of
// corosync-qnetd over the replicated log, on every witness.
//
// A session belongs to the witness that has its connection, its owner. What a
// client says becomes entries of the log, many in one; the votes come out of the
// state, and the owner sends them. Heartbeats are not logged: the owner answers
// them while it is in confirmed contact with the leader, and tells the leader
// once a second that it lives. How long each side waits before it takes the
// other for gone is chosen so that no client holds a vote that was given away:
// see docs/dev/corosync.md and docs/dev/design.md.
//
// No vote is decided here: that is the state machine, with package vote. To follow a
// message, read session.go, handle.go, pipeline.go and watch.go, in this order; contact.go
// and keeper.go are the two sides of the timing. HB in comments is the client's heartbeat
// interval, 8 s unless corosync.conf says otherwise.
package qnetd
