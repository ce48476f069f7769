package api

import "time"

// ConfigChange is a change of the configuration that was subject to change review.
type ConfigChange struct {
	ID        uint64    `json:"id"`
	Status    string    `json:"status" doc:"the status of the change; 'pending' means that it waits for approval, and 'unreviewed' that it was applied in an emergency and waits for a review"`
	Emergency bool      `json:"emergency,omitempty" doc:"true for an emergency change, which skips the ticket, approval and freezes; a second user reviews it afterwards"`
	By        string    `json:"by" doc:"the author"`
	Principal string    `json:"principal,omitempty" doc:"the account with which the author authenticated"`
	Reason    string    `json:"reason,omitempty"`
	Ticket    string    `json:"ticket,omitempty"`
	Submitted time.Time `json:"submitted,omitzero"`
	Expires   time.Time `json:"expires,omitzero" doc:"when a pending change expires"`

	BaseVersion  uint64 `json:"base_version" doc:"the configuration version that the change modifies"`
	Version      uint64 `json:"version,omitempty" doc:"the configuration version that the change created; absent if it was not applied"`
	Differences  int    `json:"differences" doc:"the number of differences from the base version; 0 for a restore of the witnesses, whose differences are unknown"`
	RestoredFrom string `json:"restored_from,omitempty" doc:"what the witnesses were restored from; present only if the change is a restore"`

	Decision *ChangeDecision `json:"decision,omitempty" doc:"the approval, rejection or review; absent if there was none"`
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
	Freezes  []string `json:"freezes" doc:"the change freezes that keep the change from taking effect now"`
}

// ChangesBody lists the open changes and the most recent closed ones, newest first.
type ChangesBody struct {
	Meta
	Enabled bool           `json:"enabled" doc:"true if the current configuration turns change review on"`
	Changes []ConfigChange `json:"changes"`
}
