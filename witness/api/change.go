package api

import "time"

// ConfigChange is a change of the configuration that was subject to change review.
type ConfigChange struct {
	ID        uint64    `json:"id"`
	Status    string    `json:"status" doc:"the status of the change. 'pending' means that the change is waiting for approval. 'unreviewed' means that it was applied in an emergency and is waiting for a review"`
	Emergency bool      `json:"emergency,omitempty" doc:"true for an emergency change. Such a change needs no ticket or approval, and is applied even during a change freeze. A second user reviews it afterwards"`
	By        string    `json:"by" doc:"the author"`
	Principal string    `json:"principal,omitempty" doc:"the account with which the author authenticated"`
	Reason    string    `json:"reason,omitempty"`
	Ticket    string    `json:"ticket,omitempty"`
	Submitted time.Time `json:"submitted,omitzero"`
	Expires   time.Time `json:"expires,omitzero" doc:"when a pending change expires"`

	BaseVersion  uint64 `json:"base_version" doc:"the configuration version on which the change is based"`
	Version      uint64 `json:"version,omitempty" doc:"the configuration version that the change created; absent if it was not applied"`
	Differences  int    `json:"differences" doc:"the number of differences between the old and the new configuration. It is always 0 if the change records a restore of the witnesses' data"`
	RestoredFrom string `json:"restored_from,omitempty" doc:"the source from which the witnesses' data was restored. The field is present only if the change records such a restore"`

	Decision *ChangeDecision `json:"decision,omitempty" doc:"the user who approved, rejected or reviewed the change, with the time and the reason; absent if no user has done so"`
}

// ChangeDecision records who approved, rejected or reviewed a change.
type ChangeDecision struct {
	By     string    `json:"by"`
	Reason string    `json:"reason"`
	At     time.Time `json:"at,omitzero"`
}

// ChangeRequirements is what change review demands of one change.
type ChangeRequirements struct {
	Ticket   bool     `json:"ticket" doc:"true if the change must name a ticket"`
	Approval bool     `json:"approval" doc:"true if a second user must approve the change"`
	Freezes  []string `json:"freezes" doc:"the active change freezes (periods in which changes are not allowed) that block this change"`
}

// ChangesBody lists the open changes and the most recent closed ones, newest first.
type ChangesBody struct {
	Meta
	Enabled bool           `json:"enabled" doc:"true if review of configuration changes (the change_review setting) is enabled"`
	Changes []ConfigChange `json:"changes"`
}
