package alert

import (
	"slices"
	"time"
)

// The kinds that several packages name.
const (
	SiteLost          = "site-down"
	NoQuorum          = "no-quorum" // the only one that a witness tells by itself
	WitnessLost       = "witness-down"
	WitnessDisk       = "witness-disk"
	WitnessRolledBack = "witness-rolled-back"
	WitnessWiped      = "witness-wiped"
	WitnessMoved      = "witness-moved"
	WitnessDiverged   = "witness-diverged"
	JobPanic          = "job-panic"
	Membership        = "membership-change-pending"
	Voters            = "witness-count"
	Placement         = "witness-placement"
	Former            = "stale-witness-address"
	Certificate       = "certificate-expiring"
	Hardware          = "witness-hardware"
	Room              = "witness-quota-high"
	Refused           = "client-rejected"
	Backup            = "witness-backup-stale"
	Audit             = "audit-log-failing"
	DriftSettings     = "drift-settings"
	DriftClock        = "drift-clock"
	Drift             = "drift"
	Unguarded         = "access-control-disabled"
	ClusterDown       = "cluster-down"
	Failover          = "failover"
	Unprotected       = "unprotected"
	Partial           = "partial"
	EvidenceLost      = "evidence-lost"
	SyncAtOneSite     = "sync-at-one-site"
	Degraded          = "degraded"
	Suspect           = "suspect"
	Switchover        = "switchover"
	NeverHeld         = "no-primary-yet"
	Undeclared        = "cluster-not-configured"
	ClusterRoom       = "cluster-quota-high"
	Unfenceable       = "unfenceable"
	WrongDevice       = "wrong-device"
	Unproven          = "untested-device"
	MemberConflict    = "member-conflict"
	WeakIdentity      = "weak-identity"
	Approval          = "approval-pending"
	ExecutionStopped  = "execution-stopped"
	DrillFailed       = "drill-failed"
	DrillOverdue      = "drill-overdue"
	PoolDown          = "pool-down"
	PoolDegraded      = "pool-degraded"
	PoolOverride      = "pool-override"
	ExternalRecord    = "external-record-failing"
	ZoneRoom          = "zone-quota-high"
	NameServer        = "stale-name-server"
	Undeliverable     = "receiver-failing"
	PagerDrill        = "alert-drill"
	AlertsUnheeded    = "alerts-unacknowledged"
)

// Kinds is the table of all conditions. `go test ./witness/alert/condition -update` writes docs/troubleshooting/runbooks.md from it.
var Kinds = slices.Concat(witnessKinds, serviceKinds, tried, DoctorsKinds)

