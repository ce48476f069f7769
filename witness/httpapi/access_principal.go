package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

type principalInput struct {
	Name string `path:"name" maxLength:"63"`
	ReadInput
}

func getPrincipal(ctx context.Context, s *witness.State, in *principalInput) (api.PrincipalBody, error) {
	p := s.Principal(in.Name)
	if p == nil {
		return api.PrincipalBody{}, errorf(entry.CodeNotFound, "there is no principal %q. List the principals with `witnessctl access list`", in.Name)
	}
	version(ctx, p.Version)
	return api.PrincipalBody{Principal: viewPrincipal(p)}, nil
}

type setPrincipalInput struct {
	Name string `path:"name" maxLength:"63"`
	Precondition
	Body api.PrincipalRequest
}

// setPrincipal declares a principal. The first of all gets a token with it: on a
// port in clear nobody could come in otherwise, not even to undo it.
func (a *API) setPrincipal(ctx context.Context, in *setPrincipalInput) (api.TokenBody, error) {
	s, name, o := a.b.State(), in.Name, in.Body
	if in.IfMatch != "" {
		old := cmp.Or(s.Principal(name), &access.Principal{})
		if err := in.check(old.Version, old.Name != ""); err != nil {
			return api.TokenBody{}, err
		}
		o.BaseVersion = cmp.Or(o.BaseVersion, old.Version)
	}
	cmd := access.SetPrincipal{
		Principal: access.Principal{
			Name: name, Kind: o.Kind, Owner: o.Owner, Roles: apiconv.Slice(o.Roles, apiconv.StoredGrant), Disabled: o.Disabled,
			Certificates: slices.Clone(o.Certificates), Logins: slices.Clone(o.Logins),
		},
		BaseVersion: o.BaseVersion, By: sign(ctx, o.By, o.Reason).by, Reason: o.Reason,
	}
	out := api.TokenBody{Principal: name}
	if !s.HasPrincipals() {
		text, t, err := mintToken(&api.TokenRequest{Description: "initial admin token"}, cmd.By)
		if err != nil {
			return out, err
		}
		cmd.Token, out.Token, out.Info = &t, text, viewToken(&t)
	}
	if _, err := a.propose(ctx, cmd); err != nil {
		return out, fmt.Errorf("cannot save principal %s: %w", name, err)
	}
	return out, nil
}
