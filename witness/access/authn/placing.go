package authn

import (
	"net/http"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access"
)

// Placing gives the connection of whoever it recognises a place among the known.
type Placing struct {
	*Gate
	Places *connlimit.Lobby
}

// Identify is [Gate.Identify].
func (g Placing) Identify(r *http.Request) (access.Caller, error) {
	who, err := g.Gate.Identify(r)
	switch {
	case err != nil:
	case who.Name == access.AnonymousName: // anybody can be that
		g.Places.Recognise(r.RemoteAddr, "")
	case !g.Places.Guest(r.RemoteAddr).Known():
		shares := 0
		if prefixes, admin := g.opts.Node.State().WritableKeyPrefixes(who); !admin && !who.AuthDisabled {
			shares = max(2, len(prefixes)) // as many connections again as may wait
		}
		g.Places.RecogniseShares(r.RemoteAddr, who.Name, shares)
	}
	return who, err
}
