package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
)

// NewClusterBackupCollector returns a collector for the retention and the restore tests of the
// database backups.
func NewClusterBackupCollector(
	state func() *witness.State, backups func(*witness.State) map[string]api.ClusterBackups,
) prometheus.Collector {
	return newTableCollector("quorate_cluster_backup_", map[string]metric{
		"oldest_timestamp_seconds": newGauge(
			"Time at which the oldest restorable backup of the cluster finished, as a Unix timestamp.", "cluster"),
		"retention": newGauge("Whether the backups cover the retention period that the cluster's tier requires. "+
			"The value is 1 for the current status. The 'status' label is met, young (not met yet, but no "+
			"backup has expired so far), "+
			"expires-early (backups expire too soon), short (not met, cause unknown) or unknown. "+
			"Absent if the tier requires no retention.", "cluster", "status"),
		"restore_test_timestamp_seconds": newGauge(
			"Start of the last successful restore drill of the cluster, as a Unix timestamp.", "cluster"),
	}, func(put sink) {
		for name, b := range backups(state()) {
			putTimestamp(put, "oldest_timestamp_seconds", b.OldestAt, name)
			putTimestamp(put, "restore_test_timestamp_seconds", b.RestoreTestedAt, name)
			if b.Retention != api.RetentionNotRequired {
				put("retention", 1, name, b.Retention)
			}
		}
	})
}
