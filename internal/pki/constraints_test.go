package pki

import (
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestCANameConstraints(t *testing.T) {
	now := time.Now()
	ca := must.Get(NewCA("quorate", time.Hour, now, "db.example.com", "10.0.0.0/8"))(t)
	public := must.Get(NewKey())(t).Public()
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	verify := func(cert *x509.Certificate) error {
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: cert.ExtKeyUsage})
		return err
	}
	for name, template := range map[string]*x509.Certificate{
		"another domain":  {DNSNames: []string{"www.example.com"}},
		"another network": {IPAddresses: []net.IP{net.ParseIP("192.0.2.1")}},
		"code signing":    {ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning}},
	} {
		if verify(must.Get(ca.Issue(template, public, time.Hour, now))(t)) == nil {
			t.Errorf("a certificate for %s is valid", name)
		}
	}
	addresses := []string{"w1.db.example.com", "10.1.2.3", "localhost"}
	must.NoError(t, verify(must.Get(ca.SignWitness("w1", addresses, public, time.Hour, now))(t)))
	for _, address := range []string{"w1.mydb.example.com", "192.0.2.1"} {
		if _, err := ca.SignWitness("w1", []string{address}, public, time.Hour, now); err == nil {
			t.Errorf("a useless certificate for %s was issued", address)
		}
	}

	must.Equal(t, len(ca.Cert.PermittedURIDomains), 0, "Chromium would reject the certificates of the witnesses")

	qdeviceRoot := must.Get(ca.QdeviceRoot(now))(t)
	must.NoError(t, must.Get(ca.SignQnetd("Qnetd Server", public, now))(t).CheckSignatureFrom(qdeviceRoot))
	must.Equal(t, len(qdeviceRoot.PermittedDNSDomains), 0)
}

func TestDefaultDomain(t *testing.T) {
	for address, want := range map[string]string{
		"w1.db.example.com": "db.example.com", "example.com": "example.com", "w1": "w1", "10.0.0.1": "", "::1": "",
	} {
		if got, ok := DefaultDomain(address); ok != (want != "") || ok && got != want {
			t.Errorf("%s: got %q, %t", address, got, ok)
		}
	}
}
