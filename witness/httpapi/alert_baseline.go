package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness/adminapi"
)

type baselinesInput struct {
	Name string `query:"name" maxLength:"63" doc:"cluster, check, host or witness whose normal measured values (baselines) to return. If omitted, the first 200 baselines are returned"`
}

// listBaselines returns the normal values that were measured for network paths and databases, as
// far as the caller may read them.
func (a *API) listBaselines(ctx context.Context, in *baselinesInput) (adminapi.BaselinesBody, error) {
	s := a.backend.State()
	return adminapi.BaselinesBody{
		Meta:   a.metaOf(s),
		Report: a.opts.Baselines(ctx, in.Name, a.newReadFilter(ctx, s)),
	}, nil
}
