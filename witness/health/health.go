package health

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/api"
)

// Health describes how well a cluster, or the witness cluster, is protected now: a status, the
// reason for it, and the steps that resolve a problem. Only the methods Health and WitnessHealth of
// witness.View determine it. The status output, lists, metrics, DNS and exit codes all repeat that
// status.
type Health struct {
	// Status is the health status, which says how well the cluster is protected now.
	Status    Status           `json:"status" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down"`
	Cause     string           `json:"cause" doc:"the stable ID of the cause. To get a description, pass the ID to 'witnessctl explain'"`
	Cluster   string           `json:"cluster,omitempty" doc:"the name of the cluster; absent for the health of the witnesses"`
	Reason    string           `json:"reason" doc:"a short explanation of the status"`
	NextSteps []api.Remedy     `json:"next_steps,omitempty" doc:"the steps that resolve the problem; absent if no action is required"`
	Scenarios ScenarioOutcomes `json:"scenarios,omitzero" doc:"whether failover would be automatic in each failure scenario; present only for a running cluster"`
}

// Status is a one-word summary of how well a cluster, or the witness cluster, is protected.
type Status string

// These are the statuses, from best to worst.
const (
	// Protected means that failover is automatic, on verified evidence, in all three failure
	// scenarios. See [ScenarioOutcomes].
	Protected Status = "protected"
	// Partial means that the cluster survives a host failure, but is not fully protected. With
	// [CauseWitnessCPUStarved], that failover may be delayed.
	Partial Status = "partial"
	// Unfenced means that the cluster runs, and is configured to fail over on lease expiry alone.
	Unfenced Status = "unfenced"
	// Unprotected means that the cluster runs, but the next failure will need an operator.
	Unprotected Status = "unprotected"
	// Switchover means that the primary role is moving gracefully to another member.
	Switchover Status = "switchover"
	// Suspect means that the primary may be down, but nothing has been decided yet.
	Suspect Status = "suspect"
	// Failover means that the primary is down, and the witnesses are replacing it.
	Failover Status = "failover"
	// Down means that the service is down and needs an operator.
	Down Status = "down"
)

var statusesBestFirst = []Status{Protected, Partial, Unfenced, Unprotected, Switchover, Suspect, Failover, Down}

// Rank returns a number for comparing statuses, from 0 for [Protected] to the highest for [Down].
// It returns -1 for an unknown status.
func (w Status) Rank() int { return slices.Index(statusesBestFirst, w) }

// OK reports whether the service runs and would survive a host failure without an operator. Drills
// and plans go ahead in such a state, and no operator is paged for it.
func (w Status) OK() bool { return w == Protected || w == Partial || w == Unfenced }

// These are the causes of the status [Partial]. [Causes] describes them.
const (
	CauseEvidenceLost          = "evidence-lost"
	CauseQuorumAtOneSite       = "quorum-at-one-site"
	CauseManualFailover        = "manual-failover"
	CauseAssumed               = "assumed"
	CauseFenceUnavailable      = "fence-unavailable"
	CauseUnknownFencing        = "unknown-fencing"
	CauseReplicaAPIUnreachable = "replica-api-unreachable"
	CauseUntestedDevice        = "untested-device"
	CauseUnknownSite           = "unknown-site"
	CauseApplyLag              = "apply-lag"
	CauseResidency             = "residency"
	CauseWitnessCPUStarved     = "witness-cpu-starved"
)

