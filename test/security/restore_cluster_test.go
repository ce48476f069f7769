//go:build integration

package security

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/health"
)

const restoreConfig = `backup: {recipients: [%s]}
hosts:
  - {name: db1, addresses: [10.0.8.1]}
  - {name: db2, addresses: [10.0.8.2]}
clusters:
  - {name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`

// fresh makes a machine as good as new: what was on its disk is kept aside.
func (r *rig) fresh(machine string) (aside string) {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), machine)
	aside = dir + ".old"
	must.NoError(r.t, errors.Join(os.RemoveAll(aside), os.MkdirAll(aside, 0o755)))
	for _, name := range []string{"etc", "data"} {
		must.NoError(r.t, os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)))
	}
	return aside
}

// TestRestoreCluster loses all three witnesses, and rebuilds the cluster on empty
// disks from a backup, as docs/guides/backup.md has it.
func TestRestoreCluster(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.setUp("")
	safe := t.TempDir()
	key, file, config := filepath.Join(safe, "backup.key"), filepath.Join(safe, "quorate.backup"), filepath.Join(safe, "config.yaml")
	made := must.Get(ask[struct{ Public string }](r, "w1", "witnessctl backup key create --out "+key))(t)
	must.NoError(t, os.WriteFile(config, fmt.Appendf(nil, restoreConfig, made.Public), 0o600))
	r.run("w1", "witnessctl apply -f "+config)
	r.until("a signed backup", func() error {
		r.run("w1", "witnessctl backup create --out "+file)
		out := r.run("w1", "witnessctl backup show "+file)
		return lab.ErrorUnless(!strings.Contains(out, "NOT SIGNED"), out)
	})
	checked, err := ask[struct {
		StateHash string `json:"state_hash"`
		Signed    bool
	}](r, "w1", "witnessctl backup verify "+file+" --key "+key)
	if err != nil || !checked.Signed {
		t.Fatalf("verify: %+v, %v", checked, err)
	}
	before := must.Get(ask[adminapi.StatusBody](r, "w1", "witnessctl status"))(t)

	began := time.Now()
	for _, name := range []string{"w1", "w2", "w3"} {
		r.hosts[name].KillAll(t)
	}
	restore := func() {
		path := lab.WriteFile(t, r.etc("w1"), "witnessd.yaml", lab.ReadFile(t, r.fresh("w1"), "etc", "witnessd.yaml"))
		out, err := r.hosts["w1"].TryRun(t.Context(), r.daemon, "restore", "--config", path, "--backup", file, "--key", key, "--by", "anna")
		if err != nil || !strings.Contains(out, checked.StateHash) {
			t.Fatalf("restore: %v\n%s\nverify said %s", err, out, checked.StateHash)
		}
		r.start("w1")
		r.voters("w1")
	}
	restore()
	serving := time.Since(began)

	// A witness of the old cluster comes back with its old disk, at its old address.
	r.start("w3")
	r.until("the old witness is refused", func() error {
		return lab.CheckContains(r.running["w1"].Output()+r.running["w3"].Output(), "different witness clusters")
	})
	r.hosts["w3"].KillAll(t)

	for _, m := range []struct{ machine, name, ip string }{{"w2", "w4", "10.0.2.11"}, {"w3", "w5", "10.0.3.11"}} {
		r.fresh(m.machine)
		r.run(m.machine, fmt.Sprintf("witnessctl join %s --name %s --address %s", r.invite(""), m.name, m.ip))
		r.start(m.machine)
	}
	r.voters("w1", "w4", "w5")
	t.Logf("RESTORE seconds=%.1f serving=%.1f", time.Since(began).Seconds(), serving.Seconds())

	after, err := ask[adminapi.StatusBody](r, "w1", "witnessctl status")
	if err != nil || after.ClusterID == before.ClusterID || after.ConfigVersion == 0 || after.Index <= 1000*before.Index {
		t.Errorf("after: %+v, %v", after, err)
	}
	demo, err := ask[struct {
		Clusters []struct {
			Name   string
			Holder string `json:"primary"`
			Epoch  uint64
		}
	}](r, "w1", "witnessctl cluster list")
	if err != nil || len(demo.Clusters) != 1 || demo.Clusters[0].Epoch <= 1000*before.Index || demo.Clusters[0].Holder != "" {
		t.Errorf("%+v, %v", demo, err)
	}

	// These are lost as well, and the same backup is all that there is.
	for _, name := range []string{"w1", "w2", "w3"} {
		r.hosts[name].KillAll(t)
	}
	restore()
	again, err := ask[adminapi.StatusBody](r, "w1", "witnessctl status")
	if err != nil || again.ClusterID == after.ClusterID || again.Index <= after.Index || again.WitnessHealth.Status == health.Protected {
		t.Errorf("the second restore: %+v, %v; the first one came to entry %d", again, err, after.Index)
	}
	t.Logf("restored twice: entry %d after %d; %s", again.Index, after.Index, again.WitnessHealth.Reason)
}
