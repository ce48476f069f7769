package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service/whatif"
)

// WhatIfBody is the predicted impact of a failure on the services and clusters that the caller may
// view.
type WhatIfBody struct {
	api.Meta
	whatif.Result
}