// These are the causes of all other statuses. [Causes] describes them.
const (
	CauseReady               = "ready"
	CauseUnfenced            = "unfenced"
	CauseQuorumAtRisk        = "quorum-at-risk"
	CausePaused              = "paused"
	CauseNoCandidate         = "no-candidate"
	CauseNoDevice            = "no-device"
	CauseDeviceUnreachable   = "device-unreachable"
	CauseWrongDevice         = "wrong-device"
	CauseWrongHost           = "wrong-host"
	CauseDeviceUnchecked     = "device-unchecked"
	CauseFenceLimit          = "fence-limit"
	CauseNoVote              = "no-vote"
	CauseVoteNotTransferable = "vote-not-transferable"
	CauseSwitchover          = "switchover"
	CauseWitnessIsolated     = "witness-isolated"
	CausePrimaryUnresponsive = "primary-unresponsive"
	CausePrimaryUnhealthy    = "primary-unhealthy"
	CauseMembershipUnstable  = "membership-unstable"
	CauseFencing             = "fencing"
	CauseSelfFencing         = "self-fencing"
	CauseElecting            = "electing"
	CauseVoteMoving          = "vote-moving"
	CauseNoPrimaryYet        = "no-primary-yet"
	CauseNoSuccessor         = "no-successor"
	CauseFencingUnconfirmed  = "fencing-unconfirmed"
	CauseFailoverBlocked     = "failover-blocked"
	CauseNoQuorum            = "no-quorum"

	CauseUnconfiguredNode = "unconfigured-node"
)

// CauseInfo describes a cause for operators.
type CauseInfo struct {
	ID          string
	Status      Status
	Description string // What the cause means.
	NextStep    string // How an operator resolves it, or "" if no action is required.
}

