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

// getPrincipal returns one principal, with its version in the ETag for a later If-Match.
func getPrincipal(ctx context.Context, s *witness.State, in *principalInput) (api.PrincipalBody, error) {
	p := s.Principal(in.Name)
	if p == nil {
		return api.PrincipalBody{}, errorf(entry.CodeNotFound,
			"there is no principal %q. A principal is a user or service account. "+
				"List them with `witnessctl access list`", in.Name)
	}
	setVersionETag(ctx, p.Version)
	return api.PrincipalBody{Principal: viewPrincipal(p)}, nil
}

type setPrincipalInput struct {
	Name string `path:"name" maxLength:"63"`
	Precondition
	Body api.PrincipalRequest
}

// setPrincipal creates or updates a principal. The very first principal also gets a token, because
// its creation turns access control on. On a port without TLS, no client could otherwise
// authenticate, not even to undo the change.
func (a *API) setPrincipal(ctx context.Context, in *setPrincipalInput) (api.TokenBody, error) {
	s := a.backend.State()
	name := in.Name
	req := in.Body
	if in.IfMatch != "" {
		old := cmp.Or(s.Principal(name), &access.Principal{})
		if err := in.checkVersion(old.Version, old.Name != ""); err != nil {
			return api.TokenBody{}, err
		}
		req.BaseVersion = cmp.Or(req.BaseVersion, old.Version)
	}
	cmd := access.SetPrincipal{
		Principal: access.Principal{
			Name:         name,
			Kind:         req.Kind,
			Owner:        req.Owner,
			Roles:        apiconv.Slice(req.Roles, apiconv.StoredGrant),
			Disabled:     req.Disabled,
			Certificates: slices.Clone(req.Certificates),
			Logins:       slices.Clone(req.Logins),
		},
		BaseVersion: req.BaseVersion, By: resolveAuthor(ctx, req.By, req.Reason).by, Reason: req.Reason,
	}
	out := api.TokenBody{Principal: name}
	if !s.HasPrincipals() {
		text, t, err := generateToken(&api.TokenRequest{Description: "initial admin token"}, cmd.By)
		if err != nil {
			return out, err
		}
		cmd.Token = &t
		out.Token = text
		out.Info = viewToken(&t)
	}
	if _, err := a.propose(ctx, cmd); err != nil {
		return out, fmt.Errorf("cannot save principal %s: %w", name, err)
	}
	return out, nil
}
