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

// life is how long the certificates of the witnesses are good for here, so that
// all of them are renewed while the test runs.
const life = "45s"

// TestTrust sets three witnesses up by the commands of docs/getting-started/install.md. A client
// writes all the time, while strangers try to get in and every witness renews its
// certificate.
func TestTrust(t *testing.T) {
	r := newRig(t)
	keyFile := filepath.Join(r.lab.DataDir(), "ca-copy.pem")
	r.setUp(" --node-ttl " + life + " --ca-key-out " + keyFile)
	first := map[string]string{}
	for _, name := range []string{"w1", "w2", "w3"} {
		first[name] = r.identity(name).Current().Leaf.SerialNumber.String()
	}
	r.installedWell()
	r.patroni()
	w := r.writer()
	raw := must.Get(os.ReadFile(keyFile))(t)
	ca := must.Get(pki.ParseCA(raw, raw))(t)
	before := r.events()
	a := &attacker{rig: r, ca: ca}
	a.peerPort()
	a.api()
	a.tokens()
	a.garbage()
	r.voters("w1", "w2", "w3")
	a.seen(before)

	for name, serial := range first {
		r.until("a new certificate of "+name, func() error {
			return lab.ErrorUnless(r.identity(name).Current().Leaf.SerialNumber.String() != serial, "it has the old one")
		})
	}
	r.voters("w1", "w2", "w3")
	w.stop()
}

// installedWell looks at what the set-up has left behind.
func (r *rig) installedWell() {
	r.t.Helper()
	r.until("the removal of the authority's key from the disk", func() error {
		if _, err := os.Stat(filepath.Join(r.etc("w1"), "identity", pki.CAKeyFile)); !errors.Is(err, os.ErrNotExist) {
			return errors.New("it is there")
		}
		return nil
	})
	raw, err := os.ReadFile(filepath.Join(r.lab.DataDir(), "w1", "home", "quorate", "client.yaml"))
	if err != nil || !strings.Contains(string(raw), "10.0.3.11") {
		r.t.Errorf("the client knows one witness only: %v\n%s", err, raw)
	}
	r.until("the certificates of all witnesses", func() error {
		list, err := ask[api.CertsBody](r, "w1", "witnessctl cert list")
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

// declared is a cluster for which Patroni gets a principal.
const declared = `hosts: [{name: db1, addresses: [10.0.1.21]}]
clusters: [{name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}]}]
`

// patroni asks by the settings of docs/reference/etcd.md for its cluster.
func (r *rig) patroni() {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), "patroni")
	r.run("w1", "witnessctl cert issue patroni --out "+dir)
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
		return r.stranger.TryRun(r.t.Context(), "timeout", "60", "patronictl", "-c", filepath.Join(dir, "patroni.yml"), "list")
	}
	r.run("w1", "witnessctl apply -f "+lab.WriteFile(r.t, dir, "quorate.yaml", declared))
	if out, err := list(); err == nil {
		r.t.Errorf("Patroni may read keys before it has a role:\n%s", out)
	}
	r.run("w1", "witnessctl access grant patroni cluster:demo --reason its-Patroni")
	if out, err := list(); err != nil || !strings.Contains(out, "demo") {
		r.t.Errorf("Patroni: %v\n%s", err, out)
	}
}
