// Package audit is how far the events have come outside the state: checkpoints that each witness signs when it has archived
// them, and what collectors have taken. The hash chain itself is in package entry. archive/ stores and verifies, signer/ signs,
// syslog/ sends.
//
// Start at [Checkpoint].
package audit
