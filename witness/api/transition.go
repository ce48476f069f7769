package api

import "time"

// PendingFence describes a failed primary that has not been fenced yet.
type PendingFence struct {
	Index     uint64 `json:"index"`
	Cause     string `json:"cause"`
	Host      string `json:"host"`
	Action    string `json:"action,omitempty"`
	Attempts  int    `json:"attempts"`
	BlockedBy string `json:"blocked_by,omitempty" doc:"the rule that blocks the failover"`
	LastError string `json:"last_error,omitempty" doc:"why the last attempt was not confirmed"`
}

// Release describes how the last epoch ended.
type Release struct {
	Epoch    uint64   `json:"epoch"`
	Member   string   `json:"member"`
	Evidence Evidence `json:"grade"`
	Index    uint64   `json:"index"`
	By       string   `json:"by,omitempty"`
	Reason   string   `json:"reason,omitempty"`
	Failed   bool     `json:"failed,omitempty"`
	Text     string   `json:"text"`
}

// Maintenance says who paused automatic failover, and why.
type Maintenance struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
}

// Transition is one failover or switchover. docs/reference/health.md explains its phases.
type Transition struct {
	ID                uint64   `json:"id"`
	Kind              string   `json:"kind"`
	From              string   `json:"from,omitempty"`
	To                string   `json:"to,omitempty"`
	Epoch             uint64   `json:"epoch"`
	NewEpoch          uint64   `json:"new_epoch,omitempty"`
	State             string   `json:"state"`
	By                string   `json:"by,omitempty"`
	Reason            string   `json:"reason,omitempty"`
	Ticket            string   `json:"ticket,omitempty"`
	Request           uint64   `json:"request,omitempty"`
	Phases            []Phase  `json:"phases"`
	Blackout          bool     `json:"blackout,omitempty" doc:"all witnesses were down for a while, so the durations come from wall clocks"`
	Outage            Duration `json:"outage_seconds,omitempty" doc:"how long clients could not write, if that was observed"`
	OutageUncertainty Duration `json:"outage_within_seconds,omitempty" doc:"how much shorter the outage may have been"`
	Duration          Duration `json:"duration_seconds" doc:"the time from the first phase to the last"`
}

// Phase is one point in a failover or switchover.
type Phase struct {
	Name        string    `json:"name"`
	Time        time.Time `json:"time"`
	Offset      Duration  `json:"offset" doc:"the time since the first phase, by a monotonic clock"`
	Uncertainty Duration  `json:"within,omitempty" doc:"the uncertainty of the offset"`
	Index       uint64    `json:"index"`
	Text        string    `json:"text"`
	Rule        string    `json:"rule,omitempty"`
	Findings    []Finding `json:"rules,omitempty"`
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

// OutageObserved reports whether the witnesses saw both the last write and the first write after it.
func (r *Transition) OutageObserved() bool {
	return r.Phase("last-write") != nil && r.Phase("writable") != nil
}
