// Package signer signs in the name of one witness: checkpoints of the chain of
// events, exports of its archive, and epoch tokens.
//
// The key (Ed25519) is a file in the data directory of the witness and never
// leaves it; the public half stands in the state. A new file makes a new key, and
// the old public one is kept, so that what it has signed can still be checked.
// Each witness compares the checkpoints of the others with its own chain.
//
// It stores no events: that is package archive. Start at [Signer.Run].
package signer
