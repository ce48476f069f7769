package alert

import (
	"slices"
	"time"
)

// The kinds that several packages name.
const (
	SiteLost          = "site-lost"
	NoQuorum          = "no-quorum" // the only one that a witness tells by itself
	WitnessLost       = "witness-lost"
	WitnessDisk       = "witness-disk"
	WitnessRolledBack = "witness-rolled-back"
	WitnessWiped      = "witness-wiped"
	WitnessMoved      = "witness-moved"
	WitnessDiverged   = "witness-diverged"
	JobPanic          = "job-panic"
	Membership        = "membership"
	Voters            = "voters"
	Placement         = "placement"
	Former            = "former"
	Certificate       = "certificate"
	Hardware          = "hardware"
	Room              = "room"
	Refused           = "refused"
	Backup            = "backup"
	Audit             = "audit"
	DriftSettings     = "drift-settings"
	DriftClock        = "drift-clock"
	Drift             = "drift"
	Unguarded         = "unguarded"
	ClusterDown       = "cluster-down"
	Failover          = "failover"
	Unprotected       = "unprotected"
	Partial           = "partial"
	EvidenceLost      = "evidence-lost"
	SyncAtOneSite     = "sync-at-one-site"
	Degraded          = "degraded"
	Suspect           = "suspect"
	Switchover        = "switchover"
	NeverHeld         = "never-held"
	Undeclared        = "undeclared"
	ClusterRoom       = "cluster-room"
	Unfenceable       = "unfenceable"
	WrongDevice       = "wrong-device"
	Unproven          = "unproven"
	MemberConflict    = "member-conflict"
	WeakIdentity      = "weak-identity"
	Approval          = "approval"
	ExecutionStopped  = "execution-stopped"
	DrillFailed       = "drill-failed"
	DrillOverdue      = "drill-overdue"
	PoolDown          = "pool-down"
	PoolDegraded      = "pool-degraded"
	PoolOverride      = "pool-override"
	ExternalRecord    = "external-record"
	ZoneRoom          = "zone-room"
	NameServer        = "name-server"
	Undeliverable     = "undeliverable"
	PagerDrill        = "pager-drill"
	AlertsUnheeded    = "alerts-unheeded"
)

// Kinds is the table of all conditions. `go test ./witness/alert/condition -update` writes docs/runbooks.md from it.
var Kinds = slices.Concat(watched, tried, DoctorsKinds)