// witnessKinds are the conditions of sites and witnesses.
var witnessKinds = []Kind{
	{
		ID:       SiteLost,
		Severity: Critical,
		Weight:   Notable,
		For:      2 * time.Second,
		Title:    "a site is down",
		Next: "each affected cluster stays down until Quorate has confirmed that its old primary has " +
			"stopped",
		Means: "Clusters whose primary is at the site are down until they fail over. All other problems at the site " +
			"are grouped into this alert.",
		Causes: "The site has lost power or its network connection, so none of its witnesses and hosts respond.",
		Ends:   "when a witness or a host at the site responds again",
		Do: "Find out whether the site has lost power or only its network connection.\n" +
			"Run `witnessctl status`, and follow the steps for each cluster that is still down.\n" +
			"If a failover is blocked and you know that the old primary's host is off, run `witnessctl fence " +
			"confirm-off`. Do not assume that an unreachable host is off. It may still accept writes.",
	},
	{
		// Later than a leader tells of a lost witness, by which one that is merely cut off knows to keep quiet.
		ID:       NoQuorum,
		Severity: Critical,
		Weight:   Outage,
		For:      6 * time.Second,
		Title:    "a witness has lost quorum",
		Next:     "without a quorum, no cluster can fail over and no host can be fenced",
		Means: "This witness cannot reach a majority of the witnesses, so its status output may be out of " +
			"date. The other witnesses may still have a quorum. If they do not, no cluster can fail over " +
			"and no host can be fenced.",
		Causes: "A network partition has isolated this witness from the majority, or at least half of the witnesses are " +
			"down.",
		Ends: "when the witness can reach a Raft leader again",
		Do: "Run `witnessctl doctor` to find out whether the other witnesses have a quorum.\n" +
			"Start the witnesses that are stopped, or repair the network between the witnesses.",
	},
	{
		ID:       WitnessLost,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a witness is down",
		Next:     "the loss of another witness may break the quorum and stop all failovers",
		Means:    "The witness does not count toward the quorum, so the witness cluster tolerates fewer failures.",
		Causes: "The witness is stopped, unreachable or rejected by the other witnesses, or it is not storing Raft " +
			"log entries.",
		Ends: "when all witnesses respond and store new Raft log entries",
		Do: "Run `witnessctl status` to see which witness is affected and why.\n" +
			"Start the witness, or repair its network connection.\n" +
			"If the witness cannot be recovered, replace it with `witnessctl witness replace`.",
	},
	{
		ID:       WitnessDisk,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "the disk of a witness is full or failing",
		Next:     "the loss of another witness may break the quorum and stop all failovers",
		Means: "A witness that cannot write its Raft log does not count toward the quorum, even if it still " +
			"responds. The witness cluster then tolerates fewer failures.",
		Causes: "The disk is full or nearly full, or it returns I/O errors.",
		Ends:   "when the witness can write its Raft log again",
		Do: "Free up disk space, or replace the disk if it returns errors.\n" +
			"Start the witness if it has stopped.",
	},
	{
		ID:       WitnessRolledBack,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a witness was rolled back to an earlier state",
		Next:     "the witness votes again after it has recovered its state from the other witnesses",
		Means: "The witness does not count toward the quorum until it has recovered its state from the other " +
			"witnesses. A rollback can erase the record of a Raft vote, so the witness could otherwise vote " +
			"twice.",
		Causes: "The witness's machine or data directory was restored from a snapshot.",
		Ends:   "when the witness has recovered its state from the other witnesses",
		Do: "Start all other witnesses. The rolled-back witness recovers its state from them.\n" +
			"Find out who restored the snapshot, and why. See docs/guides/backup.md.",
	},
	{
		ID:       WitnessWiped,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a witness has lost its Raft log",
		Next:     "the other witnesses continue to reject this witness",
		Means: "The witness does not count toward the quorum. Without its Raft log, it has forgotten its votes and " +
			"could vote twice in one election. To prevent a second vote, the other witnesses do not let it rejoin " +
			"under the same name.",
		Causes: "The witness started with an empty or different data directory, for example because its disk is " +
			"not mounted.",
		Ends: "when the witness has its Raft log again, or is removed",
		Do: "Check whether the data disk is mounted. If it is not, mount it and restart the witness.\n" +
			"If the data is lost, remove the witness with `witnessctl witness remove`, and add the machine " +
			"again under a new name.",
	},
	{
		ID:       WitnessMoved,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a witness was moved or copied",
		Next:     "the witness does not count toward the quorum until an operator runs `witnessd confirm-move`",
		Means: "The witness does not count toward the quorum, because another copy of it may still be " +
			"running. If both copies voted, the witnesses could form two separate quorums.",
		Causes: "The witness was started on another machine or from another directory, or a copy of it is running.",
		Ends: "when an operator runs `witnessd confirm-move`, or the witness runs in its original location " +
			"again",
		Do: "Shut down all copies of the witness except one.\n" +
			"If the copy that you kept still does not count toward the quorum, run `witnessd confirm-move` on its " +
			"machine. See docs/guides/replace-witness.md.",
	},
	{
		ID:       WitnessDiverged,
		Topic:    "witnesses",
		Severity: Critical,
		For:      3 * time.Second,
		Title:    "the state of a witness differs from that of the other witnesses",
		Next:     "the affected witness does not serve clients and does not vote",
		Means: "The affected witness no longer serves clients or counts toward the quorum, so the witness cluster " +
			"tolerates fewer failures.",
		Causes: "The witnesses computed different states from the same Raft log, because of faulty memory, a faulty " +
			"disk, an edited file, or a bug in Quorate.",
		Ends: "when the affected witness is removed",
		Do: "Keep a copy of the data directory of the affected witness for a bug report.\n" +
			"Remove the witness, and add the machine again under a new name. See " +
			"docs/guides/replace-witness.md.",
	},
	{
		ID:       Membership,
		Severity: Info,
		Title:    "adding or removing a witness has not finished",
		Next:     "the witness is neither fully added nor fully removed",
		Means: "The witness cluster may tolerate fewer failures than you intended. A new witness counts " +
			"toward the quorum only after it has been promoted to a voter.",
		Causes: "The witness has not been promoted to a voter, or its removal was interrupted.",
		Ends:   "when the witness has been promoted or completely removed",
		Do: "To finish adding a witness, make it a voter with `witnessctl witness promote`.\n" +
			"To finish a removal, run `witnessctl witness remove` again.",
	},
	{
		ID:       Voters,
		Severity: Info,
		Title:    "there are too few voting witnesses, or an even number of them",
		Next:     "the witness cluster may tolerate fewer failures than you expect",
		Means: "With fewer than three voting witnesses, a single failure breaks the quorum. Four witnesses " +
			"tolerate no more failures than three.",
		Causes: "The installation is incomplete, or a witness was added or removed.",
		Ends:   "when there are three or five voting witnesses",
		Do: "Add or remove witnesses until three or five of them vote. Use `witnessctl witness invite` or " +
			"`witnessctl witness remove`.",
	},
	{
		ID:       Placement,
		Severity: Info,
		Title:    "a single failure could break the witness quorum",
		Next:     "a single failure, such as a site outage, could stop all failovers",
		Means: "Several witnesses depend on the same site or component. If it fails, the witnesses lose quorum and " +
			"no cluster can fail over.",
		Causes: "The witnesses share a site, an uplink, a hypervisor or a power feed.",
		Ends:   "when the quorum would survive any single failure",
		Do: "Run `witnessctl witness check` to list all placement risks.\n" +
			"Move one of the affected witnesses to an independent location, such as a small third site.",
	},
	{
		ID:       Former,
		Severity: Info,
		Title:    "clients may still use the old address of a witness",
		Next:     "clients that still use the old address have one fewer witness to fall back on",
		Means: "A client that still uses a witness's old address has one fewer witness to fall back on. Quorate " +
			"cannot see which addresses your clients use, so this alert appears even if you have updated them " +
			"all.",
		Causes: "A witness has changed its address or was removed.",
		Ends: "after one day. If the old address is in the `--server` list of witnessctl, the condition " +
			"clears when you correct that list",
		Do: "Update the witness addresses in the configuration of Patroni, corosync, the agents and any DNS " +
			"forwarders.",
	},
	{
		ID:       Certificate,
		Severity: Warning,
		Title:    "a certificate expires soon or has expired",
		Next:     "connections that use the certificate are rejected after it expires",
		Means:    "A witness or a client cannot authenticate with an expired certificate.",
		Causes:   "The certificate was not renewed in time.",
		Ends:     "when the certificate is replaced with a newer certificate",
		Do: "Run `witnessctl cert list` to see all certificates and their expiry dates.\n" +
			"Renew the certificate. To renew a client's certificate, use `witnessctl cert issue`. A witness " +
			"reloads renewed certificate files automatically.",
	},
	{
		ID:       Hardware,
		Severity: Warning,
		For:      3 * time.Second,
		Title:    "a witness has a hardware problem",
		Next:     "the witness may fail",
		Means:    "The witness may fail. The witness cluster would then tolerate fewer failures.",
		Causes: "The witness has detected a problem with its power supply, temperature, disk or watchdog. On a " +
			"Quorate appliance, network and clock problems also raise this alert.",
		Ends: "when the witness no longer detects the problem. If the problem was a stalled disk, you must " +
			"also restart the witness",
		Do: "Run `witnessctl status`, and follow the steps shown for the problem. See also " +
			"docs/guides/appliance.md.",
	},
	{
		ID:       JobPanic,
		Severity: Warning,
		Louder:   true,
		Title:    "a background job on a witness has crashed",
		Next:     "the witness keeps running and restarts the job, but the job may crash again",
		Means: "The crashed job may not do its work. Automatic failover may be unavailable if the crashed job is " +
			"responsible for failover decisions or fencing.",
		Causes: "A bug in Quorate caused a panic in a background job or a request. The alert names the Go function " +
			"that crashed.",
		Ends: "ten minutes after the last panic",
		Do: "Find the stack trace in the log of the witness, and report it as a bug.\n" +
			"If the panic started after you changed a health check, recovery plan, alert receiver or DNS zone, " +
			"undo that change.",
	},
	{
		ID:       Room,
		Severity: Warning,
		For:      5 * time.Second,
		Title:    "a witness is close to a resource limit",
		Next:     "requests that exceed the limit are rejected",
		Means: "The witness has used at least 75% of a quota for keys, connections, leases or memory, or it " +
			"is overloaded. The witness rejects requests that exceed a quota.",
		Causes: "A client is misbehaving, or the witness is too small for its workload.",
		Ends:   "when usage falls below 75%",
		Do: "Run `witnessctl status` to see which quota is affected.\n" +
			"Stop the misbehaving client, or give the witness more resources. See docs/reference/limits.md.",
	},
	{
		ID:       Refused,
		Severity: Warning,
		Title:    "a witness is rejecting a client",
		Next:     "the witness continues to reject the client",
		Means: "The rejected client cannot use this witness. This alert has the severity `warning` if the rejected " +
			"client is a corosync node, and `info` for any other client.",
		Causes: "A corosync node's settings do not match its cluster's configuration in Quorate. Other causes are an " +
			"unauthorized DNS update or an untrusted client certificate.",
		Ends: "ten minutes after the last rejection",
		Do: "Run `witnessctl status` to see which client is rejected and why.\n" +
			"Update the Quorate configuration to match the client, or issue a new certificate for the client.",
	},
	{
		ID:       Backup,
		Severity: Warning,
		For:      3 * time.Second,
		Title:    "a witness has no recent backup",
		Next:     "the witness keeps retrying, and its newest backup gets older",
		Means: "A restore from this witness's old backup would lose all later changes to Quorate's " +
			"configuration and state.",
		Causes: "The backup directory is full, or the user that runs witnessd does not own it.",
		Ends:   "after the next successful backup",
		Do: "Find the error in the log of the witness (`journalctl -u witnessd`).\n" +
			"Free up space in the backup directory, or correct its owner. See docs/guides/backup.md.",
	},
	{
		ID:       Audit,
		Severity: Warning,
		For:      3 * time.Second,
		Title:    "the audit log has an archiving, forwarding or signature problem",
		Next:     "audit events may be missing from the witness's archive or from your log collector",
		Means: "Audit events may be missing from a witness's archive on disk, or from the log collector to which " +
			"they are forwarded.",
		Causes: "A witness cannot write its archive or has found an invalid signature, or a collector is not " +
			"accepting events.",
		Ends: "when the archive and the collectors have caught up",
		Do: "Free up disk space on the witness, or repair the collector.\n" +
			"If a signature is invalid, investigate with `witnessctl audit verify`. See docs/guides/drills.md.",
	},
	{
		ID:       DriftSettings,
		Severity: Warning,
		Title:    "the witnesses have different settings",
		Next:     "failover behavior may depend on which witness is the Raft leader",
		Means:    "Failover behavior may depend on which witness is the Raft leader.",
		Causes:   "A setting that should be identical in every witnessd.yaml differs between the witnesses.",
		Ends:     "within a minute after the setting is the same on all witnesses",
		Do: "Correct the setting in witnessd.yaml on the witness that differs.\n" +
			"Restart that witness.",
	},
	{
		ID:       DriftClock,
		Severity: Warning,
		Title:    "the clocks of the witnesses differ",
		Next:     "certificate checks, signatures and timestamps may be wrong, but failover is not affected",
		Means:    "Certificate checks, signatures and timestamps may be wrong. Failover decisions are not affected.",
		Causes: "A witness has no reachable NTP server, so its clock differs from another witness's clock by more " +
			"than one second.",
		Ends: "within a minute after the clocks agree",
		Do:   "Configure a reachable NTP server on the affected witness.",
	},
	{
		ID:       Drift,
		Severity: Info,
		Title:    "the witnesses differ in software version or network setup",
		Next:     "clients may see different behavior from different witnesses",
		Means:    "A client may see different behavior, depending on which witness it connects to.",
		Causes: "The witnesses differ in software version, open ports or firewall rules. This alert is also raised if " +
			"a witness does not report these details.",
		Ends: "within a minute after all witnesses report the same version, open ports and firewall rules",
		Do: "Run `witnessctl doctor` to list the differences.\n" +
			"If the software versions differ, upgrade the witnesses that run the older version. If the open ports " +
			"or firewall rules differ, make them the same on all witnesses.",
	},
	{
		ID:       Unguarded,
		Severity: Info,
		Title:    "access control is disabled",
		Next:     "anyone who can reach an unencrypted port of a witness has full access",
		Means: "Clients do not have to authenticate. Anyone who can reach an unencrypted port of a witness has " +
			"full access.",
		Causes: "No principal (user or service account) has been created yet.",
		Ends:   "when the first user or service account is created",
		Do:     "Create the first administrator with `witnessctl access grant \"$USER\" admin`.",
	},
}
