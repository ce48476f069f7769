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

// AccessBody is who may do what.
type AccessBody struct {
	api.Meta
	Now        time.Time       `json:"now" doc:"the time of the last log entry"`
	Open       bool            `json:"open" doc:"nobody is declared: on a port in clear everybody may do everything"`
	Principals []PrincipalView `json:"principals"`
	OpenFor    []string        `json:"open_clusters" doc:"clusters whose programs need no principal on ports in clear, since they ran before the first one was declared"`
	Glass      int             `json:"break_glass_codes" doc:"that were not used yet"`
}

// PrincipalView is a principal without anything that could be guessed from.
type PrincipalView struct {
	Name         string      `json:"name"`
	Kind         string      `json:"kind" enum:"person,program"`
	Owner        string      `json:"owner,omitempty" doc:"the person who answers for a program"`
	Roles        []api.Grant `json:"roles"`
	Tokens       []TokenView `json:"tokens"`
	Certificates []string    `json:"certificates,omitempty" doc:"common names by your own CA, beside the name itself"`
	Logins       []string    `json:"logins,omitempty" doc:"verified e-mail addresses at the identity provider, or sub:SUBJECT"`
	Disabled     bool        `json:"disabled,omitempty"`
	Version      uint64      `json:"version" doc:"changes with every change; give it back as base"`
	Made         time.Time   `json:"made"`
	Used         time.Time   `json:"used,omitzero" doc:"the hour of the last login"`
	Reviewed     time.Time   `json:"reviewed,omitzero"`
	Reviewer     string      `json:"reviewer,omitempty"`
}

// TokenView is a token without its secret, which nobody has but its owner.
type TokenView struct {
	ID      string      `json:"id"`
	Roles   []api.Grant `json:"roles,omitempty" doc:"narrows what the principal may do"`
	Expires time.Time   `json:"expires,omitzero" doc:"absent if it never expires"`
	By      string      `json:"by"`
	Made    time.Time   `json:"made"`
	Used    time.Time   `json:"used,omitzero"`
	Text    string      `json:"text,omitempty"`
}

// PrincipalOrder declares a principal as it shall be.
type PrincipalOrder struct {
	Kind         string      `json:"kind" enum:"person,program"`
	Owner        string      `json:"owner,omitempty" maxLength:"63"`
	Roles        []api.Grant `json:"roles" maxItems:"100"`
	Certificates []string    `json:"certificates,omitempty" maxItems:"20"`
	Logins       []string    `json:"logins,omitempty" maxItems:"20"`
	Disabled     bool        `json:"disabled,omitempty"`
	Base         uint64      `json:"base,omitempty" doc:"version that this one is based on; 0 for a new principal"`
	By           string      `json:"by,omitempty" maxLength:"200"`
	Reason       string      `json:"reason,omitempty" maxLength:"200"`
}

// TokenOrder asks for a token.
type TokenOrder struct {
	Roles []api.Grant `json:"roles,omitempty" maxItems:"100" doc:"narrows what the principal may do"`
	TTL   string      `json:"ttl,omitempty" doc:"how long it is good, such as 720h; without it for ever"`
	Text  string      `json:"text,omitempty" maxLength:"200" doc:"what it is for"`
	By    string      `json:"by,omitempty" maxLength:"200"`
}

// TokenBody has a new token. It is shown once and kept nowhere.
type TokenBody struct {
	api.Meta
	Principal string    `json:"principal"`
	Token     string    `json:"token,omitempty" doc:"the secret: it is shown once"`
	Info      TokenView `json:"info"`
}

// ReasonOrder is a change that needs nothing but a reason.
type ReasonOrder struct {
	By     string `json:"by,omitempty" maxLength:"200"`
	Reason string `json:"reason" minLength:"1" maxLength:"200"`
}

// ReviewOrder certifies what principals may do.
type ReviewOrder struct {
	Principals []string `json:"principals" minItems:"1" maxItems:"10000"`
	ReasonOrder
}

// BreakGlassCodesOrder asks for new break-glass codes.
type BreakGlassCodesOrder struct {
	Count int    `json:"count" minimum:"0" maximum:"50" doc:"all earlier codes are void"`
	By    string `json:"by,omitempty" maxLength:"200"`
}

// BreakGlassCodesBody has new break-glass codes. They are shown once and kept nowhere.
type BreakGlassCodesBody struct {
	api.Meta
	Codes []string `json:"codes"`
}

