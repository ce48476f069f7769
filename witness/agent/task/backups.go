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
	// backupReportInterval can be long, because the witnesses advance the age of a backup
	// themselves between reports.
	backupReportInterval = 5 * time.Minute
	backupQueryTimeout   = 2 * time.Minute
)

// Barman configures how the agent queries Barman for its backups on this host. When root runs
// Barman, Barman switches to its own user.
type Barman struct {
	Server     string `yaml:"server"`
	ConfigFile string `yaml:"config"` // ConfigFile defaults to Barman's own default.
}

// validationErrors returns one message for each invalid setting.
func (b *Barman) validationErrors() (errs []string) {
	if !textutil.IsValidName(b.Server) || b.Server[0] == '-' || b.Server == "all" {
		errs = append(errs, "barman.server: the value must be the name of a single Barman server")
	}
	if b.ConfigFile != "" && !filepath.IsAbs(b.ConfigFile) {
		errs = append(errs, "barman.config: must be an absolute path")
	}
	return errs
}

// Report describes the newest and the oldest backup that can be restored, with their ages at the
// time now. A backup that still waits for its WAL does not count. It returns an error if there is
// no such backup. The agent sends the report to the witnesses.
func (b *Barman) Report(ctx context.Context, now time.Time) (report api.BackupReport, err error) {
	argv := []string{"barman", "--format=json"}
	if b.ConfigFile != "" {
		argv = append(argv, "--config="+b.ConfigFile)
	}
	raw, err := hook.Output(ctx, append(argv, "list-backups", b.Server)...)
	if err != nil {
		return report, fmt.Errorf("`barman list-backups %s` failed: %w", b.Server, err)
	}
	// The output has one key for each server, and may also contain warnings.
	var servers map[string]json.RawMessage
	var backups []struct {
		ID     string      `json:"backup_id"`
		End    json.Number `json:"end_time_timestamp"`
		Status string
	}
	if json.Unmarshal([]byte(raw), &servers) != nil || json.Unmarshal(servers[b.Server], &backups) != nil {
		return report, fmt.Errorf("`barman list-backups` returned no data for the server %s", b.Server)
	}
	for _, backup := range backups {
		end, _ := backup.End.Int64()
		if backup.Status != "DONE" || end <= 0 {
			continue
		}
		age := now.Sub(time.Unix(end, 0)).Seconds()
		if report.Label == "" || age < report.Age {
			report.Label, report.Age = backup.ID, age
		}
		if report.OldestLabel == "" || age > report.OldestAge {
			report.OldestLabel, report.OldestAge = backup.ID, age
		}
	}
	if report.Label == "" {
		return report, fmt.Errorf("no backup can be restored. The Barman server %s has %s, and none has the status "+
			"DONE. To find the cause, run `barman check %[1]s` on the Barman host",
			b.Server, textutil.FormatCount(len(backups), "backup"))
	}
	return report, nil
}

// reportBackups periodically reports the newest and oldest backups to the witnesses, until ctx ends.
// The witnesses use the reports for their checks, and do not write them to the Raft log. A report
// that could not be delivered is sent again after 10 s.
func (w *Worker) reportBackups(
	ctx context.Context, query func(context.Context, time.Time) (api.BackupReport, error),
) {
	for ctx.Err() == nil {
		queryCtx, cancel := context.WithTimeout(ctx, backupQueryTimeout)
		queriedAt := time.Now()
		found, queryErr := query(queryCtx, queriedAt)
		cancel()
		for next := time.Now().Add(backupReportInterval); ctx.Err() == nil && time.Now().Before(next); {
			report := found
			report.Host = w.Host
			report.Age = max(0, found.Age+time.Since(queriedAt).Seconds())
			if found.OldestLabel != "" {
				report.OldestAge = max(0, found.OldestAge+time.Since(queriedAt).Seconds())
			}
			if queryErr != nil {
				report = api.BackupReport{Host: w.Host, Error: textutil.TruncateDetail(queryErr.Error())}
			}
			body, _ := json.Marshal(report) // The report contains only strings and numbers.
			_, err := w.witnesses.DoHedged(ctx, http.MethodPost, "/v1/clusters/"+w.Cluster+"/backups", body, 0)
			delay := 10 * time.Second
			if err == nil || client.IsFinal(err) {
				delay = time.Until(next)
			}
			retry.Sleep(ctx, delay)
		}
	}
}
