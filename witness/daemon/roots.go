package daemon

import (
	"crypto/x509"
	"fmt"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// trustPublic has to be called before this program speaks TLS to somebody in public: a
// provider of DNS or of identities. The appliance and the OCI image have no certificate
// authorities of a system; they get Mozilla's. Where a system has its own, those hold.
//
// It is not done at each start because few need it, and 140 certificates take their time
// and their memory.
var trustPublic = sync.OnceFunc(func() {
	pool := x509.NewCertPool()
	for c := range bundle.Roots() {
		cert, err := x509.ParseCertificate(c.Certificate)
		if err != nil {
			panic(fmt.Sprintf("cannot parse a certificate in the bundled Mozilla CA list: %v", err)) // a test reads them all
		}
		if c.Constraint == nil {
			pool.AddCert(cert)
		} else {
			pool.AddCertWithConstraint(cert, c.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
})
