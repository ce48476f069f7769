// Command witness-demo shows a site failure on one machine, without root. Three real witnesses, two
// database hosts and two Redfish BMCs each have their own loopback address.
//
// The database is simulated, and follows Patroni with synchronous_mode. Each member keeps its own
// rows and replicates them over the network. The primary acknowledges a commit only when the
// standby named in the /sync key has it, and only a member named in that key tries to become
// primary.
package main
