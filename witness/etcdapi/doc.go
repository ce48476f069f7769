// Package etcdapi serves the etcd v3 API on one TCP port: gRPC for etcd clients, and the JSON
// gateway for Patroni. A [Backend] owns the replicated state. docs/reference/etcd.md describes the
// supported calls and the deliberate differences from etcd.
//
// The service definitions and the gateway are etcd's own generated code, and this package
// implements the behavior behind them. Serializable reads and all watches are served from the local
// state. All other calls go through the Backend to the Raft leader. Start reading with server.go
// and keyspace.go. The most complex file is watch.go.
//
// Two rules shape the code:
//
//   - A client is never told that a lease is alive unless the Backend has just confirmed that. In
//     JSON, an expired lease has no TTL field at all, because Patroni treats the string "0" as
//     true.
//   - A witness without a Raft leader must make its JSON clients leave at once. Patroni before
//     4.0.6 retries an "unavailable" response on the same server until it gives up leadership, but
//     it changes servers when a connection breaks. JSON connections are therefore aborted
//     ([http.ErrAbortHandler]) where a gRPC client gets the code Unavailable.
package etcdapi
