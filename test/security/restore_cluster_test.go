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

// resetMachine gives a machine an empty disk. It moves the old configuration and data to another
// directory, which it returns.
func (r *fixture) resetMachine(machine string) (oldDir string) {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), machine)
	oldDir = dir + ".old"
	must.NoError(r.t, errors.Join(os.RemoveAll(oldDir), os.MkdirAll(oldDir, 0o755)))
	for _, name := range []string{"etc", "data"} {
		must.NoError(r.t, os.Rename(filepath.Join(dir, name), filepath.Join(oldDir, name)))
	}
	return oldDir
}

// TestRestoreCluster kills all three witnesses, and rebuilds the witness cluster on empty disks
// from a backup, as docs/guides/backup.md describes.
func TestRestoreCluster(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	r.setUp("")
	backupDir := t.TempDir()
	key := filepath.Join(backupDir, "backup.key")
	file := filepath.Join(backupDir, "quorate.backup")
	config := filepath.Join(backupDir, "config.yaml")
	backupKey := must.Get(runJSON[struct{ Public string }](r, "w1", "witnessctl backup key create --out "+key))(t)
	must.NoError(t, os.WriteFile(config, fmt.Appendf(nil, restoreConfig, backupKey.Public), 0o600))
	r.runCommand("w1", "witnessctl apply -f "+config)
	r.eventually("a signed backup", func() error {
		r.runCommand("w1", "witnessctl backup create --out "+file)
		out := r.runCommand("w1", "witnessctl backup show "+file)
		return lab.ErrorUnless(!strings.Contains(out, "NOT SIGNED"), out)
	})
	verified, err := runJSON[struct {
		StateHash string `json:"state_hash"`
		Signed    bool
	}](r, "w1", "witnessctl backup verify "+file+" --key "+key)
	if err != nil || !verified.Signed {
		t.Fatalf("verify: %+v, %v", verified, err)
	}
	before := must.Get(runJSON[adminapi.StatusBody](r, "w1", "witnessctl status"))(t)

	began := time.Now()
	for _, name := range []string{"w1", "w2", "w3"} {
		r.hosts[name].KillAll(t)
	}
	restore := func() {
		path := lab.WriteFile(t, r.configDir("w1"), "witnessd.yaml",
			lab.ReadFile(t, r.resetMachine("w1"), "etc", "witnessd.yaml"))
		out, err := r.hosts["w1"].TryRun(t.Context(), r.daemonPath, "restore", "--config", path, "--backup", file,
			"--key", key, "--by", "anna")
		if err != nil || !strings.Contains(out, verified.StateHash) {
			t.Fatalf("restore: %v\n%s\nwant the state hash %s that verify reported", err, out, verified.StateHash)
		}
		r.startWitness("w1")
		r.waitForVoters("w1")
	}
	restore()
	serving := time.Since(began)

	// A witness of the old cluster comes back with its old disk, at its old address.
	r.startWitness("w3")
	r.eventually("the old witness is refused", func() error {
		return lab.CheckContains(r.running["w1"].Output()+r.running["w3"].Output(), "different witness clusters")
	})
	r.hosts["w3"].KillAll(t)

	for _, m := range []struct{ machine, name, ip string }{{"w2", "w4", "10.0.2.11"}, {"w3", "w5", "10.0.3.11"}} {
		r.resetMachine(m.machine)
		r.runCommand(m.machine,
			fmt.Sprintf("witnessctl join %s --name %s --address %s", r.createInvitation(""), m.name, m.ip))
		r.startWitness(m.machine)
	}
	r.waitForVoters("w1", "w4", "w5")
	t.Logf("RESTORE seconds=%.1f serving=%.1f", time.Since(began).Seconds(), serving.Seconds())

	// The guide says that the certificate of a lost witness is valid until the witness is removed.
	identity := filepath.Join(r.lab.DataDir(), "w3.old", "etc", "identity")
	asLostWitness := fmt.Sprintf("witnessctl cluster list --cert %s/node.pem --cert-key %[1]s/node.key", identity)
	r.runCommand("w1", asLostWitness)
	for _, line := range lab.DocCommands(t, "guides/backup.md", "### 4. Remove the lost witnesses") {
		r.runCommand("w1", line)
	}
	if out, err := r.tryCommand("w1", asLostWitness); err == nil || !strings.Contains(err.Error()+out, "was removed") {
		t.Errorf("the certificate of the removed witness w3 was not refused: %v\n%s", err, out)
	}

	after, err := runJSON[adminapi.StatusBody](r, "w1", "witnessctl status")
	// The restored cluster has a new ID, and its log continues far above the old index.
	isNewCluster := after.ClusterID != before.ClusterID && after.Index > 1000*before.Index
	if err != nil || !isNewCluster || after.ConfigVersion == 0 {
		t.Errorf("after: %+v, %v", after, err)
	}
	demo, err := runJSON[struct {
		Clusters []struct {
			Name   string
			Holder string `json:"primary"`
			Epoch  uint64
		}
	}](r, "w1", "witnessctl cluster list")
	hasOneCluster := err == nil && len(demo.Clusters) == 1
	// The database has no primary, and its epoch is above any that the old witnesses can have used.
	if !hasOneCluster || demo.Clusters[0].Epoch <= 1000*before.Index || demo.Clusters[0].Holder != "" {
		t.Errorf("%+v, %v", demo, err)
	}

	// The new witnesses are lost as well, and the same backup is restored again.
	for _, name := range []string{"w1", "w2", "w3"} {
		r.hosts[name].KillAll(t)
	}
	restore()
	again, err := runJSON[adminapi.StatusBody](r, "w1", "witnessctl status")
	isNewerCluster := again.ClusterID != after.ClusterID && again.Index > after.Index
	if err != nil || !isNewerCluster || again.WitnessHealth.Status == health.Protected {
		t.Errorf("the second restore: %+v, %v; the first one came to entry %d", again, err, after.Index)
	}
	t.Logf("restored twice: entry %d after %d; %s", again.Index, after.Index, again.WitnessHealth.Reason)
}
