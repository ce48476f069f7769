package daemon

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

const nodeText = `
node: w1
data: state
peers: {w1: 10.0.0.1:7400}
peer: {listen: 10.0.0.1:7400}
http: {listen: 10.0.0.1:8080}
`

func TestAccessFile(t *testing.T) {
	dir := t.TempDir()
	hash := strings.TrimSpace(must.Get(run(t, "secret\n", "hash-password"))(t))
	must.Write(t, filepath.Join(dir, "access.yaml"), `
secrets: [0123456789012345678901234567890123456789]
token_ttl: 10m
users:
  patroni:
    password: `+hash+`
    rules:
    - {prefix: /service/, allow: readwrite}
    - {prefix: "", allow: read}
  pg1: {rules: [{prefix: /service/demo/, allow: write}]}
  root: {admin: true, password: `+hash+`}
`)
	cfg := must.Get(loadIn(t, dir, nodeText+"clear: [peer, http, etcd]\netcd: {listen: 10.0.0.1:2379, auth: access.yaml}\n"))(t)
	a := cfg.Etcd.access
	p := a.Users["patroni"]
	if len(a.Users) != 3 || a.TokenTTL != 10*time.Minute || !p.Rules[0].Read || !p.Rules[0].Write || p.Rules[1].Write || !a.Users["root"].Admin ||
		a.Users["pg1"].Rules[0].Read || !a.Users["pg1"].Rules[0].Write {
		t.Errorf("%+v", a)
	}
	if bcrypt.CompareHashAndPassword(p.PasswordHash, []byte("secret")) != nil {
		t.Error("the hash is not that of the password")
	}
}

func TestAccessFaultsAllAtOnce(t *testing.T) {
	dir := t.TempDir()
	must.Write(t, filepath.Join(dir, "access.yaml"), `
secrets: [short]
token_ttl: 1s
users:
  a: {password: plain}
  b: {rules: [{allow: all}]}
  c: {password: $2a$14$ajq8Q7fbtFRQvXpdCq7Jcuy.Rx1h/L4J60Otx.gyNLbAYctGMJ9tK, rules: [{prefix: x, allow: read}]}
`)
	_, err := loadIn(t, dir, "peer: {listen: here}\netcd: {listen: 10.0.0.1:2379, advertise: 'http://a', auth: access.yaml, tls: {cert: no.pem, client_ca: no.pem, client_cert: perhaps}}\n")
	wantFaults(t, err,
		"node:", "peer.listen:", "etcd.advertise:", "etcd.tls.cert, key:", "etcd.tls.client_ca:", "etcd.tls.client_cert:", "secrets: number 1", "token_ttl:",
		"users.a.password: this is not a hash", "users.a: without rules", "users.b.rules[0].allow", "users.b.rules[0].prefix", "users.c.password: a cost of 14",
	)
	must.Write(t, filepath.Join(dir, "access.yaml"), "users: {}\nroles: {}\n")
	_, err = etcdapi.LoadAccess(filepath.Join(dir, "access.yaml"))
	wantFaults(t, err, "roles")
}

// pemPair writes a self-signed certificate for a name.
func pemPair(t *testing.T, dir, name string) {
	t.Helper()
	self := must.Get(pki.NewIssuer(pkix.Name{CommonName: name}, nil, time.Hour, time.Now()))(t)
	must.Write(t, filepath.Join(dir, "cert.pem"), self.PEM())
	must.Write(t, filepath.Join(dir, "key.pem"), must.Get(self.KeyPEM())(t))
}

// A renewed certificate is used without a restart; half of one is not.
func TestCertificateIsRenewed(t *testing.T) {
	dir := t.TempDir()
	pemPair(t, dir, "first")
	cfg := must.Get(loadIn(t, dir, nodeText+"clear: [peer, http]\netcd: {listen: 10.0.0.1:2379, tls: {cert: cert.pem, key: key.pem, client_ca: cert.pem}}\n"))(t)
	if cfg.Etcd.Advertise != "https://10.0.0.1:2379" || cfg.Etcd.tls.ClientAuth != tls.RequireAndVerifyClientCert {
		t.Errorf("%+v", cfg.Etcd)
	}
	name := func() string { return must.Get(cfg.Etcd.tls.GetCertificate(nil))(t).Leaf.Subject.CommonName }
	stamp := func(offset time.Duration) {
		for _, f := range []string{"cert.pem", "key.pem"} {
			at := time.Now().Add(offset)
			must.NoError(t, os.Chtimes(filepath.Join(dir, f), at, at))
		}
	}
	if name() != "first" {
		t.Fatal(name())
	}
	old := must.Read(t, filepath.Join(dir, "key.pem"))
	pemPair(t, dir, "second")
	fresh := must.Read(t, filepath.Join(dir, "key.pem"))
	must.Write(t, filepath.Join(dir, "key.pem"), old)
	stamp(time.Minute)
	if name() != "first" {
		t.Error("a certificate without its key is in use")
	}
	must.Write(t, filepath.Join(dir, "key.pem"), fresh)
	stamp(2 * time.Minute)
	if name() != "second" {
		t.Error("the renewed certificate is not in use")
	}
}
