package task

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	// reportEvery need not be short: the witnesses let a backup grow old by themselves.
	reportEvery = 5 * time.Minute
	lookTime    = 2 * time.Minute
)

// Barman says how Barman is asked on this machine. Called by root, it becomes its own user.
type Barman struct {
	Server     string `yaml:"server"`
	ConfigFile string `yaml:"config"` // default: Barman's own
}

func (b *Barman) faults() (faults []string) {
	if !textutil.IsValidName(b.Server) || b.Server[0] == '-' || b.Server == "all" {
		faults = append(faults, "barman.server: must be the name of a single Barman server")
	}
	if b.ConfigFile != "" && !filepath.IsAbs(b.ConfigFile) {
		faults = append(faults, "barman.config: must be an absolute path")
	}
	return faults
}

// LatestBackup returns the last backup that can be restored, and when it ended. One that still waits for its WAL cannot.
func (b *Barman) LatestBackup(ctx context.Context) (label string, ended time.Time, err error) {
	argv := []string{"barman", "--format=json"}
	if b.ConfigFile != "" {
		argv = append(argv, "--config="+b.ConfigFile)
	}
	raw, err := hook.Output(ctx, append(argv, "list-backups", b.Server)...)
	if err != nil {
		return "", ended, fmt.Errorf("`barman list-backups %s` failed: %w", b.Server, err)
	}
	var servers map[string]json.RawMessage // and its warnings
	var backups []struct {
		ID     string      `json:"backup_id"`
		End    json.Number `json:"end_time_timestamp"`
		Status string
	}
	if json.Unmarshal([]byte(raw), &servers) != nil || json.Unmarshal(servers[b.Server], &backups) != nil {
		return "", ended, fmt.Errorf("`barman list-backups` returned no data for the server %s", b.Server)
	}
	for _, one := range backups {
		if end, _ := one.End.Int64(); one.Status == "DONE" && time.Unix(end, 0).After(ended) {
			label, ended = one.ID, time.Unix(end, 0)
		}
	}
	if label == "" {
		return "", ended, fmt.Errorf("no backup can be restored. The Barman server %s has %s, and none has the status DONE. Run `barman check %[1]s`", b.Server, textutil.FormatCount(len(backups), "backup"))
	}
	return label, ended, nil
}

// reportBackups tells the witnesses of the newest backup until ctx ends, for their checks. They keep that out of their log.
func (w *Worker) reportBackups(ctx context.Context, newest func(context.Context) (string, time.Time, error)) {
	for ctx.Err() == nil {
		look, cancel := context.WithTimeout(ctx, lookTime)
		label, ended, fault := newest(look)
		cancel()
		for next := time.Now().Add(reportEvery); ctx.Err() == nil && time.Now().Before(next); {
			r := api.BackupReport{Host: w.Host, Label: label, Age: max(0, time.Since(ended).Seconds())}
			if fault != nil {
				r = api.BackupReport{Host: w.Host, Error: textutil.TruncateDetail(fault.Error())}
			}
			body, _ := json.Marshal(r) // of texts and a number
			_, err := w.witnesses.DoHedged(ctx, http.MethodPost, "/v1/clusters/"+w.Cluster+"/backups", body, 0)
			retry.Sleep(ctx, textutil.Either(err == nil || client.IsFinal(err), time.Until(next), 10*time.Second))
		}
	}
}
