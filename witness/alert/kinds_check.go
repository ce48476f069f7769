package alert

import "time"

// These are the IDs of the kinds for health checks and baselines.
const (
	CheckFailing         = "check-failing"
	CheckPartlyFailing   = "check-partly-failing"
	TLSExpiring          = "tls-expiring"
	ClusterBackupStale   = "cluster-backup-stale"
	BackupRetentionShort = "backup-retention-short"
	LagHigh              = "lag-high"
	LagRising            = "lag-rising"
	BaselineAnomaly      = "baseline-anomaly"
)

// checkKinds lists the kinds of condition that the witnesses detect by running health checks and
// taking measurements.
var checkKinds = []Kind{
	{
		ID:          CheckFailing,
		Topic:       "check",
		Severity:    Critical,
		NotifyAfter: 3 * time.Second,
		Title:       "a health check fails on most witnesses",
		IfIgnored: "the service probably stays unavailable, because a failed health check does not " +
			"trigger a failover",
		Impact: "The service is probably unavailable to clients. " +
			"Its health check fails on more than half of the witnesses. " +
			"The health checks that you configure under `checks` raise alerts, but never trigger a failover.",
		LikelyCauses: "The service is down or unreachable, or the check is misconfigured.",
		Clears:       "when the check passes on all witnesses",
		Steps: "Run `witnessctl check list` to see the error from each witness.\n" +
			"Fix the service or the check. See docs/guides/monitoring.md for the check settings.",
	},
	{
		ID:          CheckPartlyFailing,
		Topic:       "check",
		Severity:    Warning,
		NotifyAfter: 4 * time.Second,
		Title:       "a health check fails on some witnesses",
		IfIgnored:   "clients in the same networks as the affected witnesses may be unable to reach the service",
		Impact: "Some witnesses cannot reach the service, so clients in their networks may also be affected. The " +
			"check passes on at least one witness, so the service itself is running.",
		LikelyCauses: "There is a routing, firewall or DNS problem between some witnesses and the service.",
		Clears:       "when the check passes on all witnesses",
		Steps: "Check the routes, firewalls and DNS resolvers of each witness on which the check fails.\n" +
			"Check that the service accepts connections from the address of every witness.",
	},
	{
		ID:        TLSExpiring,
		Severity:  Warning,
		Title:     "the TLS certificate of a monitored service expires soon",
		IfIgnored: "clients refuse to connect to the service after the certificate expires",
		Impact: "Clients will refuse to connect to the service once a certificate in its chain has expired. " +
			"This alert is an advance warning. The health check's `warn_days` setting determines how " +
			"early it is raised.",
		LikelyCauses: "The certificate has not been renewed, or the service has not loaded the renewed certificate.",
		Clears:       "when the health check finds that the service uses a newer certificate",
		Steps: "Renew the certificate that the alert names.\n" +
			"Make the service load the new certificate.",
	},
	{
		ID:          ClusterBackupStale,
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "a cluster has no recent backup",
		IfIgnored:   "a restore would take longer or lose more data",
		Impact: "Without a recent backup, restoring the database could take longer, " +
			"lose more data or be impossible.",
		LikelyCauses: "Backups are failing or not scheduled, or witness-agent is not reporting them. " +
			"This alert is raised " +
			"when the newest reported backup is older than the `max_age` setting of the backup check.",
		Clears: "within five minutes after a new backup",
		Steps: "Run `pgbackrest info` or `barman check`, and take a backup if there is no recent backup.\n" +
			"If a recent backup exists, check the log of witness-agent on the backup host.",
	},
	{
		ID:        BackupRetentionShort,
		Severity:  Warning,
		Title:     "the backups of a cluster do not cover the required retention period",
		IfIgnored: "you cannot recover data that was deleted or corrupted before the oldest backup was taken",
		Impact: "The database cannot be restored as far back as required. The cluster's service tier sets the " +
			"required period in `backup_retention`, but the backups cover a shorter period.",
		LikelyCauses: "pgBackRest or Barman keeps backups for less time than the tier's `backup_retention` " +
			"requires. Alternatively, someone has deleted a backup. If the tool keeps a fixed number of backups, " +
			"each extra backup also makes the oldest one expire early.",
		Clears: "when the backups reach back as far as `backup_retention` requires. Extending the retention policy " +
			"does not clear the alert immediately, because the backups must accumulate first",
		Steps: "Run `witnessctl cluster backups CLUSTER` to see how far the backups reach back.\n" +
			"For pgBackRest, set `repo1-retention-full-type=time`, and set `repo1-retention-full` to the required " +
			"number of days. For Barman, set `retention_policy` to a recovery window of that length.\n" +
			"Acknowledge the alert, because it stays open until the backups cover the whole `backup_retention` " +
			"period.",
	},
	{
		ID:          LagHigh,
		Topic:       "lag",
		Severity:    Warning,
		Weight:      WeightNotable,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "replication lag is too high",
		IfIgnored: "a failover may be unable to promote the lagging replica, " +
			"or may lose more data than the RPO allows",
		Impact: "The lagging replica may not be eligible for promotion in a failover. If it is promoted, the " +
			"cluster may lose more data than the recovery point objective (RPO) allows.",
		LikelyCauses: "Replication is broken, or a WAL segment is missing. " +
			"Alternatively, the replica's disk or network is slow, or a batch job is writing heavily.",
		Clears: "when the lag is within its limits again",
		Steps: "Check the replica's log for replication errors or a missing WAL segment.\n" +
			"Check the replica's disk and its network connection to the primary.\n" +
			"If a regular batch job causes the lag, you can suppress notifications while the job runs. Add the " +
			"job's schedule to `alerts.maintenance_windows`.",
	},
	{
		ID:          LagRising,
		Topic:       "lag",
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Title:       "replication lag is rising",
		IfIgnored:   "the lag is expected to exceed its limit within 15 minutes",
		Impact: "At the current rate, the replica's lag will exceed its limit within 15 minutes. After that, " +
			"the replica may be too far behind to be promoted in a failover. If it is promoted, " +
			"the cluster may lose more data than the recovery point objective (RPO) allows.",
		LikelyCauses: "The write load on the primary is high, or the replica's disk or network is slow. " +
			"This alert is " +
			"raised when the lag has grown steadily for more than two minutes.",
		Clears: "when the lag stops growing",
		Steps: "Reduce the write load on the primary.\n" +
			"Check the replica's disk and its network connection to the primary.",
	},
	{
		ID:        BaselineAnomaly,
		Severity:  Warning,
		Title:     "latency or replication lag is much higher than usual",
		IfIgnored: "the service may fail if the slowdown gets worse",
		Impact: "Clients may see slow responses, and the slowdown may be an early sign of a failure. The " +
			"alert names the affected value: a round-trip time, connection time, check duration, " +
			"replication lag or lease renewal interval.",
		LikelyCauses: "Network routing, disk performance or load has changed. This alert is raised when a " +
			"measurement was unusually high for 15 of the last 20 minutes.",
		Clears: "when the value returns to normal. If the value stays high for three weeks, Quorate treats it " +
			"as the new normal",
		Steps: "Run `witnessctl check baselines` to compare the current measurement with its usual value. " +
			"The usual value depends on the time of the week.\n" +
			"Find out what has changed. If the change was intended, acknowledge the alert.",
	},
}
