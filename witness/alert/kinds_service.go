package alert

import "time"

// These parts of the runbook are the same for a known and a possible data loss.
const (
	dataLossClears = "one hour after the problem was reported, whether or not any data has been recovered"
	dataLossSteps  = "Run `witnessctl events`, and read the `data-lost` event. It describes the affected writes.\n" +
		"Keep a copy of the old primary's data, or of the snapshot that its agent saved, before you rebuild " +
		"that member.\n" +
		"Compare the copy with the current primary, and repeat any missing writes that you still need."
)

// serviceKinds lists the kinds of condition for clusters, fence devices, plans, DNS and alerting.
var serviceKinds = []Kind{
	// These kinds concern clusters. A site failure is detected within their NotifyAfter, so that it
	// is notified first.
	{
		ID:          ClusterDown,
		Topic:       "cluster",
		Severity:    Critical,
		Weight:      WeightOutage,
		NotifyAfter: 5 * time.Second,
		Title:       "a cluster is down",
		IfIgnored:   "the cluster stays down until an operator intervenes",
		Impact: "The service is down. The cluster has no working primary, " +
			"and Quorate cannot fail it over automatically.",
		LikelyCauses: "Quorate cannot confirm that the old primary's host is off. " +
			"Alternatively, a safety rule blocks the failover, or no replica can be promoted.",
		Clears: "when the cluster has a primary and all other members are running again",
		Steps: "Run `witnessctl cluster explain CLUSTER` to see what blocks the failover, and follow the steps " +
			"shown.\n" +
			"If Quorate cannot fence the old primary's host, verify yourself that the host cannot accept writes. " +
			"Only then run `witnessctl fence confirm-off`. " +
			"An unreachable host may still be running behind a network partition.",
	},
	{
		ID:          Failover,
		Topic:       "cluster",
		Severity:    Warning,
		Weight:      WeightNotable,
		NotifyAfter: 5 * time.Second,
		Title:       "a cluster is failing over or has failed over",
		IfIgnored:   "a replica is promoted automatically",
		Impact: "The cluster accepts no writes until a replica has been promoted. After that, the cluster " +
			"tolerates fewer failures until the old primary rejoins.",
		LikelyCauses: "The primary or its host has failed, or has lost contact with the witnesses.",
		Clears:       "when the cluster has a new primary and the old primary has rejoined",
		Steps: "Wait for the failover to finish.\n" +
			"Run `witnessctl cluster history CLUSTER` to find out why the primary failed.\n" +
			"Run `witnessctl cluster explain CLUSTER` to see whether Quorate will power the old primary's host back " +
			"on automatically. If Quorate will not, power the host on with `witnessctl fence on HOST`.",
	},
	{
		ID:           DataLost,
		Severity:     Critical,
		SkipResolved: true,
		Title:        "the primary of a cluster is missing data",
		IfIgnored:    "the writes stay missing, even after this alert is resolved",
		Impact: "The current primary is missing writes that reached another member, such as the old primary. " +
			"This alert applies to clusters that use witness-agent or the lease API.",
		LikelyCauses: "The cluster failed over before the old primary had replicated its last writes.",
		Clears:       dataLossClears,
		Steps:        dataLossSteps,
	},
	{
		ID:           DataPossiblyLost,
		Topic:        DataLost,
		Severity:     Warning,
		SkipResolved: true,
		Title:        "the primary of a cluster may be missing data",
		IfIgnored:    "any lost writes stay missing, even after this alert is resolved",
		Impact: "The current primary may be missing writes that reached another member, such as the old primary. " +
			"This alert applies to clusters that use witness-agent or the lease API.",
		LikelyCauses: "The old primary crashed or lost power. " +
			"Its agent cannot tell whether all writes had been replicated.",
		Clears: dataLossClears,
		Steps:  dataLossSteps,
	},
	{
		ID:          Unprotected,
		Topic:       "cluster",
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Escalates:   true,
		Title:       "automatic failover is unavailable for a cluster",
		IfIgnored:   "a failure of the primary would leave the cluster down until an operator intervenes",
		Impact:      "The cluster is running, but it would not fail over automatically if its primary failed.",
		LikelyCauses: "No replica can be promoted, the cluster is in maintenance mode, " +
			"or the primary cannot be fenced.",
		Clears: "when the cluster would survive the failure of its primary",
		Steps: "Run `witnessctl status` to see the cause, and follow the steps shown. See also " +
			"docs/troubleshooting/symptoms.md.",
	},
	{
		ID:        Partial,
		Severity:  Info,
		Title:     "a cluster is only partly protected",
		IfIgnored: "some kinds of failure may cause an outage that lasts until an operator intervenes",
		Impact: "The cluster would fail over automatically after a failure of the primary's host alone. " +
			"After a larger failure, such as a site outage, the failover may need an operator or may risk split-brain.",
		LikelyCauses: "Failover needs a component that could fail together with the primary, such as the primary's " +
			"BMC. Alternatively, a fence device is untested, or the configuration allows a failover without proof " +
			"that the old primary has stopped.",
		Clears: "when failover would be automatic and safe even if a host failed together with its BMC or site",
		Steps: "Run `witnessctl cluster show CLUSTER` to see the gaps in protection and " +
			"how to fix them.",
	},
	{
		ID:          EvidenceLost,
		Severity:    Warning,
		NotifyAfter: 30 * time.Second,
		Title:       "a cluster can no longer use one of its failover safeguards",
		IfIgnored:   "after a site failure, the cluster may stay down until an operator intervenes",
		Impact: "A failover may be blocked if Quorate cannot power off the failed primary. Quorate would normally " +
			"fall back on synchronous replication or a watchdog to prevent split-brain, but one of these safeguards " +
			"no longer works.",
		LikelyCauses: "A change to a setting has disabled or weakened the cluster's synchronous replication or " +
			"watchdog.",
		Clears: "when synchronous replication or the watchdog works again. " +
			"It also clears when you remove that safeguard from the cluster's `accepted_evidence` setting",
		Steps: "Run `witnessctl status` to see which replication or watchdog setting has changed, and restore it.\n" +
			"If you turned off synchronous replication or the watchdog on purpose, remove that safeguard from the " +
			"cluster's `accepted_evidence` setting. This setting lists the safeguards that a failover may rely on.\n" +
			"Run `witnessctl cluster show CLUSTER` to see which failures the cluster now survives.",
	},
	{
		ID:          SyncAtOneSite,
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "all synchronous standbys are at the primary's site",
		IfIgnored:   "a failure of the primary's site would need an operator, and could lose acknowledged commits",
		Impact: "Committed transactions can be lost if the primary's site fails. " +
			"They may not have reached another site yet.",
		LikelyCauses: "The standbys at other sites are all asynchronous, or the cluster has members at only one " +
			"site. If the cluster has only one site, the severity of this alert is `info` instead of `warning`.",
		Clears: "when a standby at another site is synchronous",
		Steps: "If you use Patroni, make it choose a synchronous standby at another site. To do so, set the `nosync` " +
			"tag on every standby at the primary's site. Alternatively, set `synchronous_node_count` higher than " +
			"the number of standbys at the primary's site.\n" +
			"If you do not use Patroni, configure a standby at another site as synchronous.",
	},
	{
		ID:          VMPlacement,
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "VMs that must not fail together share a hypervisor or an availability zone",
		IfIgnored:   "a single failure could stop several cluster members, or both a member and a witness",
		Impact: "If the hypervisor or the availability zone fails, all of its VMs stop at once. " +
			"Several cluster members, or a member and a witness, would fail together. " +
			"There might be no member left to take over as primary.",
		LikelyCauses: "The virtualization platform or an operator has migrated a VM. " +
			"Alternatively, the VMs were created on the same hypervisor or in the same availability zone.",
		Clears: "after you separate the VMs. Quorate notices the move at its next periodic fencing check",
		Steps: "Run `witnessctl fence status` to see where each VM runs.\n" +
			"Move one of the VMs, and add an anti-affinity rule on the virtualization platform to keep the VMs apart.",
	},
	{
		ID:          ResidencyViolated,
		Severity:    Warning,
		NotifyAfter: 10 * time.Second,
		Title:       "a cluster violates data residency",
		IfIgnored:   "the affected member keeps running in its current location",
		Impact: "The service's `residency` setting lists the jurisdictions in which its data may be kept. " +
			"Either the primary is now running outside them, or another member may be storing data outside them. " +
			"Quorate does not stop a running member to enforce this setting.",
		LikelyCauses: "The primary was already in another jurisdiction when you set `residency` or added the " +
			"cluster. Alternatively, a member has joined the cluster but is not listed in the Quorate configuration.",
		Clears: "when the primary runs in an allowed jurisdiction, " +
			"and every member is configured in Quorate",
		Steps: "If the alert names the primary, switch over to a member in an allowed jurisdiction. " +
			"Use `witnessctl switchover`.\n" +
			"If the alert names a member that is not configured in Quorate, add it to the cluster's `members`. " +
			"Alternatively, stop the member and delete its data.",
	},
	{
		ID:           Degraded,
		Topic:        "cluster",
		Severity:     Warning,
		NotifyAfter:  5 * time.Second,
		Title:        "a cluster member is down",
		IfIgnored:    "the cluster tolerates fewer failures",
		Impact:       "The cluster is running with fewer members than are configured, so it tolerates fewer failures.",
		LikelyCauses: "A member is stopped or unreachable, or its host is powered off.",
		Clears:       "when all members are back",
		Steps: "Run `witnessctl status` to see which member is down.\n" +
			"Start the member or power on its host, using the commands that `witnessctl status` shows.",
	},
	{
		ID:          Suspect,
		Topic:       "cluster",
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "the primary of a cluster may have failed",
		IfIgnored:   "the cluster fails over if the primary loses its lease. Until then, writes may fail or hang",
		Impact:      "Clients may be unable to use the primary. No failover has started yet.",
		LikelyCauses: "The primary is unreachable, accepts no writes, or reports that its database is not running. " +
			"Alternatively, it is late in renewing its lease. The lease is a time-limited right to be the primary.",
		Clears: "when the primary recovers or a failover starts",
		Steps: "Check the database and the host of the primary.\n" +
			"Check whether commits are waiting for a synchronous standby.\n" +
			"Check the network between the primary and the witnesses, including access to Patroni's REST API.",
	},
	{
		ID:           Switchover,
		Topic:        "cluster",
		Severity:     Info,
		Title:        "a switchover is in progress",
		IfIgnored:    "a replica becomes the new primary",
		Impact:       "The primary role is moving gracefully to another member. Clients may see a short interruption.",
		LikelyCauses: "An operator, a recovery plan or a drill has requested a switchover.",
		Clears:       "when the new primary has been promoted",
		Steps:        "Wait for the switchover to finish. No action is required.",
	},
	{
		ID:        NoPrimaryYet,
		Topic:     "cluster",
		Severity:  Info,
		Title:     "a cluster has not had a primary yet",
		IfIgnored: "the first member that requests the primary role is promoted",
		Impact: "Clients have no primary to connect to. The cluster is configured, but no member has tried to become " +
			"primary yet.",
		LikelyCauses: "The members have not been started, or they are not configured to use the witnesses.",
		Clears:       "when a member becomes primary",
		Steps: "On each member, configure the witness addresses in Patroni, corosync-qdevice or witness-agent. " +
			"Then start the members.",
	},
	{
		ID:        ClusterNotConfigured,
		Severity:  Info,
		Title:     "a Patroni cluster is not configured in Quorate",
		IfIgnored: "any failover of the cluster will happen without fencing, as with plain etcd",
		Impact: "The cluster uses the witnesses only as plain etcd. Quorate does not fence the cluster's old primary " +
			"during a failover.",
		LikelyCauses: "Patroni uses the witnesses as its etcd, " +
			"but the cluster is not in the Quorate configuration.",
		Clears: "when you add the cluster to the Quorate configuration. " +
			"It also clears when the cluster no longer has a Patroni leader",
		Steps: "Add the cluster to the configuration with `witnessctl cluster adopt`.",
	},
	{
		ID:          ClusterQuotaHigh,
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Title:       "the etcd keys of a cluster are close to their quota",
		IfIgnored:   "etcd writes that exceed the quota are rejected",
		Impact: "The cluster has used at least 75% of an etcd storage quota. The witnesses reject writes that exceed " +
			"the quota.",
		LikelyCauses: "One of Patroni's keys, such as `history`, has grown large. Alternatively, a client other than " +
			"Patroni writes under the cluster's prefix.",
		Clears: "when usage falls below 75%",
		Steps: "If one of Patroni's keys is too large, shrink its value. For the `history` key, set Patroni's " +
			"`max_timelines_history`.\n" +
			"If a client other than Patroni has filled the quota, delete that client's keys one by one. Never " +
			"delete the whole prefix, because it contains Patroni's keys.",
	},

	// These kinds concern fence devices.
	{
		ID:          Unfenceable,
		Topic:       "fence",
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Escalates:   true,
		Title:       "a host cannot be fenced",
		IfIgnored:   "a failover may need an operator, unless the cluster uses synchronous replication or a watchdog",
		Impact: "Quorate cannot power off the host. If the host fails while it runs a primary, the failover may be " +
			"blocked.",
		LikelyCauses: "The host's fence devices are unreachable, or they reject the credentials that the witnesses " +
			"use. The most common cause is a changed password.",
		Clears: "when a witness can use the fence devices again",
		Steps: "Run `witnessctl fence test HOST` to see the error.\n" +
			"Fix the fence device or its configuration, and run the test again.",
	},
	{
		ID:          WrongDevice,
		Topic:       "fence",
		Severity:    Warning,
		NotifyAfter: 5 * time.Second,
		Escalates:   true,
		Title:       "a fence device appears to control the wrong host",
		IfIgnored: "a failover may be blocked, because Quorate does not trust the power state that this " +
			"device reports",
		Impact: "The fence device may power off the wrong machine. Quorate does not trust the power state " +
			"that the device reports, so a failover may be blocked.",
		LikelyCauses: "The configuration names the wrong BMC or PDU outlet, or the cabling has changed. Quorate " +
			"suspects this because the fence device reported the power as off while the host was still running.",
		Clears: "when the correct fence device is configured",
		Steps: "Configure the correct BMC or outlet for the host.\n" +
			"Find out which machine the previously configured BMC or outlet really controls.\n" +
			"Repeat the fencing test in a maintenance window with `witnessctl cluster test-fencing CLUSTER`. " +
			"In a Pacemaker cluster, put the node in standby and run `witnessctl fence reboot HOST` instead.",
	},
	{
		ID:          StorageFenced,
		Topic:       "storage-fence",
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "a host is blocked from Ceph",
		IfIgnored:   "no member on this host can be promoted",
		Impact: "No member on the host can be promoted. The host may still be running, " +
			"so it can serve stale reads to clients that connect to it directly.",
		LikelyCauses: "The witnesses have fenced the host by adding it to the Ceph blocklist, or have tried to. " +
			"Alternatively, a Ceph administrator has added it.",
		Clears: "when the host is unblocked",
		Steps: "Reboot the host to close its old connections to Ceph.\n" +
			"Restore its access with `witnessctl fence unblock HOST`.",
	},
	{
		ID:        StorageFenceLost,
		Topic:     "storage-fence",
		Severity:  Critical,
		Escalates: true,
		Title:     "a fenced host may be able to write to Ceph again",
		IfIgnored: "a former primary can corrupt the data of the new primary",
		Impact: "A former primary on the host can corrupt the data of the new primary. " +
			"Further promotions are blocked until that former primary has stopped or is fenced again.",
		LikelyCauses: "A Ceph administrator has removed a blocklist entry of the host. " +
			"Alternatively, Quorate tried to unblock the host, but could not confirm the result.",
		Clears: "when the host is fenced again, or when an operator ends its fencing with `witnessctl fence unblock`",
		Steps: "Fence the host again with `witnessctl fence off HOST --allow-storage`.\n" +
			"If the service was still running on that host, check the data for corruption.\n" +
			"Reboot the host, and run `witnessctl fence unblock HOST`.",
	},
	{
		ID:           MemberConflict,
		Severity:     Warning,
		Title:        "two machines claim to be the same cluster member",
		IfIgnored:    "requests from the machine that wrongly claims to be the member are rejected",
		Impact:       "Two machines claim to be the same cluster member. The witnesses reject the second machine.",
		LikelyCauses: "A VM was cloned, or agent.yaml was copied to another machine.",
		Clears:       "two minutes after the second machine has stopped sending requests under the member's name",
		Steps: "Check whether the rejected machine is the member's real host. If it is not, stop witness-agent on " +
			"it. Alternatively, correct `member` in that machine's agent.yaml.\nIf the rejected machine is the real " +
			"host, its IP address may be missing from the Quorate configuration. In that case, add the address to " +
			"the host's `addresses` or `nat_addresses`.",
	},
	{
		ID:       WeakIdentity,
		Severity: Info,
		Title:    "a member could be mistaken for another member",
		IfIgnored: "a wrong `member` name in agent.yaml could go unnoticed, " +
			"and Quorate could then fence the wrong host",
		Impact: "Quorate cannot verify which cluster member (database instance) a request comes from. " +
			"Quorate could therefore mistake one member for another.",
		LikelyCauses: "A member connects from an IP address that is not configured for the member's host. " +
			"Alternatively, a " +
			"member uses a credential that other members can also use.",
		Clears: "when every member connects with its own credential, from an IP address configured for its host",
		Steps: "Add the IP address that the member connects from to its host's `addresses`. If the address " +
			"belongs to a NAT gateway or a proxy, add it to `nat_addresses` instead.\n" +
			"Give each agent its own credential with `witnessctl access grant NAME cluster:CLUSTER " +
			"--member MEMBER`, and restart the agent.",
	},
	{
		ID:        UntestedDevice,
		Severity:  Info,
		Title:     "a fence device is untested",
		IfIgnored: "a failover would take longer than with a tested fence device",
		Impact: "A failover would take longer. The fence device might power off the wrong host, so Quorate would " +
			"also wait for the old primary's lease to expire.",
		LikelyCauses: "The host has never been powered off through this fence device.",
		Clears:       "when every host of the cluster has been powered off once through its fence device",
		Steps: "In a maintenance window, run `witnessctl cluster test-fencing CLUSTER`. In a Pacemaker cluster, test " +
			"one standby node at a time with `witnessctl fence reboot HOST` instead.",
	},

	// These kinds concern requests, plans and drills.
	{
		ID:          ApprovalPending,
		Severity:    Warning,
		NotifyAfter: 2 * time.Second,
		Title:       "a request is waiting for approval",
		IfIgnored:   "the request expires without being executed",
		Impact:      "A power action, a switchover or a recovery plan cannot continue until it is approved.",
		LikelyCauses: "A user has requested a power action or a switchover that needs approval from a second user. " +
			"Alternatively, a recovery plan has reached an approval step.",
		Clears: "when the request is approved or denied, or expires",
		Steps: "Run `witnessctl status` to review the request and see the exact command that approves it.\n" +
			"To approve a power action or a switchover, run `witnessctl fence approve`. " +
			"To approve a step of a recovery plan or drill, run `witnessctl execution approve`. To deny the request, " +
			"use `deny` instead of `approve`.",
	},
	{
		ID:           ChangePending,
		Severity:     Info,
		NotifyAfter:  2 * time.Second,
		Title:        "a configuration change is waiting for approval",
		IfIgnored:    "the change expires without being applied",
		Impact:       "The change is not in effect yet. Failover continues under the current configuration.",
		LikelyCauses: "The `change_review` setting requires a second user to approve each change.",
		Clears:       "when the change is approved or rejected, expires, or is superseded by another change",
		Steps: "Read the change with `witnessctl change show`.\n" +
			"Run `witnessctl change approve` or `witnessctl change reject`. The author cannot approve the change.",
	},
	{
		ID:          ChangeUnreviewed,
		Severity:    Warning,
		NotifyAfter: 2 * time.Second,
		Title:       "an emergency change has not been reviewed",
		IfIgnored:   "the change stays in effect, and this alert stays open",
		Impact: "A configuration change bypassed the `change_review` rules. " +
			"These rules can require a ticket or an approval, or impose a change freeze.",
		LikelyCauses: "An admin has applied a change with `--emergency`, or has restored the witnesses' data. A " +
			"restore also counts as an emergency change.",
		Clears: "when a user other than the author has reviewed the change",
		Steps: "Read the change with `witnessctl change show`.\n" +
			"If the change is wrong or no longer needed, apply another change that undoes it.\n" +
			"Record your review with `witnessctl change review`.",
	},
	{
		ID:          ExecutionStopped,
		Severity:    Warning,
		Weight:      WeightNotable,
		NotifyAfter: 3 * time.Second,
		Title:       "a recovery plan did not complete all of its steps",
		IfIgnored:   "Quorate does not retry the failed step or run the remaining steps",
		Impact: "The plan's clusters may not be in the intended state. " +
			"The last run of the plan stopped early or completed with a failed step.",
		LikelyCauses: "A step failed, timed out or was blocked by one of Quorate's safety rules.",
		Clears:       "when the plan runs again, or after one day",
		Steps:        "Run `witnessctl execution show ID` to see the failed step and how to recover.",
	},
	{
		ID:          DrillFailed,
		Topic:       "drill",
		Severity:    Warning,
		Weight:      WeightNotable,
		NotifyAfter: 3 * time.Second,
		Title:       "a drill did not pass",
		IfIgnored:   "the drill runs again only if it has a schedule",
		Impact: "Recovery may not work in a real outage. " +
			"A drill (a test of a recovery procedure) did not pass.",
		LikelyCauses: "The last run of the drill failed or was aborted. " +
			"Alternatively, the drill missed its scheduled " +
			"time or was not allowed to start.",
		Clears: "when the drill passes, or an operator accepts the result",
		Steps: "Fix the cause that the alert names, and repeat the drill with `witnessctl drill run`.\n" +
			"If nothing needs to be fixed, clear this alert by accepting the drill's result with `witnessctl " +
			"report accept`.",
	},
	{
		ID:          DrillOverdue,
		Topic:       "drill",
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Title:       "a drill is overdue",
		IfIgnored:   "Quorate records the drill as missed",
		Impact:      "A drill (a test of a recovery procedure) has not run on schedule.",
		LikelyCauses: "The witnesses have no quorum and cannot start the drill. Alternatively, a witness's clock is " +
			"ahead of the real time, so the drill only appears to be overdue.",
		Clears: "when the drill has run or has been recorded as missed",
		Steps:  "Run `witnessctl doctor` to check that the witnesses have a quorum and that their clocks agree.",
	},

	// These kinds concern DNS.
	{
		ID:          PoolDown,
		Topic:       "pool",
		Severity:    Critical,
		Weight:      WeightOutage,
		NotifyAfter: 3 * time.Second,
		Title:       "all targets of a DNS pool are down",
		IfIgnored: "clients get no address for the pool's DNS name, " +
			"unless its `when_empty` setting has a fallback",
		Impact: "Clients cannot find a healthy address for the pool's DNS name. The pool's `when_empty` setting " +
			"determines what DNS returns instead. By default, DNS returns no address.",
		LikelyCauses: "All servers in the pool (its targets) have failed, or the health check is misconfigured.",
		Clears:       "when all targets are up. If only some targets recover, the alert changes to `pool-degraded`",
		Steps: "Run `witnessctl dns trace NAME` to see the health check results from each witness.\n" +
			"Fix the targets or the health check.",
	},
	{
		ID:          PoolDegraded,
		Topic:       "pool",
		Severity:    Warning,
		NotifyAfter: 3 * time.Second,
		Title:       "a target of a DNS pool is down",
		IfIgnored:   "DNS responses contain only the pool's healthy targets (servers)",
		Impact: "One of the pool's servers (targets) is omitted from DNS responses. " +
			"Clients use the remaining servers.",
		LikelyCauses: "The target is failing its health checks.",
		Clears:       "when all targets are up",
		Steps: "Run `witnessctl dns trace NAME` to see the health check results from each witness.\n" +
			"Fix the target.",
	},
	{
		ID:        PoolOverride,
		Severity:  Info,
		Title:     "a manual override is active on a DNS pool",
		IfIgnored: "the override stays active until an operator removes it",
		Impact: "DNS responses for the pool may include a failed target or omit a healthy target. " +
			"The override takes precedence over the health checks.",
		LikelyCauses: "An operator has forced a target (server) up or down, or has frozen the pool's DNS responses. " +
			"The override has no expiry time.",
		Clears: "when the override is removed",
		Steps: "When the override is no longer needed, remove it with `witnessctl dns override`. Pass `clear` to " +
			"stop forcing a target up or down. Pass `release` to unfreeze the pool's DNS responses.",
	},
	{
		ID:           ExternalRecordFailing,
		Severity:     Warning,
		NotifyAfter:  5 * time.Second,
		Escalates:    true,
		Title:        "a record at an external DNS provider cannot be updated",
		IfIgnored:    "the witnesses keep retrying, and clients may be sent to the wrong host",
		Impact:       "The record at the provider is out of date, so clients may be sent to the wrong host.",
		LikelyCauses: "The provider rejects the update or is unreachable.",
		Clears:       "when the record at the provider is up to date",
		Steps: "If clients are affected, update the record at the provider manually.\n" +
			"Fix the credentials or the network connection to the provider.",
	},
	{
		ID:        ZoneQuotaHigh,
		Severity:  Warning,
		Title:     "a DNS update key is close to its record quota",
		IfIgnored: "dynamic DNS updates that exceed the key's quota are rejected",
		Impact: "A TSIG key for dynamic DNS updates has used at least 75% of its quota of DNS records. " +
			"When the quota " +
			"is full, the client that uses the key cannot add more records.",
		LikelyCauses: "The client that uses the key adds records without deleting old records.",
		Clears:       "when usage falls below 75%",
		Steps: "Delete obsolete records through the client that created them. Alternatively, move permanent records " +
			"into the Quorate configuration, where they do not count toward the quota.",
	},
	{
		ID:           StaleNameServer,
		Severity:     Warning,
		Title:        "a DNS zone lists the old address of a witness as a name server",
		IfIgnored:    "DNS queries to the witness's old address time out",
		Impact:       "Resolvers that query the old address time out, which delays name resolution.",
		LikelyCauses: "A witness was moved or removed, but the zone's `ns` setting still contains its old address.",
		Clears:       "when no zone lists the old address",
		Steps: "Replace the address in the zone's `ns` setting with the address of a current witness.\n" +
			"Update the glue records in the parent zone.",
	},

	// These kinds concern alerting itself.
	{
		ID:          ReceiverFailing,
		Severity:    Warning,
		NotifyAfter: 30 * time.Second,
		Escalates:   true,
		Title:       "alerts cannot be delivered to a receiver",
		IfIgnored:   "the witnesses keep retrying the delivery",
		Impact: "Operators may not learn about other problems. " +
			"Notifications do not reach the receiver (a configured destination for alerts).",
		LikelyCauses: "The receiver is unreachable or rejects the notifications. " +
			"For example, its address or credential may be wrong.",
		Clears: "when the receiver has accepted all pending notifications",
		Steps: "Run `witnessctl alert list` to see the alerts that the receiver may have missed.\n" +
			"Run `witnessctl alert test` to see the delivery error.\n" +
			"Correct the address or the credentials of the receiver.",
	},
	{
		ID:           AlertDrill,
		Severity:     Critical,
		Title:        "test alert from a drill, nothing is wrong",
		IfIgnored:    "the test alert is escalated to the next alert receiver, like a real alert",
		Impact:       "No service is affected.",
		LikelyCauses: "A drill is testing whether alerts reach the on-call operator.",
		Clears:       "when the alert is acknowledged, or the drill times out",
		Steps:        "Acknowledge the alert with `witnessctl alert ack`.",
	},
	{
		ID:           AlertsUnacknowledged,
		Severity:     Warning,
		SkipResolved: true,
		Title:        "some of last month's alerts were never acknowledged",
		IfIgnored:    "the problems that caused the unacknowledged alerts may recur",
		Impact:       "Real problems may have been overlooked, or noisy alerts may be hiding important alerts.",
		LikelyCauses: "The alerts did not reach an operator, or they did not require any action.",
		Clears:       "automatically on the fifth day of the month (UTC). This alert is only a monthly reminder",
		Steps: "Run `witnessctl alert review` to list the unacknowledged alerts.\n" +
			"Fix the causes of these alerts, or lower their severity with `alerts.severities`.",
	},
}
