package adminapi

import (
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/membership"
)

// WitnessInfo is one witness as another one sees it.
type WitnessInfo = membership.WitnessInfo

// HardwareBody is the machine under the witness that answers.
type HardwareBody struct {
	api.Meta
	hw.Report
}

// ApplianceBody has the settings of the witness that answers.
type ApplianceBody struct {
	api.Meta
	hw.Settings
}

// SettingsTrialBody says how a change does.
type SettingsTrialBody struct {
	api.Meta
	Trial *hw.Trial `json:"trial,omitempty" doc:"the change that is being tried; absent if the settings are unchanged"`
}

// WitnessesBody has the witnesses, and what a change of them leads to.
type WitnessesBody struct {
	api.Meta
	Leader    string                       `json:"leader,omitempty"`
	Witnesses []WitnessInfo                `json:"witnesses"`
	Verdict   *membership.ChangeEvaluation `json:"verdict,omitempty" doc:"for a membership change: its steps and its effect on the quorum"`

	PendingWitnesses []api.PendingWitness `json:"pending_witnesses,omitempty" doc:"witnesses that may join but have not joined yet; requires unrestricted read permission"`
}

// PlacementCheckBody says how well the witnesses are placed.
type PlacementCheckBody struct {
	api.Meta
	Quorum     membership.QuorumStatus       `json:"quorum"`
	RoundTrips map[string]map[string]float64 `json:"round_trips" doc:"the shortest round-trip times of the last half minute, in seconds, by source and then by destination witness"`
	Risks      []membership.PlacementRisk    `json:"risks"`
}

// DriftBody is what is different between the witnesses.
type DriftBody struct {
	api.Meta
	Findings []drift.Difference    `json:"findings" doc:"the differences between the witnesses, severe ones first"`
	Reports  []drift.WitnessReport `json:"reports" doc:"the report of each witness about itself"`
}
