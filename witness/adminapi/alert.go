package adminapi

import (
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/api"
)

// AlertReviewBody is what came of the alerts of a month.
type AlertReviewBody struct {
	api.Meta
	alert.Review
}

// BaselinesBody is what is normal, as far as its reader may see it.
type BaselinesBody struct {
	api.Meta
	baseline.Report
}
