package api

import "time"

// PendingFence describes a primary whose lease has ended, but which has not been fenced yet. No
// other member can be promoted during this time.
type PendingFence struct {
	// Index is the Raft log index at which the lease ended.
	Index uint64 `json:"index"`
	// Cause tells how the lease ended: lease-expired, lease-revoked, fast or operator.
	Cause string `json:"cause"`
	// Host is the host that must be confirmed off.
	Host string `json:"host"`
	// Action is the ID of the pending power-off, or "".
	Action string `json:"action,omitempty"`
	// Attempts counts the power-offs that ended without confirmation.
	Attempts  int    `json:"attempts"`
	BlockedBy string `json:"blocked_by,omitempty" doc:"the rule that blocks the failover"`
	LastError string `json:"last_error,omitempty" doc:"the error that prevented the last fencing attempt from confirming that the host is off"`
}

// Release describes how the last epoch ended. An epoch is the period in which one member is the
// primary.
type Release struct {
	Epoch uint64 `json:"epoch"`
	// Member was the primary of the epoch.
	Member string `json:"member"`
	// Evidence is the reason why it was safe to end the epoch.
	Evidence Evidence `json:"grade"`
	// Index is the Raft log index at which the epoch ended.
	Index  uint64 `json:"index"`
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Failed is true if the primary released its lease after the failure that Reason describes.
	Failed bool `json:"failed,omitempty"`
	// Text describes the release for operators.
	Text string `json:"text"`
}

// Maintenance records who paused automatic failover, and why.
type Maintenance struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
}

// Transition is one failover or switchover. docs/reference/health.md explains its phases.
type Transition struct {
	// ID is the Raft log index at which the transition started.
	ID uint64 `json:"id"`
	// Kind is the type of the transition, such as failover, switchover or handover.
	Kind string `json:"kind"`
	// From is the previous primary.
	From string `json:"from,omitempty"`
	// To is the intended successor at first, and the actual successor at the end.
	To string `json:"to,omitempty"`
	// Epoch and NewEpoch are the cluster's promotion counter before and after the transition.
	Epoch    uint64 `json:"epoch"`
	NewEpoch uint64 `json:"new_epoch,omitempty"`
	// State is running, blocked, completed or failed.
	State string `json:"state"`
	// By, Reason and Ticket come from the request that started the transition, if any.
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	Ticket string `json:"ticket,omitempty"`
	// Request is the ID of the switchover request, or 0.
	Request uint64 `json:"request,omitempty"`
	// Phases are in chronological order.
	Phases            []Phase  `json:"phases"`
	Blackout          bool     `json:"blackout,omitempty" doc:"true if all witnesses were down during part of the failover or switchover. The durations are then based on system clocks and may be less accurate"`
	Outage            Duration `json:"outage_seconds,omitempty" doc:"how long clients could not write, if that was observed"`
	OutageUncertainty Duration `json:"outage_within_seconds,omitempty" doc:"the uncertainty of the field 'outage_seconds'; the real outage may have been shorter by up to this many seconds"`
	Duration          Duration `json:"duration_seconds" doc:"the total duration of the failover or switchover, from its first phase to its last"`
}

// Phase is one point in a failover or switchover.
type Phase struct {
	Name        string    `json:"name"`
	Time        time.Time `json:"time"`
	Offset      Duration  `json:"offset" doc:"the time since the first phase of the failover or switchover, measured with a monotonic clock"`
	Uncertainty Duration  `json:"within,omitempty" doc:"the measurement uncertainty of the time in the field 'offset'"`
	// Index is the Raft log index at which the phase was recorded.
	Index uint64 `json:"index"`
	// Text describes the phase for operators.
	Text string `json:"text"`
	// Rule and Findings are set only if a decision caused the phase. They give the deciding rule
	// and all rules that were evaluated.
	Rule     string    `json:"rule,omitempty"`
	Findings []Finding `json:"rules,omitempty"`
}

// Phase returns the last phase with the given name, or nil.
func (r *Transition) Phase(name string) *Phase {
	for i := len(r.Phases) - 1; i >= 0; i-- {
		if r.Phases[i].Name == name {
			return &r.Phases[i]
		}
	}
	return nil
}

// OutageObserved reports whether the witnesses observed both the last write before the outage and
// the first write after it.
func (r *Transition) OutageObserved() bool {
	return r.Phase("last-write") != nil && r.Phase("writable") != nil
}
