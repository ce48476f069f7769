// Package pki is who is who among the witnesses and their clients: the
// certificate authority of a witness cluster, the certificates that it signs,
// the files of an identity, and the TLS that follows from them.
//
// Two kinds of certificate exist, and a URI in each says which it is:
//
//	quorate://CLUSTER/witness/NAME    a witness: serverAuth and clientAuth, its addresses
//	quorate://CLUSTER/principal/NAME  a client, person or program: clientAuth, the name as common name, no DNS name
//
// Only a witness's certificate opens the port between witnesses, whoever signed
// it: the certificate of a client, or of a web server by the same company's
// authority, is no vote.
//
// It keeps no state and asks no log: who may have a certificate is decided in package
// enrol. Start with issuer.go, then authority.go and identity.go.
package pki
