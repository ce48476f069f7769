// Package epoch verifies epoch tokens. A token is a statement, signed by a witness, that a member
// is the primary of a cluster in a certain epoch. The package needs no third-party library, so that
// any program can reject requests from a former primary.
//
// The epoch increases by one with every promotion. A storage server, mount hook or service start
// can remember the highest epoch that it has seen ([HighWaterFile]) and reject lower ones. A former
// primary that resumes after a pause then cannot deceive it.
//
// No wall clocks are compared, in particular not those of two machines. The client reads its own
// clock before the request ([NewReceipt]) and sends a random nonce, which the witness signs as part
// of the token. The token is valid for some seconds from that moment, on that machine and until it
// reboots ([Receipt.Check]).
//
// A token is a JSON Web Signature in compact form (RFC 7515) with Ed25519 (RFC 8037), so libraries
// exist for other languages.
package epoch
