package adminapi

import (
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/api"
)

// AlertReviewBody summarizes the alerts of one month and their outcomes.
type AlertReviewBody struct {
	api.Meta
	alert.Review
}

// BaselinesBody contains the baselines (the normal values of measurements) that the caller may see.
type BaselinesBody struct {
	api.Meta
	baseline.Report
}
