package manifest

// changeEffects describes the effect of each configuration change, so that an operator can review a
// diff before applying it. A key is the dotted path of a value in the document. The prefix + or -
// stands for adding or removing a whole object.
var changeEffects = map[string]string{
	"+sites":       "hosts and witnesses can be assigned to this site",
	"-sites":       "hosts and witnesses can no longer be assigned to this site",
	"sites.region": "`region` is for information only and changes no behavior",
	"sites.jurisdiction": "data residency rules use the jurisdiction. DNS pools with `routing_policy: network` use " +
		"it too. They prefer a site in the same jurisdiction when the client's own site has no healthy server",
	"sites.egress_price": "this price per GiB is used only to show the cost of replication traffic from this site",
	"sites.networks": "in DNS pools that route by network, " +
		"clients in these networks are sent to the targets near this site",

	"+devices": "the witnesses check this fence device regularly. " +
		"They use it for each host that lists it under `fence`",
	"-devices":           "this device is no longer used to fence any host",
	"devices.driver":     "the next power-off uses the new settings. Test them with `witnessctl fence test HOST`",
	"devices.settings":   "the next power-off uses the new settings. Test them with `witnessctl fence test HOST`",
	"devices.power_feed": "this setting is used only to find single points of failure",
	"devices.site":       "this setting is used only to find single points of failure",
	"devices.hypervisor": "this setting names the hypervisor that the device powers off. " +
		"A power-off stops all VMs on that hypervisor",

	"+hosts": "cluster members can run on this host, and the witnesses monitor it",
	"-hosts": "the host can no longer be fenced, and its addresses are removed from DNS",
	"hosts.site": "the host's site affects location-based DNS responses and user roles that are limited to a site. " +
		"It also affects the predicted impact of a site failure",
	"hosts.addresses":     "the DNS names of services on this host return the new addresses immediately",
	"hosts.power_feeds":   "this setting is used only to draw the topology and to find single points of failure",
	"hosts.nat_addresses": "the witnesses treat requests from these NAT addresses as requests from this host",
	"hosts.uplinks":       "this setting is used only to draw the topology and to find single points of failure",
	"hosts.hypervisor": "this setting marks the host as a VM. A watchdog cannot reset a paused VM, so by default a " +
		"failover does not rely on a VM's watchdog (see `guest_watchdog`)",
	"hosts.depends_on": "the services that use this host also depend on these components",
	"hosts.fence": "the host is fenced with these devices from now on. " +
		"Test them with `witnessctl fence test HOST`",

	"+clusters": "the witnesses manage this cluster from now on",
	"-clusters": "the witnesses stop managing this cluster. " +
		"They keep its failover history and its promotion counter (epoch)",
	"clusters.kind": "this change is not allowed, because a cluster's kind is permanent. " +
		"Add a new cluster with a different `name` instead",
	"clusters.namespace": "this change is not allowed, because it would move the cluster's etcd keys. " +
		"Add a new cluster with a different `name` instead",
	"clusters.scope": "this change is not allowed, because it would move the cluster's etcd keys. " +
		"Add a new cluster with a different `name` instead",
	"clusters.corosync_cluster_name": "this change is not allowed, because the corosync name is permanent. " +
		"Add a new cluster with a different `name` instead",
	"clusters.zone": "the DNS names of the cluster move to the new zone, " +
		"and the old names stop resolving",
	"clusters.fencing": "`fencing` controls whether a failed primary must be fenced before a replica " +
		"is promoted",
	"clusters.fast_failover": "with the value `on`, a failed primary is fenced early, before its lease expires. With " +
		"the value `observe`, early fencing is only simulated and logged",
	"clusters.on_unconfirmed_fencing": "this setting applies when the old primary cannot be confirmed off. " +
		"The value `block` makes the failover wait. The value `lease-expiry` lets the failover continue after the " +
		"lease has expired, which risks split-brain",
	"clusters.self_fencing_margin": "the old primary gets this much extra time to stop itself. This delays each " +
		"failover that relies on a watchdog or on lease expiry",
	"clusters.guest_watchdog": "the value `assume` allows a failover to rely on the watchdog of a VM. " +
		"That risks split-brain if the VM is paused and later resumed",
	"clusters.dns_when_no_primary": "this setting controls the DNS response for the primary's name while the cluster " +
		"has no primary",
	"clusters.max_stale": "a witness without a quorum keeps directing clients to the last known primary for this " +
		"long. This applies to DNS and to load balancers",
	"clusters.tier": "the tier sets the approval policy, RTO, RPO and permitted roles of the cluster",
	"clusters.approval": "`approval` controls which requests for the cluster need approval from a " +
		"second user",
	"clusters.approval_timeout": "a fencing or switchover request expires if no second user approves it " +
		"within this time",
	"clusters.fence_limit": "a host can be fenced at most `fence_limit` times per `fence_window` (10m by default). " +
		"An operator can override the limit",
	"clusters.fence_window": "a host can be fenced at most `fence_limit` times per `fence_window` (10m by default). " +
		"An operator can override the limit",
	"clusters.power_on":          "`power_on` controls whether a fenced host is powered on again automatically",
	"clusters.accepted_evidence": "a failover accepts only these kinds of proof that the old primary has stopped",
	"clusters.data_on_ceph": "a failed primary can be fenced with the Ceph blocklist instead of being powered off. " +
		"This requires that all of the primary's data is on this Ceph cluster",
	"clusters.wait_for_all": "`wait_for_all` must match corosync.conf. " +
		"Otherwise the wrong partition can get the quorum device's vote at startup",
	"clusters.strict_lms": "if the value is `yes`, the quorum device's `lms` algorithm behaves exactly as in " +
		"corosync-qnetd. That includes the known defects of corosync-qnetd",
	"clusters.ttl": "the primary's lease lasts this long without a renewal. A running member keeps the previous " +
		"`ttl` until it registers with the witnesses again, for example when its agent restarts",
	"clusters.grace_period": "after its lease expires, a primary has this long to step down before it is fenced",
	"clusters.self_fencing": "this setting controls how a failed primary stops itself. The default, `watchdog`, " +
		"requires a hardware watchdog. The value `software` relies only on the agent, which risks split-brain. " +
		"With `fencing: self`, a member must meet this requirement to be promoted",
	"clusters.preferred_site": "members at this site are preferred when a new primary is chosen",
	"clusters.colocation_group": "the primaries of all clusters in the same colocation group are kept on the " +
		"same host",
	"clusters.max_lag_time":    "a replica is not promoted if it has been disconnected or lagging for longer than this",
	"clusters.promote_timeout": "a promotion that takes longer than this is rolled back",
	"clusters.max_lag":         "a replica is not promoted if its replication lag is higher than this",
	"clusters.srv_service":     "the names of the cluster's SRV records change",
	"clusters.sentinel_name":   "Sentinel clients find the cluster only under the new master name",
	"clusters.service_addresses": "with `method: bgp`, the witnesses announce the address to the routers. With " +
		"`method: vip`, you must also configure the address in agent.yaml",
	"clusters.depends_on": "in a recovery plan, the clusters in `depends_on` switch over or fail over before this " +
		"cluster does",
	"clusters.drift": "this setting controls the alerts about configuration differences between the members. " +
		"It does not affect failovers",
	"clusters.primary_dns_policy": "the witnesses answer DNS queries for the primary with the new policy",
	"clusters.replica_dns_policy": "the witnesses answer DNS queries for the replicas with the new policy",
	"+clusters.members":           "this member can become primary",
	"-clusters.members":           "this member can no longer become primary, and is removed from DNS",
	"clusters.members.host": "the member's DNS names point to the new host. " +
		"If the member has to be fenced, the new host is powered off",
	"clusters.members.port": "SRV records and health checks use the new port",
	"clusters.members.node_id": "`node_id` must match `nodeid` in corosync.conf, " +
		"or the node does not get the quorum device's vote",
	"clusters.members.dns_records": "these records follow the member's role. They appear under the primary's DNS " +
		"name or under the replicas' DNS name",

	"+tiers":                 "clusters can be assigned to this tier",
	"-tiers":                 "the tier is removed, so clusters can no longer be assigned to it",
	"tiers.rto":              "this RTO is the target for the downtime of a failover in this tier",
	"tiers.rpo":              "this RPO is the target for the data loss of a failover in this tier",
	"tiers.approval":         "`approval` controls which requests in this tier need approval from a second user",
	"tiers.approval_timeout": "a fencing or switchover request expires if no second user approves it within this time",
	"tiers.fence_roles":      "these roles can fence hosts in this tier",
	"tiers.switchover_roles": "these roles can switch over clusters in this tier",
	"tiers.approve_roles":    "these roles can approve requests in this tier",
	"tiers.alert_severity": "`warning` and `critical` alerts about the clusters in this tier " +
		"get this severity instead",
	"tiers.drill_interval": "a service in this tier is shown as overdue if it has had no drill for this long",
	"tiers.max_backup_age": "a backup check in this tier fails if the newest backup is older than this. " +
		"A check's own `max_age` takes precedence",
	"tiers.backup_retention": "the backups of the clusters in this tier must cover at least this period",
	"tiers.max_commit_delay": "this is the longest acceptable round trip between a primary and its synchronous " +
		"standby. `witnessctl risk` reports a longer round trip as a risk",

	"+third_parties":      "services and hosts can depend on this third party",
	"-third_parties":      "services and hosts can no longer depend on this third party",
	"third_parties":       "this setting describes the third party, and does not affect failovers",
	"third_parties.check": "this health check shows whether the third party is up",

	"+services": "the service appears in `witnessctl service list`. " +
		"Its clusters inherit the service's tier, unless they have their own tier",
	"-services": "the service is no longer shown, and its clusters no longer inherit its tier",
	"services":  "this setting describes the service, and does not affect failovers",
	"services.tier": "the tier sets the default objectives of the service, such as RTO and RPO. " +
		"The service's clusters inherit the tier, unless they have their own tier",
	"services.depends_on": "the status of the service depends on these components. " +
		"The listed clusters inherit the service's tier, unless they have their own tier",
	"services.environment": "the risk report and the safety checks of network drills treat production services " +
		"differently",
	"services.residency": "only members in the allowed jurisdictions can be promoted. A primary that is already " +
		"running in another jurisdiction is not stopped",
	"services.rto": "this RTO is the target for the downtime of the service",
	"services.rpo": "this RPO is the target for the data loss of the service",

	"+zones":             "the witnesses serve this DNS zone",
	"-zones":             "the witnesses refuse DNS queries for this zone",
	"zones.name":         "the zone stays the same. Only the spelling of its name changes, such as a trailing dot",
	"zones.admin":        "this contact appears in the SOA record of the zone",
	"zones.ttl":          "clients can cache a DNS response for this long",
	"zones.negative_ttl": "clients can cache a negative DNS response (NXDOMAIN) for this long",
	"zones.ns": "resolvers use the new list of name servers. Update the NS and glue records in the parent " +
		"zone to match",
	"zones.parent_servers": "the witnesses ask these servers whether the parent zone has the DS record of a new " +
		"DNSSEC key",
	"+zones.records": "the record is served immediately",
	"-zones.records": "the record is no longer included in DNS responses",

	"+pools":               "the DNS name of the pool returns its healthy targets",
	"-pools":               "the DNS name of the pool stops resolving",
	"pools.zone":           "the DNS name of the pool moves to the new zone, and the old name stops resolving",
	"pools.record":         "the old DNS name of the pool stops resolving",
	"pools.routing_policy": "`routing_policy` controls which healthy targets are returned in DNS responses",
	"pools.failback": "this setting controls when DNS responses fail back to a preferred target that has " +
		"recovered",
	"pools.failback_after": "this setting controls when DNS responses fail back to a preferred target that has " +
		"recovered",
	"pools.hold_down": "a failed target stays out of DNS responses for at least this long",
	"pools.initial_state": "`initial_state` controls whether a target is returned in DNS responses before its first " +
		"health check",
	"pools.min_up": "an operator can take a target out of service only if at least this many healthy " +
		"targets remain",
	"pools.below_min_up": "this setting applies when fewer than `min_up` targets are healthy. With the value `all`, " +
		"DNS then returns unhealthy targets too. By default, DNS returns only the healthy targets",
	"pools.check":      "the witnesses check the health of the pool's targets with the new settings",
	"pools.dns_policy": "the witnesses answer DNS queries for this pool with the new policy",
	"+pools.targets":   "the target is included in DNS responses while it is healthy",
	"-pools.targets":   "the target is no longer included in DNS responses",
	"pools.targets":    "DNS responses for the pool use the new settings of this target",

	"+external_records": "the witnesses create this record at the DNS provider and keep it up to date",
	"-external_records": "the record stays at the DNS provider, but is no longer updated after a failover",
	"external_records.zone": "the witnesses create a new DNS record. " +
		"The old record stays at the DNS provider and is no longer updated",
	"external_records.record": "the witnesses create a new DNS record. " +
		"The old record stays at the DNS provider and is no longer updated",
	"external_records.provider": "the witnesses create a new DNS record. " +
		"The old record stays at the DNS provider and is no longer updated",
	"external_records.cluster": "the record points to the primary of the newly selected cluster",
	"external_records.pool":    "the record points to the targets of this pool",
	"external_records.ttl":     "clients can cache a DNS response for this long",

	"+providers":         "external records can use this DNS provider",
	"-providers":         "this DNS provider is removed, so Quorate can no longer update records there",
	"providers.driver":   "the external records of this provider are written again with the new settings",
	"providers.settings": "the external records of this provider are written again with the new settings",

	"bgp":          "the BGP sessions may restart, which can interrupt the routes to the service addresses",
	"bgp.local_as": "the BGP sessions stay down until the routers are configured with the new AS number",
	"bgp.without_quorum": "this setting controls whether a witness without a quorum keeps announcing its last " +
		"routes",
	"bgp.dns_anycast": "the witnesses announce these anycast DNS addresses by BGP. If you remove an address, DNS " +
		"clients can no longer reach the witnesses at that address",

	"+routers": "the witnesses connect to this router, and announce their routes to it",
	"-routers": "the witnesses close their BGP sessions with this router, so it no longer receives their routes",
	"routers":  "the BGP sessions with this router may restart, which can interrupt its routes",
	"routers.site": "the router's site is used to find single points of failure. " +
		"It also determines which witnesses must be able to reach the service addresses. " +
		"The BGP sessions do not change",

	"+witnesses": "these settings of the witness are used only for analysis. " +
		"They help to find single points of failure and to predict the impact of a site failure",
	"-witnesses": "the witness stays in the witness cluster. Only its placement details, such as its site, are " +
		"removed from the risk analysis",
	"witnesses": "these settings of the witness are used only for analysis. " +
		"They help to find single points of failure and to predict the impact of a site failure",

	"backup": "the scheduled backups of the witnesses use the new settings",

	"change_review": "later configuration changes are reviewed under the new settings",
	"hardware_health": "the witnesses read the hardware health from each BMC at this interval. The value 0s turns " +
		"this off",

	"+contracts": "the contract appears in `witnessctl hardware lifecycle`. " +
		"An alert is raised before the contract ends",
	"-contracts": "the end date of this contract is no longer tracked",
	"contracts":  "`witnessctl hardware lifecycle` and the alerts about the contract use the new settings",

	"+collectors": "all new audit events are sent to this collector",
	"-collectors": "audit events are no longer sent to this collector",
	"collectors":  "audit events are sent to the collector with the new settings",

	"+endpoints": "recovery plans can use this endpoint. It is added automatically to the plan that Quorate " +
		"generates for the endpoint's cluster",
	"-endpoints": "recovery plans can no longer use this endpoint",
	"endpoints": "the next recovery plan step for this endpoint uses the new settings. " +
		"Test them with `witnessctl plan run PLAN --dry-run`",

	"+plans": "the plan can be run. Preview it with `witnessctl plan run PLAN --dry-run`",
	"-plans": "the plan can no longer be started. Runs that have already started continue",
	"plans":  "future runs of the recovery plan use the changed plan",

	"+freezes": "planned switchovers are blocked during this change freeze, unless an operator overrides the freeze",
	"-freezes": "the change freeze no longer blocks planned switchovers",
	"freezes":  "the change freeze blocks planned switchovers according to its new settings",

	"+rules": "recovery plan steps that violate this rule are blocked, unless an operator overrides the rule",
	"-rules": "the rule no longer blocks any step of a recovery plan",
	"rules":  "the steps of recovery plans are checked against the changed rule",

	"+drills": "drills with an `interval` run automatically. To see when this drill runs next, use `witnessctl drill " +
		"list`",
	"-drills": "the drill no longer runs. Its results are kept",
	"drills":  "the drill runs with the new settings. `witnessctl drill list` shows its next run",

	"alerts": "the new settings control when alerts fire, how severe they are, and when they resolve",

	"+alerts.maintenance_windows": "notifications for matching alerts are suppressed during this maintenance window",
	"-alerts.maintenance_windows": "this maintenance window no longer suppresses notifications. " +
		"The notifications that it held back are now sent",

	"+receivers": "the receiver is notified of matching alerts, including open ones. " +
		"Test it with `witnessctl alert test NAME`",
	"-receivers": "the receiver gets no more notifications, even when open alerts resolve",
	"receivers":  "the receiver is notified according to the new settings. Test it with `witnessctl alert test NAME`",

	"+checks": "every witness runs this health check from now on",
	"-checks": "the health check no longer runs, and its alert resolves",
	"checks":  "the health check runs with the new settings",
}

// describeEffect returns the description of the operation op (Added, Removed or Changed) on the
// path key. It falls back to the nearest ancestor that has a description, and finally to "". A
// configuration diff includes the description to tell the operator what a change will do.
func describeEffect(op, key string) string {
	switch op {
	case Added:
		key = "+" + key
	case Removed:
		key = "-" + key
	}
	for {
		if text, ok := changeEffects[key]; ok {
			return text
		}
		up := parentPath(key)
		if up == "" || up == "+" || up == "-" {
			return ""
		}
		key = up
	}
}
