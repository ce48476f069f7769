// Package dnsfailover is the authoritative DNS server of a witness. Its answers are derived from a
// [View], which is an immutable snapshot of the replicated state. The package makes no decisions
// and stores nothing.
//
// An answer is produced in these stages:
//
//	Build     state, as small plain structs  →  *View     pure, the same on every witness
//	compile   *View                          →  *index    pure, once per view
//	resolve   *index, age, question          →  answer    pure, no locks
//	respond   query bytes                    →  reply bytes (header rules, EDNS, truncation)
//	Server    sockets, metrics, swapping the index when the [Source] changes
//
// A [ViewBuilder] and compile reuse the unchanged parts of the previous view, and the names of a
// cluster are compiled when they are first queried. Neither optimization affects an answer.
//
// Each query reads the index pointer once, so that an answer never mixes two views.
//
// The package imports only shared utilities from the rest of Quorate. The witness provides the data
// through a [Source].
package dnsfailover
