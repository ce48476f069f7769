package daemon

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// writeIdentity creates a CA, and writes a witness identity signed by it to the identity directory
// in dir.
func writeIdentity(t *testing.T, dir, cluster, name string) *pki.CA {
	t.Helper()
	ca := must.Get(pki.NewCA(cluster, pki.CALifetime, time.Now()))(t)
	key := must.Get(pki.NewKey())(t)
	cert := must.Get(ca.SignWitness(name, []string{"127.0.0.1"}, key.Public(), pki.WitnessCertLifetime, time.Now()))(t)
	must.NoError(t, pki.WriteIdentity(pki.NodeFiles(filepath.Join(dir, identityDir)), ca.Cert, cert, key))
	return ca
}

const tlsOnlyConfig = "name: w1\ndata_dir: state\npeers: {w1: 10.0.0.1:7400}\npeer: {listen: 10.0.0.1:7400}\n" +
	"http: {listen: 10.0.0.1:8080}\netcd: {listen: 10.0.0.1:2379}\n"

// No port is unencrypted unless the configuration asks for that.
func TestPortsRequireTLSByDefault(t *testing.T) {
	_, err := loadConfigText(t, tlsOnlyConfig)
	wantErrorContaining(t, err, "peer.listen:", "http.listen:", "etcd.listen:", "witnessctl init",
		"plaintext_ports: [peer]")
	_, err = loadConfigText(t, tlsOnlyConfig+"plaintext_ports: [peer, http, dns]\n")
	if err == nil || !strings.Contains(err.Error(), `"dns"`) || strings.Contains(err.Error(), "peer.listen") {
		t.Errorf("%v", err)
	}
	dir := t.TempDir()
	writeIdentity(t, dir, "quorate", "w1")
	cfg, err := loadConfigTextIn(t, dir, tlsOnlyConfig)
	if err != nil || cfg.HTTP.Advertise != "https://10.0.0.1:8080" || cfg.Etcd.Advertise != "https://10.0.0.1:2379" {
		t.Errorf("with an identity: %v %+v", err, cfg)
	}
	// The identity belongs to another witness.
	_, err = loadConfigTextIn(t, dir, strings.Replace(tlsOnlyConfig, "name: w1", "name: w2", 1))
	wantErrorContaining(t, err, "quorate://quorate/witness/w2")
	_, err = loadConfigTextIn(t, dir, tlsOnlyConfig+"tls: {ca: x.pem}\n")
	wantErrorContaining(t, err, "must all be set")
}
