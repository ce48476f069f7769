// Package seal keeps the secrets of fence devices sealed (encrypted) in the replicated
// configuration, and decrypts them for the witness that is about to use one.
//
// Each witness has its own Curve25519 key pair. The private key is a file in its data directory,
// and never leaves it. The secrets are sealed with a data key (XSalsa20 and Poly1305, 32 bytes),
// which the state holds wrapped (encrypted) with each public key. A witness that joins needs no
// further setup, because another witness wraps the data key for it. Both primitives are those of
// NaCl, from golang.org/x/crypto.
//
// This is envelope encryption. It does not protect against an attacker who has the whole data
// directory of a witness. Start at [KeyManager.Run].
package seal
