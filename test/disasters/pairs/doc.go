// Package pairs tests silent failures of Redis and MariaDB pairs on a WAN with three sites. The
// pairs are set up as their guides describe, and are compared with Sentinel and orchestrator.
//
// Start at scenarios_test.go. docs/dev/testing.md lists the scenarios and the environment
// variables.
package pairs
