// Package tickets tests docs/guides/pacemaker-tickets.md: Debian's corosync and Pacemaker run under
// a lease, without a quorum device. The test service writes the name of its node to a file that all
// nodes share, so the tests always notice if it runs on two nodes at once.
package tickets
