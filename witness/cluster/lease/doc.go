// Package lease implements lease clusters, the cluster kind for services that use neither the etcd
// nor the qnetd protocol. Members acquire, renew and release a lease over HTTP, and report their
// status with each request. The member that holds the lease is the primary. docs/concepts/leases.md
// is the user documentation.
//
// This package stores the members' reports and decides which member may be promoted.
// [cluster.LeaseBase] ensures that the previous primary has stopped before that happens.
//
// Start reading at [api.LeaseRequest] and [api.LeaseResponse], and continue with [State] and
// [Kind.CheckPromotion]. The code that runs on the members is in witness/agent.
package lease
