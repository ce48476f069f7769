package daemon

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/quorate/quorate/docs/reference/schema"
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/baseline"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// The tests in test/configref check that these schemas match the code.
func TestBaselineConfiguration(t *testing.T) {
	t.Parallel()
	var lines []string
	for _, format := range schema.Formats {
		lines = append(lines, baseline.DescribeSchema(t, format, must.Get(schema.Read(format))(t))...)
	}
	baseline.CheckLines(t, "configuration.txt", lines)
}

func TestBaselineAPI(t *testing.T) {
	t.Parallel()
	_, cfg := writeBaselineConfig(t, "w1")
	p, _ := startWitness(t, cfg, discardLog)
	var document []byte
	eventually(t, "the OpenAPI document", func() error {
		var status int
		status, document = sendRequest(t, "GET", p.HTTPAddr+"/openapi.json", "", "")
		return errorUnless(status == 200, status)
	})
	baseline.CheckLines(t, "api.txt", baseline.DescribeSchema(t, "api", document))
}

func TestBaselineMetrics(t *testing.T) {
	t.Parallel()
	var lines []string
	for name, row := range documentMetrics(t) {
		lines = append(lines, fmt.Sprintf("%s{%s}", name, strings.TrimSpace(strings.Split(row, "|")[2])))
	}
	baseline.CheckLines(t, "metrics.txt", lines)
}

// exampleBackupKey is the published example key of the age specification, in which each byte is 0x42.
const exampleBackupKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"

// A witness must start from each recorded backup, and from the recorded data directory.
func TestBaselineFiles(t *testing.T) {
	t.Parallel()
	if baseline.IsRecording() {
		recordBackup(t)
		recordDataDir(t)
	}
	for level := 1; level <= baseline.FeatureLevel(t); level++ {
		t.Run(backupName(level), func(t *testing.T) {
			t.Parallel()
			p, _ := startWitness(t, restoreBaselineBackup(t, level), discardLog)
			waitFor(t, "the restored witness leads", p.node.IsLeader)
			settings := must.Get(p.secrets.DecryptSettings("bmc", p.node.State().Config.Device("bmc").Settings))(t)
			must.Equal(t, settings["password"], "sesame")
		})
	}
	t.Run("data directory", func(t *testing.T) {
		t.Parallel()
		_, cfg := writeBaselineConfig(t, "w2")
		archive := must.Get(zip.OpenReader(baseline.Path(t, "data-dir.zip")))(t)
		defer archive.Close()
		must.NoError(t, os.Mkdir(cfg.DataDir, 0o700))
		must.NoError(t, os.CopyFS(cfg.DataDir, archive))
		must.NoError(t, consensus.ConfirmMove(cfg.RaftOptions(), "anna", false))
		p, _ := startWitness(t, cfg, discardLog)
		waitFor(t, "a leader with the site from the Raft log", func() bool {
			return p.node.IsLeader() && len(p.node.State().Config.Sites) == 1
		})
		must.Equal(t, p.node.State().Incarnation, 1, "the snapshot records one restore")
	})
}

// writeBaselineConfig configures a single witness that records no identifiers of this machine.
func writeBaselineConfig(t *testing.T, name string) (string, *Config) {
	dir := t.TempDir()
	path := must.WriteFile(t, filepath.Join(dir, "witnessd.yaml"), fmt.Sprintf(`
name: %s
data_dir: data
plaintext_ports: [peer, http, etcd]
peers: {%[1]s: "127.0.0.1:1"}
peer: {listen: "127.0.0.1:0", advertise: "127.0.0.1:1"}
http: {listen: "127.0.0.1:0"}
timing: {heartbeat: 300ms}
`, name))
	cfg := must.Get(LoadConfig(path))(t)
	cfg.Hardware.Root = hw.Root(dir)
	return path, cfg
}

// backupName includes the feature level, so that a recording keeps the backups of earlier levels.
func backupName(level int) string { return fmt.Sprintf("level-%d.backup", level) }

func restoreBaselineBackup(t *testing.T, level int) *Config {
	path, cfg := writeBaselineConfig(t, "w2")
	key := must.WriteFile(t, filepath.Join(t.TempDir(), "key"), exampleBackupKey)
	file := baseline.Path(t, backupName(level))
	// A restore refuses a clock that is behind the clock of the machine that recorded the backup.
	manifest := must.Get(backup.Read(bytes.NewReader(must.ReadFile(t, file))))(t)
	clock := time.UnixMilli(manifest.Wall).Format(time.RFC3339)
	must.Get(runWitnessd(t, "", "restore", "--config", path, "--backup", file, "--key", key, "--clock", clock))(t)
	return cfg
}

// recordBackup saves the backup of a witness that has an encrypted secret.
func recordBackup(t *testing.T) {
	_, cfg := writeBaselineConfig(t, "w1")
	p, stop := startWitness(t, cfg, discardLog)
	defer stop()
	waitFor(t, "a data key", func() bool { return p.node.State().DataKeyVersion() == 1 })
	recipient := must.Get(age.ParseX25519Identity(exampleBackupKey))(t).Recipient()
	must.Get(p.node.Propose(t.Context(), witness.Configure{Config: witness.Config{
		Backup:  witness.BackupSpec{Recipients: []string{recipient.String()}},
		Devices: []host.Device{{Name: "bmc", Driver: "manual", Settings: map[string]string{"password": "sesame"}}},
	}}))(t)
	waitFor(t, "the secret is encrypted", func() bool {
		return entry.IsSealed(p.node.State().Config.Device("bmc").Settings["password"])
	})
	var raw []byte
	eventually(t, "a backup", func() (err error) {
		raw, err = p.backups.Create()
		return err
	})
	must.WriteFile(t, baseline.Path(t, backupName(entry.MaxFeatureLevel)), raw)
}

// recordDataDir saves a data directory without its private keys. The restore writes a snapshot, and
// the change of the configuration is in the Raft log after that snapshot.
func recordDataDir(t *testing.T) {
	cfg := restoreBaselineBackup(t, entry.MaxFeatureLevel)
	p, stop := startWitness(t, cfg, discardLog)
	eventually(t, "a configured site", func() error {
		status, body := sendRequest(t, "PUT", p.HTTPAddr+"/v1/config?by=anna", "", "sites: [{name: north}]")
		return errorUnless(status == 200, string(body))
	})
	stop()
	must.NoError(t, filepath.WalkDir(cfg.DataDir, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".key" {
			return os.Remove(path)
		}
		return err
	}))
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	must.NoError(t, w.AddFS(os.DirFS(cfg.DataDir)))
	must.NoError(t, w.Close())
	must.WriteFile(t, baseline.Path(t, "data-dir.zip"), packed.Bytes())
}
