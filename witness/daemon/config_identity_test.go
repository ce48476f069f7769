package daemon

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// identify writes the identity of a witness beside its configuration.
func identify(t *testing.T, dir, cluster, name string) *pki.CA {
	t.Helper()
	ca := must.Get(pki.NewCA(cluster, pki.CALifetime, time.Now()))(t)
	key := must.Get(pki.NewKey())(t)
	cert := must.Get(ca.SignWitness(name, []string{"127.0.0.1"}, key.Public(), pki.WitnessCertLifetime, time.Now()))(t)
	must.NoError(t, pki.WriteIdentity(pki.NodeFiles(filepath.Join(dir, identityFolder)), ca.Cert, cert, key))
	return ca
}

const securedText = "name: w1\ndata_dir: state\npeers: {w1: 10.0.0.1:7400}\npeer: {listen: 10.0.0.1:7400}\nhttp: {listen: 10.0.0.1:8080}\netcd: {listen: 10.0.0.1:2379}\n"

// Nothing is in clear unless the configuration says so.
func TestNothingInClearByDefault(t *testing.T) {
	_, err := load(t, securedText)
	wantFaults(t, err, "peer.listen:", "http.listen:", "etcd.listen:", "witnessctl init", "plaintext_ports: [peer]")
	if _, err := load(t, securedText+"plaintext_ports: [peer, http, dns]\n"); err == nil || !strings.Contains(err.Error(), `"dns"`) || strings.Contains(err.Error(), "peer.listen") {
		t.Errorf("%v", err)
	}
	dir := t.TempDir()
	identify(t, dir, "quorate", "w1")
	cfg, err := loadIn(t, dir, securedText)
	if err != nil || cfg.HTTP.Advertise != "https://10.0.0.1:8080" || cfg.Etcd.Advertise != "https://10.0.0.1:2379" {
		t.Errorf("with an identity: %v %+v", err, cfg)
	}
	_, err = loadIn(t, dir, strings.Replace(securedText, "name: w1", "name: w2", 1)) // the identity of another witness
	wantFaults(t, err, "quorate://quorate/witness/w2")
	_, err = loadIn(t, dir, securedText+"tls: {ca: x.pem}\n")
	wantFaults(t, err, "must all be set")
}
