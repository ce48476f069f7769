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

// Authenticator identifies the sender of a request and enforces rate limits. It does not decide
// what the sender may do, which is the job of [witness.State.Authorize].
type Authenticator interface {
	// Authenticate identifies the sender from the headers and the connection only. It returns an
	// *entry.Error if the sender is not recognized.
	Authenticate(r *http.Request) (access.Caller, error)
	// CheckRateLimit counts a request against one of the sender's rate limits. budget names the
	// limit, and "" is the common one. It returns an error with [entry.CodeExhausted] if the limit
	// is exceeded.
	CheckRateLimit(who access.Caller, address, budget string) error
	// RecordDenial records that a request was denied, and why.
	RecordDenial(who access.Caller, address string, why access.Decision)
	// UseBreakGlassCode consumes a single-use emergency code and returns the token of a short
	// session. Without a quorum, the session is read-only and valid only on this witness.
	UseBreakGlassCode(
		ctx context.Context, code, by, reason, address string,
	) (token string, expires time.Time, readOnly bool, err error)
}

// caller holds the sender and the details of one request. It is stored in the request's context.
type caller struct {
	identity access.Caller
	request  *http.Request // request is the original request.
	address  string
	op       operation // op is the zero value if the path is unknown.

	arrived   time.Time
	requestID string
	// attribution is recorded with the commands that the request proposes.
	attribution entry.Attribution
	// credential is stored with work that runs later, so that the permissions can be checked again.
	// It is empty if the API has no access control.
	credential entry.Credential
	// hasNoIdempotencyKey is set once a fencing or switchover request is known to have no key.
	hasNoIdempotencyKey bool
	formatErrors        []string // formatErrors is the result of [API.findFormatErrors].
	responseHeader      http.Header
}

// isAuthenticated reports whether the caller has been identified, or needs no identity because
// access control is disabled.
func (c *caller) isAuthenticated() bool { return c.identity.AuthDisabled || c.identity.Name != "" }

type callerKey struct{}

// callerOf returns the caller that is stored in a request's context. If there is none, it returns
// an unauthenticated caller without any permission.
func callerOf(ctx context.Context) *caller {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c
	}
	return &caller{}
}

// cleanHeaderValue returns a request header as valid UTF-8, without surrounding white space.
func cleanHeaderValue(r *http.Request, name string) string {
	return strings.TrimSpace(strings.ToValidUTF8(r.Header.Get(name), "?"))
}

// isPublic reports whether an operation can be called without authentication. That includes the
// role checks of load balancers, unless the configuration says otherwise.
func (a *API) isPublic(op *operation) bool {
	return op.public || op.probe && !a.opts.AuthenticateRoleChecks
}

// authorize returns an error unless the caller may apply op to the cluster, host or other target
// that the decoded input names. An input can replace the permission of its operation by
// implementing requiredPermission.
func (a *API) authorize(ctx context.Context, op *operation, in any) error {
	if a.isPublic(op) {
		return nil
	}
	permission := op.permission
	if op.probe {
		permission = access.PermissionRead
	}
	s := a.backend.State()
	if in, ok := in.(interface {
		requiredPermission(*witness.State) access.Permission
	}); ok {
		permission = in.requiredPermission(s)
	}
	if a.wasAdmittedTooEarly(ctx, s) {
		return entry.ErrNoQuorum
	}
	// A witness that has applied no entry cannot know whether principals exist, so it allows only
	// reads without authentication.
	mayHaveUnknownPrincipals := a.opts.Authenticator != nil && s.Index == 0
	if callerOf(ctx).identity.AuthDisabled && mayHaveUnknownPrincipals && permission != access.PermissionRead {
		return entry.ErrNoQuorum
	}
	if callerOf(ctx).identity.AuthDisabled {
		return a.confirmAccessControlDisabled(ctx, permission)
	}
	target := op.accessTargetOf(s, in)
	if err := a.checkPermission(ctx, s, permission, target); err != nil {
		return err
	}
	if !slices.Contains(linearizablePermissions, permission) {
		return nil
	}
	// Repeat the check on a state that includes every committed revocation.
	s, err := a.readState(ctx, true)
	if err != nil {
		return err
	}
	if a.hasCredentialLapsed(callerOf(ctx)) {
		return errorf(entry.CodeUnauthenticated, "the session has ended. Sign in again")
	}
	return a.checkPermission(ctx, s, permission, target)
}

