package alert

import "time"

// These are the IDs of the kinds for differences between the members of a cluster. The kinds whose
// IDs start with "drift" concern differences between witnesses.
const (
	MemberDrift        = "member-drift"
	MemberDriftUnknown = "member-drift-unknown"
)

// memberDriftKinds lists the kinds of condition that result from comparing a cluster's members.
var memberDriftKinds = []Kind{
	{
		ID:       MemberDrift,
		Severity: Warning,
		// A change to all members looks like drift until Patroni has applied it everywhere, and
		// every agent has reported it. With default settings, that takes up to 25 seconds.
		NotifyAfter: 30 * time.Second,
		Title:       "the members of a cluster are configured differently",
		IfIgnored:   "the service may behave differently or be unreachable after a failover",
		Impact: "After a failover, the service may behave differently or be unreachable. The members differ in their " +
			"database settings, software versions, corosync configuration, firewall rules or files.",
		LikelyCauses: "A change or an upgrade was applied to only some members. " +
			"Alternatively, a member has not been restarted since a change.",
		Clears: "when all members report the same configuration. Differences listed in `drift.expected` are ignored",
		Steps: "Run `witnessctl cluster drift CLUSTER` to see the value on each member.\n" +
			"Correct the member that has the wrong value.\n" +
			"If the difference is intended, add it to `drift.expected` in the cluster's configuration. " +
			"See docs/guides/drift.md.",
	},
	{
		ID:          MemberDriftUnknown,
		Severity:    Warning,
		NotifyAfter: 10 * time.Minute,
		Title:       "the configurations of a cluster's members cannot be compared",
		IfIgnored:   "configuration differences between the members are not detected",
		Impact:      "Configuration differences between the members may go unnoticed until a failover.",
		LikelyCauses: "The agent on a member is not running, cannot reach every witness, or cannot query the " +
			"database. Alternatively, the agents have different `drift` sections in `agent.yaml`, or they use " +
			"different key files to hash the configuration values.",
		Clears: "when every member's agent has reported all the settings that Quorate compares",
		Steps: "Run `witnessctl cluster drift CLUSTER` to see what was not compared.\n" +
			"Run `journalctl -u witness-agent` on the affected host to see the agent's error.\n" +
			"Check that `agent.yaml` lists every witness, and that all agents use the same key file to hash the " +
			"configuration values.",
	},
}
