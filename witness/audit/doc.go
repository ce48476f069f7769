// Package audit holds the replicated state of the audit log: the checkpoints that each witness
// signs after it has archived events, and the progress of the syslog collectors.
//
// The hash chain of the events is in package entry. Package archive stores and verifies events,
// package signer signs them, and package syslog forwards them. Start reading at [Checkpoint].
package audit
