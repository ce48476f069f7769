// Package archive stores the audit log of a witness cluster on disk, and exports and verifies it.
//
// The replicated state holds only the newest events. Each witness has an [Archive] of all events in
// its data directory. An archive consists of append-only files of JSON lines, and is limited by
// size and by age. An export is one such file that ends with a signature over all of its content.
// [Verify] checks an export without a witness and without a network.
//
// Each line is a JSON object whose key gives its type; see [Line]. An event is stored exactly as it
// was hashed (see entry.ChainHash), so a short shell script can also check the hash chain.
package archive
