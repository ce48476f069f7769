package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Authenticator knows who asks. What they may do is for [witness.Authorize] alone.
type Authenticator interface {
	// Authenticate returns who sends a request, by its headers and its connection
	// only. It returns a *witness.Error if nobody can be recognised.
	Authenticate(r *http.Request) (access.Caller, error)
	// CheckRateLimit takes a request from one of its sender's budgets, "" for the common one, or returns an exhausted error.
	CheckRateLimit(who access.Caller, address, budget string) error
	// RecordDenial notes that somebody was refused something.
	RecordDenial(who access.Caller, address string, why access.Decision)
	// UseBreakGlassCode uses up a break-glass code and returns the token of a short
	// session. Without a quorum that is good for reading, on this witness alone.
	UseBreakGlassCode(ctx context.Context, code, by, reason, address string) (token string, expires time.Time, readOnly bool, err error)
}

// caller is who sends a request, in its context.
type caller struct {
	who     access.Caller
	request *http.Request // as it came
	address string
	op      operation // zero for a path that there is not

	arrived time.Time
	id      string // of the request
	named   entry.Attribution
	// credential is stored with work that waits. It is empty if the API has no access control.
	credential entry.Credential
	keyless    bool        // it is an order, and is known to have no idempotency key
	faults     []string    // of its form; see API.faults
	header     http.Header // of the answer
}

// known says whether it is somebody, or nobody has to be.
func (c *caller) known() bool { return c.who.AuthDisabled || c.who.Name != "" }

type callerKey struct{}

// callerOf returns who sent the request of a context. Without one, nobody did,
// and nobody may do anything.
func callerOf(ctx context.Context) *caller {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c
	}
	return &caller{}
}

func header(r *http.Request, name string) string {
	return strings.TrimSpace(strings.ToValidUTF8(r.Header.Get(name), "?"))
}

// isOpen says whether an operation needs nobody to be known.
func (a *API) isOpen(op *operation) bool {
	return op.open || op.probe && !a.opts.AuthenticateRoleChecks
}

// authorize says whether the caller may do an operation to what its input names.
func (a *API) authorize(ctx context.Context, op *operation, in any) error {
	if a.isOpen(op) {
		return nil
	}
	may := op.may
	if op.probe {
		may = access.PermissionRead
	}
	s := a.b.State()
	if in, ok := in.(interface {
		needs(*witness.State) access.Permission
	}); ok {
		may = in.needs(s)
	}
	if a.tooEarly(ctx, s) || callerOf(ctx).who.AuthDisabled && a.opts.Authenticator != nil && s.Index == 0 && may != access.PermissionRead {
		return entry.ErrNoQuorum
	}
	if callerOf(ctx).who.AuthDisabled {
		return a.stillOpen(ctx, may)
	}
	target := op.target(s, in)
	if err := a.permit(ctx, s, may, target); err != nil || !slices.Contains(lasting, may) {
		return err
	}
	s, err := a.read(ctx, true)
	if err != nil {
		return err
	}
	if a.lapsed(callerOf(ctx)) {
		return errorf(entry.CodeUnknown, "the session has ended. Sign in again")
	}
	return a.permit(ctx, s, may, target)
}

// tooEarly says whether the caller was let in because nobody was declared, and somebody is. A witness that starts knows
// of nobody until it has read its log, and a request can take its time.
func (a *API) tooEarly(ctx context.Context, s *witness.State) bool {
	return a.opts.Authenticator != nil && callerOf(ctx).who.AuthDisabled && s.HasPrincipals()
}

// lasting are the permissions for what would outlive their end: somebody who lost
// them could make another admin at a witness that has not heard of it yet. So a
// quorum is asked first. Orders are looked at again when they are applied.
var lasting = []access.Permission{access.PermissionAccess, access.PermissionConfigure, access.PermissionWitnesses}

func (a *API) permit(ctx context.Context, s *witness.State, may access.Permission, t access.Target) error {
	c := callerOf(ctx)
	p := s.Authorize(c.who, may, t)
	if p.Allowed {
		return nil
	}
	return a.forbid(c, p)
}

// permitNeeds checks all the permissions that a request or an execution requires.
func (a *API) permitNeeds(ctx context.Context, s *witness.State, needs []entry.RequiredPermission) error {
	for _, need := range needs {
		if err := a.permit(ctx, s, access.Permission(need.Permission), access.TargetOf(need)); err != nil {
			return err
		}
	}
	return nil
}

// sees returns whether the caller may read about a cluster or host, or, without
// either, about everything. A part of an answer that they may not see is left out.
func (a *API) sees(ctx context.Context, s *witness.State) func(cluster, host string) bool {
	who := callerOf(ctx).who
	type subject struct{ cluster, host string }
	known := map[subject]bool{}
	return func(cluster, host string) bool {
		if who.AuthDisabled {
			return !a.tooEarly(ctx, s)
		}
		sub := subject{cluster, host}
		ok, asked := known[sub]
		if !asked {
			ok = s.Authorize(who, access.PermissionRead, access.Target{Cluster: cluster, Host: host}).Allowed
			known[sub] = ok
		}
		return ok
	}
}

