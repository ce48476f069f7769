package daemon

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
)

// initConfig runs `witnessctl init` and returns the configuration that it creates.
func initConfig(t *testing.T) *Config {
	t.Helper()
	dir := t.TempDir()
	var output bytes.Buffer
	args := []string{
		"init", "--name", "w1", "--address", "127.0.0.1", "--cluster", "lab", "--dir", dir, "--data", dir + "/data",
		"--client", dir + "/client", "--no-start",
	}
	if cli.Run(t.Context(), args, strings.NewReader(""), &output, &output) != cli.ExitOK {
		t.Fatal(&output)
	}
	return must.Get(LoadConfig(filepath.Join(dir, "witnessd.yaml")))(t)
}

// A restore keeps the CA of the backup. With another CA, all certificates of users and databases
// would be invalid.
func TestRestoreKeepsTheCA(t *testing.T) {
	t.Parallel()
	old, peer, from := initConfig(t), ports.Addr(t), t.TempDir()
	old.Peers["w1"] = peer
	old.Peer = PeerConfig{Listen: peer}
	old.HTTP.Listen = "127.0.0.1:0"
	old.Etcd.Listen = ""
	old.DNS.Listen = ""
	old.Qnetd.Listen = ""
	private, public, err := backup.GenerateKey("test")
	must.NoError(t, err)
	s, stop := startWitness(t, old, discardLog)
	waitFor(t, "an authority, and a key for backups", func() bool {
		_, err := s.node.Propose(t.Context(), witness.Configure{
			Config: witness.Config{Backup: witness.BackupSpec{Recipients: []string{public}}},
		})
		return err == nil && s.node.State().CA() != nil
	})
	raw, err := s.backups.Create()
	stop()
	file, key := filepath.Join(from, settings.BackupFile), filepath.Join(from, settings.BackupKeyFile)
	must.NoError(t, err)
	must.NoError(t, os.WriteFile(file, raw, 0o600))
	must.NoError(t, os.WriteFile(key, []byte(private), 0o600))
	must.NoError(t, os.RemoveAll(old.DataDir))

	for _, keyless := range []bool{false, true} {
		other := initConfig(t)
		if keyless { // A witness removes the CA key file after its first start.
			must.NoError(t, os.Remove(filepath.Join(filepath.Dir(other.file), "identity", "ca.key")))
		}
		_, err := runWitnessd(t, "", "restore", "--config", other.file, "--backup", file, "--key", key)
		if err == nil || !strings.Contains(err.Error(), "The backup has its own CA") {
			t.Errorf("got %v for a restore into the directory of another cluster, want an error about the CA", err)
		}
		if left, _ := os.ReadDir(other.DataDir); len(left) > 0 {
			t.Errorf("a refused restore leaves %v", left)
		}
	}
	if _, err := runWitnessd(t, "", "restore", "--config", old.file, "--backup", file, "--key", key); err != nil {
		t.Errorf("the restore into the directory of the same cluster failed: %v", err)
	}

	dir := filepath.Join(t.TempDir(), "node")
	out, err := runWitnessd(t, "", "setup", "restore", "--name", "w4", "--address", "127.0.0.4", "--from", from,
		"--dir", dir, "--data", t.TempDir())
	if err != nil || strings.Contains(out, "--") {
		t.Fatal(out, err)
	}
	cfg := must.Get(LoadConfig(filepath.Join(dir, "witnessd.yaml")))(t)
	if cfg.Cluster != "lab" || cfg.Peer.Gossip == "" ||
		!cfg.identity.Current().CACerts[0].Equal(old.identity.Current().CACerts[0]) {
		t.Errorf("an appliance gets %+v", cfg)
	}
}
