package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness/adminapi"
)

type baselinesInput struct {
	Name string `query:"name" maxLength:"63" doc:"name of a cluster, check, host or witness; if omitted, the first 200 baselines are returned"`
}

func (a *API) listBaselines(ctx context.Context, in *baselinesInput) (adminapi.BaselinesBody, error) {
	s := a.b.State()
	return adminapi.BaselinesBody{Meta: a.meta(s), Report: a.opts.Baselines(ctx, in.Name, a.sees(ctx, s))}, nil
}
