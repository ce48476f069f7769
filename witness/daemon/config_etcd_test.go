package daemon

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

const minimalConfig = `
name: w1
data_dir: state
peers: {w1: 10.0.0.1:7400}
peer: {listen: 10.0.0.1:7400}
http: {listen: 10.0.0.1:8080}
`

func TestEtcdErrorsAreReportedTogether(t *testing.T) {
	_, err := loadConfigTextIn(t, t.TempDir(), `
peer: {listen: here}
etcd: {listen: 10.0.0.1:2379, advertise: 'http://a', tls: {cert: no.pem, client_ca: no.pem, client_cert: perhaps}}
`)
	wantErrorContaining(t, err, "name:", "peer.listen:", "etcd.advertise:", "etcd.tls.cert, key:",
		"etcd.tls.client_ca:", "etcd.tls.client_cert:")
}

// writeSelfSignedCert writes a self-signed certificate for name and its key to cert.pem and key.pem
// in dir.
func writeSelfSignedCert(t *testing.T, dir, name string) {
	t.Helper()
	self := must.Get(pki.NewIssuer(pkix.Name{CommonName: name}, nil, time.Hour, time.Now()))(t)
	must.WriteFile(t, filepath.Join(dir, "cert.pem"), self.PEM())
	must.WriteFile(t, filepath.Join(dir, "key.pem"), must.Get(self.KeyPEM())(t))
}

// A renewed certificate is used without a restart, but only when its key has been written too.
func TestCertificateIsRenewed(t *testing.T) {
	dir := t.TempDir()
	writeSelfSignedCert(t, dir, "first")
	cfg := must.Get(loadConfigTextIn(t, dir, minimalConfig+"plaintext_ports: [peer, http]\n"+
		"etcd: {listen: 10.0.0.1:2379, tls: {cert: cert.pem, key: key.pem, client_ca: cert.pem}}\n"))(t)
	if cfg.Etcd.Advertise != "https://10.0.0.1:2379" || cfg.Etcd.tls.ClientAuth != tls.RequireAndVerifyClientCert {
		t.Errorf("%+v", cfg.Etcd)
	}
	name := func() string { return must.Get(cfg.Etcd.tls.GetCertificate(nil))(t).Leaf.Subject.CommonName }
	setModTime := func(offset time.Duration) {
		for _, f := range []string{"cert.pem", "key.pem"} {
			at := time.Now().Add(offset)
			must.NoError(t, os.Chtimes(filepath.Join(dir, f), at, at))
		}
	}
	if name() != "first" {
		t.Fatal(name())
	}
	old := must.ReadFile(t, filepath.Join(dir, "key.pem"))
	writeSelfSignedCert(t, dir, "second")
	fresh := must.ReadFile(t, filepath.Join(dir, "key.pem"))
	must.WriteFile(t, filepath.Join(dir, "key.pem"), old)
	setModTime(time.Minute)
	if name() != "first" {
		t.Error("a certificate without its key is in use")
	}
	must.WriteFile(t, filepath.Join(dir, "key.pem"), fresh)
	setModTime(2 * time.Minute)
	if name() != "second" {
		t.Error("the renewed certificate is not in use")
	}
}
