package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/api"
)

// BaselinesBody is what is normal, as far as its reader may see it.
type BaselinesBody struct {
	api.Meta
	baseline.Report
}

type baselinesInput struct {
	Name string `query:"name" maxLength:"63" doc:"of a cluster, a check, a host or a witness; without it, the first 200 of all"`
}

func (a *API) listBaselines(ctx context.Context, in *baselinesInput) (BaselinesBody, error) {
	s := a.b.State()
	return BaselinesBody{a.meta(s), a.opts.Baselines(ctx, in.Name, a.sees(ctx, s))}, nil
}
