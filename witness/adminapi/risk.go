package adminapi

import (
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service/risk"
)

// RisksBody is the risk analysis of the services that the caller may view.
type RisksBody struct {
	api.Meta
	risk.Report
}

// RiskHistoryBody lists when risks were opened and closed.
type RiskHistoryBody struct {
	api.Meta
	Complete bool         `json:"complete" doc:"false if risks may be missing, because recording started later than the requested period or a size limit was reached"`
	Periods  []RiskPeriod `json:"periods" doc:"in the order in which the risks were opened"`
}

// RiskPeriod is one period during which a risk existed.
type RiskPeriod struct {
	ID       string    `json:"id"`
	Kind     string    `json:"kind"`
	Text     string    `json:"text" doc:"the explanation at the time when the risk was opened"`
	Tier     string    `json:"tier,omitempty"`
	Services []string  `json:"services" doc:"up to 50 of the services that were affected at that time"`
	OpenedAt time.Time `json:"opened_at"`
	ClosedAt time.Time `json:"closed_at,omitzero" doc:"absent while the risk is open"`
}
