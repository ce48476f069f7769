// Package drift tests the comparison of a cluster's members, the observation of logical replication
// slots and the measurement of replication traffic, with real databases and real nftables rules.
package drift
