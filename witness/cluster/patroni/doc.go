// Package patroni implements the cluster kind for unmodified Patroni, which uses the witnesses as
// its etcd. The package reads members, WAL positions and settings from the keys that Patroni
// writes, and decides when the host of a failed primary is powered off.
//
// The package does not choose the successor. Patroni's members race for the leader key, the etcd
// key that names the primary. Package eligibility models the rules of that race, so that the
// witnesses know whether any member could win it.
//
// Start reading at [Kind.Evaluate]. keys.go parses Patroni's keys, and roles.go determines which
// members DNS names.
package patroni
