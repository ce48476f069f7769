package adminapi

import (
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/membership"
)

// WitnessInfo describes one witness from the point of view of the responding witness.
type WitnessInfo = membership.WitnessInfo

// HardwareBody describes the hardware of the responding witness.
type HardwareBody struct {
	api.Meta
	hw.Report
}

// ApplianceBody contains the appliance settings of the responding witness.
type ApplianceBody struct {
	api.Meta
	hw.Settings
}

// SettingsTrialBody reports the progress of a change of the appliance settings that is being tried.
type SettingsTrialBody struct {
	api.Meta
	Trial *hw.Trial `json:"trial,omitempty" doc:"the new appliance settings that are being tested before they are kept or rolled back; absent if the settings are unchanged"`
}

// WitnessesBody lists the witnesses and, for a membership change, the effects of that change.
type WitnessesBody struct {
	api.Meta
	Leader    string                       `json:"leader,omitempty"`
	Witnesses []WitnessInfo                `json:"witnesses"`
	Verdict   *membership.ChangeEvaluation `json:"verdict,omitempty" doc:"for a request that changes the set of witnesses: the steps of the change and its effect on the quorum"`

	// PendingWitnesses lists witnesses that may join but have not joined yet. It requires
	// unrestricted read permission.
	PendingWitnesses []api.PendingWitness `json:"pending_witnesses,omitempty"`
}

// PlacementCheckBody reports how well the witnesses are placed: their quorum, round-trip times and
// risks.
type PlacementCheckBody struct {
	api.Meta
	Quorum membership.QuorumStatus `json:"quorum"`
	// RoundTrips holds the shortest round-trip times of the last half minute, in seconds, by source
	// and then by destination witness.
	RoundTrips map[string]map[string]float64 `json:"round_trips"`
	Risks      []membership.PlacementRisk    `json:"risks"`
}

// DriftBody lists the differences between the witnesses.
type DriftBody struct {
	api.Meta
	Findings []drift.Difference    `json:"findings" doc:"the differences between the witnesses (drift), with severe differences first"`
	Reports  []drift.WitnessReport `json:"reports" doc:"the data that each witness reported about itself for the comparison"`
}
