package health

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/api"
)

// Health says how protected a cluster, or the witnesses, are now: one word, one
// sentence why, and what ends it. [View.Health] and [View.Witnesses] are the only
// places that judge it; status, lists, metrics, DNS and exit codes repeat the word.
type Health struct {
	Word    Word         `json:"word" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"how protected it is now, in one word"`
	Cause   string       `json:"cause" doc:"stable id of the reason; witnessctl explain says more"`
	Cluster string       `json:"cluster,omitempty" doc:"that it is about; absent for the witnesses"`
	Why     string       `json:"why" doc:"the reason in one sentence"`
	Do      []api.Remedy `json:"do,omitempty" doc:"what ends it, step by step; absent where nobody has to do anything"`
	Outlook Outlook      `json:"scenarios,omitzero" doc:"of a running cluster: whether its failover would be automatic in each scenario"`
}

// Word is how protected something is.
type Word string

// The words, the best first.
const (
	Protected   Word = "protected"   // all three failure scenarios are automatic, on verified evidence
	Partial     Word = "partial"     // it survives a host failure, but is not protected
	Unfenced    Word = "unfenced"    // it runs and fails over by its lease alone, as declared
	Unprotected Word = "unprotected" // it runs, and the next failure needs a person
	Switchover  Word = "switchover"  // it moves to another member in good order
	Suspect     Word = "suspect"     // there is a sign that it is lost, and nothing is decided yet
	Failover    Word = "failover"    // it is lost, and the witnesses replace it
	Down        Word = "down"        // it is lost, and needs a person
)

var ranked = []Word{Protected, Partial, Unfenced, Unprotected, Switchover, Suspect, Failover, Down}

// Rank orders the words: 0 is protected, the highest is down.
func (w Word) Rank() int { return slices.Index(ranked, w) }

// OK reports whether the service runs and would survive a host failure without an operator.
// Drills and plans go ahead in such a state, and nobody is paged for it.
func (w Word) OK() bool { return w == Protected || w == Partial || w == Unfenced }

// The causes of a partial health status.
const (
	CauseEvidenceLost     = "evidence-lost"
	CauseWitnessMajority  = "witness-majority"
	CauseManualFailover   = "manual-failover"
	CauseAssumed          = "assumed"
	CauseFenceUnavailable = "fence-unavailable"
	CauseUnknownFencing   = "unknown-fencing"
	CauseUnreachedStandby = "unreached-standby"
	CauseUntested         = "untested-device"
	CauseUnknownSite      = "unknown-site"
	CauseApplyLag         = "apply-lag"
)

// The causes of a word.
const (
	CauseReady       = "ready"
	CauseUnfenced    = "unfenced"
	CauseNoSpare     = "no-spare"
	CausePaused      = "paused"
	CauseNoCandidate = "no-candidate"
	CauseNoDevice    = "no-device"
	CauseNoPath      = "no-path"
	CauseWrongDevice = "wrong-device"
	CauseWrongHost   = "wrong-host"
	CauseUnchecked   = "unchecked"
	CauseFenceLimit  = "fence-limit"
	CauseNoVote      = "no-vote"
	CauseKeepsVote   = "keeps-vote"
	CauseSwitchover  = "switchover"
	CauseCutOff      = "cut-off"
	CauseSilent      = "silent"
	CauseUnwell      = "unwell"
	CauseUnstable    = "unstable"
	CauseFencing     = "fencing"
	CauseSelfFencing = "self-fencing"
	CauseElecting    = "electing"
	CauseMoving      = "moving"
	CauseNeverHeld   = "never-held"
	CauseNoSuccessor = "no-successor"
	CauseUnproven    = "unproven"
	CauseHeld        = "held"
	CauseNoQuorum    = "no-quorum"

	CauseUnconfiguredNode = "unconfigured-node"
)

// HealthCause describes a cause for people.
type HealthCause struct {
	ID   string
	Word Word
	What string // what it means
	Do   string // what ends it, if somebody has to do something
}

