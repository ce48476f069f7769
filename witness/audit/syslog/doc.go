// Package syslog sends every event to the declared collectors: syslog over TLS
// (RFC 5424, RFC 5425), in order, each at least once.
//
// Syslog has no acknowledgement. An event counts as taken when the collector's
// machine has acknowledged it and the connection has lived on for a moment; only
// then the position gets into the log. Whatever was sent after the last position
// is sent again on the next connection, by this leader or another one. The archive
// of events is the queue: a collector may be away as long as the archive reaches
// back.
//
// It keeps nothing itself. Start at [Forwarder].
package syslog
