package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

type requestOutput struct {
	Status int
	Body   adminapi.RequestStatusBody
}

type switchoverInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	IdempotencyInput
	Body api.SwitchoverRequest
}

func (in *switchoverInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

type requestInput struct {
	ID   uint64 `path:"id"`
	Wait string `query:"wait" doc:"how long to wait for the request to finish, such as 30s (at most 5m). With index or If-None-Match, wait for a change instead"`
	ReadInput
}

func (in *requestInput) target(s *witness.State) access.Target {
	return ofOrder(s, strconv.FormatUint(in.ID, 10))
}

func (a *API) switchover(ctx context.Context, in *switchoverInput) (*requestOutput, error) {
	o := in.Body
	timeout, err := parseTimeout(o.Timeout)
	if err != nil {
		return nil, err
	}
	return a.order(ctx, in.IdempotencyInput, o.Wait, sign(ctx, o.By, o.Reason).request(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: in.Cluster, To: o.To, Reason: o.Reason, IdempotencyKey: o.IdempotencyKey, Override: o.Override, Timeout: timeout,
	}))
}

func (a *API) getRequest(ctx context.Context, in *requestInput) (adminapi.RequestStatusBody, error) {
	return a.waitFor(ctx, in.Wait, func() (uint64, error) {
		_, err := a.read(ctx, in.Consistent)
		return in.ID, err
	})
}

// waitFor awaits the request that begin names. Who waits takes a place first: who is refused one has ordered nothing.
func (a *API) waitFor(ctx context.Context, wait string, begin func() (id uint64, err error)) (adminapi.RequestStatusBody, error) {
	d, err := parseWait(wait)
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	if d > 0 {
		release, err := a.slot(ctx)
		if err != nil {
			return adminapi.RequestStatusBody{}, err
		}
		defer release()
	}
	id, err := begin()
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	return a.await(ctx, id, d)
}

// explain returns the command that shows why a request ended without success,
// or "".
func (a *API) explain(r *cluster.Request) string {
	name := cmp.Or(r.Cluster, a.clusterOn(r.Host))
	switch {
	case r.Status == cluster.StatusFailed && r.Kind == cluster.RequestSwitchover:
		return "witnessctl cluster history " + name + " --id last"
	case r.Status == cluster.StatusFailed:
		return "witnessctl fence status " + r.Host
	case r.Status == cluster.StatusRefused && name != "" && !strings.HasPrefix(r.Rule, "request."): // those are not about the cluster
		return "witnessctl cluster explain " + name
	}
	return ""
}

// await returns a request when it is over, or as it is after wait, for which the
// caller has a place.
func (a *API) await(ctx context.Context, id uint64, wait time.Duration) (adminapi.RequestStatusBody, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var s *witness.State
	var r *cluster.Request
	_ = a.until(ctx, func(now *witness.State) bool { // when the time is over, it is shown as it is
		s, r = now, now.Request(id)
		return r == nil || wait == 0 || !r.IsOpen() || r.Status == cluster.StatusAwaitingApproval // for a person: that may take long
	})
	if r == nil {
		return adminapi.RequestStatusBody{}, noRequest(id)
	}
	m := a.meta(s)
	return adminapi.RequestStatusBody{Meta: m, RequestOutcome: fate(s, r, m.ReadOnly), Request: toAgreeTo(*r), Action: apiconv.Action(s.Action(r.Action)), PowerOff: apiconv.Action(s.Action(r.PowerOffAction)), Explain: a.explain(r)}, nil
}

func noRequest(id uint64) error {
	return errorf(entry.CodeNotFound, "request %d does not exist or is no longer stored. Older requests appear in `witnessctl events`", id)
}

// toAgreeTo is a request as any client may show it to the person who shall agree to it. The
// state and the events have it as it came.
func toAgreeTo(r cluster.Request) *api.Request {
	r.By, r.OnBehalfOf, r.Reason = escape.Line(r.By), escape.Line(r.OnBehalfOf), escape.Line(r.Reason)
	return apiconv.Request(&r)
}

type approvalInput struct {
	ID   uint64 `path:"id"`
	Body api.ApprovalRequest
}

func (in *approvalInput) target(s *witness.State) access.Target {
	return ofOrder(s, strconv.FormatUint(in.ID, 10))
}

func (a *API) approve(ctx context.Context, in *approvalInput) (*requestOutput, error) {
	return a.outcome(a.agree(ctx, in, false))
}

// deny answers 200: that the request is refused is what was wanted.
func (a *API) deny(ctx context.Context, in *approvalInput) (*requestOutput, error) {
	got, err := a.agree(ctx, in, true)
	return &requestOutput{Status: http.StatusOK, Body: got}, err
}

func (a *API) agree(ctx context.Context, in *approvalInput, deny bool) (adminapi.RequestStatusBody, error) {
	return a.waitFor(ctx, in.Body.Wait, func() (uint64, error) {
		sig := sign(ctx, in.Body.By, in.Body.Reason)
		_, err := a.propose(ctx, cluster.Approve{
			Request: in.ID, By: sig.by, Reason: in.Body.Reason, Deny: deny,
			Principal: sig.principal, OnBehalfOf: sig.person, Accounts: sig.accounts, Credential: callerOf(ctx).credential,
		})
		return in.ID, err
	})
}

// ofOrder returns what a request or an action is about: everything if there is
// none, which only somebody who may see everything is told.
func ofOrder(s *witness.State, id string) access.Target {
	r, act := find(s, id)
	switch {
	case r != nil && r.Host != "":
		return access.Target{RequestID: id, Host: r.Host}
	case r != nil:
		return access.Target{RequestID: id, Cluster: r.Cluster}
	case act != nil && act.Host != "":
		return access.Target{RequestID: id, Host: act.Host}
	case act != nil:
		return access.Target{RequestID: id, Cluster: act.Cluster}
	}
	return access.Target{RequestID: id}
}

// find returns what an id stands for: an action, or a request and its action.
func find(s *witness.State, id string) (*cluster.Request, *cluster.Action) {
	if act := s.Action(id); act != nil {
		return s.Request(act.Request), act
	}
	n, err := strconv.ParseUint(id, 10, 64)
	if err != nil {
		return nil, nil
	}
	r := s.Request(n)
	if r == nil {
		return nil, nil
	}
	return r, s.Action(r.Action)
}