// wasAdmittedTooEarly reports whether the caller was admitted without authentication because no
// principal was known, although s has principals. Such a caller must not be served.
//
// This happens because a starting witness knows no principals until it has replayed its Raft log,
// and because the first principal can be created while a request is in progress.
func (a *API) wasAdmittedTooEarly(ctx context.Context, s *witness.State) bool {
	return a.opts.Authenticator != nil && callerOf(ctx).identity.AuthDisabled && s.HasPrincipals()
}

// linearizablePermissions are the permissions whose effects would outlast their revocation. For
// example, a former admin could create another admin through a witness that has not applied the
// revocation yet. These permissions are therefore checked against a state that a quorum has
// confirmed. Fencing and switchover requests do not need that, because they are checked again when
// they are applied.
var linearizablePermissions = []access.Permission{
	access.PermissionAccess, access.PermissionConfigure, access.PermissionWitnesses,
}

// checkPermission returns a forbidden error, and records the denial, unless the caller has the
// permission for the target.
func (a *API) checkPermission(
	ctx context.Context, s *witness.State, permission access.Permission, t access.Target,
) error {
	c := callerOf(ctx)
	p := s.Authorize(c.identity, permission, t)
	if p.Allowed {
		return nil
	}
	return a.denyAccess(c, p)
}

// checkRequiredPermissions checks all the permissions that a request or an execution requires.
func (a *API) checkRequiredPermissions(ctx context.Context, s *witness.State, needs []entry.RequiredPermission) error {
	for _, need := range needs {
		if err := a.checkPermission(ctx, s, access.Permission(need.Permission), access.TargetOf(need)); err != nil {
			return err
		}
	}
	return nil
}

// newReadFilter returns a function that reports whether the caller may read about a cluster or a
// host. With two empty names, the function reports whether the caller may read everything. Handlers
// use it to omit items from a response. It caches its results, so it is not safe for concurrent
// use.
func (a *API) newReadFilter(ctx context.Context, s *witness.State) func(cluster, host string) bool {
	who := callerOf(ctx).identity
	type subject struct{ cluster, host string }
	cache := map[subject]bool{}
	return func(cluster, host string) bool {
		if who.AuthDisabled {
			return !a.wasAdmittedTooEarly(ctx, s)
		}
		sub := subject{cluster, host}
		ok, isCached := cache[sub]
		if !isCached {
			ok = s.Authorize(who, access.PermissionRead, access.Target{Cluster: cluster, Host: host}).Allowed
			cache[sub] = ok
		}
		return ok
	}
}

// hasLostReadAccess reports whether a stream or a long poll must end because the caller's token has
// expired or was revoked, the session has ended, or the caller may no longer read anything.
func (a *API) hasLostReadAccess(ctx context.Context, s *witness.State) bool {
	who := callerOf(ctx).identity
	if who.ExpiresAt != 0 && time.Now().UnixMilli() >= who.ExpiresAt {
		return true
	}
	if a.wasAdmittedTooEarly(ctx, s) || a.hasCredentialLapsed(callerOf(ctx)) {
		return true
	}
	// With AllowPartial, a role for any one cluster or host is enough.
	return !s.Authorize(who, access.PermissionRead, access.Target{AllowPartial: true}).Allowed
}

// author identifies who is responsible for a command.
type author struct {
	by         string // by is the name to display.
	principal  string // principal is the authenticated identity, if there is one.
	onBehalfOf string // onBehalfOf is the person for whom a service account or break-glass session acts.
	accounts   entry.Accounts
}

// resolveAuthor returns the author of the current request. Only the authenticated principal counts
// for decisions. The name that the request itself gives can only add the person for whom the
// principal acts, so no caller can pose as another.
//
// As a side effect, by and reason are copied to the attribution in ctx, unless the request headers
// have already set them.
func resolveAuthor(ctx context.Context, by, reason string) author {
	who := callerOf(ctx).identity
	named := cmp.Or(entry.AttributionFromContext(ctx), &entry.Attribution{})
	if named.By == "" {
		named.By = strings.TrimSpace(by)
	}
	if named.Reason == "" {
		named.Reason = strings.TrimSpace(reason)
	}
	switch {
	case who.AuthDisabled:
		return author{by: named.By}
	case who.BreakGlassUser != "":
		named.By = who.BreakGlassUser
	case who.Kind == access.KindUser, named.By == "" || named.By == who.Name:
		return author{by: named.String(), principal: who.Name, accounts: named.Accounts}
	}
	return author{
		by:         who.Name + " for " + named.By,
		principal:  who.Name,
		onBehalfOf: named.By,
		accounts:   named.Accounts,
	}
}

