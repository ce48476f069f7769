// Package risk finds everything whose loss stops a business service, or keeps the service from
// meeting its objectives. It changes nothing, and no failover depends on it.
//
// The package has no failover rules of its own. For each cluster, it asks package whatif about the
// loss of each component that the cluster depends on. It adds what other features have observed,
// such as the age of backups. The rules produce findings about single clusters, which a [Report]
// groups by their root cause. A [Runner] keeps the predictions for a cluster while their inputs are
// unchanged, so that repeated requests are cheap.
//
// Start reading at [Analyze] and [Runner]. The user guide is docs/guides/risk-analysis.md.
package risk

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/service"
)

// These are the kinds of risks. The guide describes each of them.
const (
	KindSinglePoint    = "single-point"
	KindWitnessQuorum  = "witness-quorum"
	KindSharedLocation = "shared-location"
	KindNoFailover     = "no-failover"
	KindNoFencing      = "no-fencing"
	KindNoStandby      = "no-standby"
	KindSplitBrain     = "split-brain"
	KindSlowRecovery   = "slow-recovery"
	KindSlowDependency = "slow-dependency"
	KindDataLoss       = "data-loss"
	KindSlowLink       = "slow-link"
	KindOldBackup      = "old-backup"
	KindUntestedBackup = "untested-backup"
	KindShortRetention = "short-retention"
	KindLogicalSlot    = "logical-slot"
	KindOverdueDrill   = "overdue-drill"
	KindDrift          = "drift"
	KindResidency      = "residency"
	KindPowerSupply    = "power-supply"
	KindStorage        = "storage"
	KindContract       = "expired-contract"
	KindRouting        = "single-route"

	KindStorageQuorum   = "storage-quorum"
	KindUnsafeStorage   = "unsafe-storage"
	KindDegradedStorage = "degraded-storage"
)

// Kinds lists all kinds of risks.
var Kinds = []string{
	KindSinglePoint, KindWitnessQuorum, KindNoFailover, KindNoFencing, KindNoStandby, KindSplitBrain,
	KindSlowRecovery, KindSlowDependency, KindDataLoss, KindSlowLink, KindOldBackup, KindUntestedBackup,
	KindShortRetention, KindLogicalSlot, KindOverdueDrill, KindDrift, KindResidency, KindPowerSupply, KindStorage,
	KindContract, KindSharedLocation, KindRouting, KindStorageQuorum, KindUnsafeStorage, KindDegradedStorage,
}

// Item is one root cause with everything that it affects. It is either a risk, or something that
// could not be assessed.
type Item struct {
	ID   string `json:"id" doc:"the ID of the root cause, which stays the same from one analysis to the next, such as single-point/feed:a1"`
	Kind string `json:"kind" doc:"the kind of risk, as listed in docs/guides/risk-analysis.md"`
	// Component is absent for an unknown, and for a slow link.
	Component service.Component `json:"component,omitempty" doc:"the component that causes the risk, as KIND:NAME"`

	Text    string   `json:"text" doc:"one sentence that describes the risk, or what could not be assessed"`
	Details []string `json:"details,omitempty" doc:"up to five observed facts that support this finding"`
	Remedy  string   `json:"remedy" doc:"how to remove the risk, or how to make an assessment possible"`
	Command string   `json:"command,omitempty" doc:"a command that shows details of the risk, or helps to remove it"`

	Related []service.Component `json:"related,omitempty" doc:"other components whose failure would cause the same outage"`

	Tier        string             `json:"tier,omitempty" doc:"the tier of the most important affected service"`
	CostPerHour map[string]float64 `json:"cost_per_hour,omitempty" doc:"the total cost of one hour of downtime of the affected services, by currency; services without a configured cost are omitted"`
	Services    []string           `json:"services" doc:"the affected services, the most important first"`
	Clusters    []string           `json:"clusters,omitempty" doc:"the affected clusters"`
}

// Report is the result of an analysis, limited to what one user may view.
type Report struct {
	AnalyzedAt time.Time `json:"analyzed_at"`
	// Services is the number of services that the report covers.
	Services int    `json:"analyzed_services" doc:"the number of services that the report covers"`
	Risks    []Item `json:"risks" doc:"the risks that were found, ordered by impact, the highest first"`
	Unknown  []Item `json:"unknown" doc:"the possible risks that could not be assessed, ordered by impact, the highest first"`

	UnusedClusters []string `json:"unused_clusters" doc:"the clusters that were not analyzed, because no service depends on them"`
}

// Change is the effect of a configuration change on the risks. If the change only adds services to
// an existing risk, or removes some from it, the item lists only those services.
type Change struct {
	Added   []Item `json:"added"`
	Removed []Item `json:"removed"`
	Unknown []Item `json:"unknown" doc:"the risks that Quorate can neither confirm nor rule out for the new configuration"`
}

// finding is what one rule has found out about one cluster or dependency. Findings with the same ID
// form one [Item].
type finding struct {
	kind string
	// subject completes the ID. It is normally the component, which is then its default.
	subject   string
	component service.Component
	related   []service.Component

	// text is one sentence. It may contain {clusters} and {services}, which are replaced by the
	// names that a user may view. It must name no other service or cluster of a different tenant.
	text                    string
	detail, remedy, command string

	cluster  string   // cluster is "" if the finding concerns no cluster.
	services []string // services is shared, and must not be modified.

	// isImplied is true if another finding has the same root cause. An implied finding creates no
	// item in a report, but can add to the impact of an item.
	isImplied bool
	// needsFullAccess is true if only a user who may view everything may see the cause.
	needsFullAccess bool
}

// This literal does not compile once a field is added, which [finding.equals] must then compare.
var _ = finding{"", "", "", nil, "", "", "", "", "", nil, false, false}

func (f finding) equals(g finding) bool {
	hasSameCause := f.kind == g.kind && f.subject == g.subject && f.component == g.component
	hasSameText := [...]string{f.text, f.detail, f.remedy, f.command} ==
		[...]string{g.text, g.detail, g.remedy, g.command}
	hasSameFlags := f.isImplied == g.isImplied && f.needsFullAccess == g.needsFullAccess
	if !hasSameCause || !hasSameText || !hasSameFlags {
		return false
	}
	return f.cluster == g.cluster && slices.Equal(f.services, g.services) && slices.Equal(f.related, g.related)
}

func (f *finding) id() string {
	if f.subject == "" {
		return riskKey{f.kind, string(f.component)}.id()
	}
	return riskKey{f.kind, f.subject}.id()
}

// riskKey holds the two parts of the ID of a risk.
type riskKey struct{ kind, subject string }

func (k riskKey) id() string { return k.kind + "/" + k.subject }
