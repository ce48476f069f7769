// Package entry defines what all Raft log entries have in common: their position and time, the
// transaction in which they are applied, the events that they cause, and the errors that they
// return. Events form a hash chain and are rate limited. The package knows nothing of hosts or
// clusters.
//
// Start reading at [Entry] and [Handler], and then [Tx].
package entry
