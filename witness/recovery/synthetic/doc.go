// Package synthetic implements the test client that each witness runs against a cluster to measure
// the cost of a failover or switchover. The client writes through the cluster's DNS name at fixed
// times, and records the results.
//
// [Measure] is the pure core, which computes the recovery time and the recovery point from the
// attempts. [Client] makes the attempts with a [Writer]. [OpenTCP] returns the driver whose writer
// only connects. [Counter] is the driver that packages mariadb and redis share, and package
// postgres has its own writer. [Client.Timeline] summarizes the attempts for the record of
// availability. See docs/guides/measuring.md.
package synthetic
