// Package change implements change review: a change of the configuration can require a ticket and
// the approval of a second user, and is blocked during a change freeze. An emergency change skips
// these requirements, and must be reviewed by a second user afterwards.
//
// The package stores the changes and applies the rules about people and time. It treats the content
// of a change as opaque. Package witness decides which changes are subject to review, and puts them
// into effect. Start reading at [Policy] and [Tx.Submit]. The user guide is
// docs/guides/change-review.md.
package change
