// Package pacemaker is the test environment for the quorum device. It runs Debian's unmodified
// corosync, corosync-qdevice and Pacemaker, with each node on its own host, and injects faults. The
// quorum device is either a stock corosync-qnetd or three witnesses. The tests require root: see
// docs/dev/testing.md.
package pacemaker
