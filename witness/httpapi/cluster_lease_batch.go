package httpapi

import (
	"context"
	"errors"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// MaxBatch is how many calls one request may have.
const MaxBatch = 200

// BatchCall is a renewal among others.
type BatchCall struct {
	Lease   string `json:"lease" maxLength:"63"`
	Acquire bool   `json:"acquire,omitempty" doc:"it is an acquire"`
	lease.Call
}

// Batch is for a program with many leases.
type Batch struct {
	Calls []BatchCall `json:"calls" minItems:"1" maxItems:"200"`
}

// BatchAnswers has one for each call, in their order.
type BatchAnswers struct {
	Meta
	Answers []BatchAnswer `json:"answers"`
}

// BatchAnswer has one of the two.
type BatchAnswer struct {
	Answer *lease.Answer `json:"answer,omitempty"`
	Error  *BatchError   `json:"error,omitempty"`
}

// BatchError is what the call by itself would have been refused with.
type BatchError struct {
	Code    entry.Code `json:"code"`
	Rule    string     `json:"rule,omitempty"`
	Message string     `json:"message"`
}

// renewAll fails as a whole for what is about this witness and not about a call, so that the next one is asked.
func (a *API) renewAll(ctx context.Context, in *body[Batch]) (BatchAnswers, error) {
	calls, s := in.Body.Calls, a.b.State()
	out, errs := BatchAnswers{Answers: make([]BatchAnswer, len(calls))}, make([]error, len(calls))
	var all panics.Group
	for i := range calls {
		target := access.Target{Cluster: calls[i].Lease, Member: calls[i].Member}
		if errs[i] = a.permit(ctx, s, access.MayUseKeys, target); errs[i] != nil {
			continue
		}
		all.Go(func() {
			m := a.said(ctx, calls[i].Lease, &calls[i].Call)
			m.Acquire = calls[i].Acquire
			if answer, err := a.hear(ctx, m); err != nil {
				errs[i] = err
			} else {
				out.Answers[i].Answer = &answer
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		if e, ok := errors.AsType[*entry.Error](err); ok && e.Code != entry.CodeNoQuorum && e.Code != entry.CodeInternal {
			out.Answers[i].Error = &BatchError{Code: e.Code, Rule: e.Rule, Message: e.Msg}
		} else if err != nil {
			return BatchAnswers{}, err
		}
	}
	return out, nil
}
