package forecast

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/host"
)

// Effect describes what a failure would do to a cluster, or to something that depends on clusters.
// Its slices and pointers are shared, and must not be modified.
type Effect struct {
	Outcome Outcome `json:"outcome" enum:"unaffected,degraded,pauses,fails-over,unknown,already-down,stops"`
	Cause   string  `json:"cause,omitempty" doc:"a machine-readable code that says why the simulated failure would have this outcome; absent if the outcome is 'unaffected'"`
	Reason  string  `json:"reason,omitempty" doc:"a short explanation of the outcome"`

	// Seconds is absent if there is no outage, or if its end is unknown.
	Seconds float64 `json:"seconds,omitempty" doc:"the estimated duration of the outage in seconds. The real outage can be longer. The field is absent if there is no outage or its end is unknown"`
	// MeasuredFailovers is the number of past failovers on which Seconds is based.
	MeasuredFailovers int      `json:"measured,omitempty" doc:"the number of past failovers that were used to estimate the duration of the outage"`
	DataLoss          DataLoss `json:"data_loss"`

	Candidates []string      `json:"candidates,omitempty" doc:"the members that could be promoted. For a corosync cluster, the nodes that would keep the cluster running"`
	Evidence   host.Evidence `json:"evidence,omitempty" doc:"how a failover would confirm that the old primary can no longer commit writes"`
	Assumption bool          `json:"assumption,omitempty" doc:"true if a failover would only assume that the old primary has stopped, which risks split-brain"`
	Untested   bool          `json:"untested,omitempty" doc:"true if a failover would rely on an untested fence device"`
}

// Outcome says whether something keeps working after a failure.
type Outcome string

// These are the outcomes, from best to worst.
const (
	OutcomeUnaffected Outcome = "unaffected"
	// OutcomeDegraded means that a replica or the quorum is lost, but there is no outage.
	OutcomeDegraded Outcome = "degraded"
	// OutcomePauses means that commits wait for some time, and then continue on the same primary.
	OutcomePauses    Outcome = "pauses"
	OutcomeFailsOver Outcome = "fails-over"
	OutcomeUnknown   Outcome = "unknown"
	// OutcomeAlreadyDown means that the outage has begun before the failure.
	OutcomeAlreadyDown Outcome = "already-down"
	// OutcomeStops means that the outage lasts until a repair, or until an operator acts.
	OutcomeStops Outcome = "stops"
)

var outcomesBestFirst = []Outcome{
	OutcomeUnaffected, OutcomeDegraded, OutcomePauses, OutcomeFailsOver, OutcomeUnknown, OutcomeAlreadyDown,
	OutcomeStops,
}

// Rank returns a number for comparing outcomes. A higher rank is worse.
func (o Outcome) Rank() int { return slices.Index(outcomesBestFirst, o) }

// RecoversAutomatically reports whether there is an outage that ends without an operator.
func (o Outcome) RecoversAutomatically() bool { return o == OutcomePauses || o == OutcomeFailsOver }

// These are the values of [Effect.Cause].
const (
	CauseReplicaLost     = "replica-lost"      // The cluster is degraded.
	CauseSyncStandbyLost = "sync-standby-lost" // The cluster pauses.
	CausePrimaryLost     = "primary-lost"      // The cluster fails over.

	// CauseWitnessQuorum means that the witnesses lose their quorum. The cluster stops, unless it
	// can keep running without them.
	CauseWitnessQuorum = "witness-quorum"

	// With these causes, the cluster stops.
	CauseAllMembersLost = "all-members-lost"
	CauseNoSuccessor    = "no-successor" // No member can be promoted, or corosync has no quorum.
	CauseNoFencing      = "no-fencing"   // Nothing confirms that the lost host has stopped.
	CauseNoStandby      = "no-standby"   // Commits require a standby, and none is left.
	CauseMaintenance    = "maintenance"
	CauseBlocked        = "blocked" // Another safety rule blocks the failover.
	// CauseNoDNS means that the database keeps running, but its name no longer resolves, because
	// the witnesses lose their quorum.
	CauseNoDNS = "no-dns"

	CauseAlreadyDown = "already-down"

	// With these causes, the outcome is unknown.
	CauseUnknownSite    = "unknown-site"    // A host or a witness has no site.
	CauseUnknownFencing = "unknown-fencing" // The witnesses cannot tell whether fencing would succeed.
	CauseUnknownState   = "unknown-state"   // The cluster has not started, or its state is changing.
)

// DataLoss describes the acknowledged writes that would be lost.
type DataLoss struct {
	Kind string `json:"kind" enum:"none,possible,unknown" doc:"whether the failure would lose committed writes. 'possible' means that writes could be lost, because replication is asynchronous"`
	Text string `json:"text" doc:"a text description of the expected data loss"`
	// The remaining fields are set only for LossPossible.
	Seconds *float64 `json:"seconds,omitempty" doc:"how many seconds of recent writes would probably be lost; present only if the replication lag is measured"`
	Lag     *int64   `json:"lag,omitempty" doc:"the current replication lag. The unit is bytes of WAL for PostgreSQL, bytes for Redis and transactions for MariaDB"`
	// IsolatedSeconds is included in Seconds and in MaxSeconds.
	IsolatedSeconds float64 `json:"isolated_seconds,omitempty" doc:"the longest time, in seconds, for which the primary would keep accepting writes after being cut off from the network. Those writes would be lost in the failover"`
	MaxSeconds      float64 `json:"max_seconds,omitempty" doc:"the worst-case data loss, in seconds of writes. It is based on the cluster's replication lag limit, and is absent if there is no limit"`
}

// These are the values of [DataLoss.Kind], from best to worst.
const (
	LossNone     = "none"
	LossPossible = "possible"
	LossUnknown  = "unknown"
)

// NoDataLoss returns the data loss of a failure that loses no acknowledged write.
func NoDataLoss() DataLoss { return DataLoss{Kind: LossNone, Text: "none"} }

// UnknownDataLoss returns the data loss of a failure whose effect on the data is unknown.
func UnknownDataLoss() DataLoss { return DataLoss{Kind: LossUnknown, Text: "unknown"} }

// withIsolation returns the loss if the old primary keeps accepting writes for the given time.
func (d DataLoss) withIsolation(accepting time.Duration) DataLoss {
	if d.Kind != LossPossible {
		return d
	}
	d.IsolatedSeconds = accepting.Round(100 * time.Millisecond).Seconds()
	if d.Seconds != nil {
		d.Seconds = new(*d.Seconds + d.IsolatedSeconds)
	}
	d.Text = fmt.Sprintf("%s, plus up to %s of writes that the primary accepts while it is isolated",
		d.Text, formatApproximate(accepting))
	return d
}

// newEffect returns an effect that loses no data.
func newEffect(outcome Outcome, cause, format string, args ...any) Effect {
	return Effect{Outcome: outcome, Cause: cause, Reason: fmt.Sprintf(format, args...), DataLoss: NoDataLoss()}
}

// unknownEffect returns an effect whose outcome and data loss are unknown.
func unknownEffect(cause, reason string) Effect {
	return Effect{Outcome: OutcomeUnknown, Cause: cause, Reason: reason, DataLoss: UnknownDataLoss()}
}
