// Package archive keeps the events of a witness cluster for good, and proves them.
//
// The state has the newest events only. Each witness has an [Archive] of all of
// them in its data directory: append-only files of JSON lines, bounded by size
// and by age. An export is one such file, closed by a signature over all of it;
// [Verify] checks it without a witness and without a network.
//
// A line is an object with one member that says what it is; see [Line]. An event
// is there byte for byte as its hash covers it (witness.Link), so two lines of
// shell can check it as well.
package archive