// HealthCauses is the table of all causes, the best first; each has one word.
var HealthCauses = []HealthCause{
	{CauseReady, Protected, "failover is automatic, on verified evidence, if the host, the host and its BMC, or the site fails; for the witnesses, one more may fail", ""},
	{CauseEvidenceLost, Partial, "the cluster was set up for synchronous replication or a watchdog, and no longer is", "restore the setting, or leave that evidence out of `unlock`"},
	{CauseWitnessMajority, Partial, "a failure of the primary's site would leave the witnesses without a majority", "bring a lost witness back, or move one to a third site"},
	{CauseManualFailover, Partial, "an operator is needed if the BMC fails with its host, or if the site fails", "synchronous replication or a watchdog, and a standby at another site"},
	{CauseAssumed, Partial, "failover without a confirmed power-off rests on lease expiry or a software guard alone", "synchronous replication or a hardware watchdog"},
	{CauseFenceUnavailable, Partial, "other evidence keeps failover automatic, but the primary's host could not be powered off now", "`witnessctl fence test HOST`"},
	{CauseUnknownFencing, Partial, "a corosync node has no fence device here, so the witnesses do not know whether Pacemaker can fence it", "configure a fence device or SBD"},
	{CauseUnreachedStandby, Partial, "a failover with quorum commit needs the REST API of the standbys, and no witness has reached it", "open Patroni's REST port to the witnesses"},
	{CauseUntested, Partial, "a fence device was never seen to power its host off, so it may be connected to another machine", "`witnessctl fence reboot HOST` in a maintenance window"},
	{CauseUnknownSite, Partial, "a host or a witness has no site, so the effect of a site failure is unknown", "set `site` for all hosts and witnesses"},
	{CauseApplyLag, Partial, "every replica has received changes that it has not applied, so a failover would be delayed", "find out what slows down or blocks replication"},
	{CauseUnfenced, Unfenced, "`fencing: none` (corosync: `off`): nothing proves a lost holder off; its lease, or Pacemaker, decides alone", ""},
	{CauseNoSpare, Unprotected, "one more lost witness stops all decisions", "bring the lost witness back, or `witnessctl member replace`"},
	{CausePaused, Unprotected, "the cluster is in maintenance mode and does not fail over", "`patronictl resume`, or `witnessctl cluster resume` for a lease cluster"},
	{CauseNoCandidate, Unprotected, "no member could take over", "start one, or power its host on: `witnessctl fence on HOST`"},
	{CauseNoDevice, Unprotected, "the primary's host has no fence device, and no other evidence is available", "declare one"},
	{CauseNoPath, Unprotected, "no living witness could power the holder's host off: its devices do not answer or refuse, or the last attempt failed", "`witnessctl fence test HOST` says what is wrong"},
	{CauseWrongDevice, Unprotected, "a fence device says that the holder's host is off while it is alive: it switches something else, so nothing could prove the host off", "declare the right outlet, or the right BMC"},
	{CauseWrongHost, Unprotected, "the primary calls from the address of another host, so fencing its configured host would not stop it", "correct the member's name, its `host`, or the `addresses` of the hosts"},
	{CauseUnchecked, Unprotected, "no witness has looked at the fence devices of the holder's host yet", "wait a moment, or `witnessctl fence test HOST`"},
	{CauseFenceLimit, Unprotected, "too many power-offs lately, or too many hosts are off: the next one would be held", "`witnessctl fence on HOST`, or wait"},
	{CauseNoVote, Unprotected, "a corosync cluster has no vote of the quorum device, or would lose its quorum with one more node", "start the missing node, and corosync-qdevice there"},
	{CauseKeepsVote, Unprotected, "a lost node of a corosync cluster would keep the vote (`2nodelms`; `lms` with `wait_for_all`) until a person has it powered off", "`fencing: proactive` with proven fence devices; or `ffsplit`; or `wait_for_all: no`, if corosync is configured so"},
	{
		CauseUnconfiguredNode, Unprotected,
		"a corosync node has a vote but is not a configured member, so the witnesses cannot fence it",
		"add its host and its node ID to the cluster's `members`, or remove it from corosync.conf",
	},
	{CauseSwitchover, Switchover, "the cluster moves to another member in good order", ""},
	{CauseCutOff, Suspect, "the witness that answers has no contact with a majority, and knows nothing newer", "ask another witness"},
	{CauseSilent, Suspect, "the holder misses its renewal, or does not answer", ""},
	{CauseUnwell, Suspect, "the holder says itself that its database does not run", "look at its log if it lasts"},
	{CauseUnstable, Suspect, "the nodes of a corosync cluster do not agree yet who is with whom", ""},
	{CauseFencing, Failover, "the holder's lease is dead, and its host is being powered off", ""},
	{CauseSelfFencing, Failover, "a corosync node has lost quorum, and Pacemaker waits until it is powered off or SBD has reset it", ""},
	{CauseElecting, Failover, "the old holder is released, and another member takes over", ""},
	{CauseMoving, Failover, "the vote of a corosync cluster goes to another partition", ""},
	{CauseNeverHeld, Down, "no member has asked for the cluster yet", "start Patroni with the witnesses as its `etcd3: hosts:`"},
	{CauseNoSuccessor, Down, "nobody holds the cluster, and nobody takes over", "start a member, or power its host on: `witnessctl fence on HOST`"},
	{CauseUnproven, Down, "there is no evidence that the old primary cannot commit, so no standby is promoted", "mend its device, or see that it is off and `witnessctl fence confirm-off HOST`"},
	{CauseHeld, Down, "a rule holds the failover", "`witnessctl cluster explain CLUSTER` names the rule"},
	{CauseNoQuorum, Down, "the witnesses have no majority: nothing is decided", "bring the lost witnesses back"},
}

// Of makes the health of a cluster, or with "" that of the witnesses, from a cause of [HealthCauses]. do is a command of
// witnessctl, a deed, or "".
func Of(cluster, cause, do, format string, args ...any) Health {
	i := slices.IndexFunc(HealthCauses, func(c HealthCause) bool { return c.ID == cause })
	return Health{Word: HealthCauses[i].Word, Cause: cause, Cluster: cluster, Do: remedy(do), Why: fmt.Sprintf(format, args...)}
}

// Headline is the worst of the witnesses and the clusters.
func Headline(witnesses Health, clusters []Health) Health {
	worst, more := witnesses, 0
	for _, h := range clusters {
		switch {
		case h.Word.Rank() > worst.Word.Rank():
			worst, more = h, 0
		case h.Word == worst.Word:
			more++
		}
	}
	switch {
	case worst.Word == Protected && len(clusters) > 0:
		worst.Why += fmt.Sprintf("; all clusters (%d) are protected", len(clusters))
	case more > 0 && worst.Word != Protected:
		worst.Why += fmt.Sprintf(" (and %d more: `witnessctl cluster list`)", more)
	}
	return worst
}
