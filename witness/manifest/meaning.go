package manifest

// meanings says what a change does, for people who wonder whether they want it. A key is the way to
// a value in the document; with + or - it is about a whole thing that comes or goes.
var meanings = map[string]string{
	"+sites":             "hosts and witnesses can be declared to be there",
	"-sites":             "nothing is declared to be there",
	"sites.region":       "is shown, and decides nothing",
	"sites.jurisdiction": "is shown, and decides nothing",
	"sites.networks":     "pools with choice: network answer these clients with targets near by",

	"+devices":         "the witnesses look every few minutes whether it works; it switches what hosts say",
	"-devices":         "no host is powered off by it any more",
	"devices.driver":   "the next power-off goes that way: try it with `witnessctl fence test`",
	"devices.settings": "the next power-off goes that way: try it with `witnessctl fence test`",
	"devices.feed":     "only warnings about single failures follow it",
	"devices.site":     "only warnings about single failures follow it",

	"+hosts":          "members of clusters can run on it, and the witnesses look whether it is there",
	"-hosts":          "it is powered off by nobody, and no name has its addresses",
	"hosts.site":      "placement, access by site and the answers for clients near by follow it",
	"hosts.addresses": "DNS names of what runs on it have the new addresses at once",
	"hosts.feeds":     "only the map and its single points follow it",
	"hosts.via":       "calls from these addresses count as calls of the host",
	"hosts.uplinks":   "only the map and its single points follow it",
	"hosts.fence":     "it is powered off in these ways from now on; `witnessctl fence test HOST` says whether they work",

	"+clusters":                "the witnesses decide who leads it, from now on",
	"-clusters":                "the witnesses decide no more who leads it; its history and its epochs are kept",
	"clusters.kind":            "a cluster cannot become one of another kind: declare another name",
	"clusters.namespace":       "its keys are elsewhere: declare another name for that",
	"clusters.scope":           "its keys are elsewhere: declare another name for that",
	"clusters.qnetd":           "its nodes are known under another name: declare another cluster for that",
	"clusters.zone":            "its names are in the new zone, and those in the old one end",
	"clusters.fencing":         "whether somebody who loses is powered off before another one may write",
	"clusters.fast":            "on: a lost holder is powered off before its lease ends; observe: that is only recorded",
	"clusters.on_unproven":     "hold: without evidence the failover waits for an operator; lease-expiry: the old primary is assumed to have stopped",
	"clusters.release_after":   "the extra delay before a watchdog or an expired lease counts as evidence",
	"clusters.no_holder":       "what its names answer while nobody holds it",
	"clusters.max_stale":       "how old answers of a witness without quorum may be",
	"clusters.tier":            "approval, objectives and who may act follow the tier",
	"clusters.approval":        "which orders for its hosts wait for a second person",
	"clusters.approval_time":   "how long an order waits for a second person",
	"clusters.fence_limit":     "how often a host is powered off before a person has to look",
	"clusters.fence_window":    "how often a host is powered off before a person has to look",
	"clusters.power_on":        "whether a fenced host is powered on automatically after a failover",
	"clusters.unlock":          "which proofs that the old holder is off let another one follow",
	"clusters.wait_for_all":    "must be what corosync.conf says, or the vote goes to the wrong side after a start",
	"clusters.strict_lms":      "which partition gets the vote follows stock corosync-qnetd",
	"clusters.ttl":             "after how long a holder that does not renew is lost, for sessions that begin from now on",
	"clusters.grace":           "how long a holder whose lease is dead may say that it has stopped before it is powered off",
	"clusters.guard":           "which guard is trusted without a proof; a member with less is never granted",
	"clusters.prefer":          "whose members may ask first when the lease is vacant",
	"clusters.group":           "with which other leases it is held on one host",
	"clusters.max_lag_time":    "how long a replica may be disconnected or behind and still take over",
	"clusters.promote_timeout": "how long a promotion may take before it is rolled back",
	"clusters.max_lag":         "how much a member may lack and still take over",
	"clusters.service":         "the names of its SRV records change",
	"clusters.depends_on":      "plans move those clusters before it",
	"clusters.primary_answers": "what the name of its primary answers on a bad day",
	"clusters.replica_answers": "what the name of its replicas answers on a bad day",
	"+clusters.members":        "it may hold the cluster and take it over",
	"-clusters.members":        "it may neither hold the cluster nor take it over, and no name has it",
	"clusters.members.host":    "another machine is powered off when it loses, and its names lead there",
	"clusters.members.port":    "SRV records and checks use the new port",
	"clusters.members.node":    "must be its nodeid in corosync.conf, or it gets no vote",
	"clusters.members.data":    "the records follow the role of the member",

	"+tiers":              "clusters can be of it",
	"-tiers":              "no cluster is of it",
	"tiers.rto":           "failovers are measured by it",
	"tiers.rpo":           "failovers are measured by it",
	"tiers.approval":      "which orders for hosts of its clusters wait for a second person",
	"tiers.approval_time": "how long an order waits for a second person",
	"tiers.fence":         "who may power off hosts of its clusters",
	"tiers.switchover":    "who may move its clusters",
	"tiers.approve":       "who may be the second person for its clusters",

	"+zones":             "the witnesses answer for it",
	"-zones":             "the witnesses refuse questions for it",
	"zones.name":         "is the same zone",
	"zones.admin":        "is shown in its SOA record",
	"zones.ttl":          "how long clients may keep an old answer",
	"zones.negative_ttl": "how long clients may remember that a name does not exist",
	"zones.ns":           "resolvers ask these: the parent zone has to name the same",
	"zones.parent":       "these are asked whether they name a new DNSSEC key",
	"+zones.records":     "is answered at once",
	"-zones.records":     "is answered no more",

	"+pools":               "its name answers the targets that are healthy",
	"-pools":               "its name ends",
	"pools.zone":           "its name moves there, and the old one ends",
	"pools.record":         "the old name ends",
	"pools.choice":         "which of its healthy targets are answered",
	"pools.failback":       "when answers go back to a better target that is healthy again",
	"pools.failback_after": "when answers go back to a better target that is healthy again",
	"pools.hold_down":      "how long a target that fell stays out at least",
	"pools.unknown":        "whether a target is answered before anybody has looked at it",
	"pools.min_up":         "how many targets people have to leave on",
	"pools.below_min_up":   "whether checks are believed that leave too few targets",
	"pools.check":          "how the witnesses find out which targets are healthy",
	"pools.answers":        "what its name answers on a bad day",
	"+pools.targets":       "is answered when it is healthy",
	"-pools.targets":       "is answered no more",
	"pools.targets":        "where its name leads clients",

	"+external_records":         "the witnesses write it at the provider, and again whenever the holder changes",
	"-external_records":         "it stays at the provider as it is, whatever happens",
	"external_records.zone":     "it is written there; the old record stays as it is",
	"external_records.record":   "it is written there; the old record stays as it is",
	"external_records.provider": "it is written there; the old record stays as it is",
	"external_records.cluster":  "it leads to the holder of that cluster",
	"external_records.pool":     "it leads to the targets of that pool",
	"external_records.ttl":      "how long clients may keep an old answer",

	"+providers":         "names can be written there",
	"-providers":         "no name is written there",
	"providers.driver":   "its names are written anew, there",
	"providers.settings": "its names are written anew, there",

	"+witnesses": "only warnings about what witnesses share follow it",
	"-witnesses": "it stays a witness; warnings about what witnesses share leave it out",
	"witnesses":  "only warnings about what witnesses share follow it",

	"backup": "how the witnesses keep copies of their state",

	"+collectors": "every event is sent there, from now on",
	"-collectors": "no event is sent there any more",
	"collectors":  "how events are sent there",

	"+endpoints": "steps can speak to it; the generated plan of its cluster does",
	"-endpoints": "no step speaks to it any more",
	"endpoints":  "the next step that speaks to it goes that way: try it with `witnessctl plan run PLAN --dry-run`",

	"+plans": "it can be run: `witnessctl plan run PLAN --dry-run` says what it would do",
	"-plans": "it cannot be run any more; an execution that has begun goes on",
	"plans":  "executions that begin from now on follow it",

	"+freezes": "nothing is moved on purpose in its times, unless somebody overrides it by name",
	"-freezes": "it holds nothing back any more",
	"freezes":  "when, and what, is not moved on purpose",

	"+rules": "no step of a plan is begun against it, unless somebody overrides it by name",
	"-rules": "it holds nothing back any more",
	"rules":  "which steps of plans it holds back",

	"+drills": "it is held in its next free window, if it has `every`: `witnessctl drill list` says when",
	"-drills": "it is held no more; its results stay",
	"drills":  "how or when it is held from now on: `witnessctl drill list` has its next date",

	"alerts": "when an alert is raised, how severe it is, and when it ends",

	"+alerts.windows": "in its times nobody is told of what it matches",
	"-alerts.windows": "what it has held back is told",

	"+receivers": "it is told of the alerts that it matches, those that are open too: try it with `witnessctl alert test NAME`",
	"-receivers": "it is told nothing more, not even the end of what is open",
	"receivers":  "what it is told, or how: try it with `witnessctl alert test NAME`",

	"+checks": "every witness makes it from now on",
	"-checks": "it is made no more, and its alert ends",
	"checks":  "what it looks at, or when it fails",
}

// meaning returns what is said about a key, or about the nearest thing around it.
func meaning(op, key string) string {
	switch op {
	case Added:
		key = "+" + key
	case Removed:
		key = "-" + key
	}
	for {
		if text, ok := meanings[key]; ok {
			return text
		}
		up := parent(key)
		if up == "" || up == "+" || up == "-" {
			return ""
		}
		key = up
	}
}
