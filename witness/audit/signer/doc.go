// Package signer signs audit checkpoints, archive exports and epoch tokens on behalf of one
// witness.
//
// The private Ed25519 key is a file in the witness's data directory, and never leaves it. The
// public key is published in the replicated state. Replacing the file rotates the key. The old
// public key stays in the state, so that its signatures can still be verified. Each witness also
// compares the checkpoints of the other witnesses with its own hash chain.
//
// Package archive stores the events. Start reading at [Signer.Run].
package signer
