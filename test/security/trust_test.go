//go:build integration

package security

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// certLifetime is the validity period of the witness certificates. It is so short that all of them
// are renewed during the test.
const certLifetime = "45s"

// TestMutualTLSAndRenewal sets up three witnesses with the commands of
// docs/getting-started/install.md. A client must be able to write without interruption while an
// attacker tries to get in and every witness renews its certificate.
func TestMutualTLSAndRenewal(t *testing.T) {
	r := newFixture(t)
	keyFile := filepath.Join(r.lab.DataDir(), "ca-copy.pem")
	r.setUp(" --node-ttl " + certLifetime + " --ca-key-out " + keyFile)
	firstSerials := map[string]string{}
	for _, name := range []string{"w1", "w2", "w3"} {
		firstSerials[name] = r.openIdentity(name).Current().Leaf.SerialNumber.String()
	}
	r.checkInstallation()
	r.checkPatroniAccess()
	w := r.startWriter()
	raw := must.Get(os.ReadFile(keyFile))(t)
	ca := must.Get(pki.ParseCA(raw, raw))(t)
	before := r.lastEventSeq()
	a := &attacker{fixture: r, ca: ca}
	a.attackPeerPort()
	a.attackAPI()
	a.attackInvitations()
	a.sendGarbageToAllPorts()
	r.waitForVoters("w1", "w2", "w3")
	a.checkAttacksWereRecorded(before)

	for name, serial := range firstSerials {
		r.eventually("a new certificate of "+name, func() error {
			return lab.ErrorUnless(r.openIdentity(name).Current().Leaf.SerialNumber.String() != serial,
				"it has the old one")
		})
	}
	r.waitForVoters("w1", "w2", "w3")
	w.stop()
}

// checkInstallation checks the result of the setup: the CA key is gone from the disk, the client
// configuration includes the witness that joined last, and all three witness certificates are
// listed.
func (r *fixture) checkInstallation() {
	r.t.Helper()
	r.eventually("the removal of the authority's key from the disk", func() error {
		if _, err := os.Stat(filepath.Join(r.configDir("w1"), "identity", pki.CAKeyFile)); !errors.Is(err,
			os.ErrNotExist) {
			return errors.New("it is there")
		}
		return nil
	})
	raw, err := os.ReadFile(filepath.Join(r.lab.DataDir(), "w1", "home", "quorate", "client.yaml"))
	if err != nil || !strings.Contains(string(raw), "10.0.3.11") {
		r.t.Errorf("the client knows one witness only: %v\n%s", err, raw)
	}
	r.eventually("the certificates of all witnesses", func() error {
		list, err := runJSON[api.CertsBody](r, "w1", "witnessctl cert list")
		seen := 0
		for _, c := range list.Certificates {
			if c.Kind == pki.KindWitness {
				seen++
			}
		}
		if err == nil && seen != 3 {
			err = fmt.Errorf("%d are known", seen)
		}
		return err
	})
}

// trustConfig defines the cluster for which Patroni gets a principal.
const trustConfig = `hosts: [{name: db1, addresses: [10.0.1.21]}]
clusters: [{name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}]}]
`

// checkPatroniAccess runs patronictl with the TLS settings of docs/reference/etcd.md. It must be
// able to read its cluster only after it has been granted the role.
func (r *fixture) checkPatroniAccess() {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), "patroni")
	r.runCommand("w1", "witnessctl cert issue patroni --out "+dir)
	settings := fmt.Sprintf(`scope: demo
namespace: /service/
name: pg1
etcd3:
  hosts: 10.0.1.11:2379,10.0.2.11:2379,10.0.3.11:2379
  protocol: https
  cacert: %[1]s/ca.pem
  cert: %[1]s/patroni.pem
  key: %[1]s/patroni.key
`, dir)
	lab.WriteFile(r.t, dir, "patroni.yml", settings)
	list := func() (string, error) {
		return r.untrustedHost.TryRun(r.t.Context(), "timeout", "60", "patronictl", "-c",
			filepath.Join(dir, "patroni.yml"), "list")
	}
	r.runCommand("w1", "witnessctl apply -f "+lab.WriteFile(r.t, dir, "quorate.yaml", trustConfig))
	if out, err := list(); err == nil {
		r.t.Errorf("Patroni may read keys before it has a role:\n%s", out)
	}
	r.runCommand("w1", "witnessctl access grant patroni cluster:demo --reason its-Patroni")
	if out, err := list(); err != nil || !strings.Contains(out, "demo") {
		r.t.Errorf("Patroni: %v\n%s", err, out)
	}
}
