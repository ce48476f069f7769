package httpapi

import (
	"context"
	"errors"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// renewAll fails as a whole for what is about this witness and not about a call, so that the next one is asked.
func (a *API) renewAll(ctx context.Context, in *body[api.BatchRequest]) (api.BatchResponse, error) {
	calls, s := in.Body.Calls, a.b.State()
	out, errs := api.BatchResponse{Results: make([]api.BatchResult, len(calls))}, make([]error, len(calls))
	var all panics.Group
	for i := range calls {
		target := access.Target{Cluster: calls[i].Lease, Member: calls[i].Member}
		if errs[i] = a.permit(ctx, s, access.PermissionKeys, target); errs[i] != nil {
			continue
		}
		all.Go(func() {
			m := a.said(ctx, calls[i].Lease, &calls[i].LeaseRequest)
			m.Acquire = calls[i].Acquire
			if answer, err := a.hear(ctx, m); err != nil {
				errs[i] = err
			} else {
				out.Results[i].Response = &answer
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		if e, ok := errors.AsType[*entry.Error](err); ok && e.Code != entry.CodeNoQuorum && e.Code != entry.CodeInternal {
			out.Results[i].Error = &api.BatchError{Code: e.Code, Rule: e.Rule, Message: e.Msg}
		} else if err != nil {
			return api.BatchResponse{}, err
		}
	}
	return out, nil
}
