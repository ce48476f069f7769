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
	Complete bool         `json:"complete" doc:"true if the risk history covers the whole requested period. It can be incomplete for three reasons: recording began too late, the history reached its size limit, or the witnesses were restored from a backup"`
	Periods  []RiskPeriod `json:"periods" doc:"the periods during which each risk existed, ordered by their start"`
}

// RiskPeriod is one period during which a risk existed.
type RiskPeriod struct {
	ID       string    `json:"id"`
	Kind     string    `json:"kind"`
	Text     string    `json:"text" doc:"the description of the risk, as it was when the risk appeared"`
	Tier     string    `json:"tier,omitempty"`
	Services []string  `json:"services" doc:"the services that the risk affected when it appeared (at most 50)"`
	OpenedAt time.Time `json:"opened_at"`
	ClosedAt time.Time `json:"closed_at,omitzero" doc:"when the risk was resolved; absent if the risk still exists"`
}
