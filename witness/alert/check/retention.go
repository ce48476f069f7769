package check

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// Backups returns what is known about the database backups of each configured cluster, by the name
// of the cluster. It needs no backup check.
func (c *Checker) Backups(s *witness.State) map[string]api.ClusterBackups {
	tested := lastRestoreTests(s)
	out := make(map[string]api.ClusterBackups, len(s.Config.Clusters))
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range s.Config.Clusters {
		spec := &s.Config.Clusters[i]
		reports := c.backupReports[spec.Name]
		required := time.Duration(s.Config.ClusterTier(spec).BackupRetention)
		retention := evaluateRetention(reports, required, now)
		backups := api.ClusterBackups{
			Cluster:           spec.Name,
			OldestAt:          retention.oldestAt.UTC().Truncate(time.Second),
			RequiredRetention: api.Duration(required),
			Retention:         retention.status,
			RetentionReason:   retention.describe(now),
			RestoreTestedAt:   tested[spec.Name],
		}
		var newest alert.CheckResult
		if len(reports) > 0 {
			_ = evaluateBackups(reports, 0, now, &newest) // Only the time is needed, and not the verdict.
		}
		if newest.LastBackupAt != 0 {
			backups.NewestAt = time.Unix(newest.LastBackupAt, 0).UTC()
		}
		out[spec.Name] = backups
	}
	return out
}

// lastRestoreTests returns the start of the last successful restore drill of each cluster that has
// had one.
func lastRestoreTests(s *witness.State) map[string]time.Time {
	tested := map[string]time.Time{}
	for _, result := range s.Drills.Results("") {
		hasSucceeded := result.Outcome == drill.Passed || result.Outcome == drill.NotMeasured
		if result.Kind != drill.KindRestore || !hasSucceeded {
			continue
		}
		for _, name := range result.Clusters {
			tested[name] = time.UnixMilli(result.Wall).UTC()
		}
	}
	return tested
}

// retention compares the backups of a cluster with the required retention.
type retention struct {
	status   string // status is a value of [api.ClusterBackups.Retention].
	required time.Duration
	oldestAt time.Time // oldestAt is zero if no agent has recently reported an oldest backup.
}

// evaluateRetention judges the recent report that reaches furthest back. Older reports are ignored,
// because their backups may have expired since.
func evaluateRetention(reports []agentReport, required time.Duration, now time.Time) retention {
	out := retention{required: required}
	var history string
	for _, report := range reports {
		hasBackups := report.Label != "" && report.OldestLabel != ""
		if !hasBackups || now.Sub(report.firstReceivedAt) >= agentReportTimeout {
			continue
		}
		if out.oldestAt.IsZero() || report.oldestAt().Before(out.oldestAt) {
			out.oldestAt = report.oldestAt()
			history = report.History
		}
	}
	switch {
	case required == 0:
		out.status = api.RetentionNotRequired
	case out.oldestAt.IsZero():
		out.status = api.RetentionUnknown
	case now.Sub(out.oldestAt) >= required:
		out.status = api.RetentionMet
	case history == api.HistoryComplete:
		out.status = api.RetentionYoung
	case history == api.HistoryExpired:
		out.status = api.RetentionExpiresEarly
	default:
		out.status = api.RetentionShort
	}
	return out
}

// oldestAt returns the time at which the oldest restorable backup of the report finished.
func (r agentReport) oldestAt() time.Time {
	return r.firstReceivedAt.Add(-secondsToDuration(r.OldestAge))
}

// describe explains the status.
func (r retention) describe(now time.Time) string {
	switch r.status {
	case api.RetentionNotRequired:
		return "no retention is required, because the cluster has no tier that sets `backup_retention`"
	case api.RetentionUnknown:
		return "no agent has reported a restorable backup in the last 15 minutes"
	}
	text := fmt.Sprintf("the backups reach back %s, and the cluster's tier requires a retention of %s",
		textutil.FormatDays(now.Sub(r.oldestAt)), textutil.FormatDays(r.required))
	switch r.status {
	case api.RetentionYoung:
		return text + ". The shortfall is expected, because the repository is new and no backup has expired yet"
	case api.RetentionExpiresEarly:
		return text + ". Older backups have expired too early, so check the backup tool's retention policy"
	case api.RetentionShort:
		return text + ". The cause of the shortfall is unknown. " +
			"Either the backup repository is new, or older backups have expired"
	}
	return text
}

// withObservedExpiry returns a new report with the history that follows from the previous report of
// the same agent. If the oldest backup has been replaced by a later one, a backup has expired. That
// is the only evidence for Barman, which keeps no record of expired backups.
//
// The report of a failed query has no Label. It inherits the oldest backup of the previous report,
// only so that the next report can be compared with that backup.
func withObservedExpiry(r api.BackupReport, previous agentReport, now time.Time) api.BackupReport {
	if r.Label == "" && previous.OldestLabel != "" {
		r.OldestLabel = previous.OldestLabel
		r.OldestAge = now.Sub(previous.oldestAt()).Seconds()
	}
	isReplaced := previous.OldestLabel != "" && r.OldestLabel != "" && previous.OldestLabel != r.OldestLabel
	isLater := now.Add(-secondsToDuration(r.OldestAge)).After(previous.oldestAt())
	if isReplaced && isLater || previous.History == api.HistoryExpired {
		r.History = api.HistoryExpired
	}
	return r
}

// hasBackupObjectives reports whether a tier has requirements for backups.
func hasBackupObjectives(cfg *witness.Config) bool {
	return slices.ContainsFunc(cfg.Tiers, func(t witness.Tier) bool {
		return t.BackupRetention > 0 || t.MaxBackupAge > 0
	})
}

// retentionConditions returns a condition for each cluster whose backups expire too early. An open
// alert continues until the backups reach back far enough, also while the retention is unknown.
func (c *Checker) retentionConditions(s *witness.State) (out []alert.Condition) {
	if !hasBackupObjectives(s.Config) {
		return nil
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	evaluate := func(name string) retention {
		var required time.Duration
		if spec := s.Config.Cluster(name); spec != nil {
			required = time.Duration(s.Config.ClusterTier(spec).BackupRetention)
		}
		return evaluateRetention(c.backupReports[name], required, now)
	}
	for _, name := range slices.Sorted(maps.Keys(c.backupReports)) {
		if r := evaluate(name); r.status == api.RetentionExpiresEarly {
			// The text has no age, because each change of the text is written to the Raft log.
			condition := alert.NewCondition(alert.BackupRetentionShort, name,
				"the backups of cluster %s do not cover the retention period. The cluster's tier requires %s of "+
					"backups, but the backup tool expired them sooner",
				name, textutil.FormatDays(r.required))
			condition.NextSteps = []api.Remedy{{Command: "witnessctl cluster backups " + name}}
			out = append(out, AddClusterContext(s, name, condition))
		}
	}
	undecided := []string{api.RetentionUnknown, api.RetentionShort, api.RetentionYoung}
	return append(out, s.Alerts.OpenConditions(func(open *alert.Condition) bool {
		return open.Kind == alert.BackupRetentionShort && slices.Contains(undecided, evaluate(open.Cluster).status)
	})...)
}
