// Package enroll looks after the certificates of a running witness: it takes
// the authority of the cluster into the replicated state, renews the witness's
// own certificate before it ends, signs those of new witnesses and of clients,
// and takes in whoever has used an invitation.
//
// The key of the authority is in the state, sealed to the witnesses, so any of
// them can do all of this while there is a majority. A witness with files of the
// user's own authority reports and warns, and signs nothing.
//
// What is in a certificate is for package pki. Start at [Keeper.Run], and for a new witness at [Keeper.Join].
package enroll
