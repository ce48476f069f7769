// Package lab is the environment of the integration tests. A lab consists of simulated hosts on one
// Linux machine, the programs that run on them, and the failures that can be injected into both.
// Test cases and the protocols of third-party programs are in the neighboring directories.
//
// Start at [Open], which creates a lab for a test. Every host is a network namespace, and all hosts
// are connected to one bridge in a separate namespace. Nothing is connected to the machine's own
// network. This requires root, iproute2 and nftables (see test/install.sh). For tests that need no
// network failures, [OpenLoopback] gives each host a loopback address instead. [Lab.StartWitnesses]
// starts a [WitnessCluster] in either kind of lab. The file wait.go contains the polling helpers,
// and measure.go contains the benchmark helpers.
//
// [Lab.AddWAN] places hosts at sites with delay, jitter and loss between them. The file power.go
// simulates the silent failures of a single host, and [Host.AddWatchdog] emulates a hardware
// watchdog.
//
// A function that takes a [testing.TB] ends the test if it fails. A function that takes a context
// returns its error, so that the caller can retry.
//
// Every resource of a lab is named with the lab's random ID. [Lab.Cleanup] removes these resources,
// and [New] first removes those that crashed test runs have left behind.
package lab
