package alert

import "time"

// The kinds of checks and baselines.
const (
	CheckFailing = "check-failing"
	CheckPath    = "check-partly-failing"
	TLSExpiring  = "tls-expiring"
	BackupStale  = "cluster-backup-stale"
	LagHigh      = "lag-high"
	LagRising    = "lag-rising"
	Abnormal     = "baseline-anomaly"
)

// tried are the kinds that the witnesses find by trying and measuring.
var tried = []Kind{
	{
		ID:       CheckFailing,
		Topic:    "check",
		Severity: Critical,
		For:      3 * time.Second,
		Title:    "a health check fails on most witnesses",
		Next: "the service probably stays unavailable, because a failed health check does not trigger a " +
			"failover",
		Means: "The service is probably unavailable to clients, because its health check fails on more than " +
			"half of the witnesses. Quorate only reports a failed health check, and does not start a " +
			"failover because of it.",
		Causes: "The service is down or unreachable, or the check is misconfigured.",
		Ends:   "when the check passes on all witnesses",
		Do: "Run `witnessctl check list` to see the error from each witness.\n" +
			"Fix the service or the check. See docs/guides/monitoring.md for the check settings.",
	},
	{
		ID:       CheckPath,
		Topic:    "check",
		Severity: Warning,
		For:      4 * time.Second,
		Title:    "a health check fails on some witnesses",
		Next:     "clients in the same networks as the failing witnesses may be unable to reach the service",
		Means: "Some witnesses cannot reach the service, so clients in their networks may also be affected. The " +
			"check passes on at least one witness, so the service itself is running.",
		Causes: "There is a routing, firewall or DNS problem between some witnesses and the service.",
		Ends:   "when the check passes on all witnesses",
		Do: "Check the routes, firewalls and DNS resolvers of each witness on which the check fails.\n" +
			"Check that the service accepts connections from the address of every witness.",
	},
	{
		ID:       TLSExpiring,
		Severity: Warning,
		Title:    "the TLS certificate of a monitored service expires soon",
		Next:     "clients reject the service after the certificate expires",
		Means: "Clients will reject the service when a certificate in its chain expires. This alert is raised when " +
			"the certificate expires within `warn_days`, a setting of the TLS health check.",
		Causes: "The certificate has not been renewed, or the service has not loaded the renewed certificate.",
		Ends:   "when the check sees a newer certificate",
		Do: "Renew the certificate that the alert names.\n" +
			"Make the service load the new certificate.",
	},
	{
		ID:       BackupStale,
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a cluster has no recent backup",
		Next:     "a restore would take longer or lose more data",
		Means:    "Without a recent backup, restoring the database could take longer, lose more data or be impossible.",
		Causes: "Backups are failing or not scheduled, or witness-agent is not reporting them. This alert is raised " +
			"when the newest reported backup is older than the `max_age` setting of the backup check.",
		Ends: "within five minutes after a new backup",
		Do: "Run `pgbackrest info` or `barman check`, and take a backup if there is no recent backup.\n" +
			"If a recent backup exists, check the log of witness-agent on the backup host.",
	},
	{
		ID:       LagHigh,
		Topic:    "lag",
		Severity: Warning,
		Weight:   Notable,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "replication lag is too high",
		Next:     "a failover would skip this replica, or lose more data than the RPO allows",
		Means:    "A failover would skip this replica, or lose more data than the RPO allows.",
		Causes: "Replication is broken, a WAL segment is missing, the replica's disk or network is slow, or a " +
			"batch job is writing heavily.",
		Ends: "when the lag is within its limits again",
		Do: "Check the replica's log for replication errors or a missing WAL segment.\n" +
			"Check the replica's disk and its network connection to the primary.\n" +
			"If a regular batch job causes the lag, you can suppress notifications while the job runs. Add the " +
			"job's schedule to `alerts.maintenance_windows`.",
	},
	{
		ID:       LagRising,
		Topic:    "lag",
		Severity: Warning,
		For:      5 * time.Second,
		Title:    "replication lag is rising",
		Next:     "the lag is expected to exceed its limit within 15 minutes",
		Means: "At the current rate, the replica's lag will exceed its limit within 15 minutes. A failover would " +
			"then skip this replica, or lose more data than the RPO allows.",
		Causes: "The write load on the primary is high, or the replica's disk or network is slow. This alert is " +
			"raised when the lag has grown steadily for more than two minutes.",
		Ends: "when the lag stops growing",
		Do: "Reduce the write load on the primary.\n" +
			"Check the replica's disk and its network connection to the primary.",
	},
	{
		ID:       Abnormal,
		Severity: Warning,
		Title:    "a latency or replication lag is far above its usual value",
		Next:     "the service may fail if the slowdown gets worse",
		Means: "Clients may see slow responses, and the slowdown may be an early sign of a failure. The " +
			"alert names the affected value: a round-trip time, connection time, check duration, " +
			"replication lag or lease renewal interval.",
		Causes: "Network routing, disk performance or load has changed. This alert is raised when a measurement was " +
			"unusually high during 15 of the last 20 minutes.",
		Ends: "when the value returns to normal. If the value stays high for three weeks, Quorate treats it " +
			"as the new normal",
		Do: "Run `witnessctl check baselines` to compare the current measurement with its usual value at this " +
			"time of the week.\n" +
			"Find out what has changed. If the change was intended, acknowledge the alert.",
	},
}
