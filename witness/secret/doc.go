// Package secret stores the data keys of envelope encryption. The secrets of devices are sealed
// (encrypted) with a data key, and the state holds that key wrapped (encrypted) with the public key
// of each witness. The Raft log and its snapshots therefore never contain a plaintext data key, and
// any witness can share a key with one that joins. This package only stores the ciphertexts.
// Package seal has the cryptography.
//
// Start at [Keyring].
package secret
