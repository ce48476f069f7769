package sentinel

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// defaultUser is the user name that Redis assumes if a client gives none.
const defaultUser = "default"

// Access determines who may use the port. The token of a principal is always accepted as a password,
// with any user name. It shows the clusters that the principal may read.
type Access struct {
	// Anonymous lets clients without credentials see all published clusters. Otherwise they are
	// admitted only while there is neither a principal nor a Password.
	Anonymous bool
	// User and Password are a shared login that shows all published clusters. An empty User stands
	// for "default", and an empty Password disables the login.
	User, Password string
	// Authenticator verifies credentials. It throttles guessing, and records failures.
	Authenticator interface {
		AuthenticateToken(ctx context.Context, token, from string) (access.Caller, error)
		CheckSharedPassword(given, want, from string) error
	}
}

// unrestrictedCaller stands for a client that may see all published clusters.
var unrestrictedCaller = access.Caller{AuthDisabled: true}

func (a *Access) allowsAnonymous(state *witness.State) bool {
	return a.Anonymous || (a.Password == "" && !state.HasPrincipals())
}

// verifyLogin returns the caller that a user name and a password identify.
func (a *Access) verifyLogin(ctx context.Context, user, password, from string) (access.Caller, error) {
	// An ID token is a JSON Web Token, whose encoded header starts with these letters.
	isToken := strings.HasPrefix(password, access.TokenPrefix) || strings.HasPrefix(password, "eyJ")
	if a.Password == "" || (isToken && password != a.Password) {
		return a.Authenticator.AuthenticateToken(ctx, password, from)
	}
	given, want := user+"\n"+password, cmp.Or(a.User, defaultUser)+"\n"+a.Password
	return unrestrictedCaller, a.Authenticator.CheckSharedPassword(given, want, from)
}

// mayReadAnything reports whether a credential is still valid and allows reading at least something.
func mayReadAnything(state *witness.State, caller access.Caller) bool {
	hasExpired := caller.ExpiresAt != 0 && time.Now().UnixMilli() >= caller.ExpiresAt
	return !hasExpired && state.Authorize(caller, access.PermissionRead, access.Target{AllowPartial: true}).Allowed
}

func mayReadCluster(state *witness.State, caller access.Caller, cluster string) bool {
	return state.Authorize(caller, access.PermissionRead, access.Target{Cluster: cluster}).Allowed
}

// currentCaller returns the identity of the client, and whether it has access in the given state.
// It may be called from any goroutine.
func (c *session) currentCaller(state *witness.State) (access.Caller, bool) {
	if login := c.login.Load(); login != nil {
		return *login, mayReadAnything(state, *login)
	}
	return unrestrictedCaller, c.server.Access.allowsAnonymous(state)
}

// admitClient is like currentCaller, and also lets a client with access keep its connection.
func (c *session) admitClient(state *witness.State) (access.Caller, bool) {
	caller, ok := c.currentCaller(state)
	if ok && !c.isAdmitted {
		c.isAdmitted = true
		c.server.Limiter.Identify(c.remote, caller.Name)
	}
	// A client that has lost its access must not keep a slot among the authenticated connections.
	c.isQuitting = c.isAdmitted && !ok
	return caller, ok
}

// logIn authenticates the client. After a failure, it adds the error reply or closes the connection.
func (c *session) logIn(user, password string) bool {
	// The state is confirmed first, because a lagging witness would reject a new token.
	state, ok := c.confirmOrDisconnect()
	if !ok {
		return false
	}
	if user == defaultUser && c.ignoresPassword(state, password) {
		return true
	}
	from, _, _ := net.SplitHostPort(c.remote)
	caller, err := c.server.Access.verifyLogin(c.ctx, user, password, from)
	refusal, isRefusal := errors.AsType[*entry.Error](err)
	switch {
	case isRefusal && refusal.Code == entry.CodeExhausted:
		// The password was not checked, so it must not be reported as invalid.
		c.server.OnRejected(c.remote, "too many logins from this address have failed")
		c.out.addError("WRONGPASS too many logins from this address have failed. " +
			"Correct the Sentinel password of all clients at this address, and wait for a minute")
		return false
	case err != nil:
		c.server.OnRejected(c.remote, "the password or the token is invalid")
		c.out.addError("WRONGPASS invalid username-password pair or user is disabled.")
		return false
	case !mayReadAnything(state, caller):
		c.server.OnRejected(c.remote, "the token has no read permission")
		c.out.addError("NOPERM the token has no read permission. Grant the viewer role with `witnessctl access grant`")
		return false
	}
	c.login.Store(&caller)
	c.admitClient(state)
	return true
}

// ignoresPassword reports whether a password is accepted without a check, as a Sentinel without a
// password does. Some clients send the password of the Redis servers to the Sentinels too.
func (c *session) ignoresPassword(state *witness.State, password string) bool {
	settings := &c.server.Access
	return settings.Password == "" && settings.allowsAnonymous(state) &&
		!strings.HasPrefix(password, access.TokenPrefix)
}

// confirmOrDisconnect returns a confirmed state. Otherwise it closes the connection, so that the
// client tries the next witness.
func (c *session) confirmOrDisconnect() (*witness.State, bool) {
	state, err := c.server.confirmedState(c.ctx)
	if err != nil {
		c.disconnect(reasonNoQuorum)
	}
	return state, err == nil
}