// BreakGlassOrder opens the door when nothing else does.
type BreakGlassOrder struct {
	Code   string `json:"code" maxLength:"200"`
	By     string `json:"by" minLength:"1" maxLength:"200" doc:"the person"`
	Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"why, for the record"`
}

// BreakGlassSession is what a code gives.
type BreakGlassSession struct {
	Token    string    `json:"token" doc:"for the header Authorization: Bearer"`
	Expires  time.Time `json:"expires"`
	ReadOnly bool      `json:"read_only_session" doc:"this witness has no quorum: the token is good for reading, here alone"`
}

// WhoBody says who asks.
type WhoBody struct {
	api.Meta
	Who api.Who `json:"who"`
}

type dropInput struct {
	Name   string `path:"name" maxLength:"63"`
	By     string `query:"by" maxLength:"200"`
	Reason string `query:"reason" maxLength:"200"`
}

func (a *API) listAccess(_ context.Context, s *witness.State, _ *ReadInput) (AccessBody, error) {
	out := AccessBody{Meta: a.meta(s), Now: apiconv.Time(s.Wall), Open: !s.HasPrincipals(), Principals: []PrincipalView{}, OpenFor: list(s.OpenClusters()), Glass: len(s.BreakGlassCodes())}
	for _, p := range s.Principals() {
		out.Principals = append(out.Principals, viewPrincipal(p))
	}
	return out, nil
}

const hour = int64(time.Hour / time.Millisecond)

func viewPrincipal(p *access.Principal) PrincipalView {
	out := PrincipalView{
		Name: p.Name, Kind: p.Kind, Owner: p.Owner, Roles: apiconv.Each(p.Roles, apiconv.Grant), Tokens: []TokenView{}, Certificates: p.Certificates,
		Logins: p.Logins, Disabled: p.Disabled, Version: p.Version, Made: apiconv.Time(p.Made), Used: apiconv.Time(p.Used * hour), Reviewed: apiconv.Time(p.Reviewed), Reviewer: p.Reviewer,
	}
	for i := range p.Tokens {
		out.Tokens = append(out.Tokens, viewToken(&p.Tokens[i]))
	}
	return out
}

func viewToken(t *access.Token) TokenView {
	return TokenView{ID: t.ID, Roles: apiconv.Each(t.Roles, apiconv.Grant), Expires: apiconv.Time(t.Expires), By: t.By, Made: apiconv.Time(t.Made), Used: apiconv.Time(t.Used * hour), Text: t.Text}
}

// mint makes a secret of 256 random bits.
func mint(prefix string) (text, id, hash string) {
	text = access.Secret(prefix, strings.ToLower(rand.Text()[:10]), strings.ToLower(rand.Text()+rand.Text()))
	id, hash, _ = access.ParseSecret(prefix, text)
	return text, id, hash
}

func (o *TokenOrder) token(by string) (text string, t access.Token, err error) {
	t = access.Token{Roles: apiconv.Each(o.Roles, apiconv.StoredGrant), Text: o.Text, By: cmp.Or(by, "an unnamed person")}
	if o.TTL != "" {
		d, err := time.ParseDuration(o.TTL)
		if err != nil || d <= 0 {
			return "", t, errorf(entry.CodeInvalid, "ttl: %q is not a time above 0, such as 720h", o.TTL)
		}
		t.Expires = time.Now().Add(d).UnixMilli()
	}
	text, t.ID, t.Hash = mint(access.TokenPrefix)
	return text, t, nil
}

func whoami(ctx context.Context, _ *struct{}) (WhoBody, error) {
	return WhoBody{Who: apiconv.Who(callerOf(ctx).who)}, nil
}

func (a *API) changeAccess(ctx context.Context, cmd entry.Command) (AccessBody, error) {
	if _, err := a.propose(ctx, cmd); err != nil {
		return AccessBody{}, err
	}
	return a.listAccess(ctx, a.b.State(), nil)
}

func (a *API) dropPrincipal(ctx context.Context, in *dropInput) (AccessBody, error) {
	return a.changeAccess(ctx, access.DropPrincipal{Name: in.Name, By: sign(ctx, in.By, in.Reason).by, Reason: in.Reason})
}

func (a *API) revokeToken(ctx context.Context, in *dropInput) (AccessBody, error) {
	return a.changeAccess(ctx, access.DropToken{ID: in.Name, By: sign(ctx, in.By, in.Reason).by, Reason: in.Reason})
}

func (a *API) reviewAccess(ctx context.Context, in *body[ReviewOrder]) (AccessBody, error) {
	return a.changeAccess(ctx, access.ReviewAccess{Principals: in.Body.Principals, By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
}

func (a *API) closeCluster(ctx context.Context, in *namedInput[ReasonOrder]) (AccessBody, error) {
	return a.changeAccess(ctx, access.CloseCluster{Cluster: in.Name, By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
}

func (a *API) newToken(ctx context.Context, in *namedInput[TokenOrder]) (TokenBody, error) {
	text, t, err := in.Body.token(sign(ctx, in.Body.By, "").by)
	if err == nil {
		_, err = a.propose(ctx, access.AddToken{Principal: in.Name, Token: t})
	}
	return TokenBody{Principal: in.Name, Token: text, Info: viewToken(&t)}, err
}

func (a *API) newBreakGlassCodes(ctx context.Context, in *body[BreakGlassCodesOrder]) (BreakGlassCodesBody, error) {
	cmd := access.SetBreakGlass{By: sign(ctx, in.Body.By, "").by}
	codes := make([]string, in.Body.Count)
	for i := range codes {
		var g access.BreakGlassCode
		codes[i], g.ID, g.Hash = mint(access.BreakGlassPrefix)
		cmd.Codes = append(cmd.Codes, g)
	}
	_, err := a.propose(ctx, cmd)
	return BreakGlassCodesBody{Codes: codes}, err
}

func (a *API) breakGlass(ctx context.Context, in *body[BreakGlassOrder]) (BreakGlassSession, error) {
	token, expires, readOnly, err := a.opts.Access.BreakGlass(ctx, in.Body.Code, in.Body.By, in.Body.Reason, callerOf(ctx).address)
	return BreakGlassSession{token, expires.UTC(), readOnly}, err
}
