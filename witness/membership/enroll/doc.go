// Package enroll manages the certificates of a running witness. It imports the certificate
// authority (CA) into the replicated state, renews the witness's own certificate before it expires,
// signs certificates for new witnesses and for clients, and admits witnesses that have used an
// invitation.
//
// The CA key is stored in the state, encrypted so that only the witnesses can read it. Any witness
// can therefore sign while there is a quorum. A witness whose certificate comes from the user's own
// CA only records that certificate and warns of its expiry, and signs nothing.
//
// Package pki defines the content of the certificates. Start reading at [CertManager.Run], and at
// [CertManager.Join] for a new witness.
package enroll
