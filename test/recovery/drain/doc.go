// Package drain tests docs/guides/connection-draining.md, with the real HAProxy and PgBouncer in
// front of a real Patroni cluster.
package drain
