package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// TestRestoreAndRecover backs up a witness that has an encrypted secret, and restores a new witness
// from the backup. It then checks that `witnessd recover` rejects wrong input.
func TestRestoreAndRecover(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := func(name, more string) (string, *Config) {
		path := filepath.Join(dir, name+".yaml")
		text := fmt.Sprintf("name: %s\ndata_dir: %s\nplaintext_ports: [peer, http, etcd]\n"+
			"peer: {listen: \"127.0.0.1:0\", advertise: \"127.0.0.1:1\"}\nhttp: {listen: \"127.0.0.1:0\"}\n"+
			"timing: {heartbeat: 300ms}\n%s\n",
			name, name, more)
		return path, must.Get(LoadConfig(must.WriteFile(t, path, text)))(t)
	}
	private, public, err := backup.GenerateKey("test")
	must.NoError(t, err)
	key, file := filepath.Join(dir, "key"), filepath.Join(dir, "backup")
	must.WriteFile(t, key, private)
	_, cfg := node("w1", "peers: {w1: \"127.0.0.1:1\"}")
	s, stop := startWitness(t, cfg, discardLog)
	waitFor(t, "a leader with a data key", func() bool {
		return s.node.IsLeader() && s.node.State().DataKeyVersion() == 1
	})
	declared := witness.Config{
		Backup:  witness.BackupSpec{Recipients: []string{public}},
		Devices: []host.Device{{Name: "bmc", Driver: "manual", Settings: map[string]string{"password": "sesame"}}},
	}
	must.Get(s.node.Propose(t.Context(), witness.Configure{Config: declared}))(t)
	waitFor(t, "the secret is sealed", func() bool {
		return entry.IsSealed(s.node.State().Config.Device("bmc").Settings["password"])
	})
	var copies []string
	waitFor(t, "the first copy on its own disk", func() bool {
		copies, _ = filepath.Glob(filepath.Join(cfg.DataDir, "backups", "*.backup"))
		if len(copies) > 0 {
			return true
		}
		raw, err := s.backups.Create() // The scheduler runs only once a minute.
		if err == nil {
			err = os.WriteFile(file, raw, 0o600)
		}
		return err == nil
	})
	if len(copies) > 0 {
		file = copies[0]
	}
	stop()

	foreign := filepath.Join(dir, "keys.json")
	must.WriteFile(t, foreign, `{"keys":[{"witness":"w1","id":"00","public":""}]}`)
	path, fresh := node("n1", "peers: {n1: \"127.0.0.1:1\"}")
	_, err = runWitnessd(t, "", "restore", "--config", path, "--backup", file, "--key", key, "--keys", foreign)
	if err == nil || !strings.Contains(err.Error(), "modified or forged") {
		t.Errorf("a backup that no known witness signed: %v", err)
	}
	out, err := runWitnessd(t, "", "restore", "--config", path, "--backup", file, "--key", key, "--by", "anna")
	if err != nil {
		t.Fatal(out, err)
	}
	if _, err := runWitnessd(t, "", "restore", "--config", path, "--backup", file, "--key", key); err == nil {
		t.Error("restored over a witness")
	}
	s, stop = startWitness(t, fresh, discardLog)
	waitFor(t, "the restored witness leads", s.node.IsLeader)
	settings, err := s.secrets.DecryptSettings("bmc", s.node.State().Config.Device("bmc").Settings)
	if err != nil || settings["password"] != "sesame" || s.node.State().Incarnation != 1 {
		t.Errorf("the secret of a device after a restore: %v", err)
	}
	stop()

	for input, want := range map[string]string{
		"":          "no witness cluster name was entered",
		"other\n":   "not the name of the witness cluster",
		"quorate\n": `"w9" is not one of the other witnesses`,
	} {
		if out, err := runWitnessd(t, input, "recover", "--config", path, "--i-have-lost", "w9"); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("input %q: %v\n%s", input, err, out)
		}
	}
}
