// Package routing tests docs/guides/client-routing.md with a lease cluster. It runs real proxies,
// connection poolers, resolvers and keepalived in front of two PostgreSQL servers. Both servers
// stay up, so only the routing software can move a client away from the old primary.
package routing
