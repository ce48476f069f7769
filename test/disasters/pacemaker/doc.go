// Package pacemaker tests how a Pacemaker cluster of two nodes survives the loss of a site, with
// the real corosync, Pacemaker and sbd on a WAN. Only the watchdog and the BMC are emulated.
package pacemaker
