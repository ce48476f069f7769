// Package checks makes the synthetic checks against the real PostgreSQL, pgBackRest, Barman, Patroni and Unbound. Its tests need root, and the tag integration.
package checks
