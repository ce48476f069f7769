// Package soak runs Patroni, Pacemaker, MariaDB and Redis on one set of witnesses for hours, with
// random faults. Start at TestSoak in soak_test.go. docs/dev/soak.md describes the test.
//
// The checks and the schedule need no test environment, and have unit tests.
package soak