// attachTo returns a copy of r that names this author, with its reason trimmed.
func (sig author) attachTo(r cluster.Request) cluster.Request {
	r.By = sig.by
	r.Principal = sig.principal
	r.OnBehalfOf = sig.onBehalfOf
	r.Reason = strings.TrimSpace(r.Reason)
	r.Accounts = sig.accounts
	return r
}

// OperationIDs maps each route, written as "METHOD /path", to the ID of its operation. See
// docs/reference/permissions.md. The security tests use the map to make sure that they cover every
// route.
func (a *API) OperationIDs() map[string]string {
	a.ensureRoutes()
	ids := map[string]string{}
	for route, op := range a.routes {
		ids[route] = op.id
	}
	return ids
}

// admitRequest authenticates a request before its body is read, and stores the identity and the
// operation in c. It returns an error if the request:
//
//   - was sent by a browser from a page of another site,
//   - is for a route that has no permission defined,
//   - needs authentication and has no valid credential,
//   - may be forged (see [API.admitBrowser]), or
//   - exceeds the sender's rate limit.
//
// The role checks of load balancers (op.probe) and the operations marked as unlimited have no rate
// limit. An urgent operation, which is one that is needed to end an outage, has a limit of its own.
func (a *API) admitRequest(c *caller, r *http.Request) error {
	_, pattern := a.mux.Handler(r)
	op := a.routes[pattern]
	hasAccessRule := op.permission != "" || op.public || op.probe
	c.identity, c.op = access.Caller{AuthDisabled: true}, op
	switch {
	case new(http.CrossOriginProtection).Check(r) != nil:
		return a.denyAccess(c, access.Decision{
			Rule: "http.cross-site-request",
			Reason: "the request was rejected, because a browser sent it from a page of another website. " +
				"Use witnessctl or the witness's own web UI",
		})
	case !hasAccessRule && pattern != "/":
		// The catch-all route "/" does not get here. It only returns "not found", so it needs no
		// permission.
		return a.denyAccess(c, access.Decision{
			Rule: "access.undecided",
			Reason: "the request was rejected, because no permission is defined for " + pattern +
				". Report this as a bug in Quorate",
		})
	case a.opts.Authenticator == nil:
		return a.admitBrowser(c, r)
	}
	var err error
	c.identity, err = a.opts.Authenticator.Authenticate(r)
	c.credential = c.identity.Credential()
	if !c.identity.AuthDisabled {
		c.attribution.Principal = c.identity.Name
		c.attribution.Accounts = a.backend.State().WithLinkedAccounts(c.identity.Accounts, c.identity.Name)
	}
	isPublic := a.isPublic(&op) || op.isPlaintextMetrics(r)
	// A starting witness cannot know that access control is disabled until it has applied its Raft
	// log.
	if c.identity.AuthDisabled && !isPublic && a.opts.CheckReplayed != nil {
		err = a.opts.CheckReplayed(r.Context())
	}
	if err == nil || isPublic {
		err = a.admitBrowser(c, r)
	}
	switch {
	case err != nil:
		return err
	case op.probe || op.unlimited:
		return nil
	case op.urgent:
		return a.opts.Authenticator.CheckRateLimit(c.identity, c.address, op.id)
	}
	return a.opts.Authenticator.CheckRateLimit(c.identity, c.address, "")
}

// denyAccess records a denial, and returns it as a forbidden error.
func (a *API) denyAccess(c *caller, why access.Decision) error {
	if a.opts.Authenticator != nil {
		a.opts.Authenticator.RecordDenial(c.identity, c.address, why)
	}
	return &entry.Error{Code: entry.CodeForbidden, Rule: why.Rule, Msg: why.Reason}
}

// confirmAccessControlDisabled confirms with a quorum that there are still no principals, before an
// unauthenticated caller changes anything. This witness may have been disconnected when the first
// principal was created.
//
// Without a quorum, operations that affect only this witness continue, and [API.propose] refuses
// the others.
func (a *API) confirmAccessControlDisabled(ctx context.Context, permission access.Permission) error {
	if a.opts.Authenticator == nil || permission == access.PermissionRead {
		return nil
	}
	// Some of these operations do not go through propose, so they always wait for a quorum here.
	changesWitnessesOrAccess := permission == access.PermissionWitnesses || permission == access.PermissionAccess
	needsQuorum := changesWitnessesOrAccess || callerOf(ctx).op.id == "rotate-secrets"
	// If its second argument is true, readState confirms the state with a quorum. It fails if the
	// state has principals.
	_, err := a.readState(ctx, needsQuorum || a.backend.NodeInfo().HasQuorum)
	return err
}
