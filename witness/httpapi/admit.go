package httpapi

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"quorate/witness"
)

// Calls returns the id of the operation behind each method and path: see docs/calls.md.
func (a *API) Calls() map[string]string {
	a.route()
	return maps.Clone(a.operation)
}

// admit returns who sends a request, unless it comes from a page of another site, is of a kind that nobody has decided on,
// needs somebody who is known, or is one too many.
func (a *API) admit(r *http.Request) (caller, error) {
	_, pattern := a.mux.Handler(r)
	id := a.operation[pattern]
	op, decided := operations[id]
	c := caller{who: witness.Who{Open: true}, address: r.RemoteAddr, op: id}
	switch {
	case new(http.CrossOriginProtection).Check(r) != nil:
		return c, a.forbid(c, witness.Permit{Rule: "http.cross-site-request", Text: "a browser sent this for a page of another site, and nothing was done: use witnessctl"})
	case !decided && pattern != "/": // that one says that there is no such thing
		return c, a.forbid(c, witness.Permit{Rule: "access.undecided", Text: "nobody has decided who may " + pattern + ", so nobody may: report this as a fault of Quorate"})
	case a.opts.Access == nil:
		return c, nil
	}
	var err error
	c.who, err = a.opts.Access.Identify(r)
	open := a.isOpen(id) || id == "metrics" && r.TLS == nil
	if c.who.Open && !open && a.opts.Replayed != nil {
		err = a.opts.Replayed(r.Context())
	}
	switch {
	case err != nil && !open:
		return c, err
	case op.probe || op.free:
		return c, nil
	case slices.Contains(urgent, id):
		return c, a.opts.Access.Admit(c.who, c.address, id)
	}
	return c, a.opts.Access.Admit(c.who, c.address, "")
}

// forbid counts a refusal, and returns it as an error.
func (a *API) forbid(c caller, why witness.Permit) error {
	if a.opts.Access != nil {
		a.opts.Access.Refused(c.who, c.address, why)
	}
	return &witness.Error{Code: witness.CodeForbidden, Rule: why.Rule, Msg: why.Text}
}

// stillOpen asks a quorum whether nobody is declared, before somebody without a name changes anything: this witness may have
// been away when the first principal was. Without a quorum, what stays on this witness goes on, and propose refuses the rest.
func (a *API) stillOpen(ctx context.Context, may witness.Permission) error {
	if a.opts.Access == nil || may == witness.MayRead {
		return nil
	}
	awaitsLeader := may == witness.MayWitnesses || may == witness.MayGiveAccess || callerOf(ctx).op == "rotate-secrets" // not all by propose
	_, err := a.read(ctx, awaitsLeader || a.b.Node().Quorum)
	return err
}
