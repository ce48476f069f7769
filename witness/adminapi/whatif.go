package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// WhatIfBody is the predicted impact of a failure on the services and clusters that the caller may
// view.
type WhatIfBody struct {
	api.Meta
	whatif.Result
}

// WhatIfComponentsBody lists the components whose loss the caller may simulate.
type WhatIfComponentsBody struct {
	api.Meta
	Components []service.Component `json:"components" doc:"the components whose failure you can simulate, in sorted order. Each has the form KIND:NAME, such as cluster:orders"`
}
