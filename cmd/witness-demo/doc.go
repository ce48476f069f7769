// Command witness-demo shows a site failure on one machine, without root. Three real witnesses, the
// hosts of three database clusters and their Redfish BMCs each have their own loopback address. The
// file scene.go defines the clusters and the business services that depend on them.
//
// The database is simulated, and follows Patroni with synchronous_mode. Each member keeps its own
// rows and replicates them over the network. The primary acknowledges a commit only when the
// standby named in the /sync key has it, and only a member named in that key tries to become
// primary.
package main
