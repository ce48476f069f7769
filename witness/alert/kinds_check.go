package alert

import "time"

// The kinds of checks and baselines.
const (
	CheckFailing = "check-failing"
	CheckPath    = "check-path"
	TLSExpiring  = "tls-expiring"
	BackupStale  = "cluster-backup-stale"
	LagHigh      = "lag-high"
	LagRising    = "lag-rising"
	Abnormal     = "abnormal"
)

// tried are the kinds that the witnesses find by trying and measuring.
var tried = []Kind{
	{
		ID: CheckFailing, Topic: "check", Severity: Critical, For: 3 * time.Second, Title: "a check fails from most witnesses", Next: "clients fail too; no failover follows from a check",
		Means: "More than half of the witnesses try a service as its clients do, and fail.",
		Ends:  "when all witnesses pass", Do: "`witnessctl check list` has what each one met. Mend the service, or the check; docs/checks.md has its settings.",
	},
	{
		ID: CheckPath, Topic: "check", Severity: Warning, For: 4 * time.Second, Title: "a check fails from some witnesses only", Next: "clients near those witnesses may fail too",
		Means: "The service works for another witness, so the fault is on the way to it.",
		Ends:  "when all witnesses pass", Do: "Look at the routes, firewalls and resolvers of the witness that fails, and whether the service lets its address in.",
	},
	{
		ID: TLSExpiring, Severity: Warning, Title: "a checked certificate ends soon", Next: "clients refuse the service from then on",
		Means: "A certificate in the chain of a service ends within the `warn_days` of its check.",
		Ends:  "at the first attempt that is shown a newer one", Do: "Renew the certificate that is named, and let the service load it.",
	},
	{
		ID: BackupStale, Severity: Warning, For: 3 * time.Second, Louder: true, Title: "a cluster has no fresh backup", Next: "a restore would take longer, or lose more",
		Means: "The newest backup that an agent has told of is older than the `max_age` of its check, or there is none.",
		Ends:  "within five minutes of a new backup", Do: "Ask `pgbackrest info` or `barman check`, and take a backup. If there is a fresh one, read the log of witness-agent there.",
	},
	{
		ID: LagHigh, Topic: "lag", Severity: Warning, Weight: Notable, For: 3 * time.Second, Louder: true, Title: "a standby is too far behind", Next: "a failover would pass it over, or lose more than was promised",
		Means: "It lacks more bytes than its cluster allows a successor, or older writes than the RPO of its tier.",
		Ends:  "when it is within its limits again", Do: "Read its log for a broken stream or a missing segment, then look at its disk and the link. If a batch job does it each night, declare a window.",
	},
	{
		ID: LagRising, Topic: "lag", Severity: Warning, For: 5 * time.Second, Title: "a standby falls behind", Next: "it passes its limit within 15 minutes",
		Means: "Its lag has grown for more than two minutes without a pause.",
		Ends:  "when the lag stops growing", Do: "Slow down what writes so much, or find what slows the standby: its disk, or the link.",
	},
	{
		ID: Abnormal, Severity: Warning, Title: "something is much slower than usual", Next: "it still works, and fails if that goes on",
		Means: "A round trip, a connection, a check, a lag or the pause between renewals has been far beyond what is usual at this hour, in 15 of the last 20 minutes.",
		Ends:  "when it is usual again; or after three weeks, when it has become the normal", Do: "`witnessctl baseline` shows it beside its week. Find what has changed since: a route, a disk, the load. If that was meant, acknowledge the alert.",
	},
}
