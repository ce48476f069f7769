package main

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness/backup"
	"quorate/witness/httpapi"
	"quorate/witness/secret/seal"
)

// BackupConfig is where this witness keeps its copies.
type BackupConfig struct {
	Dir string `yaml:"dir"` // default: backups/ in the data directory; better another disk
}

// backups makes backups of what this witness knows.
type backups struct {
	*backup.Schedule
	node   *backend
	keeper *seal.Keeper
	sign   backup.Sign
	cfg    *Config
}

var _ httpapi.Backups = (*backups)(nil)

func newBackups(b *backend, keeper *seal.Keeper, sign backup.Sign, cfg *Config, reg prometheus.Registerer, log *slog.Logger) *backups {
	k := &backups{node: b, keeper: keeper, sign: sign, cfg: cfg}
	dir := cfg.Backup.Dir
	if dir == "" {
		dir = filepath.Join(cfg.Data, "backups")
	}
	k.Schedule = &backup.Schedule{Dir: dir, Name: cfg.Cluster, State: b.State, Make: k.Make, Log: log}
	reg.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quorate_backup_last_success_timestamp_seconds", Help: "When the newest backup on this witness was last known to hold everything; 0 = there is none.",
		}, func() float64 { return float64(k.Status().Last) / 1000 }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quorate_backup_late", Help: "1 while the newest backup on this witness is older than the configuration allows.",
		}, func() float64 {
			if k.Status().Late {
				return 1
			}
			return 0
		}),
	)
	return k
}

// Make returns a backup of the present state.
func (k *backups) Make() ([]byte, error) {
	s := k.node.State()
	keys, err := k.keeper.DataKeys(s)
	if err != nil {
		return nil, err
	}
	content := &backup.Content{State: s, Keys: keys, Files: map[string][]byte{}}
	for _, key := range k.cfg.DNS.Keys { // the witnesses sign with them, and the state does not have them
		raw, err := os.ReadFile(key.File)
		if err != nil {
			return nil, err
		}
		content.Files["dns/"+filepath.Base(key.File)] = raw
	}
	var out bytes.Buffer
	m := backup.Manifest{Cluster: k.cfg.Cluster, Witness: k.cfg.Node, Version: version, Wall: time.Now().UnixMilli()}
	sign := k.sign
	if s.Signer(k.cfg.Node).InUse() == nil { // nobody could check it yet
		sign = nil
	}
	_, err = backup.Write(&out, content, m, s.Config.Backup.Recipients, sign)
	return out.Bytes(), err
}

// Status tells of the copies that this witness keeps.
func (k *backups) Status() httpapi.BackupStatus {
	st := k.Schedule.Status()
	out := httpapi.BackupStatus{Recipients: len(k.node.State().Config.Backup.Recipients), Dir: st.Dir, Copies: st.Copies, Late: st.Late, Fault: st.Fault}
	if !st.Last.IsZero() {
		out.Last, out.Age = st.Last.UnixMilli(), time.Since(st.Last).Seconds()
	}
	return out
}

// readBackup opens a backup with the private key in a file. keys has the public
// keys of the witnesses that may have made it; "" = anybody.
func readBackup(path, key, keys string) (*backup.Backup, *backup.Content, error) {
	if path == "" || key == "" {
		return nil, nil, errors.New("name the backup with --backup, and the file with its private key with --key")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	b, err := backup.Read(f)
	if err != nil {
		return nil, nil, err
	}
	if keys != "" {
		if err := b.Trusted(keys); err != nil {
			return nil, nil, err
		}
	}
	k, err := os.Open(key)
	if err != nil {
		return nil, nil, err
	}
	defer k.Close()
	c, err := b.Open(k)
	return b, c, err
}
