package alert

import (
	"slices"
	"time"
)

// These are the IDs of the kinds that other packages refer to.
const (
	SiteDown = "site-down"
	// NoQuorum is the only kind that a witness sends without the Raft leader.
	NoQuorum                = "no-quorum"
	WitnessDown             = "witness-down"
	WitnessDisk             = "witness-disk"
	WitnessRolledBack       = "witness-rolled-back"
	WitnessWiped            = "witness-wiped"
	WitnessMoved            = "witness-moved"
	WitnessDiverged         = "witness-diverged"
	JobPanic                = "job-panic"
	MembershipChangePending = "membership-change-pending"
	WitnessCount            = "witness-count"
	WitnessPlacement        = "witness-placement"
	StaleWitnessAddress     = "stale-witness-address"
	CertificateExpiring     = "certificate-expiring"
	WitnessHardware         = "witness-hardware"
	WitnessQuotaHigh        = "witness-quota-high"
	WitnessCPUStarved       = "witness-cpu-starved"
	ClientRejected          = "client-rejected"
	WitnessBackupStale      = "witness-backup-stale"
	AuditLogFailing         = "audit-log-failing"
	DriftSettings           = "drift-settings"
	DriftClock              = "drift-clock"
	Drift                   = "drift"
	AccessControlDisabled   = "access-control-disabled"
	ClusterDown             = "cluster-down"
	Failover                = "failover"
	DataLost                = "data-lost"
	DataPossiblyLost        = "data-possibly-lost"
	Unprotected             = "unprotected"
	Partial                 = "partial"
	EvidenceLost            = "evidence-lost"
	SyncAtOneSite           = "sync-at-one-site"
	VMPlacement             = "vm-placement"
	ResidencyViolated       = "residency-violated"
	Degraded                = "degraded"
	Suspect                 = "suspect"
	Switchover              = "switchover"
	NoPrimaryYet            = "no-primary-yet"
	ClusterNotConfigured    = "cluster-not-configured"
	ClusterQuotaHigh        = "cluster-quota-high"
	Unfenceable             = "unfenceable"
	WrongDevice             = "wrong-device"
	StorageFenced           = "storage-fenced"
	StorageFenceLost        = "storage-fence-lost"
	UntestedDevice          = "untested-device"
	MemberConflict          = "member-conflict"
	WeakIdentity            = "weak-identity"
	ApprovalPending         = "approval-pending"
	ChangePending           = "change-pending"
	ChangeUnreviewed        = "change-unreviewed"
	ExecutionStopped        = "execution-stopped"
	DrillFailed             = "drill-failed"
	DrillOverdue            = "drill-overdue"
	PoolDown                = "pool-down"
	PoolDegraded            = "pool-degraded"
	PoolOverride            = "pool-override"
	ExternalRecordFailing   = "external-record-failing"
	ZoneQuotaHigh           = "zone-quota-high"
	StaleNameServer         = "stale-name-server"
	ReceiverFailing         = "receiver-failing"
	AlertDrill              = "alert-drill"
	AlertsUnacknowledged    = "alerts-unacknowledged"
)

// Kinds lists all kinds of condition. `go test ./witness/alert/condition -update` generates
// docs/troubleshooting/runbooks.md from it.
var Kinds = slices.Concat(
	witnessKinds, serviceKinds, checkKinds, stretchKinds, routingKinds, memberDriftKinds, hardwareKinds, DoctorKinds,
)

