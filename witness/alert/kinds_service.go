package alert

import "time"

// serviceKinds are the conditions of clusters, fence devices, plans, DNS and alerting.
var serviceKinds = []Kind{
	// Clusters. A lost site is known within their For, so that it is told first.
	{
		ID:       ClusterDown,
		Topic:    "cluster",
		Severity: Critical,
		Weight:   Outage,
		For:      5 * time.Second,
		Title:    "a cluster is down",
		Next:     "the cluster stays down until an operator intervenes",
		Means:    "The service is down. The cluster has no working primary, and Quorate cannot fail it over automatically.",
		Causes: "Quorate cannot confirm that the old primary's host is off, a safety rule blocks the " +
			"failover, or no replica can be promoted.",
		Ends: "when the cluster has a primary and all other members are back",
		Do: "Run `witnessctl cluster explain CLUSTER` to see what blocks the failover, and follow the steps " +
			"shown.\n" +
			"If Quorate cannot fence the old primary's host, verify yourself that the host cannot accept writes. " +
			"Only then run `witnessctl fence confirm-off`. " +
			"An unreachable host may still be running behind a network partition.",
	},
	{
		ID:       Failover,
		Topic:    "cluster",
		Severity: Warning,
		Weight:   Notable,
		For:      5 * time.Second,
		Title:    "a cluster is failing over or has failed over",
		Next:     "a replica is promoted automatically",
		Means: "The cluster accepts no writes until a replica has been promoted. After that, the cluster " +
			"tolerates fewer failures until the old primary rejoins.",
		Causes: "The primary or its host has failed, or has lost contact with the witnesses.",
		Ends:   "when the cluster has a new primary and the old primary has rejoined",
		Do: "Wait for the failover to finish.\n" +
			"Run `witnessctl cluster history CLUSTER` to find out why the primary failed.\n" +
			"Run `witnessctl cluster explain CLUSTER` to see whether Quorate will power the old primary's host " +
			"back on automatically. If Quorate will not, power the host on with `witnessctl fence on HOST`.",
	},
	{
		ID:       Unprotected,
		Topic:    "cluster",
		Severity: Warning,
		For:      5 * time.Second,
		Louder:   true,
		Title:    "automatic failover is unavailable for a cluster",
		Next:     "if the primary fails, the cluster stays down until an operator intervenes",
		Means:    "The cluster is running, but it would not fail over automatically if its primary failed.",
		Causes:   "No replica can be promoted, the cluster is in maintenance mode, or the primary cannot be fenced.",
		Ends:     "when the cluster would survive the failure of its primary",
		Do: "Run `witnessctl status` to see the cause, and follow the steps shown. See also " +
			"docs/troubleshooting/symptoms.md.",
	},
	{
		ID:       Partial,
		Severity: Info,
		Title:    "a cluster is only partly protected",
		Next:     "some kinds of failure may cause an outage that lasts until an operator intervenes",
		Means: "The cluster fails over automatically if just the primary's host fails. After a larger failure, such " +
			"as a site outage, the failover may need an operator or may risk split-brain.",
		Causes: "Automatic failover might not work if the primary's BMC or whole site fails. An untested fence device " +
			"also raises this alert. So does a configuration that allows a failover without proof that the old " +
			"primary has stopped.",
		Ends: "when the cluster would fail over automatically and safely after a host, BMC or site failure",
		Do: "Run `witnessctl cluster show CLUSTER` to see which failures the cluster is not fully protected " +
			"against, and what to change.",
	},
	{
		ID:       EvidenceLost,
		Severity: Warning,
		For:      30 * time.Second,
		Title:    "a cluster can no longer use one of its failover safeguards",
		Next:     "after a site failure, the cluster may stay down until an operator intervenes",
		Means: "Synchronous replication or a watchdog used to stop an unreachable primary from committing writes, " +
			"but that safeguard no longer works. If the primary fails and Quorate cannot power it off, the " +
			"failover may be blocked.",
		Causes: "A change to a setting has disabled or weakened the cluster's synchronous replication or " +
			"watchdog.",
		Ends: "when synchronous replication or the watchdog works again, or you remove it from the cluster's " +
			"`accepted_evidence` setting",
		Do: "Run `witnessctl status` to see which replication or watchdog setting has changed, and restore it.\n" +
			"If you turned off synchronous replication or the watchdog on purpose, remove it from the cluster's " +
			"`accepted_evidence` setting. This setting lists the safeguards that a failover may rely on.\n" +
			"Run `witnessctl cluster show CLUSTER` to see which failures the cluster now survives.",
	},
	{
		ID:       SyncAtOneSite,
		Severity: Warning,
		For:      time.Minute,
		Title:    "all synchronous standbys are at the primary's site",
		Next:     "a failure of the primary's site would need an operator and could lose acknowledged commits",
		Means: "A failure of the primary's site can lose acknowledged commits, because no other site is guaranteed " +
			"to have them.",
		Causes: "No standby at another site is synchronous. If all members of the cluster are at one site, this alert " +
			"has only the severity `info`.",
		Ends: "when a standby at another site is synchronous",
		Do: "If you use Patroni, make it choose a synchronous standby at another site. To do so, set the `nosync` " +
			"tag on every standby at the primary's site. Alternatively, set `synchronous_node_count` higher than " +
			"the number of standbys at the primary's site.\n" +
			"If you do not use Patroni, configure a standby at another site as synchronous.",
	},
	{
		ID:       Degraded,
		Topic:    "cluster",
		Severity: Warning,
		For:      5 * time.Second,
		Title:    "a cluster member is down",
		Next:     "the cluster tolerates fewer failures",
		Means:    "The cluster is running with fewer members than are configured, so it tolerates fewer failures.",
		Causes:   "A member is stopped or unreachable, or its host is powered off.",
		Ends:     "when all members are back",
		Do: "Run `witnessctl status` to see which member is down.\n" +
			"Start the member or power on its host, using the commands that `witnessctl status` shows.",
	},
	{
		ID:       Suspect,
		Topic:    "cluster",
		Severity: Warning,
		For:      time.Minute,
		Title:    "the primary of a cluster may have failed",
		Next:     "the cluster fails over if the primary's lease expires",
		Means:    "Clients may be unable to use the primary. No failover has started yet.",
		Causes: "The primary is late in renewing its lease, is unreachable, or reports that its database is not " +
			"running.",
		Ends: "when the primary recovers or a failover starts",
		Do: "Check the database and the host of the primary.\n" +
			"Check the network between the primary and the witnesses.",
	},
	{
		ID:       Switchover,
		Topic:    "cluster",
		Severity: Info,
		Title:    "a switchover is in progress",
		Next:     "a replica becomes the new primary",
		Means:    "The primary role is moving gracefully to another member. Clients may see a short interruption.",
		Causes:   "An operator, a recovery plan or a drill has requested a switchover.",
		Ends:     "when the new primary has been promoted",
		Do:       "Wait for the switchover to finish. No action is required.",
	},
	{
		ID:       NeverHeld,
		Topic:    "cluster",
		Severity: Info,
		Title:    "a cluster has not had a primary yet",
		Next:     "the first member that requests the primary role is promoted",
		Means: "Clients have no primary to connect to. The cluster is configured, but no member has tried to become " +
			"primary yet.",
		Causes: "The members have not been started, or they are not configured to use the witnesses.",
		Ends:   "when a member becomes primary",
		Do: "Add the addresses of the witnesses to the configuration of Patroni, corosync-qdevice or " +
			"witness-agent on each member, and start the members.",
	},
	{
		ID:       Undeclared,
		Severity: Info,
		Title:    "a Patroni cluster is not configured in Quorate",
		Next:     "the cluster fails over without fencing, as it would with plain etcd",
		Means: "The cluster uses the witnesses only as plain etcd. Quorate does not fence its old primary during a " +
			"failover.",
		Causes: "Patroni uses the witnesses as its etcd, but the cluster has not been added to the Quorate " +
			"configuration.",
		Ends: "when the cluster is configured, or no longer has a Patroni leader",
		Do:   "Add the cluster to the configuration with `witnessctl cluster adopt`.",
	},
	{
		ID:       ClusterRoom,
		Severity: Warning,
		For:      5 * time.Second,
		Title:    "the etcd keys of a cluster are close to their quota",
		Next:     "etcd writes that exceed the quota are rejected",
		Means: "The cluster has used at least 75% of an etcd storage quota. The witnesses reject writes that exceed " +
			"the quota. Each of Patroni's keys has its own size quota. Keys that other clients write under the " +
			"cluster's prefix share one quota.",
		Causes: "One of Patroni's keys, such as `history`, has grown large. Alternatively, a client other than " +
			"Patroni writes under the cluster's prefix.",
		Ends: "when usage falls below 75%",
		Do: "If one of Patroni's keys is too large, shrink its value. For the `history` key, set Patroni's " +
			"`max_timelines_history`.\n" +
			"If a client other than Patroni has filled the quota, delete that client's keys one by one. Never " +
			"delete the whole prefix, because it contains Patroni's keys.",
	},

	// Fence devices.
	{
		ID:       Unfenceable,
		Topic:    "fence",
		Severity: Warning,
		For:      5 * time.Second,
		Louder:   true,
		Title:    "a host cannot be fenced",
		Next:     "if the host fails while it runs a primary, the failover needs an operator",
		Means: "Quorate cannot power off the host. If the host fails while it runs a primary, the failover may be " +
			"blocked.",
		Causes: "The host's fence devices are unreachable, or they reject the login of the witnesses. The " +
			"most common cause is a changed password.",
		Ends: "when a witness can use the fence devices again",
		Do: "Run `witnessctl fence test HOST` to see the error.\n" +
			"Fix the fence device or its configuration, and run the test again.",
	},
	{
		ID:       WrongDevice,
		Topic:    "fence",
		Severity: Warning,
		For:      5 * time.Second,
		Louder:   true,
		Title:    "a fence device appears to control the wrong host",
		Next:     "Quorate does not accept this device's power state as confirmation of fencing",
		Means: "The fence device may power off the wrong machine. Quorate does not trust the power state that it " +
			"reports, so a failover may be blocked.",
		Causes: "The configuration names the wrong BMC or PDU outlet, or the cabling has changed. This alert is " +
			"raised when a fence device reports a running host as powered off.",
		Ends: "when the correct fence device is configured",
		Do: "Configure the correct BMC or outlet for the host.\n" +
			"Find out which machine the previously configured BMC or outlet really controls.",
	},
	{
		ID:       MemberConflict,
		Severity: Warning,
		Title:    "two machines claim to be the same cluster member",
		Next:     "requests from the second machine are rejected",
		Means: "A second machine identifies itself as a cluster member that already runs on another host. The " +
			"witnesses reject the requests that the second machine sends as that member.",
		Causes: "A VM was cloned, or agent.yaml was copied to another machine.",
		Ends:   "two minutes after the last request from the second machine",
		Do: "Stop witness-agent on the second machine, or correct `member` in that machine's agent.yaml.\n" +
			"This alert is also raised if the member's real host connects from an unconfigured IP address. In " +
			"that case, add the address to the host's `addresses` or `nat_addresses`.",
	},
	{
		ID:       WeakIdentity,
		Severity: Info,
		Title:    "a member could be mistaken for another member",
		Next:     "Quorate could fence the wrong host if an agent is configured with another member's name",
		Means: "Quorate cannot verify which cluster member a request comes from. If a witness-agent is configured " +
			"with another member's name by mistake, Quorate could fence the wrong host.",
		Causes: "A member connects from an IP address that is not configured for the member's host. Alternatively, a " +
			"member uses a credential that other members can also use.",
		Ends: "when every member has reconnected with its own credential, from an IP address that is configured for " +
			"its host",
		Do: "Add the IP address that the member connects from to its host's `addresses`. If the address " +
			"belongs to a NAT gateway or a proxy, add it to `nat_addresses` instead.\n" +
			"Give each agent its own credential with `witnessctl access grant NAME cluster:CLUSTER " +
			"--member MEMBER`, and restart the agent.",
	},
	{
		ID:       Unproven,
		Severity: Info,
		Title:    "a fence device is untested",
		Next:     "a failover takes longer than with a tested fence device",
		Means: "Quorate has not verified that the fence device controls the right host. As a precaution, Quorate " +
			"powers off the old primary and also waits for its lease to expire, which slows the failover.",
		Causes: "The host has never been powered off through this fence device.",
		Ends:   "when every host of the cluster has been powered off once through its fence device",
		Do: "In a maintenance window, run `witnessctl cluster test-fencing CLUSTER`. In a Pacemaker cluster, test " +
			"one standby node at a time with `witnessctl fence reboot HOST` instead.",
	},

	// Orders, plans and drills.
	{
		ID:       Approval,
		Severity: Warning,
		For:      2 * time.Second,
		Title:    "a request is waiting for approval",
		Next:     "the request expires without being executed",
		Means:    "A power action, a switchover or a recovery plan cannot continue until it is approved.",
		Causes:   "A second user must approve this kind of request, or a recovery plan has reached an approval step.",
		Ends:     "when the request is approved or denied, or expires",
		Do: "Run `witnessctl status` to review the request and see the exact command that approves it.\n" +
			"Approve the request with `witnessctl fence approve` or `witnessctl execution approve`. To deny the " +
			"request, use `deny` instead of `approve`.",
	},
	{
		ID:       ExecutionStopped,
		Severity: Warning,
		Weight:   Notable,
		For:      3 * time.Second,
		Title:    "a recovery plan did not complete all of its steps",
		Next:     "the remaining work is not retried automatically",
		Means: "The clusters that the plan acts on may not be in the intended state. The last execution of the " +
			"plan stopped early, or completed with a failed step.",
		Causes: "A step failed, timed out or was blocked by one of Quorate's safety rules.",
		Ends:   "when the plan runs again, or after one day",
		Do:     "Run `witnessctl execution show ID` to see the failed step and how to recover.",
	},
	{
		ID:       DrillFailed,
		Topic:    "drill",
		Severity: Warning,
		Weight:   Notable,
		For:      3 * time.Second,
		Title:    "a drill did not pass",
		Next:     "the drill runs again at its next scheduled time",
		Means:    "Recovery may not work in a real outage, because the procedure that this drill tests has not passed.",
		Causes: "The last run of the drill failed or was aborted. Alternatively, the drill missed its scheduled " +
			"time or was not allowed to start.",
		Ends: "when the drill passes, or an operator accepts the result",
		Do: "Fix the cause that the alert names, and repeat the drill with `witnessctl drill run`.\n" +
			"If nothing needs to be fixed, clear this alert by accepting the drill's result with `witnessctl " +
			"report accept`.",
	},
	{
		ID:       DrillOverdue,
		Topic:    "drill",
		Severity: Warning,
		For:      time.Minute,
		Title:    "a drill is overdue",
		Next:     "the Raft leader records the drill as missed",
		Means:    "The recovery procedure that this drill covers has not been tested on schedule.",
		Causes: "The witnesses have no quorum and cannot start the drill. Alternatively, the drill is not due yet, " +
			"but this witness's clock is ahead of the other witnesses' clocks.",
		Ends: "when the drill has run or has been recorded as missed",
		Do:   "Run `witnessctl doctor` to check that the witnesses have a quorum and that their clocks agree.",
	},

	// DNS.
	{
		ID:       PoolDown,
		Topic:    "pool",
		Severity: Critical,
		Weight:   Outage,
		For:      3 * time.Second,
		Title:    "all targets of a DNS pool are down",
		Next:     "clients get no healthy address, and the pool's `when_empty` setting determines the DNS response",
		Means: "Clients cannot find a healthy address for the pool's DNS name. The pool's `when_empty` setting " +
			"determines what the witnesses return instead.",
		Causes: "All targets have failed, or the health check is misconfigured.",
		Ends:   "when all targets are up",
		Do: "Run `witnessctl dns trace NAME` to see the health check results from each witness.\n" +
			"Fix the targets or the health check.",
	},
	{
		ID:       PoolDegraded,
		Topic:    "pool",
		Severity: Warning,
		For:      3 * time.Second,
		Title:    "a target of a DNS pool is down",
		Next:     "DNS responses contain only the remaining targets",
		Means:    "The target is omitted from DNS responses, so clients use the remaining targets.",
		Causes:   "The target is failing its health checks.",
		Ends:     "when all targets are up",
		Do: "Run `witnessctl dns trace NAME` to see the health check results from each witness.\n" +
			"Fix the target.",
	},
	{
		ID:       PoolOverride,
		Severity: Info,
		Title:    "a manual override is active on a DNS pool",
		Next:     "the override stays active until an operator removes it",
		Means: "DNS responses for the pool may include a failed target or omit a healthy target, because the override " +
			"takes precedence over the health checks.",
		Causes: "An operator has forced one of the pool's servers (targets) up or down, or has frozen the pool's DNS " +
			"responses. The override has no expiry time.",
		Ends: "when the override is removed",
		Do: "When the override is no longer needed, remove it with `witnessctl dns override`. Pass `clear` to " +
			"stop forcing a target up or down. Pass `release` to unfreeze the pool's DNS responses.",
	},
	{
		ID:       ExternalRecord,
		Severity: Warning,
		For:      5 * time.Second,
		Louder:   true,
		Title:    "a record at an external DNS provider cannot be updated",
		Next:     "the witnesses keep retrying, and clients may be sent to the wrong host",
		Means:    "The record at the provider is out of date, so clients may be sent to the wrong host.",
		Causes:   "The provider rejects the update or is unreachable.",
		Ends:     "when the record at the provider is up to date",
		Do: "If clients are affected, update the record at the provider manually.\n" +
			"Fix the credentials or the network connection to the provider.",
	},
	{
		ID:       ZoneRoom,
		Severity: Warning,
		Title:    "a DNS update key is close to its record quota",
		Next:     "dynamic DNS updates that exceed the key's quota are rejected",
		Means: "A TSIG key for dynamic DNS updates has used at least 75% of its quota of DNS records. When the quota " +
			"is full, the client that uses the key cannot add more records.",
		Causes: "The client that uses the key adds records without deleting old records.",
		Ends:   "when usage falls below 75%",
		Do: "Make the client delete its obsolete records, or move permanent records into the Quorate " +
			"configuration.",
	},
	{
		ID:       NameServer,
		Severity: Warning,
		Title:    "a DNS zone lists the old address of a witness as a name server",
		Next:     "DNS queries to the witness's old address time out",
		Means:    "Resolvers that query the old address time out, which delays name resolution.",
		Causes:   "A witness was moved or removed, but the zone's `ns` setting still contains its old address.",
		Ends:     "when no zone lists the old address",
		Do: "Replace the address in the zone's `ns` setting with the address of a current witness.\n" +
			"Update the glue records in the parent zone.",
	},

	// Alerts themselves.
	{
		ID:       Undeliverable,
		Severity: Warning,
		For:      30 * time.Second,
		Louder:   true,
		Title:    "alerts cannot be delivered to a receiver",
		Next:     "the witnesses keep retrying the delivery",
		Means:    "The receiver is missing notifications, so operators may not learn about other problems.",
		Causes: "The receiver is unreachable or rejects the notifications, for example because of a wrong address " +
			"or credential.",
		Ends: "when the receiver has accepted all pending notifications",
		Do: "Run `witnessctl alert list` to see the alerts that the receiver may have missed.\n" +
			"Run `witnessctl alert test` to see the delivery error.\n" +
			"Correct the address or the credentials of the receiver.",
	},
	{
		ID:       PagerDrill,
		Severity: Critical,
		Title:    "test alert from a drill, nothing is wrong",
		Next:     "the alert is escalated to the next receiver",
		Means:    "No service is affected.",
		Causes:   "A drill is testing whether alerts reach the on-call operator.",
		Ends:     "when the alert is acknowledged, or the drill times out",
		Do:       "Acknowledge the alert with `witnessctl alert ack`.",
	},
	{
		ID:       AlertsUnheeded,
		Severity: Warning,
		Once:     true,
		Title:    "some of last month's alerts were never acknowledged",
		Next:     "the problems that caused the unacknowledged alerts may recur",
		Means:    "Real problems may have been overlooked, or noisy alerts may be hiding important alerts.",
		Causes:   "The alerts did not reach an operator, or they did not require any action.",
		Ends:     "automatically on the fifth day of the month",
		Do: "Run `witnessctl alert review` to list the unacknowledged alerts.\n" +
			"Fix the causes of these alerts, or lower their severity with `alerts.severities`.",
	},
}
