package api

import "time"

// Pool is the state of a DNS pool.
type Pool struct {
	Name       string       `json:"name"`
	Version    uint64       `json:"version"`
	Targets    []PoolTarget `json:"targets"`
	Chosen     []string     `json:"chosen,omitempty"`
	LastChosen []string     `json:"last,omitempty"`
	Index      uint64       `json:"index,omitempty"`
	Reason     string       `json:"reason,omitempty"`
	LowTTL     bool         `json:"degraded_ttl_active,omitempty"`
	Overrides  []Override   `json:"overrides,omitempty"`
	Since      time.Time    `json:"since,omitzero"`
}

// PoolTarget is the health of one target of a pool.
type PoolTarget struct {
	Name      string        `json:"name"`
	Up        bool          `json:"up"`
	Evaluated bool          `json:"checked,omitempty"`
	Results   []ProbeResult `json:"results,omitempty"`
	Since     time.Time     `json:"since,omitzero"`
}

// ProbeResult is one witness's result of checking a target.
type ProbeResult struct {
	Witness string    `json:"witness"`
	Down    bool      `json:"down,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Since   time.Time `json:"since,omitzero"`
}

// Override is an operator's instruction that takes precedence over health checks.
type Override struct {
	Target  string    `json:"target,omitempty"`
	State   string    `json:"state"`
	By      string    `json:"by"`
	Reason  string    `json:"reason"`
	Time    time.Time `json:"time"`
	Expires time.Time `json:"expires,omitzero"`
}
