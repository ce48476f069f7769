package httpapi

import (
	"context"
	"errors"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// renewLeaseBatch processes many lease calls, and checks the permission for each one. A refused call
// gets an error in its own result. An error that concerns this witness, such as a lost quorum, fails
// the whole request, so that the client tries the next witness.
//
// The steps are those of [API.processMemberUpdate], but all sessions are renewed at once. Only a call
// that needs its own request to the Raft leader gets a goroutine. With one goroutine for every call,
// the Raft goroutines of a busy witness would wait behind thousands of others.
func (a *API) renewLeaseBatch(ctx context.Context, in *body[api.BatchRequest]) (api.BatchResponse, error) {
	calls, s := in.Body.Calls, a.backend.State()
	responses, errs := make([]api.LeaseResponse, len(calls)), make([]error, len(calls))
	updates := make([]lease.MemberUpdate, len(calls))
	var waiting panics.Group
	var admitted []int // admitted holds indexes of calls, and sessions holds the sessions of these calls.
	var sessions []int64
	for i := range calls {
		target := access.Target{Cluster: calls[i].Lease, Member: calls[i].Member}
		if errs[i] = a.checkPermission(ctx, s, access.PermissionKeys, target); errs[i] != nil {
			continue
		}
		update := &updates[i]
		*update = a.newMemberUpdate(ctx, calls[i].Lease, &calls[i].LeaseRequest)
		update.Acquire = calls[i].Acquire
		if invalid := lease.ValidateReport(&update.Report); invalid != nil {
			errs[i] = invalid
		} else if refusal, _ := a.findOriginRefusal(s, update); refusal != nil {
			waiting.Go(func() { responses[i], errs[i] = a.processMemberUpdate(ctx, update) })
		} else if errs[i] = a.recordCall(update); errs[i] == nil {
			admitted, sessions = append(admitted, i), append(sessions, update.Session)
		}
	}
	var ttls []int64
	var err error
	if len(sessions) > 0 {
		ttls, err = a.backend.Renew(ctx, sessions...)
	}
	for n, i := range admitted {
		if errs[i] = err; err != nil {
			continue
		}
		if r := a.assessRenewal(&updates[i], ttls[n]); r.needsLeader() {
			waiting.Go(func() { responses[i], errs[i] = a.finishRenewal(ctx, r) })
		} else {
			responses[i], errs[i] = a.finishRenewal(ctx, r)
		}
	}
	waiting.Wait()
	return newBatchResponse(responses, errs)
}

// newBatchResponse combines the outcomes of the calls, or returns the first error that is not a refusal.
func newBatchResponse(responses []api.LeaseResponse, errs []error) (api.BatchResponse, error) {
	out := api.BatchResponse{Results: make([]api.BatchResult, len(errs))}
	for i, err := range errs {
		if err == nil {
			out.Results[i].Response = &responses[i]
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
