// Package checks tests the synthetic health checks against real installations of PostgreSQL,
// pgBackRest, Barman, Patroni and Unbound. Its tests need root and the build tag integration.
package checks
