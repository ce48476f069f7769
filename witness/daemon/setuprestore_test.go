package daemon

import (
	"bytes"
	"errors"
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

// initialised returns the configuration that `witnessctl init` makes.
func initialised(t *testing.T) *Config {
	t.Helper()
	dir := t.TempDir()
	var said bytes.Buffer
	args := []string{"init", "--name", "w1", "--address", "127.0.0.1", "--cluster", "lab", "--dir", dir, "--data", dir + "/data", "--client", dir + "/client", "--no-start"}
	if cli.Run(t.Context(), args, strings.NewReader(""), &said, &said) != cli.ExitOK {
		t.Fatal(&said)
	}
	return must.Get(LoadConfig(filepath.Join(dir, "witnessd.yaml")))(t)
}

// TestRestoreKeepsTheAuthority: with another one, every certificate of people and databases would be void.
func TestRestoreKeepsTheAuthority(t *testing.T) {
	t.Parallel()
	old, peer, from := initialised(t), ports.Addr(t), t.TempDir()
	old.Peers["w1"], old.Peer, old.HTTP.Listen = peer, PeerConfig{Listen: peer}, "127.0.0.1:0"
	old.Etcd.Listen, old.DNS.Listen, old.Qnetd.Listen = "", "", ""
	private, public, err := backup.GenerateKey("test")
	must.NoError(t, err)
	s, stop := serve(t, old, quietly)
	waitFor(t, "an authority, and a key for backups", func() bool {
		_, err := s.node.Propose(t.Context(), witness.Configure{Config: witness.Config{Backup: witness.BackupSpec{Recipients: []string{public}}}})
		return err == nil && s.node.State().CA() != nil
	})
	raw, err := s.backups.Create()
	stop()
	file, key := filepath.Join(from, settings.BackupFile), filepath.Join(from, settings.BackupKeyFile)
	must.NoError(t, errors.Join(err, os.WriteFile(file, raw, 0o600), os.WriteFile(key, []byte(private), 0o600), os.RemoveAll(old.DataDir)))

	for _, keyless := range []bool{false, true} {
		other := initialised(t)
		if keyless { // as after its first start
			must.NoError(t, os.Remove(filepath.Join(filepath.Dir(other.file), "identity", "ca.key")))
		}
		if _, err := run(t, "", "restore", "--config", other.file, "--backup", file, "--key", key); err == nil || !strings.Contains(err.Error(), "a different CA") {
			t.Errorf("into the folder of another cluster: %v", err)
		}
		if left, _ := os.ReadDir(other.DataDir); len(left) > 0 {
			t.Errorf("a refused restore leaves %v", left)
		}
	}
	if _, err := run(t, "", "restore", "--config", old.file, "--backup", file, "--key", key); err != nil {
		t.Errorf("into its own folder: %v", err)
	}

	dir := filepath.Join(t.TempDir(), "node")
	out, err := run(t, "", "setup", "restore", "--name", "w4", "--address", "127.0.0.4", "--from", from, "--dir", dir, "--data", t.TempDir())
	if err != nil || strings.Contains(out, "--") {
		t.Fatal(out, err)
	}
	cfg := must.Get(LoadConfig(filepath.Join(dir, "witnessd.yaml")))(t)
	if cfg.Cluster != "lab" || cfg.Peer.Gossip == "" || !cfg.identity.Current().CACerts[0].Equal(old.identity.Current().CACerts[0]) {
		t.Errorf("an appliance gets %+v", cfg)
	}
}
