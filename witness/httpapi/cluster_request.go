package httpapi

import (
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

func (in *switchoverInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

type requestInput struct {
	ID   uint64 `path:"id"`
	Wait string `query:"wait" doc:"how long to wait for the request to finish, such as 30s (at most 5m). If you also send the 'index' parameter or the If-None-Match header, the call returns at the first update, even if the request has not finished"`
	ReadInput
}

func (in *requestInput) accessTarget(s *witness.State) access.Target {
	return requestAccessTarget(s, strconv.FormatUint(in.ID, 10))
}

// requestSwitchover submits a request to move the primary of a cluster gracefully to another
// member.
func (a *API) requestSwitchover(ctx context.Context, in *switchoverInput) (*requestOutput, error) {
	o := in.Body
	timeout, err := parseTimeout(o.Timeout)
	if err != nil {
		return nil, err
	}
	return a.submitRequest(ctx, in.IdempotencyInput, o.Wait,
		resolveAuthor(ctx, o.By, o.Reason).attachTo(cluster.Request{
			Kind:           cluster.RequestSwitchover,
			Cluster:        in.Cluster,
			To:             o.To,
			Reason:         o.Reason,
			IdempotencyKey: o.IdempotencyKey,
			Override:       o.Override,
			Timeout:        timeout,
		}))
}

// getRequest returns the status of a request, and optionally waits for the request to finish.
func (a *API) getRequest(ctx context.Context, in *requestInput) (adminapi.RequestStatusBody, error) {
	return a.beginAndAwaitRequest(ctx, in.Wait, func() (uint64, error) {
		_, err := a.readState(ctx, in.Consistent)
		return in.ID, err
	})
}

// beginAndAwaitRequest calls begin, and waits up to the duration wait for the request whose ID
// begin returns. A caller who wants to wait takes a slot for waiting requests first. If no slot is
// free, begin is never called, so the refused call has submitted nothing.
func (a *API) beginAndAwaitRequest(
	ctx context.Context, wait string, begin func() (id uint64, err error),
) (adminapi.RequestStatusBody, error) {
	d, err := parseWait(wait)
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	if d > 0 {
		release, err := a.acquireSlot(ctx)
		if err != nil {
			return adminapi.RequestStatusBody{}, err
		}
		defer release()
	}
	id, err := begin()
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	return a.awaitRequest(ctx, id, d)
}

// explainCommandFor returns the witnessctl command that shows why a request was refused or has
// failed, or "" if there is none.
func (a *API) explainCommandFor(r *cluster.Request) string {
	name := r.Cluster
	if name == "" {
		name = a.clusterOnHost(r.Host)
	}
	// Rules with this prefix concern the request itself, so the cluster does not explain them.
	isRequestRule := strings.HasPrefix(r.Rule, "request.")
	switch {
	case r.Status == cluster.StatusFailed && r.Kind == cluster.RequestSwitchover:
		return "witnessctl cluster history " + name + " --id last"
	case r.Status == cluster.StatusFailed:
		return "witnessctl fence status " + r.Host
	case r.Status == cluster.StatusRefused && name != "" && !isRequestRule:
		return "witnessctl cluster explain " + name
	}
	return ""
}

// awaitRequest returns the status of a request as soon as it has finished or needs approval, or
// else after wait. If wait is positive, the caller must hold a slot (see [API.acquireSlot]).
func (a *API) awaitRequest(ctx context.Context, id uint64, wait time.Duration) (adminapi.RequestStatusBody, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var s *witness.State
	var r *cluster.Request
	// After a timeout, the request is returned as it is.
	_ = a.awaitState(ctx, func(now *witness.State) bool {
		s, r = now, now.Request(id)
		if r == nil || wait == 0 {
			return true
		}
		// An approval by an operator may take a long time, so do not wait for it.
		return !r.IsOpen() || r.Status == cluster.StatusAwaitingApproval
	})
	if r == nil {
		return adminapi.RequestStatusBody{}, requestNotFoundError(id)
	}
	m := a.metaOf(s)
	return adminapi.RequestStatusBody{
		Meta:           m,
		RequestOutcome: requestOutcomeOf(s, r, m.ReadOnly),
		Request:        viewEscapedRequest(*r),
		Action:         apiconv.Action(s.Action(r.Action)),
		PowerOff:       apiconv.Action(s.Action(r.PowerOffAction)),
		Explain:        a.explainCommandFor(r),
	}, nil
}

func requestNotFoundError(id uint64) error {
	return errorf(entry.CodeNotFound,
		"request %d does not exist or is no longer stored. Older requests appear in `witnessctl events`", id)
}

// viewEscapedRequest converts a request to the API type, and escapes the control characters in its
// free text. Any client can then show it safely to the user who is asked to approve it. The state
// and the events keep the original text.
func viewEscapedRequest(r cluster.Request) *api.Request {
	r.By = escape.Line(r.By)
	r.OnBehalfOf = escape.Line(r.OnBehalfOf)
	r.Reason = escape.Line(r.Reason)
	return apiconv.Request(&r)
}

type approvalInput struct {
	ID   uint64 `path:"id"`
	Body api.ApprovalRequest
}

func (in *approvalInput) accessTarget(s *witness.State) access.Target {
	return requestAccessTarget(s, strconv.FormatUint(in.ID, 10))
}

// approveRequest records the caller's approval of another user's request, and returns its status.
func (a *API) approveRequest(ctx context.Context, in *approvalInput) (*requestOutput, error) {
	return a.toRequestOutput(a.submitApproval(ctx, in, false))
}

// denyRequest denies a request that waits for approval. It returns status 200 although the request
// ends as refused, because that is what the caller wanted.
func (a *API) denyRequest(ctx context.Context, in *approvalInput) (*requestOutput, error) {
	got, err := a.submitApproval(ctx, in, true)
	return &requestOutput{Status: http.StatusOK, Body: got}, err
}

// submitApproval proposes the caller's approval or denial of a request, and optionally waits for
// the request to finish.
func (a *API) submitApproval(ctx context.Context, in *approvalInput, deny bool) (adminapi.RequestStatusBody, error) {
	return a.beginAndAwaitRequest(ctx, in.Body.Wait, func() (uint64, error) {
		sig := resolveAuthor(ctx, in.Body.By, in.Body.Reason)
		_, err := a.propose(ctx, cluster.Approve{
			Request:    in.ID,
			By:         sig.by,
			Reason:     in.Body.Reason,
			Deny:       deny,
			Principal:  sig.principal,
			OnBehalfOf: sig.onBehalfOf,
			Accounts:   sig.accounts,
			Credential: callerOf(ctx).credential,
		})
		return in.ID, err
	})
}

// requestAccessTarget returns the host or cluster that a request or an action concerns, for a
// permission check. For an unknown ID, the target has neither, so only a caller with unrestricted
// access learns that the ID does not exist.
func requestAccessTarget(s *witness.State, id string) access.Target {
	r, act := findRequestAndAction(s, id)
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

// findRequestAndAction looks up id as the ID of an action, and then as the ID of a request. It
// returns the request and the action that belong together. Either may be nil.
func findRequestAndAction(s *witness.State, id string) (*cluster.Request, *cluster.Action) {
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
