// Package sim simulates whole installations of Quorate in one goroutine: witnesses with their
// replicated log, Patroni and lease clusters, hosts, BMCs, operators, and a network with loss,
// delays and partitions. The package reads no clock and starts no goroutine. Every choice comes
// from one seed, so a run can be repeated exactly. Any change to the number or the order of random
// draws changes the run that a seed produces.
//
// The state machine is the real one. Each committed entry goes through
// [github.com/quorate/quorate/witness.State.Apply], each decision comes from
// [github.com/quorate/quorate/witness/leader.Core], and the real lessor tracks the lease deadlines.
// The surrounding components are modeled at the level of their guarantees, as docs/dev/simulator.md
// describes. Start reading at [Run].
//
// After every step, the simulator compares the state of the witnesses with the facts of the model:
// which hosts have power, and which members really accept writes. Assertions inside the product
// cannot make this comparison.
package sim
