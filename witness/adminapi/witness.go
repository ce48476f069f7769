package adminapi

import (
	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/member"
)

// NodeMember is one witness as another one sees it.
type NodeMember = member.NodeMember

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

// TrialBody says how a change does.
type TrialBody struct {
	api.Meta
	Trial *hw.Trial `json:"trial,omitempty" doc:"absent if nothing is different"`
}

// MembersBody has the witnesses, and what a change of them leads to.
type MembersBody struct {
	api.Meta
	Leader  string                `json:"leader,omitempty"`
	Members []NodeMember          `json:"members"`
	Verdict *member.MemberVerdict `json:"verdict,omitempty" doc:"of a change"`

	Entrants []api.Entrant `json:"entrants,omitempty" doc:"who could come in and has not yet; for those who may read everything"`
}

// MemberCheck says how well the witnesses are placed.
type MemberCheck struct {
	api.Meta
	Quorum member.QuorumStatus           `json:"quorum"`
	Trips  map[string]map[string]float64 `json:"round_trips" doc:"shortest round trips of the last half minute in seconds, by who measured and to whom"`
	Risks  []member.PlacementRisk        `json:"risks"`
}

// DriftBody is what is different between the witnesses.
type DriftBody struct {
	api.Meta
	Findings []drift.Difference `json:"findings" doc:"the grave ones first; none if the witnesses are alike"`
	Reports  []drift.Self       `json:"reports" doc:"what each witness says of itself"`
}
