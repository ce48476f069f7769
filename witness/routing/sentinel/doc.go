// Package sentinel serves the read-only part of the Redis Sentinel protocol, so that Redis and Valkey
// clients find the primary of each cluster that has a `sentinel_name`.
//
// Sentinel clients trust the first response that they get, and most have no timeout by default. The
// server therefore follows three rules:
//
//   - Every response and every event comes from a state that the Raft leader has confirmed after the
//     request arrived. A deposed leader or a lagging follower cannot name a former primary.
//   - If no confirmation arrives in time, the server closes the connection. It does not return an
//     error, because redis-py would pass that error to the application without trying another witness.
//   - While the witness has no quorum, the port is closed and all subscriptions are ended.
//
// The package has its own parser, because the Go libraries for RESP servers lack RESP3 or a limit on
// the size of a request. Start at [Server.Run].
package sentinel
