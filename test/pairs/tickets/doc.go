// Package tickets is the laboratory of docs/guides/pacemaker-tickets.md: Debian's corosync and Pacemaker without a quorum device, under a lease.
// Their service writes its node's name into one file that all nodes share, so that two at a time cannot be missed.
package tickets
