// Package pki provides the identities of witnesses and their clients: the certificate authority
// (CA) of a witness cluster, the certificates that it issues, the files that hold an identity, and
// the TLS configurations that are built from them.
//
// A URI in each certificate states its kind:
//
//	quorate://CLUSTER/witness/NAME    a witness: serverAuth and clientAuth, with its addresses
//	quorate://CLUSTER/principal/NAME  a user or service account: clientAuth, the name as common name, no DNS name
//
// Corosync clusters have a third kind, [KindQdevice], which is valid only at the quorum device
// port.
//
// The port between witnesses accepts only witness certificates, whichever CA has signed them.
// Otherwise a client, or a web server with a certificate from the same company CA, could vote.
//
// The package keeps no state and does not read the Raft log. Package enroll decides who may get a
// certificate. Start reading with issuer.go, then ca.go and identity.go.
package pki