// watched are those that the witnesses find.
var watched = []Kind{
	// Sites and witnesses.
	{
		ID: SiteLost, Severity: Critical, Weight: Notable, For: 2 * time.Second, Title: "a site is lost", Next: "its clusters fail over where their hosts can be proven off",
		Means: "All witnesses and all hosts of a site are silent. Whatever else is wrong there is told with it.",
		Ends:  "when one of them is heard again", Do: "Find out whether the site has lost its power or its network. For each cluster that stays down, `witnessctl status` has the steps; confirm a host as off only if you know that it is.",
	},
	{
		// Later than a leader tells of a lost witness, by which one that is merely cut off knows to keep quiet.
		ID: NoQuorum, Severity: Critical, Weight: Outage, For: 6 * time.Second, Title: "the witnesses have no majority", Next: "nothing is decided: no failover, no power-off",
		Means: "The witness that says so reaches no majority, and knows nothing newer about clusters. The others may have one without it.",
		Ends:  "when it has contact to a leader", Do: "Ask the others: `witnessctl doctor`. If none has a majority, start those that are away, or mend the network between them.",
	},
	{
		ID: WitnessLost, Topic: "witnesses", Severity: Warning, For: 3 * time.Second, Louder: true, Title: "a witness is lost", Next: "one more lost witness may stop all decisions",
		Means: "A witness is stopped, cut off or refused, or stores nothing of the log.",
		Ends:  "when all witnesses answer and store the log", Do: "`witnessctl status` says which and why. Start it, or mend its network; if it is lost for good, `witnessctl member replace`.",
	},
	{
		ID: WitnessDisk, Topic: "witnesses", Severity: Warning, For: 3 * time.Second, Louder: true, Title: "the disk of a witness is full or broken", Next: "one more lost witness may stop all decisions",
		Means: "A witness cannot write its log, or soon cannot. It may answer, but gives no decision its vote.",
		Ends:  "when it stores the log again", Do: "Make room on its disk, and start it again if it has stopped. Replace a disk that gives errors.",
	},
	{
		ID: WitnessRolledBack, Topic: "witnesses", Severity: Warning, For: 3 * time.Second, Louder: true, Title: "a witness was put back to an earlier state", Next: "it votes when the others have told it what it has forgotten",
		Means: "Its machine or its data directory was restored from a snapshot, so it may have forgotten a vote.",
		Ends:  "when the witnesses that it waits for have answered", Do: "Start those that it waits for, and find out who restored it. docs/backup.md has the rest.",
	},
	{
		ID: WitnessWiped, Topic: "witnesses", Severity: Warning, For: 3 * time.Second, Louder: true, Title: "a witness has lost its log", Next: "the others go on refusing it",
		Means: "It has come back with an empty or another data directory. It may have voted before, so it cannot take part under its name.",
		Ends:  "when it has its log again, or is removed", Do: "If its disk is only not mounted, mount it. Otherwise `witnessctl member remove`, and let it join under a new name.",
	},
	{
		ID:       WitnessMoved,
		Topic:    "witnesses",
		Severity: Warning,
		For:      3 * time.Second,
		Louder:   true,
		Title:    "a witness was moved or copied",
		Next:     "it does not vote until an operator confirms the move",
		Means: "The witness has started on another machine or from another directory, or a copy of it is running. " +
			"If two copies voted, there could be two majorities.",
		Ends: "when the move is confirmed, or the original runs again",
		Do:   "Shut down all copies but one. If the remaining one does not vote, run `witnessd confirm-move` on it. See docs/witness-repair.md.",
	},
	{
		ID:       WitnessDiverged,
		Topic:    "witnesses",
		Severity: Critical,
		For:      3 * time.Second,
		Title:    "the state of a witness differs from the others",
		Next:     "that witness answers no clients and does not vote",
		Means: "Witnesses have applied the same Raft log and have different states. The cause is faulty memory, " +
			"a faulty disk, an edited file or a bug in Quorate.",
		Ends: "when the witness is removed",
		Do:   "Keep its data directory for a bug report. Remove the witness, and let it join under a new name. See docs/witness-repair.md.",
	},
	{
		ID: Membership, Severity: Info, Title: "a change of membership is not finished", Next: "it stays so",
		Means: "A witness has no vote, or is being removed and still a member.",
		Ends:  "when the change is finished", Do: "`witnessctl member promote`, or `witnessctl member remove` once more.",
	},
	{
		ID: Voters, Severity: Info, Title: "the witnesses are too few, or an even number", Next: "it stays so",
		Means: "Fewer than three witnesses survive no failure, and four no more than three.",
		Ends:  "with three or five witnesses that vote", Do: "`witnessctl member invite` takes one in, `witnessctl member remove` takes one out.",
	},
	{
		ID: Placement, Severity: Info, Title: "one failure would take the majority", Next: "nothing is decided anywhere if that fails",
		Means: "Too many witnesses share a site, an uplink, a hypervisor or a feed.",
		Ends:  "when a majority outlasts each single failure", Do: "Move one of them: a third, small site is enough. `witnessctl member check` has all risks.",
	},
	{
		ID: Former, Severity: Info, Title: "clients may ask an address that a witness has left", Next: "they have one witness less",
		Means: "A witness was moved or removed, and no witness can read the files of its clients.",
		Ends:  "after a day; for witnessctl itself, when it asks there no more", Do: "Correct the addresses in the files of Patroni, corosync, the agents and DNS forwarders.",
	},
	{
		ID: Certificate, Severity: Warning, Title: "a certificate ends soon, or has ended", Next: "whoever shows it is refused after its end",
		Means: "A certificate of a witness or a client was not renewed in time.",
		Ends:  "when a newer one takes its place", Do: "`witnessctl cert list` shows all, `witnessctl cert issue` makes one for a client. A witness reads renewed files by itself.",
	},
	{
		ID: Hardware, Severity: Warning, For: 3 * time.Second, Title: "the machine of a witness is not well", Next: "the witness may fail",
		Means: "Its power, its heat, its disk, its watchdog or, on an appliance, its network or clock needs a person.",
		Ends:  "when the witness finds it no more; a disk that hung, when the witness is started again", Do: "Do what the condition says; docs/hardware.md has the background.",
	},
	{
		ID:       JobPanic,
		Severity: Warning,
		Louder:   true,
		Title:    "a job of a witness has crashed",
		Next:     "the witness keeps voting and restarts the job, but the job's work may be missing",
		Means: "A bug in Quorate caused a panic in a background job or a request. The alert names the function. " +
			"If the function decides failovers or fences hosts, automatic failover may be unavailable.",
		Ends: "ten minutes after the last panic",
		Do: "Report the stack trace from the log of the witness as a bug. If the panic repeats, undo the latest change " +
			"to the check, plan, receiver or zone that the function works on.",
	},
	{
		ID: Room, Severity: Warning, For: 5 * time.Second, Title: "a witness is nearly full", Next: "what comes beyond its limit is refused",
		Means: "Three quarters of its keys, places or memory, or of the budget of one principal, are taken; or it is overloaded.",
		Ends:  "below three quarters", Do: "Stop the program that runs wild, or give the witness more: docs/neighbours.md.",
	},
	{
		ID: Refused, Severity: Warning, Title: "a witness turns a client away", Next: "the client goes on without the witnesses",
		Means: "A corosync cluster is not declared as it is, a DNS update is not allowed, or a certificate is not believed. Only the first is more than `info`.",
		Ends:  "ten minutes after the last refusal", Do: "Declare the client as it is now, or give it a new certificate.",
	},
	{
		ID: Backup, Severity: Warning, For: 3 * time.Second, Title: "a witness has no backup that is new enough", Next: "it goes on trying",
		Means: "The newest copy that it keeps is older than the configuration allows.",
		Ends:  "with the next backup that succeeds", Do: "Its log says why; mostly the folder is full or not its own. See docs/backup.md.",
	},
	{
		ID: Audit, Severity: Warning, For: 3 * time.Second, Title: "the history is not kept as it should be", Next: "events may be missing where they are looked for later",
		Means: "A witness cannot archive the events, finds a signature wrong, or a collector does not take them.",
		Ends:  "when archive and collectors have caught up", Do: "Make room, or mend the collector. A wrong signature needs a closer look: docs/audit.md.",
	},
	{
		ID: DriftSettings, Severity: Warning, Title: "the witnesses have different settings", Next: "a failover may depend on which of them leads",
		Means: "A setting that should be the same in each witnessd.yaml is not.",
		Ends:  "within a minute of their being alike", Do: "Make the setting what it is on the others, and start that witness again.",
	},
	{
		ID: DriftClock, Severity: Warning, Title: "the clocks of the witnesses differ", Next: "certificates, signatures and records may be wrong; decisions are not",
		Means: "Two wall clocks are more than a second apart.",
		Ends:  "within a minute of their agreeing", Do: "Give the witness a time server that it reaches.",
	},
	{
		ID: Drift, Severity: Info, Title: "the witnesses are not alike", Next: "it stays so",
		Means: "Their versions, open ports or firewalls differ, or one gives no report about itself.",
		Ends:  "within a minute of their being alike", Do: "Finish the upgrade, or make the machines alike; docs/doctor.md says what is compared.",
	},
	{
		ID: Unguarded, Severity: Info, Title: "nobody is declared", Next: "whoever reaches a port in clear may do everything",
		Means: "There is no principal, so nobody has to say who they are.",
		Ends:  "with the first principal", Do: "`witnessctl access grant \"$USER\" admin`",
	},

	// Clusters. A lost site is known within their For, so that it is told first.
	{
		ID: ClusterDown, Topic: "cluster", Severity: Critical, Weight: Outage, For: 5 * time.Second, Title: "a cluster is down", Next: "it stays down until a person acts",
		Means: "Nobody serves it, and the witnesses cannot change that: the old holder is not proven off, a rule holds the failover, or no member can take over.",
		Ends:  "when a member holds it and all others are back", Do: "`witnessctl cluster explain CLUSTER` names the rule and the steps. Confirm a host as off only after you have established that it cannot accept writes: an unreachable host may only be cut off.",
	},
	{
		ID: Failover, Topic: "cluster", Severity: Warning, Weight: Notable, For: 5 * time.Second, Title: "a cluster fails over", Next: "another member takes over",
		Means: "Its holder is lost, and the witnesses replace it, or have just done so.",
		Ends:  "when another member holds it and the lost one is back", Do: "Nothing while it goes on. Then find out why the holder was lost (`witnessctl cluster history CLUSTER`). " +
			"A fenced host is usually powered on automatically. If `witnessctl cluster explain CLUSTER` says that it is not, run `witnessctl fence on HOST`.",
	},
	{
		ID: Unprotected, Topic: "cluster", Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a cluster is unprotected", Next: "the next failure needs a person",
		Means: "It runs, but would not fail over: no member could take over, it is in maintenance mode, or its holder could not be proven off.",
		Ends:  "when the next failure would be survived", Do: "`witnessctl status` has the cause and the steps; docs/health.md lists all causes.",
	},
	{
		ID:       Partial,
		Severity: Info,
		Title:    "a cluster is only partly protected",
		Next:     "some failures need an operator, or rest on something unverified",
		Means: "The cluster survives the failure of a host. A failure of its BMC or its site needs an operator or cannot be assessed, " +
			"or the failover rests on an assumption or an untested fence device.",
		Ends: "when all three scenarios are automatic on verified evidence",
		Do:   "`witnessctl cluster show CLUSTER` lists each scenario and the steps that improve it.",
	},
	{
		ID:       EvidenceLost,
		Severity: Warning,
		For:      30 * time.Second,
		Title:    "a cluster has lost a kind of failover evidence",
		Next:     "a site failure may need an operator",
		Means: "The cluster was set up for synchronous replication or a watchdog, and a setting has changed since. " +
			"Quorate can no longer use that evidence to fail over without a confirmed power-off.",
		Ends: "when the setting is restored, or the cluster's `unlock` list leaves that evidence out",
		Do: "`witnessctl status` names the setting. Restore it. If the change was intended, list only the remaining kinds of evidence " +
			"in `unlock`, and check the scenarios with `witnessctl cluster show CLUSTER`.",
	},
	{
		ID:       SyncAtOneSite,
		Severity: Warning,
		For:      time.Minute,
		Title:    "all synchronous standbys are at the primary's site",
		Next:     "a site failure needs an operator and can lose acknowledged commits",
		Means: "No other site is certain to have the latest commits. " +
			"The severity is `info` if the cluster has no member at another site.",
		Ends: "when a standby at another site is synchronous",
		Do: "With Patroni, raise `synchronous_node_count` above the number of standbys at the primary's site, or tag those standbys `nosync`. " +
			"Otherwise, run the standby at another site.",
	},
	{
		ID: Degraded, Topic: "cluster", Severity: Warning, For: 5 * time.Second, Title: "a cluster lacks a member", Next: "it survives fewer failures",
		Means: "A member is powered off, stopped or silent.",
		Ends:  "when all members are back", Do: "Start the member, or power its host on: `witnessctl status` has the commands.",
	},
	{
		ID: Suspect, Topic: "cluster", Severity: Warning, For: time.Minute, Title: "a cluster may be lost", Next: "it fails over if its lease ends",
		Means: "The holder is late or silent, or says that its database does not run; nothing is decided yet.",
		Ends:  "when the holder is well again; or it becomes a failover", Do: "Look at the holder, and at the network between it and the witnesses.",
	},
	{
		ID: Switchover, Topic: "cluster", Severity: Info, Title: "a cluster is switched over", Next: "another member takes over",
		Means: "It moves to another member in good order. Nobody is told.",
		Ends:  "when the other member holds it", Do: "Nothing.",
	},
	{
		ID: NeverHeld, Topic: "cluster", Severity: Info, Title: "a cluster has not begun", Next: "the first member to ask is granted",
		Means: "It is declared, and none of its members has asked for it yet.",
		Ends:  "when a member holds it", Do: "Start Patroni, corosync-qdevice or witness-agent with the addresses of the witnesses.",
	},
	{
		ID: Undeclared, Severity: Info, Title: "a Patroni cluster is not declared", Next: "it fails over as with etcd: nobody is powered off",
		Means: "It keeps its keys here, and stands in no configuration.",
		Ends:  "when it is declared, or has no leader", Do: "`witnessctl cluster adopt`",
	},
	{
		ID: ClusterRoom, Severity: Warning, For: 5 * time.Second, Title: "the keys of a cluster are nearly too large", Next: "puts beyond its room are refused",
		Means: "One of its keys, or all that Patroni does not need, have three quarters of their room.",
		Ends:  "below three quarters", Do: "Shorten the key, or delete what others have written there; never the whole prefix.",
	},

	// Fence devices.
	{
		ID: Unfenceable, Topic: "fence", Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a host cannot be powered off", Next: "if it fails while it holds a cluster, the failover needs a person",
		Means: "Its fence devices do not answer, or refuse the witnesses: mostly a changed password.",
		Ends:  "when a witness can use them again", Do: "Mend the device or its declaration; `witnessctl fence test HOST` says what is wrong, and looks again at once.",
	},
	{
		ID: WrongDevice, Topic: "fence", Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a fence device is that of another machine", Next: "its off proves nothing",
		Means: "The device said that the host is off while the host was alive.",
		Ends:  "when the right device is declared", Do: "Declare the right outlet or BMC, and find out what the wrong one switches.",
	},
	{
		ID: MemberConflict, Severity: Warning, Title: "another machine acts as a member", Next: "its calls are refused",
		Means: "A machine uses the name or the session of a lease member that runs elsewhere. It is usually a copy of a VM, or has a copy of agent.yaml.",
		Ends:  "two minutes after its last call", Do: "Stop the copy, or correct `member` in its agent.yaml. If the member's own host calls from that address, add the address to `addresses` or `via` of the host.",
	},
	{
		ID: WeakIdentity, Severity: Info, Title: "a member could be mistaken for another", Next: "a wrong member name could get the wrong host fenced",
		Means: "A member calls from an address that is not configured for its host, or its credential is valid for other members too.",
		Ends:  "when each member has begun a session from a configured address, with its own credential", Do: "Add the address to `addresses` of the host, or to `via` for a NAT gateway or a proxy. Give each agent its own credential with `witnessctl access grant NAME cluster:CLUSTER --member MEMBER`, and restart it.",
	},
	{
		ID: Unproven, Severity: Info, Title: "a fence device was never tried", Next: "a failover waits longer",
		Means: "The fence device of a host has never been tested, so it may belong to another machine.",
		Ends:  "when each host of the cluster was powered off once", Do: "`witnessctl fence reboot HOST` in a maintenance window, one host after another.",
	},

	// Orders, plans and drills.
	{
		ID: Approval, Severity: Warning, For: 2 * time.Second, Title: "an order waits for a second person", Next: "it ends undone when its time is over",
		Means: "A power action, a switchover or a gate of a plan needs somebody who agrees.",
		Ends:  "when somebody agrees or denies, or its time is over", Do: "Look at it, and `witnessctl fence approve` or `witnessctl execution approve`; or deny it.",
	},
	{
		ID: ExecutionStopped, Severity: Warning, Weight: Notable, For: 3 * time.Second, Title: "a plan has left something undone", Next: "nothing more is done",
		Means: "Its last execution has stopped at a step, or completed with one that failed.",
		Ends:  "with the next execution of the plan, or after a day", Do: "`witnessctl execution show ID` has the step and the way out.",
	},
	{
		ID: DrillFailed, Topic: "drill", Severity: Warning, Weight: Notable, For: 3 * time.Second, Title: "a drill has not passed", Next: "it comes again at its next date",
		Means: "Its last result is failed, aborted, missed or refused: what it practises is not shown to work.",
		Ends:  "when it passes, or somebody accepts the result", Do: "Mend the cause and `witnessctl drill run`, or `witnessctl report accept`.",
	},
	{
		ID: DrillOverdue, Topic: "drill", Severity: Warning, For: time.Minute, Title: "the date of a drill has passed unnoticed", Next: "a leader records it as missed",
		Means: "By the clock of this witness its time is over, and no leader has said what became of it.",
		Ends:  "when a leader has said so", Do: "Look at the clocks of the witnesses, and whether they have a majority.",
	},

	// DNS.
	{
		ID: PoolDown, Topic: "pool", Severity: Critical, Weight: Outage, For: 3 * time.Second, Title: "no target of a pool is up", Next: "its name is answered as `when_empty` says",
		Means: "All targets of a DNS name fail their checks.",
		Ends:  "when all targets are up", Do: "`witnessctl dns trace NAME` says what each witness sees. Mend the targets, or the check.",
	},
	{
		ID: PoolDegraded, Topic: "pool", Severity: Warning, For: 3 * time.Second, Title: "a target of a pool is down", Next: "its name leads to the others",
		Means: "A target fails its checks, and is left out of the answers.",
		Ends:  "when all targets are up", Do: "`witnessctl dns trace NAME` says what each witness sees. Mend the target.",
	},
	{
		ID: PoolOverride, Severity: Info, Title: "a pool does not follow its checks", Next: "it stays so until somebody takes that back",
		Means: "A person has forced a target or held the pool, without an end.",
		Ends:  "when it is taken back", Do: "`witnessctl dns override` with `clear` or `release`.",
	},
	{
		ID: ExternalRecord, Severity: Warning, For: 5 * time.Second, Louder: true, Title: "a record at a DNS provider is not written", Next: "the witnesses go on trying; clients may be sent to the wrong host",
		Means: "The provider refuses the change, or does not answer.",
		Ends:  "when the provider has the right values", Do: "Mend the credential or the way to the provider; meanwhile set the record there by hand.",
	},
	{
		ID: ZoneRoom, Severity: Warning, Title: "a key has written nearly too much into a zone", Next: "its updates are refused when its room is full",
		Means: "The records of one key for DNS updates take three quarters of their room.",
		Ends:  "below three quarters", Do: "Let its program delete what is old, or declare the records that stay.",
	},
	{
		ID: NameServer, Severity: Warning, Title: "a zone names a witness that has left", Next: "resolvers that ask there wait in vain",
		Means: "The `ns` of a zone has an address that a witness was moved or removed from.",
		Ends:  "when no zone has that address", Do: "Name a present witness in the configuration, and in the glue at the parent zone.",
	},

	// Alerts themselves.
	{
		ID: Undeliverable, Severity: Warning, For: 30 * time.Second, Louder: true, Title: "a receiver is not reached", Next: "all witnesses go on trying",
		Means: "A receiver refuses what is sent, or does not answer.",
		Ends:  "when it has taken what it is owed", Do: "`witnessctl alert test` says why. Mend its address or credential; until then, `witnessctl alert list` has what it misses.",
	},
	{
		ID: PagerDrill, Severity: Critical, Title: "TEST of the pager, nothing is wrong", Next: "the next in line is told",
		Means: "A drill tries whether an alert reaches a person.",
		Ends:  "when somebody acknowledges it, or its time is over", Do: "Acknowledge it: `witnessctl alert ack`.",
	},
	{
		ID: AlertsUnheeded, Severity: Warning, Once: true, Title: "alerts that nobody acted on last month", Next: "they come again as before",
		Means: "Last month there were alerts that nobody acknowledged.",
		Ends:  "by itself", Do: "`witnessctl alert review` lists them. Mend their causes, or give them a lower severity.",
	},
}
