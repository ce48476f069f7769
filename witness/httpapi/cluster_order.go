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

// The headers that make an order safe to repeat (draft-ietf-httpapi-idempotency-key-header), and say that it was.
const (
	HeaderReplayed = "Idempotent-Replayed"
)

// IdempotencyInput is part of every order.
type IdempotencyInput struct {
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"unique random string for this request. Send the same value with every retry, to any witness. Keys are stored for one day"`
}

// fate says what a request has done in a state. That nothing is done yet only a witness with a quorum can know.
func fate(s *witness.State, r *cluster.Request, readOnly bool) api.RequestOutcome {
	out := api.RequestOutcome{Effect: r.Effect()}
	if out.Effect == api.EffectPending && r.Deadline != 0 {
		out.Deadline = wallAt(s, r.Deadline)
	}
	if out.Effect == api.EffectPending && readOnly {
		out.Effect = api.EffectUnknown
	}
	return out
}

// parseTimeout reads how long an order may take.
func parseTimeout(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if text != "" && (err != nil || d <= 0 || d > 24*time.Hour) {
		return 0, errorf(entry.CodeInvalid, "timeout: %q must be a positive duration of at most 24h", text)
	}
	return d, nil
}

// order proposes a request and waits for its end if asked to. It answers 200
// when the request is done and 202 while it goes on. One that is over without
// success is an error: refused by a rule, or unproven.
func (a *API) order(ctx context.Context, in IdempotencyInput, wait string, req cluster.Request) (*requestOutput, error) {
	if in.IdempotencyKey != "" && req.IdempotencyKey != "" {
		return nil, errorf(entry.CodeInvalid, "the request has two idempotency keys. Use either the header %s or the field `key`, not both", api.HeaderIdempotencyKey)
	}
	c, s := callerOf(ctx), a.b.State()
	if err := a.permitNeeds(ctx, s, s.RequiredPermissions(&req)); err != nil {
		return nil, err
	}
	if err := a.checkOverrides(ctx, &req); err != nil {
		return nil, err
	}
	req.Credential = c.credential
	req.IdempotencyKey = cmp.Or(in.IdempotencyKey, req.IdempotencyKey)
	if bare, err := strconv.Unquote(in.IdempotencyKey); err == nil && bare != "" { // the draft has it in quotes, most clients do not
		req.IdempotencyKey = bare
	}
	c.keyless, req.KeyPerPrincipal = req.IdempotencyKey == "", in.IdempotencyKey != ""
	cmd := cluster.RequestCmd{Request: req}
	cmd.ArrivedAt = max(a.b.ElapsedAt(c.arrived), 1)
	cmd.Request.IdempotencyKey = cmp.Or(req.IdempotencyKey, rand.Text()) // by which it is found if its answer is lost
	proposed := false
	got, err := a.waitFor(ctx, wait, func() (uint64, error) {
		res, err := a.propose(ctx, cmd)
		proposed = !notProposed(err) && !isOverQuota(err)
		if err == nil {
			c.header.Set("Location", fmt.Sprint("/v1/requests/", res.ID))
			if res.ID != res.Index { // the id of a request is the index of its entry
				c.header.Set(HeaderReplayed, "true")
			}
		}
		return res.ID, err
	})
	if err == nil {
		return a.outcome(got, nil)
	}
	out := a.fail(err, cmp.Or(req.Cluster, a.clusterOn(req.Host)))
	switch {
	case out.Code == entry.CodeConflict || out.Rule == api.RuleRequestKeys: // the log has looked for the key
		out.Effect = api.EffectNone
	case out.passing() && (proposed || !c.keyless):
		out.Effect, out.Key = api.EffectUnknown, cmd.Request.IdempotencyKey
		if cmd.ArrivedAt != 0 {
			out.Deadline = c.arrived.Add(s.StartTimeout(&req)).UTC().Round(time.Millisecond)
		}
		if c.keyless && out.Key != "" { // libraries repeat a 503 by themselves
			out.Code = entry.CodeInDoubt
			out.Message = "the request may have been accepted, but no quorum of witnesses confirmed it. " +
				"Do not repeat it. Check its status with GET /v1/requests?consistent=1&key=" + out.Key +
				". To make future requests safe to retry, send an " + api.HeaderIdempotencyKey + " header"
		}
	}
	return nil, out
}

// checkOverrides keeps a request with an unknown override out of the Raft log.
func (a *API) checkOverrides(ctx context.Context, r *cluster.Request) error {
	if len(a.b.State().OverrideErrors(r)) == 0 {
		return nil
	}
	s, err := a.read(ctx, true) // The freeze or rule may have been configured a moment ago.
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

// notProposed reports whether an error of propose leaves no doubt that the command had no effect.
func notProposed(err error) bool {
	if e, ok := errors.AsType[*entry.Error](err); ok && (e.Rule == witness.RuleQuota || e.Rule == ruleEntryRate) {
		return true
	}
	//nolint:errorlint // errors.Is would match every error with the same code, even if its outcome is unknown.
	return err == entry.ErrNoQuorum || errors.Is(err, errReadOnly)
}

// outcome answers how far a request is: 202 as long as it goes on or waits for
// a second person.
func (a *API) outcome(body adminapi.RequestStatusBody, err error) (*requestOutput, error) {
	if err != nil {
		return nil, err
	}
	r := body.Request
	ended := &Error{Meta: body.Meta, RequestOutcome: body.RequestOutcome, Code: entry.CodeUnconfirmed, Rule: r.Rule, Message: r.Message, Request: r.ID, Explain: body.Explain}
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

// target is that of the order itself: whoever could have given it may take it back.
func (in *cancelInput) target(s *witness.State) access.Target {
	t := ofOrder(s, fmt.Sprint(in.ID))
	if r := s.Request(in.ID); r != nil {
		t.Requester = r.Requester
	}
	return t
}

func (in *cancelInput) needs(s *witness.State) access.Permission {
	r := cmp.Or(s.Request(in.ID), &cluster.Request{})
	return access.Permission(s.RequiredPermissions(r)[0].Permission)
}

// cancel answers 200 if the request has had no effect and will have none, whyever.
func (a *API) cancel(ctx context.Context, in *cancelInput) (adminapi.RequestStatusBody, error) {
	s, err := a.read(ctx, true) // another witness may have taken the order a moment ago
	if err == nil {
		err = a.authorize(ctx, new(callerOf(ctx).op), in)
	}
	if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	c, sig := callerOf(ctx), sign(ctx, in.Body.By, in.Body.Reason)
	r := s.Request(in.ID)
	if r == nil { // it may be there in a moment, and nobody has looked at who may take it back
		return adminapi.RequestStatusBody{}, noRequest(in.ID)
	}
	// Or a node that is to be powered off could take that back in the name of its neighbour.
	if !c.who.AuthDisabled && c.who.Kind != access.KindUser && r.Principal != sig.principal {
		return adminapi.RequestStatusBody{}, a.forbid(c, access.Decision{Rule: "access.own-request", Reason: c.who.Name + " is a service account, so it can cancel only its own requests"})
	}
	_, err = a.propose(ctx, cluster.CancelRequest{Request: in.ID, By: sig.by, Reason: in.Body.Reason, Principal: sig.principal})
	if entry.ErrorCode(err) == entry.CodeConflict {
		late := a.fail(err, "")
		late.Request, late.Effect = in.ID, api.EffectStarted
		if r := a.b.State().Request(in.ID); r != nil && !r.IsOpen() {
			late.Effect = r.Effect()
		}
		return adminapi.RequestStatusBody{}, late
	} else if err != nil {
		return adminapi.RequestStatusBody{}, err
	}
	return a.await(ctx, in.ID, 0)
}

type requestsInput struct {
	Key   string   `query:"key" maxLength:"500" doc:"only your request with this idempotency key. If consistent=1 returns no request after its deadline, the request will never be executed"`
	Kind  []string `query:"kind" enum:"fence-off,fence-on,reboot,switchover,confirm-off" doc:"only requests of these kinds"`
	State []string `query:"state" enum:"pending,approval,running,done,refused,failed" doc:"only requests with one of these statuses"`
	ScopeFilter
	TimeFilter
	Pagination
	ReadInput
}

func (a *API) listRequests(ctx context.Context, s *witness.State, in *requestsInput) (out api.RequestsBody, _ error) {
	all, sees, me, readOnly := []api.RequestView{}, a.sees(ctx, s), callerOf(ctx).named.Principal, !a.b.NodeInfo().HasQuorum
	for _, r := range s.Requests() {
		keyed := in.Key == "" || r.IdempotencyKey == in.Key && (!r.KeyPerPrincipal || r.Principal == me)
		if keyed && among(in.Kind, r.Kind) && among(in.State, r.Status) && in.ScopeFilter.has(s, r.Cluster, r.Host) && in.TimeFilter.has(time.UnixMilli(r.Wall)) && sees(r.Cluster, r.Host) {
			all = append(all, api.RequestView{Request: toAgreeTo(*r), Effect: fate(s, r, readOnly).Effect})
		}
	}
	out.Requests, out.Pagination = paged(all, in.Pagination, 100, func(r api.RequestView) string { return newestFirst(r.ID) })
	return out, nil
}
