// Package qdevice emulates corosync-qdevice 3.0.3, as far as a server can observe it: the
// handshake, the node lists, the echo requests, the handling of votes, and reconnection.
//
// Its purpose is to run thousands of devices in one process. Everything that can be tested with the
// real corosync-qdevice is tested in test/pacemaker.
package qdevice
