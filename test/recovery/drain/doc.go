// Package drain is the laboratory of docs/guides/connection-draining.md: the real HAProxy and PgBouncer before a real Patroni cluster.
package drain
