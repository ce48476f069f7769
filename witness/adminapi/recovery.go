package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// PlanBody contains one recovery plan with its steps, in the form that the configuration accepts.
type PlanBody struct {
	api.Meta
	Plan      recovery.PlanSpec `json:"plan"`
	Generated bool              `json:"generated" doc:"true if Quorate generated the steps because the plan's configuration lists none"`
}