// over says whether a stream has to end because of who reads it: their token has
// expired or was revoked, their session has ended, or they may read nothing any more.
func (a *API) over(ctx context.Context, s *witness.State) bool {
	who := callerOf(ctx).who
	return who.ExpiresAt != 0 && time.Now().UnixMilli() >= who.ExpiresAt || a.tooEarly(ctx, s) || a.lapsed(callerOf(ctx)) ||
		!s.Authorize(who, access.PermissionRead, access.Target{AllowPartial: true}).Allowed
}

// signature is how somebody stands below an order.
type signature struct {
	by, principal, person string
	accounts              entry.Accounts
}

// sign returns who answers for an order: the person who is named, and the principal
// whose identity was checked. What decides is the principal; what the order itself says
// can only add for whom a program works.
func sign(ctx context.Context, by, reason string) signature {
	who, named := callerOf(ctx).who, cmp.Or(entry.AttributionFromContext(ctx), &entry.Attribution{})
	named.By, named.Reason = cmp.Or(named.By, strings.TrimSpace(by)), cmp.Or(named.Reason, strings.TrimSpace(reason))
	switch {
	case who.AuthDisabled:
		return signature{by: named.By}
	case who.BreakGlassUser != "":
		named.By = who.BreakGlassUser
	case who.Kind == access.KindUser, named.By == "" || named.By == who.Name:
		return signature{by: named.String(), principal: who.Name, accounts: named.Accounts}
	}
	return signature{by: who.Name + " for " + named.By, principal: who.Name, person: named.By, accounts: named.Accounts}
}

// request returns a request as this caller makes it.
func (sig signature) request(r cluster.Request) cluster.Request {
	r.By, r.Principal, r.OnBehalfOf, r.Reason = sig.by, sig.principal, sig.person, strings.TrimSpace(r.Reason)
	r.Accounts = sig.accounts
	return r
}

// OperationIDs returns the id of the operation behind each method and path: see docs/reference/permissions.md.
func (a *API) OperationIDs() map[string]string {
	a.route()
	ids := map[string]string{}
	for route, op := range a.routes {
		ids[route] = op.id
	}
	return ids
}

// admit finds out who sends a request, before anything of its body is read. It refuses one that comes from a page of another site, is of a kind that nobody has decided on,
// needs somebody who is known, may be forged, or is one too many.
func (a *API) admit(c *caller, r *http.Request) error {
	_, pattern := a.mux.Handler(r)
	op := a.routes[pattern]
	decided := op.may != "" || op.open || op.probe
	c.who, c.op = access.Caller{AuthDisabled: true}, op
	switch {
	case new(http.CrossOriginProtection).Check(r) != nil:
		return a.forbid(c, access.Decision{Rule: "http.cross-site-request", Reason: "the request was rejected, because a browser sent it from a page of another site. " +
			"Use witnessctl or the witness's own web UI"})
	case !decided && pattern != "/": // that one says that there is no such thing
		return a.forbid(c, access.Decision{Rule: "access.undecided", Reason: "the request was rejected, because no permission is defined for " + pattern + ". Report this as a bug in Quorate"})
	case a.opts.Authenticator == nil:
		return a.admitBrowser(c, r)
	}
	var err error
	c.who, err = a.opts.Authenticator.Authenticate(r)
	c.credential = c.who.Credential()
	if !c.who.AuthDisabled {
		c.named.Principal = c.who.Name
		c.named.Accounts = a.b.State().WithLinkedAccounts(c.who.Accounts, c.who.Name)
	}
	open := a.isOpen(&op) || op.readInClear(r)
	if c.who.AuthDisabled && !open && a.opts.CheckReplayed != nil {
		err = a.opts.CheckReplayed(r.Context())
	}
	if err == nil || open {
		err = a.admitBrowser(c, r)
	}
	switch {
	case err != nil:
		return err
	case op.probe || op.free:
		return nil
	case op.urgent:
		return a.opts.Authenticator.CheckRateLimit(c.who, c.address, op.id)
	}
	return a.opts.Authenticator.CheckRateLimit(c.who, c.address, "")
}

// forbid counts a refusal, and returns it as an error.
func (a *API) forbid(c *caller, why access.Decision) error {
	if a.opts.Authenticator != nil {
		a.opts.Authenticator.RecordDenial(c.who, c.address, why)
	}
	return &entry.Error{Code: entry.CodeForbidden, Rule: why.Rule, Msg: why.Reason}
}

// stillOpen asks a quorum whether nobody is declared, before somebody without a name changes anything: this witness may have
// been away when the first principal was. Without a quorum, what stays on this witness goes on, and propose refuses the rest.
func (a *API) stillOpen(ctx context.Context, may access.Permission) error {
	if a.opts.Authenticator == nil || may == access.PermissionRead {
		return nil
	}
	awaitsLeader := may == access.PermissionWitnesses || may == access.PermissionAccess || callerOf(ctx).op.id == "rotate-secrets" // not all by propose
	_, err := a.read(ctx, awaitsLeader || a.b.NodeInfo().HasQuorum)
	return err
}
