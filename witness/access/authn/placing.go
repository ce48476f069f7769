package authn

import (
	"net/http"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access"
)

// ConnAuthenticator gives the connection of whoever it recognises a place among the known.
type ConnAuthenticator struct {
	*Authenticator
	Limiter *connlimit.Limiter
}

// Authenticate is [Gate.Identify].
func (g ConnAuthenticator) Authenticate(r *http.Request) (access.Caller, error) {
	who, err := g.Authenticator.Authenticate(r)
	switch {
	case err != nil:
	case who.Name == access.AnonymousName: // anybody can be that
		g.Limiter.Identify(r.RemoteAddr, "")
	case !g.Limiter.Lookup(r.RemoteAddr).IsIdentified():
		shares := 0
		if prefixes, admin := g.opts.Node.State().WritableKeyPrefixes(who); !admin && !who.AuthDisabled {
			shares = max(2, len(prefixes)) // as many connections again as may wait
		}
		g.Limiter.IdentifyWithShares(r.RemoteAddr, who.Name, shares)
	}
	return who, err
}