// witnessKinds lists the kinds of condition for sites and witnesses.
var witnessKinds = []Kind{
	{
		ID:          SiteDown,
		Severity:    Critical,
		Weight:      WeightNotable,
		NotifyAfter: 2 * time.Second,
		Title:       "a site is down",
		IfIgnored: "each affected cluster stays down until Quorate has confirmed that its old primary has " +
			"stopped",
		Impact: "Clusters whose primary is at the site are down until they fail over. All other problems at the site " +
			"are grouped into this alert.",
		LikelyCauses: "The site has lost power or its network connection, so none of its witnesses and hosts respond.",
		Clears:       "when a witness or a host at the site responds again",
		Steps: "Find out whether the site has lost power or only its network connection.\n" +
			"Run `witnessctl status`, and follow the steps for each cluster that is still down.\n" +
			"If a failover is blocked and you know that the old primary's host is off, run `witnessctl fence " +
			"confirm-off`. Do not assume that an unreachable host is off. It may still accept writes.",
	},
	{
		// NotifyAfter is longer than for WitnessDown. A witness that is merely isolated can
		// therefore find out that a leader has already reported it, and send nothing itself.
		ID:          NoQuorum,
		Severity:    Critical,
		Weight:      WeightOutage,
		NotifyAfter: 6 * time.Second,
		Title:       "a witness has lost quorum",
		IfIgnored:   "without a quorum, no cluster can fail over and no host can be fenced",
		Impact: "This witness cannot reach a majority of the witnesses, so its status output may be out of date. " +
			"The other witnesses may still have a quorum among themselves. Without a quorum, " +
			"no cluster can fail over and no host can be fenced.",
		LikelyCauses: "At least half of the witnesses are down. " +
			"Alternatively, a network partition has isolated this witness from the majority.",
		Clears: "when the witness can reach a Raft leader again",
		Steps: "Run `witnessctl doctor` to find out whether the other witnesses have a quorum.\n" +
			"Start the witnesses that are stopped, or repair the network between the witnesses.",
	},
	{
		ID:          WitnessDown,
		Topic:       "witnesses",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "a witness is down",
		IfIgnored:   "the loss of another witness may break the quorum and stop all failovers",
		Impact:      "The witness does not count toward the quorum, so the witness cluster tolerates fewer failures.",
		LikelyCauses: "The witness is stopped or unreachable, or the other witnesses reject it. Alternatively, the " +
			"witness responds but has stopped replicating the Raft log.",
		Clears: "when all witnesses respond and store new Raft log entries",
		Steps: "Run `witnessctl status` to see which witness is affected and why.\n" +
			"Start the witness, or repair its network connection.\n" +
			"If the witness cannot be recovered, replace it with `witnessctl witness replace`.",
	},
	{
		ID:          WitnessDisk,
		Topic:       "witnesses",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "the disk of a witness is full or failing",
		IfIgnored:   "the loss of another witness may break the quorum and stop all failovers",
		Impact: "A witness that cannot write its Raft log does not count toward the quorum, even if it responds. " +
			"The witness cluster then tolerates fewer failures.",
		LikelyCauses: "The disk is full or nearly full, or it returns I/O errors.",
		Clears:       "when the witness can write its Raft log again",
		Steps: "Free up disk space, or replace the disk if it returns errors.\n" +
			"Start the witness if it has stopped.",
	},
	{
		ID:          WitnessRolledBack,
		Topic:       "witnesses",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "a witness was rolled back to an earlier state",
		IfIgnored:   "the witness does not count toward the quorum until it has recovered its state",
		Impact: "The witness must recover its state from the other witnesses. " +
			"Until then, it does not count toward the quorum, and the witness cluster tolerates fewer failures.",
		LikelyCauses: "The witness's machine or data directory was restored from a snapshot.",
		Clears:       "when the witness has recovered its state from the other witnesses",
		Steps: "Make sure that all other witnesses are running. The rolled-back witness recovers its state from " +
			"them.\nFind out who restored the snapshot, and why. See docs/guides/backup.md.",
	},
	{
		ID:          WitnessWiped,
		Topic:       "witnesses",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "a witness has lost its Raft log",
		IfIgnored:   "the other witnesses continue to reject this witness",
		Impact: "The witness has lost its Raft log and does not count toward the quorum. It cannot safely rejoin " +
			"under the same name, because it no longer knows how it has voted.",
		LikelyCauses: "The witness started with an empty or different data directory. " +
			"For example, its disk may not be mounted.",
		Clears: "when the witness has its Raft log again, or is removed",
		Steps: "Check whether the data disk is mounted. If it is not, mount it and restart the witness.\n" +
			"If the data is lost, remove the witness with `witnessctl witness remove`, and add the machine " +
			"again under a new name.",
	},
	{
		ID:          WitnessMoved,
		Topic:       "witnesses",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Escalates:   true,
		Title:       "a witness was moved or copied",
		IfIgnored:   "the witness does not count toward the quorum until an operator runs `witnessd confirm-move`",
		Impact: "The witness does not count toward the quorum, because another copy of it may still be " +
			"running. If both copies voted, the witnesses could form two separate quorums.",
		LikelyCauses: "The witness was moved to another machine or data directory, or a copy of the witness is " +
			"running.",
		Clears: "when an operator runs `witnessd confirm-move`. " +
			"It also clears when the witness is moved back to its original machine and data directory",
		Steps: "Shut down all copies of the witness except one.\n" +
			"If the copy that you kept still does not count toward the quorum, run `witnessd confirm-move` on its " +
			"machine. See docs/guides/replace-witness.md.",
	},
	{
		ID:          WitnessDiverged,
		Topic:       "witnesses",
		Severity:    Critical,
		NotifyAfter: 3 * time.Second,
		Title:       "the data on one witness differs from the data on the other witnesses",
		IfIgnored:   "the affected witness does not serve clients and does not vote",
		Impact: "The affected witness no longer serves clients or counts toward the quorum. " +
			"The witness cluster therefore tolerates fewer failures.",
		LikelyCauses: "The data on one witness was changed. The cause is faulty memory, a faulty disk, " +
			"a manually edited file or a bug in Quorate. " +
			"All witnesses apply the same Raft log, so their data should be identical.",
		Clears: "when the affected witness is removed",
		Steps: "Keep a copy of the data directory of the affected witness for a bug report.\n" +
			"Remove the witness, and add the machine again under a new name. See " +
			"docs/guides/replace-witness.md.",
	},
	{
		ID:        MembershipChangePending,
		Severity:  Info,
		Title:     "adding or removing a witness has not finished",
		IfIgnored: "the witness stays only partly added or partly removed",
		Impact: "The witness cluster may tolerate fewer failures than you intended. A new witness counts " +
			"toward the quorum only after it has been promoted to a voter.",
		LikelyCauses: "A new witness has not been promoted to a voter yet, or the removal of a witness was " +
			"interrupted.",
		Clears: "when the witness has been promoted or completely removed",
		Steps: "To finish adding a witness, make it a voter with `witnessctl witness promote`.\n" +
			"To finish a removal, run `witnessctl witness remove` again.",
	},
	{
		ID:        WitnessCount,
		Severity:  Info,
		Title:     "there are too few voting witnesses, or an even number of them",
		IfIgnored: "the witness cluster may tolerate fewer failures than you expect",
		Impact: "With fewer than three voting witnesses, a single failure breaks the quorum. " +
			"An even number adds no protection. For example, three witnesses and four witnesses both tolerate only " +
			"one failure.",
		LikelyCauses: "The installation is incomplete, or a witness was added or removed.",
		Clears:       "when there are three or five voting witnesses",
		Steps: "Add or remove witnesses until three or five of them vote. Use `witnessctl witness invite` or " +
			"`witnessctl witness remove`.",
	},
	{
		ID:        WitnessPlacement,
		Severity:  Info,
		Title:     "a single failure could break the witness quorum",
		IfIgnored: "a single failure, such as a site outage, could stop all failovers",
		Impact: "Several witnesses depend on the same site or component. If that site or component fails, the " +
			"witnesses lose quorum and no cluster can fail over.",
		LikelyCauses: "The witnesses share a site, an uplink, a hypervisor or a power feed.",
		Clears:       "when the quorum would survive any single failure",
		Steps: "Run `witnessctl witness check` to list all placement risks.\n" +
			"Move one of the affected witnesses to an independent location, such as a small third site.",
	},
	{
		ID:        StaleWitnessAddress,
		Severity:  Info,
		Title:     "clients may still use the old address of a witness",
		IfIgnored: "clients that still use the old address have one fewer witness to fall back on",
		Impact: "Clients that still use the old address of a witness cannot reach that witness. If you have already " +
			"updated all clients, ignore this alert.",
		LikelyCauses: "A witness has changed its address or was removed.",
		Clears: "after one day. A warning from `witnessctl doctor` about your `--server` list clears when you " +
			"correct that list",
		Steps: "Update the witness addresses on all clients. " +
			"Check the configuration of Patroni, corosync, the agents, witnessctl (`--server`) and any DNS forwarders.",
	},
	{
		ID:           CertificateExpiring,
		Severity:     Warning,
		Title:        "a certificate expires soon or has expired",
		IfIgnored:    "connections that use the certificate are rejected after it expires",
		Impact:       "A witness or a client cannot authenticate with an expired certificate.",
		LikelyCauses: "The certificate was not renewed in time.",
		Clears:       "when the certificate is replaced with a newer certificate",
		Steps: "Run `witnessctl cert list` to see all certificates and their expiry dates.\n" +
			"Renew the certificate. To renew a client's certificate, use `witnessctl cert issue`. " +
			"A witness reloads renewed certificate files automatically.",
	},
	{
		ID:          WitnessHardware,
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Title:       "a witness has a hardware problem",
		IfIgnored:   "the witness may fail",
		Impact: "This problem may cause the witness to fail. The witness cluster would then tolerate fewer " +
			"failures.",
		LikelyCauses: "The witness has detected a problem with its power supply, temperature, disk or watchdog. On a " +
			"Quorate appliance, network and clock problems also raise this alert.",
		Clears: "when the witness no longer detects the problem. If a disk had stopped responding, the alert clears " +
			"only after you also restart the witness",
		Steps: "Run `witnessctl status`, and follow the steps shown for the problem. See also " +
			"docs/guides/appliance.md.",
	},
	{
		ID:        JobPanic,
		Severity:  Warning,
		Escalates: true,
		Title:     "a background job on a witness has crashed",
		IfIgnored: "the witness keeps running and restarts the job, but the job may crash again",
		Impact: "A background job on the witness has crashed, so the feature that depends on the job may not work. " +
			"If the job handles failover decisions or fencing, automatic failover may be unavailable.",
		LikelyCauses: "A bug in Quorate caused a panic in a background job or while the witness was handling a " +
			"request. The alert names the Go function that crashed.",
		Clears: "ten minutes after the last panic",
		Steps: "Find the stack trace in the log of the witness, and report it as a bug.\n" +
			"If the panic started after you changed a health check, recovery plan, alert receiver or DNS zone, " +
			"undo that change.",
	},
	{
		ID:          WitnessQuotaHigh,
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Title:       "a witness is close to a resource limit",
		IfIgnored:   "requests that exceed the limit are rejected",
		Impact: "The witness is overloaded, or it has used at least 75% of a quota. " +
			"There are quotas for keys, connections, leases and memory. " +
			"The witness rejects requests that exceed a quota.",
		LikelyCauses: "A client is misbehaving, or the witness's machine has too few resources for the workload.",
		Clears:       "when usage falls below 75%",
		Steps: "Run `witnessctl status` to see which quota is affected.\n" +
			"If one client causes the usage, stop that client. Otherwise, give the witness more resources. " +
			"See docs/reference/limits.md.",
	},
	{
		ID:          WitnessCPUStarved,
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "a witness is severely short of CPU time",
		IfIgnored:   "a failover may be delayed until the witness recovers",
		Impact: "Lease renewals can time out, so a healthy primary can appear to be down. The witnesses therefore " +
			"delay automatic fencing if the Raft leader is affected, or if no majority of unaffected witnesses " +
			"is left. They skip the delay only for a host that has stopped responding to their network checks.",
		LikelyCauses: "The witness is receiving a connection flood, or its CPU limit is too low. Other programs " +
			"may also be using the CPU of its machine.",
		Clears: "15 to 30 seconds after the witnesses have recovered",
		Steps: "Run `witnessctl status` to see which witnesses are affected.\n" +
			"Block the source of a flood in a firewall, or give the witnesses more CPU time.\n" +
			"If a failover is delayed, first confirm that the primary is down or hung. Then run " +
			"`witnessctl fence off HOST --reason TEXT`. See docs/reference/limits.md.",
	},
	{
		ID:        ClientRejected,
		Severity:  Warning,
		Title:     "a witness is rejecting a client",
		IfIgnored: "the witness continues to reject the client",
		Impact: "The rejected client cannot use this witness. The severity of this alert is `warning` for a corosync " +
			"node, and `info` for other clients.",
		LikelyCauses: "The settings of a corosync node do not match the Quorate configuration. Alternatively, " +
			"a client has sent an unauthorized DNS update or presented an untrusted certificate.",
		Clears: "ten minutes after the last rejection",
		Steps: "Run `witnessctl status` to see which client is rejected and why.\n" +
			"If a corosync node is rejected because its settings differ from the Quorate configuration, update the " +
			"Quorate configuration to match the node. If the client's certificate is untrusted, issue a new " +
			"certificate.",
	},
	{
		ID:          WitnessBackupStale,
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Title:       "a witness has no recent backup",
		IfIgnored: "the witness keeps trying to write a backup, and only older backups are available until it " +
			"succeeds",
		Impact: "This witness has no recent backup of Quorate's configuration and state. If you had to restore its " +
			"last backup, you would lose all later changes.",
		LikelyCauses: "The backup directory is full, or the user that runs witnessd does not own it.",
		Clears:       "after the next successful backup",
		Steps: "Find the error in the log of the witness (`journalctl -u witnessd`).\n" +
			"Free up space in the backup directory, or correct its owner. See docs/guides/backup.md.",
	},
	{
		ID:          AuditLogFailing,
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Title:       "the audit log has an archiving, forwarding or signature problem",
		IfIgnored:   "audit events may be missing from the witness's archive or from your log collector",
		Impact: "Audit events may be missing from a witness's archive on disk, " +
			"or from your log collector.",
		LikelyCauses: "A witness cannot write its audit archive, or has found an invalid signature in the audit " +
			"log. This alert is also raised if a log collector (syslog server) is not accepting events.",
		Clears: "when the audit archive and the log collectors have received all pending events",
		Steps: "If the archive cannot be written, free up disk space on the witness. If a collector is not accepting " +
			"events, repair the collector.\n" +
			"If a signature is invalid, investigate with `witnessctl audit verify`. See docs/guides/drills.md.",
	},
	{
		ID:        DriftSettings,
		Severity:  Warning,
		Title:     "the witnesses have different settings",
		IfIgnored: "failover behavior may depend on which witness is the Raft leader",
		Impact: "Failover behavior may change when another witness becomes the Raft leader. " +
			"Each leader uses its own settings.",
		LikelyCauses: "A setting in witnessd.yaml should be the same on all witnesses, " +
			"but its values differ.",
		Clears: "within a minute after you make the setting the same on all witnesses",
		Steps: "On the witness whose setting differs from the others, correct the setting in witnessd.yaml.\n" +
			"Restart that witness.",
	},
	{
		ID:        DriftClock,
		Severity:  Warning,
		Title:     "the clocks of the witnesses differ",
		IfIgnored: "certificate checks, signatures and timestamps may be wrong, but failover is not affected",
		Impact:    "Certificate checks, signatures and timestamps may be wrong. Failover decisions are not affected.",
		LikelyCauses: "A witness cannot reach an NTP server, so its clock has drifted. This alert is raised when the " +
			"clocks of two witnesses differ by more than one second.",
		Clears: "within a minute after the clocks agree",
		Steps:  "Configure a reachable NTP server on the affected witness.",
	},
	{
		ID:        Drift,
		Severity:  Info,
		Title:     "the witnesses differ in software version or network setup",
		IfIgnored: "clients may see different behavior, depending on which witness they connect to",
		Impact:    "A client may see different behavior, depending on which witness it connects to.",
		LikelyCauses: "The witnesses differ in software version, open ports or firewall rules. " +
			"This alert is also raised if " +
			"a witness does not report its version, open ports or firewall rules.",
		Clears: "within a minute after all witnesses report the same version, open ports and firewall rules",
		Steps: "Run `witnessctl doctor` to list the differences.\n" +
			"If the software versions differ, upgrade the witnesses that run the older version. If the open ports " +
			"or firewall rules differ, make them the same on all witnesses.",
	},
	{
		ID:        AccessControlDisabled,
		Severity:  Info,
		Title:     "access control is disabled",
		IfIgnored: "anyone who can reach an unencrypted port of a witness has full access",
		Impact: "Clients do not have to authenticate. Anyone who can reach an unencrypted port of a witness has " +
			"full access.",
		LikelyCauses: "No user or service account has been created yet.",
		Clears:       "when the first user or service account is created",
		Steps:        "Create the first administrator with `witnessctl access grant \"$USER\" admin`.",
	},
}
