// Package witness is the replicated state machine. It combines the features in its subdirectories
// into one [State] and one [Config], and has no rules of its own about clusters, hosts or DNS.
//
// It is deterministic: it uses no clock, goroutine, randomness or I/O. It has two entry points.
//
//   - [State.Apply] applies one committed Raft log entry, and returns the next state and its events.
//     Every witness runs it and gets the same result.
//   - [Decide] returns the next decision for a state, if there is one. Only the leader runs it. The
//     decision becomes a log entry, and Apply rejects it if it is stale or unsafe.
//
// A State is immutable. Consecutive states share everything that the entry between them did not
// change.
//
// Read the files in this order:
//
//	features.go   the table of features, their commands and the kinds of cluster
//	state*.go     the state, its snapshots, and the restore from a backup
//	command*.go   the encoding of commands, and the feature levels that they require
//	apply*.go     applying an entry
//	decide.go     deciding
//	config*.go    the configuration and its validation
//	node.go       the interface through which adapters use the Raft log
//
// The scenarios in testdata/*.txt show the rules by example.
package witness
