// Package lab is the laboratory of the integration tests: hosts on one Linux machine, the programs that run on them, and
// what can happen to both. It knows no case and no peer's protocol: those are in the folders beside it.
//
// Start at [Open], which makes a lab for a test. Every host is a network namespace, all hosts hang on one bridge that lives
// in a namespace of its own, and nothing of it is connected to the machine's own network. That needs root, iproute2 and
// nftables (test/install.sh). Where no cable has to be pulled, [Loopback] gives each host an address of this machine instead.
// [Lab.StartWitnesses] starts a [Trio] in either; wait.go has the ways to wait, measure.go what benchmarks share.
//
// [Lab.AddWAN] places hosts at sites with delay, jitter and loss between them. power.go has the silent failures of a single
// host, and [Host.AddWatchdog] emulates a hardware watchdog.
//
// What takes a [testing.TB] ends the test if it fails. What takes a context returns its error, to be tried again.
//
// Everything that a lab makes carries its random prefix. Cleanup removes it,
// and New first removes what labs of crashed runs have left behind.
package lab
