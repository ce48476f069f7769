package daemon

import (
	"crypto/x509"
	"fmt"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// loadFallbackRoots installs Mozilla's CA list as the fallback for systems that have no CA
// certificates, such as the appliance and the OCI image. A system's own CAs take precedence. It
// must be called before the program connects with TLS to a public service, such as a DNS or
// identity provider.
//
// It is not called at every start, because few witnesses need it, and parsing 140 certificates
// costs time and memory.
var loadFallbackRoots = sync.OnceFunc(func() {
	pool := x509.NewCertPool()
	for c := range bundle.Roots() {
		cert, err := x509.ParseCertificate(c.Certificate)
		if err != nil {
			// A test parses the whole list, so this cannot happen in a release.
			panic(fmt.Sprintf("cannot parse a certificate in the bundled Mozilla CA list: %v", err))
		}
		if c.Constraint == nil {
			pool.AddCert(cert)
		} else {
			pool.AddCertWithConstraint(cert, c.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
})
