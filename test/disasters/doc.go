// Package disasters tests silent failures of hosts, BMCs and whole sites on a WAN with three sites.
// This package has the scenarios for Patroni, with etcd as the peer, and the test on a bad WAN. Its
// subpackages have the scenarios for the other kinds of clusters.
//
// Start at scenarios_test.go. docs/dev/testing.md lists the scenarios and the environment
// variables.
package disasters
