// Package witness is the whole of what the witnesses agree on: it puts the rooms below it together into one [State] and one
// [Config], and has no rule of its own about clusters, hosts or names.
//
// It is pure, like the packages at the doors of its rooms: no clock, goroutine, randomness or I/O. Two functions carry it:
//
//   - [State.Apply] turns one committed log entry into the next state and the events that it caused. Every witness runs it and
//     gets the same result.
//   - [Decide] looks at a state and returns the next plan, or none. Only the leader runs it; the plan is itself an entry, so the
//     log holds every decision and its reason, and Apply refuses one that is stale or unsafe.
//
// A State is immutable: two states share all that the entry between them did not touch.
//
// Start at subjects.go, the table of all rooms and kinds of cluster; then apply.go. testdata/*.txt tell the rules by example.
package witness
