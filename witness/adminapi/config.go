package adminapi

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/service/risk"
)

// ConfigBody contains the current configuration and its version.
type ConfigBody struct {
	api.Meta
	Version uint64         `json:"version" doc:"the version of the configuration, which is the Raft log index at which it was applied; 0 if no configuration was ever applied"`
	Config  witness.Config `json:"config" doc:"the current configuration, with its secrets masked"`
}

// ConfigApplyResponse is the response to a request that applies a configuration.
type ConfigApplyResponse struct {
	api.Meta
	Applied bool              `json:"applied" doc:"true if the change was applied; false if this was a dry run, nothing changed, or the change is waiting for approval"`
	Version uint64            `json:"version" doc:"the version of the current configuration"`
	Changes []manifest.Change `json:"changes"`
	Losses  []host.Loss       `json:"losses" doc:"the disruptions that this change causes, such as the loss of fencing or of a DNS name. To accept them, list the 'name' of each entry in the 'confirm' parameter"`

	Risks *risk.Change `json:"risks,omitempty" doc:"the risks to business services that the change would add or remove. Returned only for a dry run, and absent if nothing would change or no business services are configured"`

	Requirements *api.ChangeRequirements `json:"requirements,omitempty" doc:"the conditions that the change must meet to pass change review; absent if the change is not subject to review"`
	Pending      uint64                  `json:"pending,omitempty" doc:"the ID of the change, if it is waiting for approval from a second user"`
	Unreviewed   uint64                  `json:"unreviewed,omitempty" doc:"the ID of the change, if it was applied as an emergency change and a second user must still review it"`
}

// ChangeBody describes one change of the configuration that was subject to change review.
type ChangeBody struct {
	api.Meta
	Change  api.ConfigChange `json:"change"`
	Summary []string         `json:"summary" doc:"the configuration diff, with secrets masked. A long diff is truncated; 'change.differences' has the total number of differences"`

	Changes      []manifest.Change       `json:"changes" doc:"all differences that would be applied if the change were approved; empty unless the change is pending"`
	Losses       []host.Loss             `json:"losses" doc:"the disruptions to running services if the change were approved now; empty unless the change is pending"`
	Requirements *api.ChangeRequirements `json:"requirements,omitempty" doc:"the conditions that the change must meet to pass change review; absent unless the change is pending"`
}

// ConfigCheckResponse is the result of validating a configuration without applying it.
type ConfigCheckResponse struct {
	api.Meta
	Valid   bool              `json:"valid"`
	Errors  api.ConfigErrors  `json:"errors"`
	Changes []manifest.Change `json:"changes" doc:"the differences from the current configuration"`
	Losses  []host.Loss       `json:"losses" doc:"the disruptions that this change would cause, such as the loss of fencing or of a DNS name. To apply the change, list the 'name' of each entry in the 'confirm' parameter"`

	// Warnings lists, for a valid configuration, single points of failure for fencing, and DNS
	// records whose target does not exist.
	Warnings api.ConfigErrors `json:"warnings"`

	UncheckedDevices []string `json:"unchecked_devices,omitempty" doc:"the names of the fence devices that could not be checked; the warnings give the reasons"`

	ReceiverTests map[string]bool `json:"receiver_tests,omitempty" doc:"a map from the name of each tested alert receiver to whether it passed the connection test; the errors and warnings give the reasons for a failure"`
}
