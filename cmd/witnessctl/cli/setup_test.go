package cli

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/membership/enroll"
)

func TestInit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", filepath.Join(dir, "home"))
	t.Setenv("QUORATE_CONFIG", "")
	t.Setenv("QUORATE_SERVER", "")
	etc := filepath.Join(dir, "etc")
	args := []string{
		"init", "--name", "w1", "--address", "10.0.1.11", "--site", "north", "--dir", etc, "--ca-key-out",
		filepath.Join(dir, "ca.pem"),
	}
	if code, out, errs := runCLI(t, args...); code != 0 || !strings.Contains(out, "witnessctl witness invite") {
		t.Fatalf("%d\n%s%s", code, out, errs)
	}
	id := must.Get(pki.OpenIdentity(pki.NodeFiles(filepath.Join(etc, identityDirName))))(t)
	if err := id.Current().CheckWitness("quorate", "w1", time.Now()); err != nil {
		t.Error(err)
	}
	for _, name := range []string{
		"etc/identity/ca.key", "etc/identity/node.key", "etc/identity/gossip.key", "home/quorate/admin.key", "ca.pem",
	} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v %v", name, info, err)
		}
	}
	// The client is now configured with the address of the witness and the admin certificate.
	a := &app{servers: []string{defaultServer}}
	err := a.loadIdentity(false)
	hasCredentials := err == nil && len(a.tls.Certificates) == 1 && a.tls.RootCAs != nil
	if !hasCredentials || a.servers[0] != "https://10.0.1.11:8080" {
		t.Errorf("%v: %+v", err, a.servers)
	}
	// A second run changes nothing.
	before, _ := os.ReadFile(filepath.Join(etc, daemonFile))
	code, _, errs := runCLI(t, args...)
	namesBothFiles := strings.Contains(errs, "witnessd.yaml already exists") &&
		strings.Contains(errs, "client.yaml already exists")
	if code == 0 || !namesBothFiles {
		t.Errorf("again: %d %s", code, errs)
	}
	if after, _ := os.ReadFile(filepath.Join(etc, daemonFile)); !bytes.Equal(before, after) {
		t.Error("the configuration was written again")
	}
}

// TestJoinWritesTheConfigurationLast checks that join writes witnessd.yaml last. A machine with a
// configuration counts as a witness, so a power failure before the certificate is written would
// otherwise leave a witness that never starts.
func TestJoinWritesTheConfigurationLast(t *testing.T) {
	now := time.Now()
	ca := must.Get(pki.NewCA("quorate", time.Hour, now))(t)
	key := must.Get(pki.NewKey())(t)
	cert := must.Get(ca.SignWitness("w1", []string{"127.0.0.1"}, key.Public(), time.Hour, now))(t)
	first := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request enroll.JoinRequest
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		public, err := pki.ParseCSRPublicKey([]byte(request.CSR))
		if err != nil {
			t.Error(err)
			return
		}
		got, err := ca.SignWitness(request.Name, []string{request.Address}, public, time.Hour, now)
		if err != nil {
			t.Error(err)
			return
		}
		certPEM := string(pki.EncodeCert(got.Raw))
		_ = json.NewEncoder(w).Encode(enroll.JoinResult{Cluster: "quorate", Cert: certPEM, CA: string(ca.PEM())})
	}))
	first.TLS = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw, ca.Cert.Raw}, PrivateKey: key}},
	}
	first.StartTLS()
	defer first.Close()
	token := must.Get(pki.NewJoinToken(ca.Cert, []string{first.URL}))(t)
	etc := t.TempDir()
	// A directory at this path makes writing the certificate fail.
	certPath := filepath.Join(etc, identityDirName, pki.NodeCertFile)
	must.NoError(t, os.MkdirAll(filepath.Join(certPath, "x"), 0o700))
	args := []string{
		"join", token.String(), "--name", "w2", "--address", "10.0.2.11", "--dir", etc, "--data", t.TempDir(),
	}
	if code, _, errs := runCLI(t, args...); code == 0 {
		t.Fatal("it joined without a certificate", errs)
	}
	if _, err := os.Stat(filepath.Join(etc, daemonFile)); err == nil {
		t.Error("there is a configuration, but no certificate")
	}
	must.NoError(t, os.RemoveAll(certPath))
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	if code, _, errs := runCLI(t, args...); code != 0 {
		t.Errorf("the second time: %d %s", code, errs)
	}

	// The client on this machine now authenticates as the witness.
	a := &app{servers: []string{defaultServer}}
	if err := a.loadIdentity(false); err != nil || len(a.tls.Certificates) != 1 ||
		a.servers[len(a.servers)-1] != "https://10.0.2.11:8080" {
		t.Fatalf("%v: %v", err, a.servers)
	}
	if cert, err := x509.ParseCertificate(a.tls.Certificates[0].Certificate[0]); err != nil ||
		cert.Subject.CommonName != "w2" {
		t.Errorf("%v: %v", err, cert.Subject)
	}
	// A machine that has lost its disk can be set up again, although the files in its client.yaml
	// are gone.
	must.NoError(t, os.RemoveAll(etc))
	if code, _, errs := runCLI(t, args...); code != 0 {
		t.Errorf("after the loss of its disk: %d %s", code, errs)
	}
}
