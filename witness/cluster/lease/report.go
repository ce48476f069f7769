package lease

import "github.com/quorate/quorate/witness/api"

// MemberReport is the status that a member sends with each request. It is the stored form of
// [api.MemberReport], which documents the protocol. An epoch is the term of one primary.
type MemberReport struct {
	// Ready is true for a healthy primary, and for a replica that can be promoted.
	Ready bool `json:"ready,omitempty"`
	// Primary is true while the service accepts writes.
	Primary bool `json:"primary,omitempty"`
	// Reason says why the member is not ready.
	Reason string `json:"why,omitempty"`
	// Unchecked says why a running primary cannot be checked. It never causes a failover.
	Unchecked string `json:"unchecked,omitempty"`
	// Failure is the failure that caused a release. It is empty if the release was planned.
	Failure string `json:"failure,omitempty"`
	// Warnings lists questionable settings. They affect no decision.
	Warnings []string `json:"warnings,omitempty"`
	// WritesBlocked says why the primary accepts no writes, if a failover would not fix the cause.
	WritesBlocked string `json:"writes_blocked,omitempty"`
	// Unreachable lists the members whose service the primary cannot connect to.
	Unreachable []string `json:"unreachable,omitempty"`
	// Maintenance is true if the member knows that the cluster is in maintenance mode.
	Maintenance bool `json:"maintenance,omitempty"`
	// MayBePrimary is true if the member has no lease, and its service accepts writes or has not
	// been checked.
	MayBePrimary bool `json:"may_be_primary,omitempty"`
	// Position is the data that the member has received, whether applied or not. It is empty for a
	// service without data.
	Position api.Position `json:"position,omitempty"`
	// CurrentHistory is the history in Position that continues all the others, or "" if the
	// histories are independent; see [MemberReport.MinimalPosition].
	CurrentHistory string `json:"current_history,omitempty"`
	// Follows is the epoch of the primary from which the member replicates without having diverged,
	// or 0.
	Follows uint64 `json:"follows,omitempty"`
	// After is the epoch that the member knew to have ended before it read Position.
	After uint64 `json:"after,omitempty"`
	// LostWrites describes the writes of this former primary that the new primary lacks.
	LostWrites string `json:"lost,omitempty"`
	// LinkError says why a replica is not connected to the primary.
	LinkError string `json:"link_error,omitempty"`
	// ApplyLag is the time, in seconds, for which received changes have been waiting to be applied.
	ApplyLag int64 `json:"apply_lag,omitempty"`
	// NoFailover says why the member must not be promoted without an operator's override.
	NoFailover string `json:"no_failover,omitempty"`
	// Unreplicated says why the primary may have writes that its replicas lack, regardless of their
	// positions.
	Unreplicated string `json:"unreplicated,omitempty"`
	// HasAllWrites is true if a restarted primary still has every write that it has replicated,
	// although Position is only a lower bound.
	HasAllWrites bool `json:"has_all_writes,omitempty"`
	// Failsafe is the member's status in failsafe mode. It is zero if the member does not take
	// part.
	Failsafe FailsafeReport `json:"failsafe,omitzero"`
	// Component and Conflicts are set only by the members of a multi-primary pair.
	Component Component `json:"component,omitzero"`
	Conflicts Conflicts `json:"conflicts,omitzero"`
	// Mode is the primary's replication mode. Empty means asynchronous replication.
	Mode api.ReplicationMode `json:"mode,omitempty"`
	// Seq orders the reports of a session. A report with a lower value than the stored one is
	// ignored.
	Seq uint64 `json:"seq,omitempty"`
	// SelfFencing is the method that stops the service if the agent hangs. Empty means none.
	SelfFencing api.SelfFencingMethod `json:"guard,omitempty"`
	// SelfFencingTimeout is the time, in seconds after the lease expires, by which self-fencing has
	// stopped the service.
	SelfFencingTimeout int64 `json:"within,omitempty"`
	// StartsReadOnly is true if, after a boot, the service accepts no writes until it acquires the
	// lease.
	StartsReadOnly bool `json:"starts_read_only,omitempty"`
}

// MinimalPosition returns the position that a member must cover to have all data of this report. It
// omits the histories that CurrentHistory continues. A member may stop reporting those at any time,
// so their absence must not count as lost data.
func (r *MemberReport) MinimalPosition() api.Position {
	if offset := r.Position[r.CurrentHistory]; r.CurrentHistory != "" && offset > 0 {
		return api.Position{r.CurrentHistory: offset}
	}
	return r.Position
}

// hasAllDataOf reports whether the member with this report has all data that another report shows.
func (r *MemberReport) hasAllDataOf(other *MemberReport) bool {
	return r.Position.Covers(other.MinimalPosition())
}

// FailsafeReport is the stored form of [api.FailsafeReport], which documents the fields.
type FailsafeReport struct {
	Port       uint16 `json:"port,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
	Reached    bool   `json:"reached,omitempty"`
	Error      string `json:"error,omitempty"`
	Active     bool   `json:"active,omitempty"`
	Stopped    uint64 `json:"stopped,omitempty"`
	Remaining  int64  `json:"remaining,omitempty"` // Remaining is in milliseconds.
}