// Causes lists all causes, ordered from the best status to the worst. Each cause has exactly one
// status.
var Causes = []CauseInfo{
	{
		CauseReady, Protected,
		"failover is automatic and safe if the primary's host fails, even together with its BMC or its site. For the " +
			"witnesses, this status means that any one witness can fail without a loss of quorum",
		"",
	},
	{
		CauseEvidenceLost, Partial,
		"synchronous replication or a watchdog no longer protects the cluster against split-brain",
		"restore synchronous replication or the watchdog. If you no longer use that safeguard, remove it from " +
			"`accepted_evidence`",
	},
	{
		CauseQuorumAtOneSite, Partial, "too few witnesses are running outside the primary's site. If that site " +
			"failed, the witnesses would lose quorum",
		"restart any witness that is down, or move a witness to a third site",
	},
	{
		CauseManualFailover,
		Partial,
		"failover is not always automatic. It needs an operator if the primary's host and its BMC fail " +
			"together, or if its site fails",
		"set up synchronous replication or a watchdog, and run a replica at another site",
	},
	{
		CauseAssumed, Partial,
		"the cluster has no reliable fallback for fencing. If fencing fails, failover assumes that the old primary " +
			"has stopped itself. This risks split-brain",
		"set up synchronous replication or a hardware watchdog",
	},
	{
		CauseFenceUnavailable, Partial,
		"the primary's host cannot be fenced now. Failover is still automatic. Another safeguard, such as " +
			"synchronous replication or a watchdog, takes the place of fencing",
		"run `witnessctl fence test HOST`",
	},
	{
		CauseUnknownFencing, Partial,
		"a corosync node has no fence device in Quorate. " +
			"The witnesses therefore do not know whether Pacemaker can fence the node",
		"configure a fence device for the node in Quorate, or set up SBD",
	},
	{
		CauseReplicaAPIUnreachable, Partial,
		"no witness has reached Patroni's REST API on the standbys. With quorum-based synchronous replication, the " +
			"witnesses must query the standbys during a failover",
		"open Patroni's REST port to the witnesses",
	},
	{
		CauseUntestedDevice, Partial, "a fence device is untested, so it may be connected to the wrong machine",
		"in a maintenance window, " +
			"run `witnessctl cluster test-fencing CLUSTER`. For a Pacemaker cluster, " +
			"run `witnessctl fence reboot HOST` instead",
	},
	{
		CauseUnknownSite,
		Partial,
		"a host or a witness has no `site` setting. The effect of a site failure is therefore unknown",
		"set `site` for all hosts and witnesses",
	},
	{
		CauseApplyLag,
		Partial,
		"all replicas are behind in applying the changes that they have received. This backlog would delay a " +
			"failover",
		"find out what slows down or blocks replication",
	},
	{
		CauseResidency, Partial,
		"the primary runs in a forbidden jurisdiction, or a member is missing from `members`. Quorate cannot check " +
			"the data residency rules for a missing member, because its location is unknown",
		"if the primary is in the wrong jurisdiction, switch over to a member in an allowed one. " +
			"If a member is not listed, add it to the cluster's `members`",
	},
	{
		CauseWitnessCPUStarved, Partial,
		"a witness is severely short of CPU time. A failover may be delayed until the witness recovers",
		"check the witness for a connection flood, a low CPU limit, or other busy programs",
	},
	{
		CauseUnfenced, Unfenced,
		"fencing is disabled with `fencing: none`. Failover relies only on lease expiry. " +
			"For a corosync cluster, the setting is `fencing: off`, and failover relies only on Pacemaker",
		"",
	},
	{
		CauseQuorumAtRisk,
		Unprotected,
		"the witnesses have just enough votes for a quorum. If one more witness fails, they lose quorum and no " +
			"failover is possible",
		"restart the witness that is down, or replace it with `witnessctl witness replace`",
	},
	{
		CausePaused, Unprotected, "the cluster is in maintenance mode and does not fail over",
		"for a Patroni cluster, run `patronictl -c /etc/patroni/config.yml resume`. " +
			"For a cluster with `kind: lease`, run `witnessctl cluster resume`",
	},
	{
		CauseNoCandidate, Unprotected, "no replica could be promoted if the primary failed",
		"start a replica, or power its host on with `witnessctl fence on HOST`",
	},
	{
		CauseNoDevice,
		Unprotected,
		"the primary's host has no fence device. " +
			"Nothing else (such as a watchdog) can show that a failed primary has stopped",
		"configure a fence device",
	},
	{
		CauseDeviceUnreachable, Unprotected,
		"no witness can fence the primary's host. Its fence devices are unreachable, deny access to the witnesses, " +
			"or failed during the last fencing attempt",
		"run `witnessctl fence test HOST` to find the cause",
	},
	{
		CauseWrongDevice, Unprotected,
		"a fence device reports Off while the primary's host is running. The device probably controls another machine",
		"configure the correct PDU outlet or BMC",
	},
	{
		CauseWrongHost, Unprotected,
		"the primary connects from an address that is configured for another host. Fencing would therefore power off " +
			"the wrong host",
		"correct the configuration. Check the member's name, the member's `host`, and the `addresses` of the hosts",
	},
	{
		CauseDeviceUnchecked, Unprotected, "no witness has checked the fence devices of the primary's host yet",
		"wait a moment, or run `witnessctl fence test HOST`",
	},
	{
		CauseFenceLimit, Unprotected,
		"a safety limit would block fencing of the primary's host. Either the host was fenced too often recently, " +
			"or too many hosts are off",
		"if too many hosts are off, power one on with `witnessctl fence on HOST`. If the host was fenced too often, " +
			"wait until `fence_window` has passed",
	},
	{
		CauseNoVote, Unprotected,
		"a corosync cluster lacks the quorum device's vote, or would lose quorum if one more node failed",
		"start any node that is down, and make sure that corosync-qdevice runs on every node",
	},
	{
		CauseVoteNotTransferable, Unprotected,
		"a failed corosync node would keep the quorum device's vote until an operator fenced it. Failover is " +
			"therefore manual. This affects the `2nodelms` algorithm, and `lms` with `wait_for_all` on",
		"choose one of three options. (1) Test the fence devices and set `fencing: proactive`, so that the witnesses " +
			"fence a failed node. (2) Switch corosync to the `ffsplit` algorithm. (3) Set `wait_for_all: no` in " +
			"Quorate. Option 3 is safe only if corosync.conf has both `algorithm: lms` and `wait_for_all: 0`",
	},
	{
		CauseUnconfiguredNode, Unprotected,
		"a corosync node has a vote but is not a configured member. The witnesses therefore cannot fence it",
		"add the node's host and node ID to the cluster's `members`, or remove the node from corosync.conf",
	},
	{CauseSwitchover, Switchover, "a switchover to another member is in progress", ""},
	{
		CauseWitnessIsolated, Suspect,
		"the reported status may be outdated. The witness that responded has no contact with a quorum",
		"query another witness",
	},
	{CausePrimaryUnresponsive, Suspect, "the primary is late in renewing its lease, or is unreachable", ""},
	{
		CausePrimaryUnhealthy, Suspect,
		"the primary reports that its database is not running or not healthy, or it accepts no writes. " +
			"For a Patroni cluster, this also applies if two witnesses can no longer query the primary",
		"if this persists, check the log of the primary",
	},
	{CauseMembershipUnstable, Suspect, "the nodes of a corosync cluster do not agree on their membership yet", ""},
	{CauseFencing, Failover, "the primary has lost its lease, and its host is being fenced", ""},
	{
		CauseSelfFencing,
		Failover,
		"a corosync node has lost quorum. Pacemaker is waiting until SBD resets the node or a fence device powers it " +
			"off",
		"",
	},
	{CauseElecting, Failover, "the old primary has lost its role, and a replica is being promoted", ""},
	{CauseVoteMoving, Failover, "the quorum device is moving its vote to another corosync partition", ""},
	{
		CauseNoPrimaryYet, Down, "the cluster is configured, but no member has tried to become primary yet",
		"for a Patroni cluster, list the witnesses in `etcd3.hosts` and start Patroni. For a lease cluster, " +
			"start witness-agent",
	},
	{
		CauseNoSuccessor, Down, "the cluster has no primary, and no member is taking over",
		"start a member, or power its host on with `witnessctl fence on HOST`",
	},
	{
		CauseFencingUnconfirmed, Down,
		"failover is blocked. The old primary could not be fenced and may still accept writes",
		"fix the fence device, or verify that the host is off and run `witnessctl fence confirm-off HOST`",
	},
	{
		CauseFailoverBlocked,
		Down,
		"a safety rule blocks the failover",
		"run `witnessctl cluster explain CLUSTER` to see which rule blocks the failover",
	},
	{
		CauseNoQuorum,
		Down,
		"the witnesses have no quorum, so no failover is possible",
		"restart the witnesses that are down",
	},
}

