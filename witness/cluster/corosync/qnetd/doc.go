// Package qnetd is the server for corosync-qdevice. It implements the protocol of corosync-qnetd on
// every witness, on top of the Raft log.
//
// A session belongs to the witness that has its connection, which is called its owner. Client
// messages are batched into log entries. The state machine computes the votes, and the owner sends
// them. Heartbeats are not logged: the owner answers them while it has confirmed contact with the
// Raft leader, to which it reports once a second. The timeouts are chosen so that no client keeps a
// vote that was given to another partition. See docs/dev/corosync.md and docs/dev/design.md.
//
// This package decides no vote. The state machine does that with package vote. To follow a message,
// read session.go, handle.go, pipeline.go and watch.go in this order. The files contact.go and
// expirer.go implement the owner's and the leader's side of the timeouts. In comments, HB is the
// client's heartbeat interval, which is 8 s unless corosync.conf changes it.
package qnetd
