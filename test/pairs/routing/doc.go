// Package routing is the laboratory of docs/guides/client-routing.md for a lease: real proxies, pools, resolvers and keepalived in front of
// two PostgreSQL servers that both stay up, so that only the follower can lead a client away from the old one.
package routing
