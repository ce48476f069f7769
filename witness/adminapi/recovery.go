package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// PlanBody is one plan with its steps, as it could be declared.
type PlanBody struct {
	api.Meta
	Plan      recovery.PlanSpec `json:"plan"`
	Generated bool              `json:"generated" doc:"the steps were generated, because none are configured"`
}
