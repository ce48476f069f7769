// Package checks makes the synthetic checks against the real PostgreSQL, pgBackRest and Barman. Its tests need root, and the tag integration.
package checks
