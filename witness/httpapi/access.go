package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

type dropInput struct {
	Name   string `path:"name" maxLength:"63"`
	By     string `query:"by" maxLength:"200"`
	Reason string `query:"reason" maxLength:"200"`
}

func (a *API) listAccess(_ context.Context, s *witness.State, _ *ReadInput) (api.AccessBody, error) {
	out := api.AccessBody{Meta: a.meta(s), Now: apiconv.Time(s.Wall), AccessControlDisabled: !s.HasPrincipals(), Principals: []api.PrincipalView{}, UnenforcedClusters: list(s.AnonymousAccessClusters()), BreakGlassCodes: len(s.BreakGlassCodes())}
	for _, p := range s.Principals() {
		out.Principals = append(out.Principals, viewPrincipal(p))
	}
	return out, nil
}

const hour = int64(time.Hour / time.Millisecond)

func viewPrincipal(p *access.Principal) api.PrincipalView {
	out := api.PrincipalView{
		Name: p.Name, Kind: p.Kind, Owner: p.Owner, Roles: apiconv.Slice(p.Roles, apiconv.Grant), Tokens: []api.TokenView{}, Certificates: p.Certificates,
		Logins: p.Logins, Disabled: p.Disabled, Version: p.Version, Created: apiconv.Time(p.CreatedAt), LastUsed: apiconv.Time(p.LastUsedHour * hour), Reviewed: apiconv.Time(p.ReviewedAt), Reviewer: p.Reviewer,
	}
	for i := range p.Tokens {
		out.Tokens = append(out.Tokens, viewToken(&p.Tokens[i]))
	}
	return out
}

func viewToken(t *access.Token) api.TokenView {
	return api.TokenView{ID: t.ID, Roles: apiconv.Slice(t.Roles, apiconv.Grant), Expires: apiconv.Time(t.ExpiresAt), By: t.CreatedBy, Created: apiconv.Time(t.CreatedAt), LastUsed: apiconv.Time(t.LastUsedHour * hour), Description: t.Description}
}

// mint makes a secret of 256 random bits.
func mint(prefix string) (text, id, hash string) {
	text = access.FormatSecret(prefix, strings.ToLower(rand.Text()[:10]), strings.ToLower(rand.Text()+rand.Text()))
	id, hash, _ = access.ParseSecret(prefix, text)
	return text, id, hash
}

// mintToken creates the token that o describes. It returns the secret text and the stored record.
func mintToken(o *api.TokenRequest, by string) (text string, t access.Token, err error) {
	t = access.Token{Roles: apiconv.Slice(o.Roles, apiconv.StoredGrant), Description: o.Description, CreatedBy: cmp.Or(by, "an unnamed user")}
	if o.TTL != "" {
		d, err := time.ParseDuration(o.TTL)
		if err != nil || d <= 0 {
			return "", t, errorf(entry.CodeInvalid, "ttl: %q must be a positive duration, such as 720h", o.TTL)
		}
		t.ExpiresAt = time.Now().Add(d).UnixMilli()
	}
	text, t.ID, t.Hash = mint(access.TokenPrefix)
	return text, t, nil
}

func whoami(ctx context.Context, _ *struct{}) (api.CallerBody, error) {
	return api.CallerBody{Caller: apiconv.Caller(callerOf(ctx).who)}, nil
}

func (a *API) changeAccess(ctx context.Context, cmd entry.Command) (api.AccessBody, error) {
	if _, err := a.propose(ctx, cmd); err != nil {
		return api.AccessBody{}, err
	}
	return a.listAccess(ctx, a.b.State(), nil)
}

func (a *API) dropPrincipal(ctx context.Context, in *dropInput) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.RemovePrincipal{Name: in.Name, By: sign(ctx, in.By, in.Reason).by, Reason: in.Reason})
}

func (a *API) revokeToken(ctx context.Context, in *dropInput) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.RevokeToken{ID: in.Name, By: sign(ctx, in.By, in.Reason).by, Reason: in.Reason})
}

func (a *API) reviewAccess(ctx context.Context, in *body[api.AccessReviewRequest]) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.ReviewAccess{Principals: in.Body.Principals, By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
}

func (a *API) closeCluster(ctx context.Context, in *namedInput[api.ReasonRequest]) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.CloseClusterAccess{Cluster: in.Name, By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
}

func (a *API) newToken(ctx context.Context, in *namedInput[api.TokenRequest]) (api.TokenBody, error) {
	text, t, err := mintToken(&in.Body, sign(ctx, in.Body.By, "").by)
	if err == nil {
		_, err = a.propose(ctx, access.AddToken{Principal: in.Name, Token: t})
	}
	return api.TokenBody{Principal: in.Name, Token: text, Info: viewToken(&t)}, err
}

func (a *API) newBreakGlassCodes(ctx context.Context, in *body[api.BreakGlassCodesRequest]) (api.BreakGlassCodesBody, error) {
	cmd := access.SetBreakGlassCodes{By: sign(ctx, in.Body.By, "").by}
	codes := make([]string, in.Body.Count)
	for i := range codes {
		var g access.BreakGlassCode
		codes[i], g.ID, g.Hash = mint(access.BreakGlassPrefix)
		cmd.Codes = append(cmd.Codes, g)
	}
	_, err := a.propose(ctx, cmd)
	return api.BreakGlassCodesBody{Codes: codes}, err
}

func (a *API) breakGlass(ctx context.Context, in *body[api.BreakGlassRequest]) (api.BreakGlassSession, error) {
	token, expires, readOnly, err := a.opts.Authenticator.UseBreakGlassCode(ctx, in.Body.Code, in.Body.By, in.Body.Reason, callerOf(ctx).address)
	return api.BreakGlassSession{Token: token, Expires: expires.UTC(), ReadOnly: readOnly}, err
}
