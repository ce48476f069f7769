// Package syslog forwards every audit event to the configured collectors as syslog over TLS (RFC
// 5424 and RFC 5425). Events are delivered in order and at least once.
//
// Syslog has no acknowledgments. An event counts as delivered when the collector's host has
// acknowledged it over TCP, and the connection has stayed open for a short time afterward. Only
// then is the progress recorded in the Raft log. Events after the recorded position are sent again
// on the next connection, by this Raft leader or the next. The audit archive serves as the queue,
// so a collector may be unreachable for as long as the archive keeps events.
//
// The package stores nothing itself. Start reading at [Forwarder].
package syslog
