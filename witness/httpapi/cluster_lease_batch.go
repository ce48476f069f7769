package httpapi

import (
	"context"
	"errors"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// renewLeaseBatch processes many lease calls concurrently, and checks the permission for each one.
// A refused call gets an error in its own result. An error that concerns this witness, such as a
// lost quorum, fails the whole request, so that the client tries the next witness.
func (a *API) renewLeaseBatch(ctx context.Context, in *body[api.BatchRequest]) (api.BatchResponse, error) {
	calls, s := in.Body.Calls, a.backend.State()
	out, errs := api.BatchResponse{Results: make([]api.BatchResult, len(calls))}, make([]error, len(calls))
	var all panics.Group
	for i := range calls {
		target := access.Target{Cluster: calls[i].Lease, Member: calls[i].Member}
		if errs[i] = a.checkPermission(ctx, s, access.PermissionKeys, target); errs[i] != nil {
			continue
		}
		all.Go(func() {
			m := a.newMemberUpdate(ctx, calls[i].Lease, &calls[i].LeaseRequest)
			m.Acquire = calls[i].Acquire
			if answer, err := a.processMemberUpdate(ctx, m); err != nil {
				errs[i] = err
			} else {
				out.Results[i].Response = &answer
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		if err == nil {
			continue
		}
		e, ok := errors.AsType[*entry.Error](err)
		if !ok || e.Code == entry.CodeNoQuorum || e.Code == entry.CodeInternal {
			return api.BatchResponse{}, err
		}
		out.Results[i].Error = &api.BatchError{Code: e.Code, Rule: e.Rule, Message: e.Msg}
	}
	return out, nil
}
