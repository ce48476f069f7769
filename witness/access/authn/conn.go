package authn

import (
	"net/http"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access"
)

// ConnAuthenticator is an [Authenticator] that also tells a connection limiter who owns each
// authenticated connection. The limiter then stops counting the connection as unauthenticated.
type ConnAuthenticator struct {
	*Authenticator
	Limiter *connlimit.Limiter
}

// Authenticate calls [Authenticator.Authenticate], and on success reports the caller to the limiter
// as the owner of the request's connection.
func (g ConnAuthenticator) Authenticate(r *http.Request) (access.Caller, error) {
	caller, err := g.Authenticator.Authenticate(r)
	switch {
	case err != nil:
		// The connection stays unauthenticated.
	case caller.Name == access.AnonymousName:
		// Any client can be anonymous, so the limiter groups such connections by network instead.
		g.Limiter.Identify(r.RemoteAddr, "")
	case !g.Limiter.Lookup(r.RemoteAddr).IsIdentified():
		// Zero shares means that the caller has no connection quota of its own.
		shares := 0
		if prefixes, admin := g.opts.Node.State().WritableKeyPrefixes(caller); !admin && !caller.AuthDisabled {
			// The caller gets one share (connlimit.ConnsPerShare connections) for each etcd key
			// prefix that it may write, but at least two shares.
			shares = max(2, len(prefixes))
		}
		g.Limiter.IdentifyWithShares(r.RemoteAddr, caller.Name, shares)
	}
	return caller, err
}
