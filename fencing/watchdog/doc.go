// Package watchdog defines the contract of a host that fences itself: what the host guarantees, and
// how long after its last lease renewal it has certainly been reset. This evidence rests on elapsed
// time alone, so it is the last resort and has its own evidence kind. README.md explains it to
// operators.
//
// The package keeps no time. The caller that decides measures the elapsed time with the clock of
// the Raft log, because a new Raft leader would not share the clock of a driver.
package watchdog