// New returns the health of a cluster, or that of the witness cluster if cluster is "". The status
// follows from cause, which must be listed in [Causes], or New panics. nextStep is a witnessctl
// command, a manual action, or "" for none. format and args give the reason.
func New(cluster, cause, nextStep, format string, args ...any) Health {
	i := slices.IndexFunc(Causes, func(c CauseInfo) bool { return c.ID == cause })
	return Health{
		Status:    Causes[i].Status,
		Cause:     cause,
		Cluster:   cluster,
		NextSteps: parseNextStep(nextStep),
		Reason:    fmt.Sprintf(format, args...),
	}
}

// Overall returns the worst health among the witness cluster and the clusters. In a tie, the
// witness cluster or else the earliest cluster is returned. The reason is extended to say how many
// other clusters have that status, or that every cluster is protected.
func Overall(witnesses Health, clusters []Health) Health {
	worst := witnesses
	othersWithStatus := 0
	for _, h := range clusters {
		switch {
		case h.Status.Rank() > worst.Status.Rank():
			worst = h
			othersWithStatus = 0
		case h.Status == worst.Status:
			othersWithStatus++
		}
	}
	switch {
	case worst.Status == Protected && len(clusters) > 0:
		worst.Reason += ". Every cluster is protected"
	case othersWithStatus > 0 && worst.Status != Protected:
		noun := "cluster"
		if worst.Cluster != "" {
			noun = "other cluster"
		}
		if othersWithStatus > 1 {
			noun += "s"
		}
		worst.Reason += fmt.Sprintf(". This status also applies to %d %s (see `witnessctl cluster list`)",
			othersWithStatus, noun)
	}
	return worst
}
