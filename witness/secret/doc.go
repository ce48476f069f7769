// Package secret keeps the data keys of envelope encryption. The secrets of devices are sealed with a data key, and the state holds
// that wrapped for the public key of each witness: the log and its snapshots never hold one in clear, and a witness that joins is
// given it by any other one. This package only keeps the texts; seal/ has the cryptography.
//
// Start at [Keyring].
package secret
