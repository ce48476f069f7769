package pgbackrest

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// Report describes the newest backup of any type and the oldest restorable backup, with their ages
// at the time now. The agent sends the report to the witnesses.
func (c *Config) Report(ctx context.Context, now time.Time) (api.BackupReport, error) {
	s, err := c.fetchStanza(ctx)
	if err != nil {
		return api.BackupReport{}, err
	}
	ageOf := func(b *backup) float64 { return now.Sub(time.Unix(b.Timestamp.Stop, 0)).Seconds() }
	newest := s.Backup[len(s.Backup)-1]
	report := api.BackupReport{Label: newest.Label, Age: ageOf(newest)}
	if i := slices.IndexFunc(s.Backup, s.isRestorable); i >= 0 {
		oldest := s.Backup[i]
		report.OldestLabel = oldest.Label
		report.OldestAge = ageOf(oldest)
		report.History = c.fetchHistory(ctx, oldest.Label, s.Backup[:i])
	}
	return report, nil
}

// isRestorable reports whether a backup has no corrupt pages, and whether the WAL archive reaches
// back to the start of the backup. It does not look for gaps in the archive.
func (s *stanza) isRestorable(b *backup) bool {
	if b.Error {
		return false
	}
	if b.Archive.Start == "" { // A backup of a stopped server needs no WAL.
		return true
	}
	for _, archive := range s.Archive {
		if archive.Database.ID == b.Database.ID {
			return archive.Min != "" && archive.Min <= b.Archive.Start
		}
	}
	return false
}

// fetchHistory returns the value of [api.BackupReport.History] for the oldest restorable backup, or
// "" if the history cannot be read. earlier lists the older backups that are still in the
// repository. A backup with corrupt pages has not expired, but the history is not complete either.
//
// `pgbackrest info` does not show expired backups. But pgBackRest keeps a copy of the manifest of
// every backup in backup.history, unless repo-retention-history is set. A label starts with the
// time of its backup, so labels sort by time.
func (c *Config) fetchHistory(ctx context.Context, oldestLabel string, earlier []*backup) string {
	files, err := c.runPgBackRest(ctx, "repo-ls", c.repoFlag(), "--recurse", "backup/"+c.Stanza+"/backup.history")
	if err != nil {
		return ""
	}
	history := ""
	for file := range strings.FieldsSeq(files) {
		label, _, isManifest := strings.Cut(path.Base(file), ".manifest")
		isCorrupt := slices.ContainsFunc(earlier, func(b *backup) bool { return b.Label == label && b.Error })
		switch {
		case isManifest && label < oldestLabel && !isCorrupt:
			return api.HistoryExpired
		case isManifest && label == oldestLabel && len(earlier) == 0:
			history = api.HistoryComplete
		}
	}
	return history
}
