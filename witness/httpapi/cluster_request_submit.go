package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// HeaderReplayed is set on a response if the request repeated an earlier idempotency key, and so
// returned the earlier result. See draft-ietf-httpapi-idempotency-key-header.
const (
	HeaderReplayed = "Idempotent-Replayed"
)

// IdempotencyInput is embedded in the input of each operation that is safe to retry with a key.
type IdempotencyInput struct {
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"unique random string for this request. Send the same value with every retry, to any witness. Keys are stored for one day"`
}

// requestOutcomeOf returns the effect that a request has had in s, and its deadline while it is
// pending. A read-only witness reports "unknown" instead of "pending", because only a witness with
// a quorum can know that nothing has been done yet.
func requestOutcomeOf(s *witness.State, r *cluster.Request, readOnly bool) api.RequestOutcome {
	out := api.RequestOutcome{Effect: r.Effect()}
	if out.Effect == api.EffectPending && r.Deadline != 0 {
		out.Deadline = wallAt(s, r.Deadline)
	}
	if out.Effect == api.EffectPending && readOnly {
		out.Effect = api.EffectUnknown
	}
	return out
}

// parseTimeout parses the timeout of a request. It returns 0 for an empty text.
func parseTimeout(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > 24*time.Hour {
		return 0, errorf(entry.CodeInvalid, "timeout: %q must be a positive duration of at most 24h", text)
	}
	return d, nil
}

// submitRequest proposes a fencing or switchover request, and waits up to the duration wait for it
// to finish. The status is 200 if the request is done, and 202 while it is in progress. A request
// that was refused by a rule, or whose result is unconfirmed, is returned as an error.
func (a *API) submitRequest(
	ctx context.Context, in IdempotencyInput, wait string, req cluster.Request,
) (*requestOutput, error) {
	if in.IdempotencyKey != "" && req.IdempotencyKey != "" {
		return nil, errorf(entry.CodeInvalid,
			"the request has two idempotency keys. Use either the header %s or the field `key`, not both",
			api.HeaderIdempotencyKey)
	}
	c, s := callerOf(ctx), a.backend.State()
	if err := a.checkRequiredPermissions(ctx, s, s.RequiredPermissions(&req)); err != nil {
		return nil, err
	}
	if err := a.checkOverrides(ctx, &req); err != nil {
		return nil, err
	}
	req.Credential = c.credential
	req.IdempotencyKey = cmp.Or(in.IdempotencyKey, req.IdempotencyKey)
	// The IETF draft puts the key in quotes, but most clients do not.
	if bare, err := strconv.Unquote(in.IdempotencyKey); err == nil && bare != "" {
		req.IdempotencyKey = bare
	}
	c.hasNoIdempotencyKey = req.IdempotencyKey == ""
	// A key from the header is private to the caller's principal. A key in the body applies to the
	// whole cluster.
	req.KeyPerPrincipal = in.IdempotencyKey != ""
	cmd := cluster.RequestCmd{Request: req, SeenOnArrival: s.PreconditionsOnArrival(&req)}
	// The timeout of the request runs from its arrival. The value is at least 1, because 0 would
	// mean no deadline.
	cmd.ArrivedAt = max(a.backend.ElapsedAt(c.arrived), 1)
	if req.IdempotencyKey == "" {
		// A generated key lets the client look the request up if the result of the proposal is
		// lost.
		cmd.Request.IdempotencyKey = rand.Text()
	}
	proposed := false // The command may have reached the Raft log.
	got, err := a.beginAndAwaitRequest(ctx, wait, func() (uint64, error) {
		res, err := a.propose(ctx, cmd)
		proposed = !wasNotProposed(err) && !isOverQuota(err)
		if err == nil {
			c.responseHeader.Set("Location", fmt.Sprint("/v1/requests/", res.ID))
			// The ID of a request is the index of its entry, so another ID belongs to an earlier
			// request.
			if res.ID != res.Index {
				c.responseHeader.Set(HeaderReplayed, "true")
			}
		}
		return res.ID, err
	})
	if err == nil {
		return a.toRequestOutput(got, nil)
	}
	return nil, a.explainSubmitError(c, s, &req, &cmd, err, proposed)
}

// explainSubmitError converts the error of a submitted request to an API error, and states whether
// the request may still take effect. It reports no effect only if that is certain, because a client
// that repeats an accepted request could reboot a host twice.
func (a *API) explainSubmitError(
	c *caller, s *witness.State, req *cluster.Request, cmd *cluster.RequestCmd, err error, proposed bool,
) *Error {
	subject := req.Cluster
	if subject == "" {
		subject = a.clusterOnHost(req.Host)
	}
	out := a.toAPIError(err, subject)
	switch {
	case out.Code == entry.CodeConflict || out.Rule == api.RuleRequestKeys:
		// The state machine has looked for the key, so there is no earlier attempt to consider.
		out.Effect = api.EffectNone
	case out.isTransient() && (proposed || !c.hasNoIdempotencyKey):
		// With a key, an earlier attempt may have been accepted even if this one was not proposed.
		out.Effect = api.EffectUnknown
		out.Key = cmd.Request.IdempotencyKey
		if cmd.ArrivedAt != 0 {
			out.Deadline = c.arrived.Add(s.StartTimeout(req)).UTC().Round(time.Millisecond)
		}
		// HTTP libraries retry a 503 automatically, which is unsafe without a key.
		if c.hasNoIdempotencyKey && out.Key != "" {
			out.Code = entry.CodeInDoubt
			out.Message = "no quorum of witnesses confirmed the request, but it may still take effect. " +
				"Do not repeat it. Check its status with GET /v1/requests?consistent=1&key=" + out.Key +
				". To make future requests safe to retry, send an " + api.HeaderIdempotencyKey + " header"
		}
	}
	return out
}

// checkOverrides keeps a request with an unknown override out of the Raft log. An override names a
// rule or a change freeze that must not block the request.
func (a *API) checkOverrides(ctx context.Context, r *cluster.Request) error {
	if len(a.backend.State().OverrideErrors(r)) == 0 {
		return nil
	}
	s, err := a.readState(ctx, true) // The freeze or rule may have been configured a moment ago.
	if err != nil {
		return err
	}
	if errs := s.OverrideErrors(r); len(errs) > 0 {
		return errorf(entry.CodeInvalid, "%s", strings.Join(errs, "; "))
	}
	return nil
}

// errReadOnly marks a command that this witness has not sent anywhere.
var errReadOnly = errors.New("read-only")

// wasNotProposed reports whether an error of [API.propose] leaves no doubt that the command had no
// effect. That is so if the sender exceeded its quota of commands or its rate of log entries, or if
// the command reached no Raft leader.
func wasNotProposed(err error) bool {
	if e, ok := errors.AsType[*entry.Error](err); ok && (e.Rule == witness.RuleQuota || e.Rule == ruleEntryRate) {
		return true
	}
	//nolint:errorlint // errors.Is would match every error with the same code, even if its outcome is unknown.
	return err == entry.ErrNoQuorum || errors.Is(err, errReadOnly)
}

// toRequestOutput maps the status of a request to an HTTP response: 200 if it is done, 202 while it
// is in progress or waits for approval, and an error if it was refused or has failed. A non-nil err
// is passed through.
func (a *API) toRequestOutput(body adminapi.RequestStatusBody, err error) (*requestOutput, error) {
	if err != nil {
		return nil, err
	}
	r := body.Request
	ended := &Error{
		Meta:           body.Meta,
		RequestOutcome: body.RequestOutcome,
		Code:           entry.CodeUnconfirmed,
		Rule:           r.Rule,
		Message:        r.Message,
		Request:        r.ID,
		Explain:        body.Explain,
	}
	switch {
	case r.IsOpen():
		return &requestOutput{Status: http.StatusAccepted, Body: body}, nil
	case r.Status == cluster.StatusDone:
		return &requestOutput{Status: http.StatusOK, Body: body}, nil
	case r.Status == cluster.StatusRefused:
		ended.Code = entry.CodeRefused
	case r.Kind == cluster.RequestSwitchover:
		ended.Code = entry.CodeConflict
	}
	return nil, ended
}

type cancelInput struct {
	ID   uint64 `path:"id" doc:"ID of the request"`
	Body api.ReasonRequest
}

// accessTarget returns the target of the request to cancel, because a caller who could have
// submitted a request may also cancel it.
func (in *cancelInput) accessTarget(s *witness.State) access.Target {
	t := requestAccessTarget(s, fmt.Sprint(in.ID))
	if r := s.Request(in.ID); r != nil {
		t.Requester = r.Requester
	}
	return t
}

// requiredPermission returns the first permission that was needed to submit the request.
func (in *cancelInput) requiredPermission(s *witness.State) access.Permission {
	r := cmp.Or(s.Request(in.ID), &cluster.Request{})
	return access.Permission(s.RequiredPermissions(r)[0].Permission)
}

// cancelRequest cancels a request that has not started. It succeeds if the request has had no
// effect and will have none, for whatever reason. Otherwise it returns a conflict that states the
// effect.
func (a *API) cancelRequest(ctx context.Context, in *cancelInput) (adminapi.RequestStatusBody, error) {
	// Another witness may have accepted the request a moment ago, so read a current state and
	// authorize the caller again.
	s, err := a.readState(ctx, true)
	if err == nil {
		err = a.authorize(ctx, new(callerOf(ctx).op), in)
	}
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	c, sig := callerOf(ctx), resolveAuthor(ctx, in.Body.By, in.Body.Reason)
	r := s.Request(in.ID)
	// Do not propose the cancellation. The request may exist by the time it is applied, and the
	// caller's permission for that request has not been checked.
	if r == nil {
		return adminapi.RequestStatusBody{}, requestNotFoundError(in.ID)
	}
	// A service account may cancel only its own requests. Otherwise a node that is about to be
	// powered off could cancel the request of its peer.
	if !c.identity.AuthDisabled && c.identity.Kind != access.KindUser && r.Principal != sig.principal {
		return adminapi.RequestStatusBody{}, a.denyAccess(c, access.Decision{
			Rule:   "access.own-request",
			Reason: c.identity.Name + " is a service account, so it can cancel only its own requests",
		})
	}
	_, err = a.propose(ctx, cluster.CancelRequest{
		Request:   in.ID,
		By:        sig.by,
		Reason:    in.Body.Reason,
		Principal: sig.principal,
	})
	if entry.ErrorCode(err) == entry.CodeConflict {
		tooLate := a.toAPIError(err, "")
		tooLate.Request, tooLate.Effect = in.ID, api.EffectStarted
		if r := a.backend.State().Request(in.ID); r != nil && !r.IsOpen() {
			tooLate.Effect = r.Effect()
		}
		return adminapi.RequestStatusBody{}, tooLate
	} else if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	return a.awaitRequest(ctx, in.ID, 0)
}

type requestsInput struct {
	Key   string   `query:"key" maxLength:"500" doc:"return only the request that you sent with this idempotency key. To rule out that the request will run, wait until its deadline has passed, and then query with consistent=1. An empty result then means that the request was not accepted"`
	Kind  []string `query:"kind" enum:"fence-off,fence-on,fence-unblock,reboot,switchover,confirm-off" doc:"only requests of these kinds"`
	State []string `query:"state" enum:"pending,approval,running,done,refused,failed" doc:"only requests with one of these statuses"`
	ScopeFilter
	TimeFilter
	Pagination
	ReadInput
}

// listRequests returns a page of the matching requests that the caller may read, newest first. A
// key that is private to a principal matches only for that principal.
func (a *API) listRequests(ctx context.Context, s *witness.State, in *requestsInput) (out api.RequestsBody, _ error) {
	all := []api.RequestView{}
	canRead := a.newReadFilter(ctx, s)
	principal := callerOf(ctx).attribution.Principal
	readOnly := !a.backend.NodeInfo().HasQuorum
	for _, r := range s.Requests() {
		if in.matches(s, r, principal) && canRead(r.Cluster, r.Host) {
			all = append(all, api.RequestView{
				Request: viewEscapedRequest(*r),
				Effect:  requestOutcomeOf(s, r, readOnly).Effect,
			})
		}
	}
	out.Requests, out.Pagination = paginate(all, in.Pagination, 100, func(r api.RequestView) string {
		return newestFirstKey(r.ID)
	})
	return out, nil
}

// matches reports whether a request passes all filters of a query by the given principal.
func (in *requestsInput) matches(s *witness.State, r *cluster.Request, principal string) bool {
	if in.Key != "" {
		isKeyVisible := !r.KeyPerPrincipal || r.Principal == principal
		if r.IdempotencyKey != in.Key || !isKeyVisible {
			return false
		}
	}
	if !matchesFilter(in.Kind, r.Kind) || !matchesFilter(in.State, r.Status) {
		return false
	}
	return in.matchesScope(s, r.Cluster, r.Host) && in.matchesTime(time.UnixMilli(r.Wall))
}
