package lease

import "github.com/quorate/quorate/witness/api"

// MemberReport is the stored form of [api.MemberReport], which documents the fields.
type MemberReport struct {
	Ready              bool                  `json:"ready,omitempty"`
	Primary            bool                  `json:"primary,omitempty"`
	Reason             string                `json:"why,omitempty"`
	Unchecked          string                `json:"unchecked,omitempty"`
	Failure            string                `json:"failure,omitempty"`
	Warnings           []string              `json:"warnings,omitempty"`
	WritesBlocked      string                `json:"writes_blocked,omitempty"`
	Unreachable        []string              `json:"unreachable,omitempty"`
	Maintenance        bool                  `json:"maintenance,omitempty"`
	MayBePrimary       bool                  `json:"may_be_primary,omitempty"`
	Position           api.Position          `json:"position,omitempty"`
	Follows            uint64                `json:"follows,omitempty"`
	After              uint64                `json:"after,omitempty"`
	LostWrites         string                `json:"lost,omitempty"`
	LinkError          string                `json:"link_error,omitempty"`
	ApplyLag           int64                 `json:"apply_lag,omitempty"`
	NoFailover         string                `json:"no_failover,omitempty"`
	Unreplicated       string                `json:"unreplicated,omitempty"`
	HasAllWrites       bool                  `json:"has_all_writes,omitempty"`
	Failsafe           FailsafeReport        `json:"failsafe,omitzero"`
	Mode               api.ReplicationMode   `json:"mode,omitempty"`
	Seq                uint64                `json:"seq,omitempty"`
	SelfFencing        api.SelfFencingMethod `json:"guard,omitempty"`
	SelfFencingTimeout int64                 `json:"within,omitempty"`
	StartsReadOnly     bool                  `json:"starts_read_only,omitempty"`
}

// FailsafeReport is the stored form of [api.FailsafeReport].
type FailsafeReport struct {
	Port       uint16 `json:"port,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
	Reached    bool   `json:"reached,omitempty"`
	Error      string `json:"error,omitempty"`
	Active     bool   `json:"active,omitempty"`
	Stopped    uint64 `json:"stopped,omitempty"`
	Remaining  int64  `json:"remaining,omitempty"` // milliseconds
}
