// Package routing has the BGP configuration and the replicated routes of the service addresses. A
// service address is an IP address that follows the primary of a cluster.
//
// Routing only directs clients. No safety rule depends on it, and no failover waits for it.
package routing
