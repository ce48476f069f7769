package api

import "time"

// These are the values of [BackupReport.History].
const (
	// HistoryComplete means that no backup before the oldest restorable backup has ever existed.
	HistoryComplete = "complete"
	// HistoryExpired means that an earlier backup has existed, and can no longer be restored.
	HistoryExpired = "expired"
)

// These are the values of [ClusterBackups.Retention].
const (
	RetentionNotRequired = "not-required" // The tier of the cluster sets no backup_retention.
	RetentionMet         = "met"
	// RetentionYoung means that the backups do not reach back far enough yet, but none has expired.
	RetentionYoung = "young"
	// RetentionExpiresEarly means that the backups do not reach back far enough, because older
	// backups have expired.
	RetentionExpiresEarly = "expires-early"
	// RetentionShort means that the backups do not reach back far enough, for an unknown reason.
	RetentionShort   = "short"
	RetentionUnknown = "unknown"
)

// ClusterBackupsBody describes the database backups of one cluster.
type ClusterBackupsBody struct {
	Meta
	Backups ClusterBackups `json:"backups"`
}

// ClusterBackups is what the witnesses know about the database backups of a cluster. A time is
// absent if it is unknown.
type ClusterBackups struct {
	Cluster  string    `json:"cluster"`
	NewestAt time.Time `json:"newest_at,omitzero" doc:"time at which the newest backup finished"`
	OldestAt time.Time `json:"oldest_at,omitzero" doc:"time at which the oldest restorable backup finished"`

	RequiredRetention Duration `json:"required_retention,omitempty" doc:"how far back the backups must reach, as set by backup_retention in the cluster's tier"`
	Retention         string   `json:"retention" enum:"not-required,met,young,expires-early,short,unknown"`
	RetentionReason   string   `json:"retention_reason"`

	RestoreTestedAt time.Time `json:"restore_tested_at,omitzero" doc:"time at which the last successful restore drill (a test restore of a backup) started"`
}
