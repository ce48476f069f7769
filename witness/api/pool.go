package api

import "time"

// Pool is the state of a DNS pool, which is a DNS name that returns its healthy targets.
type Pool struct {
	Name string `json:"name"`
	// Version is the Raft log index of the last change that affects the choice of targets.
	Version uint64 `json:"version"`
	// Targets are in the order of the configuration.
	Targets []PoolTarget `json:"targets"`
	// Chosen lists the targets that the witnesses have selected for DNS responses.
	Chosen []string `json:"chosen,omitempty"`
	// LastChosen lists the targets that were selected before the selection became empty.
	LastChosen []string `json:"last,omitempty"`
	// Index is the Raft log index of the selection, or 0 if the pool has not been evaluated yet.
	Index uint64 `json:"index,omitempty"`
	// Reason explains the selection.
	Reason string `json:"reason,omitempty"`
	// LowTTL is true while the pool uses the lower TTL for degraded operation.
	LowTTL bool `json:"degraded_ttl_active,omitempty"`
	// Overrides are ordered oldest first.
	Overrides []Override `json:"overrides,omitempty"`
	// Since is the time of the selection.
	Since time.Time `json:"since,omitzero"`
}

// PoolTarget is the health of one target of a pool.
type PoolTarget struct {
	Name string `json:"name"`
	// Up is true if the target counts as healthy.
	Up bool `json:"up"`
	// Evaluated is true if Up is the result of health checks, and false if it is only an
	// assumption.
	Evaluated bool `json:"checked,omitempty"`
	// Results has one entry for each witness that has checked the target.
	Results []ProbeResult `json:"results,omitempty"`
	// Since is when Up last changed.
	Since time.Time `json:"since,omitzero"`
}

// ProbeResult is one witness's result of checking a target.
type ProbeResult struct {
	Witness string `json:"witness"`
	// Down is true if the check fails.
	Down bool `json:"down,omitempty"`
	// Detail describes the result for operators.
	Detail string `json:"detail,omitempty"`
	// Since is when the result last changed.
	Since time.Time `json:"since,omitzero"`
}

// Override is an operator's instruction that takes precedence over health checks.
type Override struct {
	// Target is empty if the override applies to the whole pool.
	Target string `json:"target,omitempty"`
	// State is the type of the override. See [PoolOverrideRequest.State].
	State  string `json:"state"`
	By     string `json:"by"`
	Reason string `json:"reason"`
	// Time is when the override was set.
	Time time.Time `json:"time"`
	// Expires is zero if the override lasts until it is cleared.
	Expires time.Time `json:"expires,omitzero"`
}
