package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

// TestJoinEndsWithTheConfiguration: a machine with a configuration is a witness. If it is
// there before the certificate, a power cut between the two leaves one that never starts.
func TestJoinEndsWithTheConfiguration(t *testing.T) {
	now := time.Now()
	ca, err := pki.NewAuthority("quorate", time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.SignWitness("w1", []string{"127.0.0.1"}, key.Public(), time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	first := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var order httpapi.JoinOrder
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			t.Error(err)
		}
		public, err := pki.ParseRequest([]byte(order.Request))
		if err != nil {
			t.Error(err)
			return
		}
		got, err := ca.SignWitness(order.Name, []string{order.Address}, public, time.Hour, now)
		if err != nil {
			t.Error(err)
			return
		}
		_ = json.NewEncoder(w).Encode(httpapi.JoinAnswer{Cluster: "quorate", Cert: string(pki.EncodeCert(got.Raw)), CA: string(ca.PEM())})
	}))
	first.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw, ca.Cert.Raw}, PrivateKey: key}}}
	first.StartTLS()
	defer first.Close()
	token, err := pki.NewToken(ca.Cert, []string{first.URL})
	if err != nil {
		t.Fatal(err)
	}
	etc := t.TempDir()
	hole := filepath.Join(etc, identityFolder, pki.NodeCertFile) // where no file can get
	if err := os.MkdirAll(filepath.Join(hole, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	args := []string{"join", token.String(), "--name", "w2", "--address", "10.0.2.11", "--dir", etc, "--data", t.TempDir()}
	if code, _, errs := run(t, args...); code == 0 {
		t.Fatal("it joined without a certificate", errs)
	}
	if _, err := os.Stat(filepath.Join(etc, daemonFile)); err == nil {
		t.Error("there is a configuration, but no certificate")
	}
	if err := os.RemoveAll(hole); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	if code, _, errs := run(t, args...); code != 0 {
		t.Errorf("the second time: %d %s", code, errs)
	}

	// witnessctl works here now, as the witness.
	a := &app{servers: []string{defaultServer}}
	if err := a.identify(false); err != nil || len(a.tls.Certificates) != 1 || a.servers[len(a.servers)-1] != "https://10.0.2.11:8080" {
		t.Fatalf("%v: %v", err, a.servers)
	}
	if cert, err := x509.ParseCertificate(a.tls.Certificates[0].Certificate[0]); err != nil || cert.Subject.CommonName != "w2" {
		t.Errorf("%v: %v", err, cert.Subject)
	}
	// A machine whose disk was lost is set up anew, though that client has no files now.
	if err := os.RemoveAll(etc); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := run(t, args...); code != 0 {
		t.Errorf("after the loss of its disk: %d %s", code, errs)
	}
}
